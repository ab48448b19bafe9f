"""From a job to running processes, with every actor in one event loop."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from orch.model.errors import StorageError
from orch.server.leader import plan_apply
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.small_jobs import sleeper


async def test_a_service_runs_scales_and_stops(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:

        def running() -> int:
            return sum(
                alloc.client_status == "running" and alloc.desired_status == "run"
                for alloc in cluster.server.state().allocs_by_job("default", "web")
            )

        response = await ask(cluster.server, "job.register", {"Job": sleeper("web", count=2)})
        assert response["EvalID"]
        await until(lambda: running() == 2)
        await ask(cluster.server, "job.register", {"Job": sleeper("web", count=3)})
        await until(lambda: running() == 3)
        await ask(cluster.server, "job.deregister", {"JobID": "web"})
        await until(
            lambda: all(alloc.is_client_terminal for alloc in cluster.server.state().allocs_by_job("default", "web"))
        )


async def test_two_agents_never_act_on_one_host(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        first = cluster.nodes["n1"]
        with pytest.raises(StorageError, match=f"in use by process {os.getpid()}"):
            cluster.start_node("n1")
        await first.close()
        cluster.start_node("n1")  # closing the first agent released the lock


async def test_an_error_in_verifying_a_plan_does_not_block_other_plans(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    check, faults = plan_apply.verify_plan, [KeyError("a fault")]

    def verify(*arguments: Any, **more: Any) -> Any:
        if faults:
            raise faults.pop()
        return check(*arguments, **more)

    monkeypatch.setattr(plan_apply, "verify_plan", verify)
    async with local_cluster(tmp_path) as cluster:
        state = cluster.server.state
        await ask(cluster.server, "job.register", {"Job": sleeper("first")})
        await until(lambda: not faults)
        await ask(cluster.server, "job.register", {"Job": sleeper("second")})
        await until(lambda: any(one.client_status == "running" for one in state().allocs_by_job("default", "second")))


async def test_a_scheduler_submits_its_plan_before_the_next_dequeue(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user is waiting for the plan, and the leader handles a scheduler's calls in order."""
    async with local_cluster(tmp_path) as cluster:
        state = cluster.server.state
        await ask(cluster.server, "job.register", {"Job": sleeper("first")})  # the scheduler loads its view
        await until(
            lambda: any(alloc.client_status == "running" for alloc in state().allocs_by_job("default", "first"))
        )
        calls: list[str] = []
        deliver = cluster.peers.deliver

        async def remember(sender: str, target: str, method: str, payload: bytes, timeout: float) -> bytes:
            if sender == "scheduler-1":
                calls.append(method)
            return await deliver(sender, target, method, payload, timeout)

        monkeypatch.setattr(cluster.peers, "deliver", remember)
        await ask(cluster.server, "job.register", {"Job": sleeper("one")})
        await until(lambda: len(calls) >= 2)
        assert calls[:2] == ["plan.submit", "eval.dequeue"]


async def test_a_batch_job_completes(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        job = sleeper("once")
        job["Type"] = "batch"
        job["TaskGroups"][0]["Tasks"][0]["Config"] = {"command": "/bin/true"}
        await ask(cluster.server, "job.register", {"Job": job})

        def is_dead() -> bool:
            found = cluster.server.state().job("default", "once")
            return found is not None and found.status == "dead"

        await until(is_dead)
        (alloc,) = cluster.server.state().allocs_by_job("default", "once")
        assert alloc.client_status == "complete"


async def test_three_servers_survive_the_loss_of_their_leader(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("web")})
        old = cluster.server
        cluster.peers.remove(f"server-{old.id}")
        del cluster.servers[old.id]
        await old.close()
        await until(lambda: any(server.replica.is_leader for server in cluster.servers.values()))
        await until(lambda: cluster.server.state().job("default", "web"))  # applied once the new term commits
        await ask(cluster.server, "job.register", {"Job": sleeper("more")})
        await until(
            lambda: (
                {alloc.job_id for alloc in cluster.server.state().allocs() if alloc.client_status == "running"}
                == {"web", "more"}
            )
        )
