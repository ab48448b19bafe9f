"""Dependencies and concurrency limits in a cluster on virtual time."""

import pytest

from orch.core.job_state.state import job_state
from orch.core.state.snapshots import archive
from orch.core.state.workloads.holds import DEPENDENCY, failure_of, shown_cause, why_held
from orch.core.watchers import gc
from orch.formats.state.replay import rules_at
from orch.model.errors import UserError
from orch.model.values import SECOND
from tests.support.batch_world import HOUR, BatchWorld, group

TEMPLATE = {"ParameterizedJob": {"Payload": "optional"}}


def _succeeded(world: BatchWorld, job_id: str) -> bool:
    job = world.job(job_id)
    return job.status == "dead" and not failure_of(world.store.snapshot(), job)


def _collect(world: BatchWorld) -> None:
    world.write(gc.collect(gc.FORCE, world.store.snapshot(), keep=gc.AT_ONCE, now=world.now + SECOND, ids=world.ids))


def _dispatch(world: BatchWorld, **arguments: object) -> None:
    world.ask("job.dispatch", Namespace="default", JobID="parent", **arguments)


def _children(world: BatchWorld) -> list[str]:
    children = world.store.snapshot().jobs_by_parent("default", "parent")
    return [one.id for one in sorted(children, key=lambda one: one.create_index)]


def test_dependant_waits_for_all_dependencies_and_survives_garbage_collection() -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("b", group(1, run_for="60s"))
    world.submit("c", After=["a", "b"])
    assert world.job("c").status_description == 'waiting for jobs "a", "b" to succeed'
    world.wait(20)
    _collect(world)
    held = why_held(world.store.snapshot(), world.job("c"))
    assert (world.job("a"), world.job("c").status, held.kind, held.dependencies) == (
        None,
        "pending",
        DEPENDENCY,
        ("b",),
    )
    world.submit("c", After=["a", "b"], more={"Priority": 60})
    world.wait(60)
    assert _succeeded(world, "c")


@pytest.mark.parametrize("before_writing", [False, True])
def test_leader_may_crash_at_any_write(before_writing: bool) -> None:
    def run(dies_at: int) -> int:
        world = BatchWorld(1, dies_at=dies_at, before_writing=before_writing)
        world.submit("a", group(2, run_for="1s"), MaxParallel=1)
        world.submit("b", group(2, run_for="1s"), After=["a"], Gang=True)
        world.wait(15)
        assert _succeeded(world, "b"), dies_at
        assert len(world.allocs("a")) == len(world.allocs("b")) == 2
        return world.writes

    for write in range(1, run(0) + 1):
        run(write)


def test_holds_are_in_snapshots() -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("b", After=["a"])
    world.store = archive.load(archive.dump(world.store)())
    world.elect()
    world.wait(30)
    assert _succeeded(world, "b")


def test_failure_fails_all_dependants_and_resubmission_retries() -> None:
    world = BatchWorld(1)
    world.submit("a", group(1, exit_code=3))
    for name, before in ("ba", "cb", "dc"):
        world.submit(name, After=[before])
    world.wait(20)
    world.submit("late", After=["a"])
    world.wait(1)
    why = job_state(world.store.snapshot(), world.job("a"), world.now).cause
    assert why
    assert world.job("b").status_description.startswith(f'dependency "a" failed: {why}')
    assert world.job("late").status_description == world.job("b").status_description
    assert world.job("d").status_description.startswith(f'dependency "c" failed because job "a" failed: {why}')
    assert [(world.job(name).status, world.allocs(name)) for name in ("b", "c", "d", "late")] == [("dead", [])] * 4
    world.submit("a")
    world.submit("b", After=["a"])
    world.wait(30)
    assert _succeeded(world, "b") and not _succeeded(world, "c")


def test_rescheduled_dependency_does_not_count_as_failed() -> None:
    retry = {"ReschedulePolicy": {"Attempts": 1, "Delay": 5 * SECOND, "Interval": HOUR}}
    world = BatchWorld(1)
    world.submit("a", group(1, more=retry))
    world.submit("b", After=["a"])
    world.wait(3)
    world.fail(world.live("a")[0])
    world.wait(40)
    assert _succeeded(world, "b")


@pytest.mark.parametrize(("purge", "why"), [(False, "the job was stopped"), (True, "the job was purged")])
def test_stopped_dependency_counts_as_failed(purge: bool, why: str) -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("b", After=["a"])
    world.wait(3)
    world.ask("job.deregister", JobID="a", Purge=purge)
    world.wait(20)
    assert why in world.job("b").status_description and world.allocs("b") == []
    if purge:
        with pytest.raises(UserError, match='there is no job "a"'):
            world.submit("b", After=["a"])


def test_stopped_dependant_stays_stopped() -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("b", After=["a"])
    world.ask("job.deregister", JobID="b")
    world.wait(30)
    assert (world.job("b").status, world.job("b").status_description, world.allocs("b")) == ("dead", "", [])


def test_new_version_waits_for_a_dependency_that_runs_again() -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("b", group(1, run_for="1h"), After=["a"])
    world.wait(20)
    world.submit("a", group(1, run_for="20s"))
    world.submit("b", After=["a"])
    world.wait(10)
    assert world.live("b") == [] and world.job("b").status == "pending"
    world.wait(30)
    assert _succeeded(world, "b")


def test_service_waits_and_a_running_service_is_never_held() -> None:
    world, service = BatchWorld(1), {"Type": "service"}
    world.submit("migrate")
    world.submit("web", After=["migrate"], more=service)
    world.wait(5)
    assert world.allocs("web") == []
    world.wait(30)
    world.submit("migrate", group(1, run_for="1h"))
    with pytest.raises(UserError, match="is running"):
        world.submit("web", group(2), After=["migrate"], more=service)
    world.ask("job.scale", Namespace="default", JobID="web", Group="g", Count=2)
    world.wait(5)
    assert len(world.live("web")) == 2


def test_impossible_dependencies_are_rejected() -> None:
    world = BatchWorld(1)
    world.submit("web", more={"Type": "service"})
    world.submit("a")
    world.submit("b", After=["a"])
    world.submit("c", After=["b"])
    for after, message in (("c", "cycle: a -> c -> b -> a"), ("x", 'no job "x"'), ("web", "never finishes")):
        with pytest.raises(UserError, match=message):
            world.submit("a", After=[after])
    assert world.job("a").version == 0


def test_array_runs_each_index_once_within_its_limit() -> None:
    retry = {"ReschedulePolicy": {"Attempts": 1, "Delay": 5 * SECOND, "Interval": HOUR}}
    world = BatchWorld(2)
    world.submit("array", group(3, more=retry), group(2, "h"), MaxParallel=2)
    world.submit("next", After=["array"])
    world.wait(3)
    assert len(world.live("array")) == 2 and "max_parallel = 2" in world.job("array").status_description
    world.fail(world.live("array")[0])
    world.ask("alloc.stop", AllocID=world.live("array")[0].id)
    world.wait(70)
    assert _succeeded(world, "next") and len(world.allocs("array")) == 7


def test_array_keeps_the_reschedule_limit_while_retries_wait_for_a_slot() -> None:
    retry = {"ReschedulePolicy": {"Attempts": 1, "Delay": 5 * SECOND, "Interval": HOUR}}
    world = BatchWorld(1)
    world.submit("array", group(3, more=retry, exit_code=1), MaxParallel=1)
    world.wait(120)
    assert (world.job("array").status, len(world.allocs("array"))) == ("dead", 6)


def test_children_take_slots_by_priority_then_in_order() -> None:
    world = BatchWorld(2)
    world.submit("parent", group(2), MaxParallel=1, more=TEMPLATE)
    for priority in (0, 0, 0, 70, 0):
        _dispatch(world, Priority=priority)
    first, second, stopped, urgent, last = _children(world)
    assert "max_parallel" in world.job(second).status_description
    world.ask("job.deregister", JobID=stopped)
    world.wait(60)
    started = sorted(
        (one for one in _children(world) if world.allocs(one)), key=lambda id: world.allocs(id)[0].create_index
    )
    assert started == [first, urgent, second, last]
    assert world.store.snapshot().job_summary("default", "parent").children.dead == 5


def test_raising_the_parents_limit_releases_children() -> None:
    world = BatchWorld(1)
    world.submit("parent", group(1, run_for="1h"), MaxParallel=1, more=TEMPLATE)
    for _ in range(4):
        _dispatch(world)
    world.seen = lambda _: None  # the check knows only the limit that a child was dispatched with
    world.submit("parent", group(1, run_for="1h"), MaxParallel=3, more=TEMPLATE)
    world.wait(3)
    assert [len(world.live(one)) for one in _children(world)] == [1, 1, 1, 0]


def test_children_inherit_a_dependency_that_was_garbage_collected() -> None:
    world = BatchWorld(1)
    world.submit("a")
    world.submit("parent", After=["a"], MaxParallel=1, more=TEMPLATE)
    _dispatch(world)
    world.wait(15)
    _collect(world)
    assert world.job("a") is None
    _dispatch(world)
    world.wait(30)
    assert [_succeeded(world, one) for one in _children(world)] == [True, True]


def test_held_launch_counts_for_prohibit_overlap() -> None:
    world = BatchWorld(1)
    world.submit("a", group(1, run_for="1h"))
    periodic = {"Enabled": True, "SpecType": "cron", "Specs": ["* * * * *"], "ProhibitOverlap": True}
    world.submit("parent", After=["a"], more={"Periodic": periodic})
    world.wait(200)
    assert [world.job(one).status for one in _children(world)] == ["pending"]


def test_level_6_stores_the_outcomes_message_in_place_of_the_cause() -> None:
    world = BatchWorld(1)
    world.submit("a", group(1, exit_code=3))
    world.wait(20)
    state, job = world.store.snapshot(), world.job("a")
    assert shown_cause(state, job) and rules_at(6)[shown_cause](state, job) == ""
