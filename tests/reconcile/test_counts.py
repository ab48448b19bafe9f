"""The counts that `job plan` shows are those of the changes."""

from __future__ import annotations

import pytest

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import TaskGroup
from orch.model.scheduling.evaluation import DesiredUpdates, Evaluation
from orch.reconcile import descriptions
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Changes, Placement, Replacement, Standby, merged
from orch.reconcile.counts import Outcome, SystemOutcome, plan_counts, sysbatch_counts, system_counts, with_canaries
from orch.reconcile.limit import limited

GROUP = TaskGroup.model_construct(name="work", count=5)


def running(name: str) -> Allocation:
    return Allocation(id=name, name=name, task_group="work", desired_status="run", client_status="running")


def test_counts_leave_out_the_placements_that_wait() -> None:
    old, moving, changes = running("old"), running("moving"), Changes()
    changes.replace([Replacement(name="old", group=GROUP, stop=old, because=descriptions.UPDATING)])
    changes.migrate([moving], [Placement(name="moving", group=GROUP, previous=moving)], because=descriptions.MIGRATING)
    changes.place([Placement(name=name, group=GROUP) for name in "abc"])
    result, deferred = limited(merged({"work": changes.freeze()}), [old, moving], 4)
    assert [place.name for place in result.places] == ["moving", "a"]
    assert result.desired_updates == {"work": DesiredUpdates(place=1, migrate=1, stop=1)}
    assert deferred == {"work": 3}


def test_two_updates_in_one_ledger_are_both_kept_and_counted_once() -> None:
    changes = Changes()
    changes.update_in_place(AllocSet([running("a"), running("b")]))
    changes.update_in_place(AllocSet([running("b"), running("c")]))
    result = changes.freeze()
    assert ([alloc.id for alloc in result.in_place_updates], result.desired_updates.in_place_update) == (list("abc"), 3)


def test_a_limit_keeps_the_changes_that_need_no_slot() -> None:
    changes = Changes()
    changes.stop([running("surplus")], because=descriptions.NOT_NEEDED)
    changes.ignore([running("current")], because="it needs no change")
    for record in (changes.update_in_place, changes.annotate, changes.mark_unknown, changes.mark_returned):
        record(AllocSet([running(record.__name__)]))
    changes.follow_up([Evaluation(id="later")])
    changes.mark_lost([running("stopped")], because=descriptions.NODE_DOWN)
    changes.count_stopped(1)
    changes.count_reschedules(now=2, later=3)
    group = changes.freeze()
    unset = {name for name in group.__struct_fields__ if not getattr(group, name)}
    placing = {"places", "destructive_updates", "dropped"}
    assert unset == {*placing, "decisions"}, "set the new field in this test"
    result, _ = limited(merged({"work": group}), [], 1)
    assert result.groups == {"work": group}


def update_of(name: str) -> Replacement:
    return Replacement(name=name, group=GROUP, stop=running(name), because=descriptions.UPDATING)


def test_an_update_on_standby_is_not_left_alone_and_counts_by_what_the_plan_does() -> None:
    changes = Changes()
    changes.replace([update_of("first")])
    changes.stand_by(Standby(updates=(update_of("second"), update_of("third")), turns=1))
    result = merged({"work": changes.freeze()})
    assert not result.ignores
    assert plan_counts(result, Outcome()) == {"work": DesiredUpdates(destructive_update=1, ignore=2)}
    outcome = Outcome(stopped=frozenset({"second"}), preempted={"work": 3}, omitted={"work": 10}, untried={"work": 4})
    assert plan_counts(result, outcome) == {
        "work": DesiredUpdates(destructive_update=2, ignore=11, preemptions=3, place=4)
    }


def test_the_counts_of_a_system_job_follow_what_became_of_its_replacements() -> None:
    changes, places = Changes(), [Placement(name=name, group=GROUP) for name in "xyz"]
    changes.replace([update_of(name) for name in "abcde"])
    changes.place(places)
    result = merged({"work": changes.freeze(), "idle": Changes().freeze()})
    outcome = SystemOutcome(
        in_place=(running("a"),), held=(running("b"),), infeasible=(running("c"),), unplaced=(places[0],),
        omitted={"work": 10},
    )  # fmt: skip
    counts = DesiredUpdates(place=2, in_place_update=1, destructive_update=2, ignore=11)
    assert sysbatch_counts(result, outcome) == {"work": counts}
    assert system_counts(result, outcome)["work"].place == 16


@pytest.mark.parametrize(
    ("unfit", "counts"),
    [
        ("", DesiredUpdates(stop=2)),
        ("a", DesiredUpdates(stop=1, ignore=1)),
        ("ab", DesiredUpdates(destructive_update=2)),
    ],
)
def test_under_a_limit_an_update_that_finds_no_node_stops_nothing_yet(unfit: str, counts: DesiredUpdates) -> None:
    changes = Changes()
    changes.replace([update_of("a"), update_of("b")])
    result, _ = limited(merged({"work": changes.freeze()}), [], 2, unfit_updates=frozenset(unfit))
    assert (result.desired_updates, len(result.destructive_updates)) == ({"work": counts}, counts.destructive_update)


def test_a_system_job_counts_the_canaries_of_its_deployment() -> None:
    counts = with_canaries({"work": DesiredUpdates(place=3), "other": DesiredUpdates(place=1)}, {"work": 2})
    assert counts == {"work": DesiredUpdates(place=3, canary=2), "other": DesiredUpdates(place=1)}
