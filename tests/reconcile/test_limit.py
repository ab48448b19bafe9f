"""Which placements start under `max_parallel`, and which slots the workers of an array get."""

import pytest
from msgspec.structs import replace

from orch.model.jobs.job import TaskGroup
from orch.reconcile.changes import Changes, Placement, Replacement, Stop, merged
from orch.reconcile.limit import limited
from orch.reconcile.repair import within_worker_limit
from tests.reconcile.service_views import make_alloc


def changes_of(name, failed, outdated):
    group, changes = TaskGroup(name=name), Changes()
    retry = Placement(name=f"retry {name}", group=group, previous=failed, is_reschedule=True)
    changes.place([Placement(name=f"new {name}", group=group), retry])
    changes.stop([failed], because="rescheduled")
    changes.replace([Replacement(name="update", group=group, stop=outdated, because="updated")])
    return changes.freeze()


@pytest.mark.parametrize(
    ("limit", "starting", "waiting", "stopped"),
    [
        (1, [[], []], [3, 3], "13"),
        (4, [[], ["retry b"]], [3, 2], "123"),
        (6, [["new a"], ["retry b", "new b"]], [2, 1], "123"),
        (9, [["new a", "retry a"], ["retry b", "new b"]], [1, 1], "0123"),
    ],
)
def test_retries_go_first_and_a_failed_allocation_stays_until_its_retry(limit, starting, waiting, stopped):
    allocs = [make_alloc(at, status) for at, status in enumerate(["failed", "running"] * 2 + ["running"])]
    allocs.append(replace(make_alloc(5), desired_status="stop"))
    wanted = merged({"a": changes_of("a", *allocs[:2]), "b": changes_of("b", *allocs[2:4])})
    wanted = replace(wanted, lost=(Stop(alloc=allocs[4], because="lost", client_status="lost"),))
    result, deferred = limited(wanted, allocs, limit, unfit=frozenset({"retry a"}))
    assert [[place.name for place in group.places] for group in result.groups.values()] == starting
    assert (list(deferred.values()), "".join(stop.alloc.id[1] for stop in result.stops)) == (waiting, stopped)


@pytest.mark.parametrize(("client_status", "starting", "waiting"), [("lost", ["new"], 0), ("", [], 1)])
def test_a_stop_frees_the_slot_at_once_only_if_the_allocation_is_lost(client_status, starting, waiting):
    alloc, changes = make_alloc(0), Changes()
    changes.stop([alloc], because="stopped", client_status=client_status)
    changes.place([Placement(name="new", group=TaskGroup(name="a"))])
    result, deferred = limited(merged({"a": changes.freeze()}), [alloc], 1)
    assert ([place.name for place in result.places], deferred) == (starting, {"a": waiting})


def test_an_array_with_enough_workers_replaces_only_the_workers_that_it_has_lost():
    missing = [Placement(name=f"web.api[{at}]", group=TaskGroup()) for at in range(5)]
    missing[4] = replace(missing[4], previous=make_alloc(4, "failed"))
    preempted = [replace(make_alloc(at, job_version=1), desired_status="evict") for at in (3, 9)]
    allocs = [*preempted, make_alloc(8, job_version=1), make_alloc(2, "complete")]
    assert within_worker_limit(missing, allocs, 1, 0) == (missing[3], missing[4], missing[0])
    assert within_worker_limit(missing, allocs, 1, 4) == (missing[3], missing[4], missing[0], missing[1])
