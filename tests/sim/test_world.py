"""Simulated Raft clusters keep their invariants, and a run depends only on its seed."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace

import pytest

from orch.sim.hunt import hunt
from orch.sim.options import CHANGES, FAULTS, draw_options
from orch.sim.world import World
from orch.sim.worlds import RAFT
from tests.sim.seeds import seeds_of_this_commit

TRACE = (
    "from orch.sim.options import draw_options as o; from orch.sim.world import World as W; print(W(o({})).run().trace)"
)


def test_raft_invariants_hold_for_a_few_fixed_seeds() -> None:
    found = hunt(RAFT, range(1000, 1020))
    assert found.seed is None, f"seed {found.seed}: {found.violation}; see orch sim -world raft -seed {found.seed}"


@pytest.mark.extended
def test_raft_invariants_hold_for_seeds_of_this_commit() -> None:
    found = hunt(RAFT, seeds_of_this_commit(), limit_s=30)
    assert found.seed is None, f"seed {found.seed}: {found.violation}; see orch sim -world raft -seed {found.seed}"


@pytest.mark.parametrize("slow", [{"latency_ms": 4_000}, {"sync_ms": 2_500}], ids=str)
def test_a_leader_is_elected_when_latency_exceeds_the_election_timeout(slow: dict[str, int]) -> None:
    calm = {"loss": 0.0, "duplicate": 0.0, "late": 0.0, "max_append_bytes": 2**20, "max_inflight": 20}
    for seed in range(5):
        usual = replace(draw_options(seed), pre_vote=True, check_quorum=True)  # as on every real server
        options = replace(usual, servers=3, faults=("crash_leader",), election_ticks=7, **calm, **slow)
        assert World(options).run().committed, f"seed {seed}: no leader committed an entry"


def test_same_seed_gives_the_same_trace_in_another_process() -> None:
    seed = 4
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
    assert traces == {World(draw_options(seed)).run().trace}


def test_every_kind_of_fault_is_injected() -> None:
    seen = {name for seed in range(40) for name, number in World(draw_options(seed)).run().probes.items() if number}
    assert seen >= {*FAULTS, *CHANGES, "lost", "install_snapshot", "timeout_now", "read_index", "pre_vote"}
    assert "truncation noticed" in seen
