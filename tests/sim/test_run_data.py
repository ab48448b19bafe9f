"""The store of run data under virtual time: the invariants hold, and the checkers find injected bugs."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from orch.sim.checkers import Violation
from orch.sim.hunt import hunt
from orch.sim.planted import Mutant
from orch.sim.run_data.options import RunDataOptions
from orch.sim.run_data.run import simulate_run_data
from orch.sim.worlds import RUNDATA

pytestmark = pytest.mark.slow

FOUND_SOON = ("before all ranks", "against the quota", "garbage collection")
MUTANTS = [
    pytest.param(
        mutant, id=mutant.name, marks=() if any(words in mutant.name for words in FOUND_SOON) else pytest.mark.extended
    )
    for mutant in RUNDATA.mutants
]


def short_run(*faults: str, servers: int = 3, is_shared: bool = False) -> RunDataOptions:
    return replace(
        RUNDATA.draw(0),
        servers=servers,
        has_shared_directory=is_shared,
        gangs=2,
        peers=0,
        fold_rows=256,
        faults=faults,
        fault_every=1.5,
        duration=20.0,
        round_seconds=2.0,
    )


def test_a_run_depends_only_on_its_seed() -> None:
    options = replace(short_run("crash", "restore", "add_server", servers=1), duration=8.0, peers=3)
    assert simulate_run_data(options, None) == simulate_run_data(options, None)


@pytest.mark.parametrize(
    ("options", "event"),
    [
        (short_run("flip_bits", "partition", "full_disk"), "bit flipped"),
        (short_run("lose_disk", "slow_disk", "transfer"), "disk lost"),
        (short_run("bad_reads", "bad_writes", "transfer", "flip_bits", "unmount"), "bad read"),
        (short_run("replace_server", "pause"), "server removed"),
        (short_run("restore", "unmount", "crash_leader", is_shared=True), "snapshot restored"),
        (replace(short_run("crash_leader", "transfer", servers=1), peers=6), "chunk from a peer"),
        (replace(short_run("restore", "crash_leader"), fold_rows=2), "segment restored"),
        (replace(short_run("lose_index_objects", "transfer", "pause", servers=1), fold_rows=2), "segment restored"),
    ],
)
def test_generations_survive(options: RunDataOptions, event: str) -> None:
    events = Counter(simulate_run_data(options, None))
    assert events[event] and events["generation acknowledged"] and events["chunk read"], events


def test_names_keep_their_promises_while_deletions_race_with_commits() -> None:
    events = Counter(simulate_run_data(replace(short_run("crash_leader", "restore"), has_names=True, gangs=1), None))
    assert events["version put"] and events["version published"] and events["deletion during an upload"], events


def test_a_service_has_exactly_the_releases_that_its_versions_name() -> None:
    options = replace(short_run("crash_leader", "restore", servers=1), has_releases=True, gangs=1)
    events = Counter(simulate_run_data(options, None))
    assert events["release deleted"] and events["release expired"] and events["snapshot restored"], events


SCHEDULE = replace(short_run("crash_leader", "restore", servers=1), has_releases=True, has_schedule=True, gangs=1)


def test_a_launch_keeps_its_upload_and_secrets_while_its_schedule_is_replaced() -> None:
    events = Counter(simulate_run_data(SCHEDULE, None))
    assert events["launch outlasts its version"] and events["release deleted"] and events["snapshot restored"], events


@pytest.mark.parametrize("name", ["a launch gets no upload", "a waiting launch does not keep its release"])
def test_the_checkers_find_a_launch_that_cannot_start(name: str) -> None:
    (mutant,) = (mutant for mutant in RUNDATA.mutants if mutant.name == name)
    with mutant.planted(), pytest.raises(Violation, match="nightly/"):
        simulate_run_data(SCHEDULE, None)


CALLS = replace(short_run("crash_leader", "partition", "transfer", "restore"), has_calls=True, gangs=0)


def test_each_call_of_a_kept_worker_has_exactly_one_outcome() -> None:
    events = Counter(simulate_run_data(CALLS, None))
    assert all(events[name] for name in ("call finished", "call rejected", "kept worker lost", "idle worker dismissed"))
    assert events["call log compacted"]
    assert events == Counter(simulate_run_data(CALLS, None))


HISTORY = replace(short_run("crash_leader", "transfer", "full_disk"), has_history=True, gangs=0)


def test_history_keeps_each_result_until_its_date() -> None:
    events = Counter(simulate_run_data(HISTORY, None))
    assert all(events[name] for name in ("short log read", "long log read", "kept past its date", "result evicted"))


def test_a_limit_that_ignores_dates_loses_a_result() -> None:
    (mutant,) = (mutant for mutant in RUNDATA.mutants if "before its date" in mutant.name)
    with mutant.planted(), pytest.raises(Violation, match="before its date"):
        simulate_run_data(HISTORY, None)


@pytest.mark.extended
def test_the_invariants_hold() -> None:
    result = hunt(RUNDATA, range(60))
    assert result.seed is None, f"{result.violation}; see orch sim -world rundata -seed {result.seed}"


@pytest.mark.parametrize("mutant", MUTANTS)
def test_the_checkers_find_an_injected_bug(mutant: Mutant) -> None:
    assert hunt(RUNDATA, range(200), mutant=mutant).seed is not None


@pytest.mark.extended
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(513922350, id="a commit follows a removal"),
        pytest.param(513922356, id="exits of a collected job"),
        pytest.param(513922346, id="a stale server writes a deleted object"),
        pytest.param(613496465, id="a removed server runs on"),
        pytest.param(90500945, id="peers stall every chunk"),
        pytest.param(876796893, id="a report to the leader is lost"),
    ],
)
def test_what_hunts_have_found(seed: int) -> None:
    assert RUNDATA.violation_of(RUNDATA.draw(seed)) is None
