"""A replacement on another node starts only after its predecessor has stopped."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from orch.core.watchers import successors
from orch.sim.hunt import hunt
from orch.sim.planted import Mutant, always
from orch.sim.worlds import CLUSTER
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.small_jobs import sleeper

SCRIPT = (
    'trap "echo stop >>out; until [ -e release ]; do sleep 0.05; done; echo end >>out; exit" INT;'
    "echo start $0 >>out; while :; do sleep 0.05; done"
)


def on_node(name: str, directory: Path) -> dict[str, Any]:
    job = sleeper("writer")
    group = job["TaskGroups"][0]
    config = {"command": "/bin/sh", "args": ["-c", SCRIPT, name], "work_dir": str(directory)}
    group["Tasks"][0] |= {"Config": config, "KillTimeout": 30 * 10**9}
    group["Constraints"] = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": name}]
    group["Update"] = {"MaxParallel": 0}
    return {"Job": job}


@pytest.mark.slow
async def test_two_moves_and_a_lost_leader_never_give_two_copies(tmp_path: Path) -> None:
    out = tmp_path / "out"
    out.touch()
    async with local_cluster(tmp_path, servers=3, nodes=3) as cluster:

        def statuses() -> dict[str, str]:
            return {one.node_name: one.client_status for one in cluster.server.state().allocs()}

        await ask(cluster.server, "job.register", on_node("n1", tmp_path))
        await until(lambda: "start" in out.read_text() and statuses() == {"n1": "running"})
        await ask(cluster.server, "job.register", on_node("n2", tmp_path))
        await until(lambda: "stop" in out.read_text())
        await ask(cluster.server, "job.register", on_node("n3", tmp_path))
        await until(lambda: statuses() == {"n1": "running", "n2": "complete", "n3": "pending"})
        await cluster.end_server(cluster.server.id)
        (tmp_path / "release").touch()
        await until(lambda: "n3" in out.read_text())
        assert out.read_text().splitlines() == ["start n1", "stop", "end", "start n3"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lookup", "first_seed"), [("awaited", 0), pytest.param("_namesakes", 21, marks=pytest.mark.extended)]
)
def test_the_simulator_finds_a_replacement_that_does_not_wait(lookup: str, first_seed: int) -> None:
    options: dict[str, Any] = {"faults": ("crash_scheduler",), "nodes": 8, "request_every": 1.0}
    aimed = replace(CLUSTER, draw=lambda seed: replace(CLUSTER.draw(seed), **options))
    nothing = always(None if lookup == "awaited" else ())
    mutant = Mutant("replacements do not wait", successors, lookup, nothing)
    found = hunt(aimed, range(first_seed, 100), mutant=mutant)
    assert "one copy" in str(found.violation)
