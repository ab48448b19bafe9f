"""Whole clusters of real actors in virtual time: invariants hold, and the checkers detect violations."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterable
from dataclasses import replace

import pytest

from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.world import Cluster
from orch.sim.hunt import hunt
from orch.sim.planted import Mutant
from orch.sim.story import Story
from orch.sim.worlds import CLUSTER
from tests.sim.seeds import seeds_of_this_commit

QUICK = {
    "rolling updates ignore max_parallel": {"faults": ("crash_scheduler",), "nodes": 8, "request_every": 1.0},
    "stopped allocations are set to run again": {"faults": ("crash_scheduler",), "nodes": 8, "request_every": 1.0},
    "consistent reads skip the read barrier": {
        "faults": ("slow_disk",), "nodes": 4, "request_every": 0.3, "duration": 30.0, "fault_every": 3.0,
        "latency": 0.0005, "disk_seconds": 0.03,
    },
}  # fmt: skip
"""Planted bugs, with options under which a few runs find them; `orch sim -mutants` measures all, with any options."""
FIRST_SEEDS = {"consistent reads skip the read barrier": 5}
"""Starting seeds for mutants that the earlier seeds do not find."""
TRACE = "from orch.sim.worlds import CLUSTER as C; print(C.run(C.draw({}), None).trace)"


def first_broken(seeds: Iterable[int], *, limit_s: float = float("inf")) -> str:
    """Describe the first seed that violates an invariant and how to replay it; empty if there is none."""
    began = time.process_time()
    for seed in seeds:
        violation = CLUSTER.violation_of(CLUSTER.draw(seed))
        if violation is not None:
            return f"seed {seed}: {violation}; see orch sim -seed {seed}"
        if time.process_time() - began > limit_s:
            break
    return ""


def test_cluster_invariants_hold() -> None:
    assert not first_broken((3,))


@pytest.mark.extended
def test_cluster_invariants_hold_for_seeds_of_this_commit() -> None:
    assert not first_broken(seeds_of_this_commit(), limit_s=20)


@pytest.mark.slow
@pytest.mark.parametrize("mutant", [m for m in CLUSTER_MUTANTS if m.name in QUICK], ids=lambda mutant: mutant.name)
def test_quick_injected_bug_is_found(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.core.raft.disk_speed.SLOW_TOTAL", float("inf"))  # a slow disk is to delay, not to depose
    aimed = replace(CLUSTER, draw=lambda seed: replace(CLUSTER.draw(seed), **QUICK[mutant.name]))
    assert hunt(aimed, range(FIRST_SEEDS.get(mutant.name, 0), 30), mutant=mutant).seed is not None


@pytest.mark.slow
def test_same_seed_gives_the_same_cluster_in_another_process() -> None:
    seed = 11
    traces = {
        subprocess.run(
            [sys.executable, "-c", TRACE.format(seed)],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout.strip()
        for hash_seed in ("1", "2")
    }
    assert len(traces) == 1 and traces != {""}


@pytest.mark.parametrize(("servers", "leads"), [(1, True), (3, True), (3, False)])
def test_a_hung_server_causes_no_node_to_be_marked_down(servers: int, leads: bool) -> None:
    cluster = Cluster(replace(draw_cluster_options(1), servers=servers, nodes=12, loss=0.0))
    with shared_memory():
        cluster.loop.call_soon(cluster.begin)
        cluster.loop.run_until(30.0)
        leader = cluster.leader()
        assert leader is not None
        others = [name for name in cluster.running("server") if name != f"server-{leader.id}"]
        process = cluster.process(f"server-{leader.id}" if leads else others[0])
        process.held = []
        cluster.loop.run_until(150.0)
        cluster.loop.resume(process)
        cluster.loop.run_until(170.0)
        state = cluster.servers()[0].state()
        found = {node.name: [event.message for event in node.events] for node in state.nodes()}
        cluster.close()
    assert {name: events for name, events in found.items() if events != ["Node registered"]} == {}


def test_story_lists_faults_and_draws_processes() -> None:
    story = Story()
    options = replace(draw_cluster_options(3), faults=("isolate_node",))
    CLUSTER.run(CLUSTER.skip(options, frozenset(range(2, 64))), story)
    told = "\n".join(story.about("fault", "starts"))
    assert "fault 0: isolate_node" in told and "fault 2" not in told
    picture = story.picture("a run", 60.0)
    assert picture.startswith("<svg") and "server-1" in picture and "leads" in picture
