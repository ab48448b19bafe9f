"""After an outage, a node agent applies what the servers decided meanwhile, and changes nothing else."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from orch.node.supervisor.kill import start_time
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.small_jobs import sleeper

pytestmark = pytest.mark.slow


def task_pids(directory: Path) -> dict[str, int]:
    """Return the PID of each task on a node, by allocation ID."""
    found = {}
    for state in (directory / "run" / "tasks").glob("*/state.json"):
        found[state.parent.name.partition(".")[0]] = int(json.loads(state.read_text())["pid"])
    return found


async def test_a_restarted_agent_stops_only_tasks_of_jobs_stopped_or_purged_meanwhile(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        server = cluster.server
        for number in range(9):
            await ask(server, "job.register", {"Job": sleeper(f"job-{number}")})
        await until(lambda: sum(alloc.client_status == "running" for alloc in server.state().allocs()) == 9)
        pids = task_pids(tmp_path / "n1")
        jobs = {alloc.id: alloc.job_id for alloc in server.state().allocs()}
        agent = cluster.nodes.pop("n1")
        cluster.peers.remove("node-n1")
        await agent.close()  # like a kill: the tasks get no signal
        for number in range(3):
            await ask(server, "job.deregister", {"JobID": f"job-{number}"})
        for number in range(3, 6):
            await ask(server, "job.deregister", {"JobID": f"job-{number}", "Purge": True})
        assert all(start_time(pid) for pid in pids.values())
        started = {alloc_id: start_time(pid) for alloc_id, pid in pids.items()}

        cluster.start_node("n1")
        gone = {alloc_id for alloc_id, job in jobs.items() if int(job[-1]) < 6}
        await until(lambda: not any(start_time(pids[alloc_id]) for alloc_id in gone))
        await until(lambda: sum(alloc.client_status == "running" for alloc in server.state().allocs()) == 3)
        for alloc_id in jobs.keys() - gone:
            assert start_time(pids[alloc_id]) == started[alloc_id]
            found = server.state().alloc(alloc_id)
            assert found is not None
            assert found.task_states["main"].restarts == 0


async def test_a_just_restarted_agent_can_stop_tasks_of_the_previous_agent(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        server = cluster.server
        await ask(server, "job.register", {"Job": sleeper("job")})
        await until(lambda: [alloc.client_status for alloc in server.state().allocs()] == ["running"])
        [pid] = task_pids(tmp_path / "n1").values()
        cluster.peers.remove("node-n1")
        await cluster.nodes.pop("n1").close()
        await cluster.start_node("n1").handle("node.stop_tasks", b"")
        cluster.nodes.pop("n1")
        assert start_time(pid) == 0
