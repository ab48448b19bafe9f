"""The simulator finds bugs that are injected into the real code."""

from __future__ import annotations

from itertools import count

import pytest

from orch.sim.hunt import hunt
from orch.sim.mutants import MUTANTS
from orch.sim.planted import Mutant
from orch.sim.worlds import RAFT

QUICK = (
    "commits what it did not compare (R4)",
    "replies before persisting (R11)",
    "pre-votes count as votes (R14)",
    "votes twice",
    "half of the replicas commit",
    "conflicting entries stay",
)
"""Mutants that are found within a few runs."""
FIRST_SEEDS = {
    "election timeouts never back off": 3_900,
    "old heartbeat replies confirm new reads (R12)": 5_900,
    "membership changes before own entry (R16)": 480,
    "campaigns with old members (R17)": 2_050,
    "deposed leader cuts its log (R2)": 176,
    "snapshot cuts a longer log (R5)": 299,
    "snapshot keeps a conflicting tail (R5)": 96,
    "learners count (R15)": 88,
    "membership changes overlap (R18)": 96,
    "joint membership is never left (R18)": 96,
    "joint commits ignore outgoing voters": 88,
    "joint elections ignore outgoing voters": 96,
    "commit index is saved before its entries": 46,
}
"""Starting seeds for mutants that show only under rarely drawn options, such as a very slow network."""


@pytest.mark.parametrize("mutant", [m for m in MUTANTS if m.name in QUICK], ids=lambda mutant: mutant.name)
def test_quick_injected_bug_is_found(mutant: Mutant) -> None:
    assert hunt(RAFT, range(150), mutant=mutant).seed is not None


@pytest.mark.slow
@pytest.mark.parametrize("mutant", [m for m in MUTANTS if m.name not in QUICK], ids=lambda mutant: mutant.name)
def test_injected_bug_is_found(mutant: Mutant) -> None:
    assert hunt(RAFT, count(FIRST_SEEDS.get(mutant.name, 0)), mutant=mutant, limit_s=120).seed is not None


def test_injected_bug_is_removed_afterwards() -> None:
    seed = hunt(RAFT, range(150), mutant=next(m for m in MUTANTS if m.name in QUICK)).seed
    assert seed is not None
    assert hunt(RAFT, [seed]).seed is None


def test_the_quick_list_names_only_existing_mutants() -> None:
    assert {*QUICK} <= {mutant.name for mutant in MUTANTS}
