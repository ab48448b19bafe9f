"""Jobs with `max_parallel`, whose completed allocations reach schedulers as stubs."""

from random import Random

import pytest
from msgspec.structs import replace

from orch.core.broker.demand import demand_of
from orch.core.broker.order import list_queue, queue_in_steps
from orch.core.state.workloads import bundles
from orch.core.watchers import clients
from orch.model.allocs.alloc import COMPLETE
from orch.model.values import SECOND
from tests.support.batch_world import BatchWorld, group

AGAIN = {"ReschedulePolicy": {"Unlimited": True, "Attempts": 0, "Delay": 5 * SECOND, "DelayFunction": "constant"}}


def history(seed):
    """The allocations of a sweep with failures, manual stops and new versions."""
    draw, world = Random(seed), BatchWorld(3)
    world.submit("sweep", group(12, more=AGAIN), MaxParallel=3)
    for _ in range(8):
        world.wait(draw.choice((3, 11)))
        action = draw.random()
        if action < 0.3 and (live := world.live("sweep")):
            world.fail(draw.choice(live))
        elif action < 0.6:
            world.ask("alloc.stop", AllocID=draw.choice(world.allocs("sweep")).id)
        elif action < 0.75:
            world.submit("sweep", group(draw.choice((4, 14)), more=AGAIN), MaxParallel=3)
    world.wait(90)
    return [replace(one, metrics=replace(one.metrics.unpacked(), allocation_time=0)) for one in world.allocs("sweep")]


@pytest.mark.parametrize("seed", range(6))
def test_stubs_change_no_decision_and_no_stored_allocation(seed, monkeypatch):
    with_stubs = history(seed)
    assert any(one.client_status == COMPLETE for one in with_stubs)
    monkeypatch.setattr(bundles, "_stub", lambda alloc: alloc)
    assert with_stubs == history(seed)


def test_only_completed_allocations_are_stubs():
    world = BatchWorld(1)
    world.submit("sweep", group(4), MaxParallel=2)
    world.wait(15)
    state = world.store.snapshot()
    sent = bundles.eval_bundle(state, state.evals_by_job("default", "sweep")[0]).allocs
    assert {(one.client_status, bool(one.task_states)) for one in sent} == {("complete", False), ("running", True)}


def test_a_repeated_final_report_keeps_the_modify_time():
    world = BatchWorld(1)
    world.submit("once")
    world.wait(60)
    (done,) = world.allocs("once")
    report = replace(done, task_states=dict(done.task_states))
    world.write(clients.update_allocs(world.store.snapshot(), done.node_id, (report,), now=world.now, ids=world.ids))
    assert world.allocs("once")[0].modify_time == done.modify_time < world.now


def test_the_queue_requests_only_the_allocations_that_still_wait():
    world = BatchWorld(1)
    world.submit("sweep", group(1, "a"), group(9, "b"), MaxParallel=2)
    world.wait(15)
    (entry,) = list_queue(world.store.snapshot(), now=world.now)
    assert demand_of(entry.job, entry.evaluation).allocations == 10 - len(world.allocs("sweep")) == 6


def test_the_queue_can_be_listed_while_jobs_come_and_go():
    world = BatchWorld(1)
    for name in "abc":
        world.submit(name, group(1, cpu=100_000))
    world.wait(1)
    steps = queue_in_steps(world.store.lasting(), now=world.now)
    with pytest.raises(StopIteration) as end:
        for number in range(1000):
            next(steps)
            world.submit(f"late-{number}")
            world.ask("job.deregister", JobID=f"late-{number - 1}" if number else "b", Purge=True)
    assert [(one.position, one.job.id) for one in end.value.value] == [(1, "a"), (2, "c")]
