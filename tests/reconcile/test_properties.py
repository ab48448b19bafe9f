"""Property tests of the reconcilers on random states: invariants, and independence of input order and hash seed."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterable
from random import Random
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from orch.reconcile import descriptions, reconcile_cluster, reconcile_nodes
from orch.reconcile.allocs import AllocSet
from orch.reconcile.classify import UNTAINTED, classify, rule_for, split_steady
from orch.reconcile.cluster import groups_of
from orch.reconcile.node import survey
from orch.reconcile.node_rules import judge
from orch.reconcile.node_rules import rule_for as node_rule_for
from orch.reconcile.reconnect import decide_reconnects, replacements_of
from orch.reconcile.reschedule import split_reschedulable
from orch.reconcile.rollout import open_rollout
from tests.reconcile.worlds import cluster_view, nodes_view
from tests.support.mutation import fingerprint
from tests.support.reconcile_invariants import check_cluster, check_nodes

SEEDS: Final = int(os.environ.get("ORCH_EXAMPLES", "500"))
"""Number of states that the longer tests check; a manual run can set a million."""

draws = st.randoms(use_true_random=False)


@settings(max_examples=60, deadline=None)
@given(draws)
def test_service_and_batch_results_satisfy_the_invariants(draw: Random) -> None:
    view = cluster_view(draw)
    check_cluster(view, reconcile_cluster(view))


@settings(max_examples=60, deadline=None)
@given(draws)
def test_system_job_results_satisfy_the_invariants(draw: Random) -> None:
    view = nodes_view(draw)
    check_nodes(view, reconcile_nodes(view))


def _for_many(check: Callable[[Random], None]) -> None:
    """Run a check with many seeds, and report the seed that fails."""
    for seed in range(SEEDS):
        try:
            check(Random(seed))
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error


def test_results_for_many_random_states_satisfy_the_invariants() -> None:
    def check(draw: Random) -> None:
        view = cluster_view(draw)
        check_cluster(view, reconcile_cluster(view))
        nodes = nodes_view(draw)
        check_nodes(nodes, reconcile_nodes(nodes))

    _for_many(check)


def test_fast_paths_agree_with_the_rule_tables() -> None:
    """Compare the fast paths for steady allocations with a rule table lookup for each allocation."""

    def check(draw: Random) -> None:
        view = cluster_view(draw)
        for group in groups_of(view, open_rollout(view.job, view.deployment)[0]):
            steady, others = split_steady(group.allocs, group)
            assert {*steady.ids, *others.ids} == group.allocs.ids
            assert {rule_for(alloc, group).bucket for alloc in steady} <= {UNTAINTED}
            told = split_reschedulable(steady, group)
            assert (told.stay, told.now, told.later) == (steady, (), ())
        fleet = survey(nodes_view(draw))
        for outcome, allocs in judge(fleet).items():
            assert {node_rule_for(alloc, fleet).outcome for alloc in allocs} <= {outcome}

    _for_many(check)


def test_a_reconnect_keeps_the_original_or_a_replacement() -> None:
    """A reconnecting allocation is kept or stopped; if an original or a replacement is stopped, one stays (R-430)."""

    def check(draw: Random) -> None:
        view = cluster_view(draw)
        for group in groups_of(view, open_rollout(view.job, view.deployment)[0]):
            reconnecting = classify(group.allocs, group).reconnecting
            returns = decide_reconnects(reconnecting, group.allocs, group)
            stopped = {stop.alloc.id for stop in returns.stops}
            assert len(stopped) == len(returns.stops), "nobody is stopped twice"
            assert returns.back.ids == reconnecting.ids - stopped
            by_id = {alloc.id: alloc for alloc in group.allocs}
            rivals = [stop.alloc for stop in returns.stops if stop.because == descriptions.CLIENT_BACK]
            followers = {one.id for alloc in reconnecting for one in replacements_of(alloc, by_id)}
            for alloc in reconnecting - rivals:
                if alloc.id in followers:
                    continue  # it is in the replacement chain of another reconnecting allocation
                line = (alloc, *replacements_of(alloc, by_id))
                if any(rival in line for rival in rivals):
                    assert {one.id for one in line if not one.is_server_terminal} - stopped, f"all of {alloc.id} go"

    _for_many(check)


# --- determinism -------------------------------------------------------------------------------------------


def _sorted(value: Any) -> Any:
    """A result with its unordered collections sorted, for comparison."""
    if isinstance(value, AllocSet):
        return sorted(map(fingerprint, value), key=repr)
    if isinstance(value, tuple):
        return sorted((fingerprint(item) for item in value), key=repr)
    return fingerprint(value)


def _fields(result: Any, names: Iterable[str]) -> dict[str, Any]:
    """`groups` repeats the changes in the order of the input, so only its counts and ignores are compared."""
    return {name: _sorted(getattr(result, name)) for name in {*names, "desired_updates", "ignores"} - {"groups"}}


def test_the_order_of_allocations_and_nodes_does_not_matter() -> None:
    for seed in range(SEEDS // 5):
        draw = Random(seed)
        view, nodes = cluster_view(draw), nodes_view(draw)
        shuffled = replace(view, allocs=tuple(draw.sample(view.allocs, len(view.allocs))))
        responses = [reconcile_cluster(view), reconcile_cluster(shuffled)]
        assert _fields(responses[0], responses[0].__struct_fields__) == _fields(
            responses[1], responses[1].__struct_fields__
        ), seed
        mixed = replace(
            nodes,
            allocs=tuple(draw.sample(nodes.allocs, len(nodes.allocs))),
            ready=tuple(draw.sample(nodes.ready, len(nodes.ready))),
        )
        results = [reconcile_nodes(nodes), reconcile_nodes(mixed)]
        assert _fields(results[0], results[0].__struct_fields__) == _fields(results[1], results[1].__struct_fields__), (
            seed
        )


PRINT_RESULTS: Final = """
from random import Random
from orch.reconcile import reconcile_cluster, reconcile_nodes
from tests.reconcile.worlds import cluster_view, nodes_view
for seed in range(100):
    print(reconcile_cluster(cluster_view(Random(seed)), explain=True))
    print(reconcile_nodes(nodes_view(Random(seed)), explain=True))
"""


@pytest.mark.slow
def test_the_hash_seed_does_not_matter() -> None:
    def responses(hash_seed: str) -> str:
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        run = subprocess.run(
            [sys.executable, "-c", PRINT_RESULTS], env=environment, capture_output=True, text=True, check=True
        )
        return run.stdout

    first = responses("1")
    assert first.count("ReconcileResult(") == 200
    assert first == responses("2")
