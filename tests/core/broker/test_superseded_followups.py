"""No allocation waits for a follow-up evaluation that has been superseded, or that has ended."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from orch.core.watchers import nodes
from orch.model.allocs.alloc import Allocation
from orch.model.command import EvalUpdate
from orch.model.scheduling.evaluation import CANCELED, Evaluation
from orch.model.values import SECOND
from tests.support.batch_world import BatchWorld, group

DELAYED = {"ReschedulePolicy": {"Unlimited": True, "Delay": 30 * SECOND, "DelayFunction": "constant"}}


def service(count: int, **policies: object) -> BatchWorld:
    world = BatchWorld(3)
    more = {**DELAYED, "Update": {"MaxParallel": 0}, "Constraints": [{"Operand": "distinct_hosts"}], **policies}
    world.submit("web", group(count, more=more, run_for="1h"), more={"Type": "service"})
    world.wait(5)
    return world


def cut_off(world: BatchWorld, alloc: Allocation) -> None:
    world.silent.add(alloc.node_id)
    world.write(nodes.miss_heartbeats(world.store.snapshot(), [alloc.node_id], now=world.now, ids=world.ids))
    world.settle()


def cut_off_with_late_plan(world: BatchWorld, alloc: Allocation) -> None:
    """The plan is committed three seconds after its follow-up, so the allocation is awaited beyond the follow-up."""

    def delay_plan(_: object) -> None:
        if any(evaluation.wait_until for evaluation in world.store.snapshot().evals()):
            world.now, world.seen = world.now + 3 * SECOND, lambda _: None

    world.seen = delay_plan
    cut_off(world, alloc)


def followup_of(world: BatchWorld, alloc: Allocation) -> Evaluation:
    state = world.store.snapshot()
    return state.eval(state.alloc(alloc.id).followup_eval_id)


def supersede(world: BatchWorld, followup: Evaluation) -> None:
    """The follow-up becomes due while a scheduler holds the job, and a newer evaluation waits too."""
    broker = world.queues.broker
    world.now = followup.wait_until - 2 * SECOND
    world.ask("job.evaluate", Namespace="default", JobID="web")
    ((held, token),) = broker.dequeue(("service",), 1, now=world.now)
    world.ask("job.evaluate", Namespace="default", JobID="web")
    world.now = followup.wait_until
    broker.tick(world.now)
    world.write((EvalUpdate(evals=(replace(held, status="complete"),)),))
    broker.ack(held.id, token, now=world.now)


def run_ahead_of_the_cancellation(world: BatchWorld, *, lag: int) -> None:
    """Run the newer evaluation on a scheduler whose clock is behind."""
    ((newer, token),) = world.queues.broker.dequeue(("service",), 1, now=world.now)
    world.now -= lag
    world.evaluate(newer, token)
    world.now += lag


def is_replaced(world: BatchWorld, alloc: Allocation) -> bool:
    return any(other.name == alloc.name and other.id != alloc.id for other in world.live("web"))


def test_a_lost_allocation_whose_plan_was_committed_late_is_replaced() -> None:
    world = service(1, Disconnect={"StopOnClientAfter": 20 * SECOND})
    (lost,) = world.live("web")
    cut_off_with_late_plan(world, lost)
    followup = followup_of(world, lost)
    supersede(world, followup)
    run_ahead_of_the_cancellation(world, lag=0)
    world.wait(60)
    assert world.store.snapshot().eval(followup.id).status == CANCELED
    assert is_replaced(world, lost)


def test_failed_allocations_that_share_a_followup_are_replaced() -> None:
    world = service(2)
    first, second = world.live("web")
    world.fail(first)
    world.now += 4 * SECOND
    world.fail(second)
    world.settle()
    assert followup_of(world, first) == followup_of(world, second)
    supersede(world, followup_of(world, first))
    run_ahead_of_the_cancellation(world, lag=0)
    world.wait(60)
    assert is_replaced(world, first) and is_replaced(world, second)


@pytest.mark.parametrize("is_cancelled_first", [False, True])
@pytest.mark.parametrize("fate", ["failed", "lost", "unknown"])
def test_a_scheduler_with_a_slow_clock_drops_no_replacement(fate: str, is_cancelled_first: bool) -> None:
    disconnect = {"failed": None, "lost": {"StopOnClientAfter": 20 * SECOND}, "unknown": {"LostAfter": 3600 * SECOND}}
    world = service(1, Disconnect=disconnect[fate])
    (alloc,) = world.live("web")
    if fate == "failed":
        world.fail(alloc)
        world.settle()
    else:
        cut_off(world, alloc)
    assert world.store.snapshot().alloc(alloc.id).client_status == fate
    supersede(world, followup_of(world, alloc))
    if is_cancelled_first:
        world.write((world.queues.tick(world.store.snapshot(), now=world.now),))
    run_ahead_of_the_cancellation(world, lag=5 * SECOND)
    world.wait(60)
    assert is_replaced(world, alloc)


def test_an_evaluation_ahead_of_the_followup_replaces_nothing() -> None:
    world = service(1, Disconnect={"StopOnClientAfter": 20 * SECOND})
    (lost,) = world.live("web")
    cut_off(world, lost)
    world.now = followup_of(world, lost).wait_until - 1
    world.ask("job.evaluate", Namespace="default", JobID="web")
    world.settle()
    assert not is_replaced(world, lost)


def test_a_replaced_allocation_does_not_fill_the_slot_of_a_later_followup() -> None:
    world = BatchWorld(4)
    more = {"Disconnect": {"StopOnClientAfter": 20 * SECOND}, "Constraints": [{"Operand": "distinct_hosts"}]}
    world.submit("web", group(2, more=more, run_for="1h"), more={"Type": "service"})
    world.wait(30)
    world.submit("web", group(2, more=more, run_for="2h"), more={"Type": "service"})
    world.settle()
    deployment = world.store.snapshot().latest_deployment("default", "web")
    world.ask("deployment.fail", DeploymentID=deployment.id)  # a replacement then names its predecessor
    world.wait(30)
    first, second = world.live("web")
    cut_off_with_late_plan(world, first)
    world.now -= 2 * SECOND  # the next scheduler's clock is behind
    cut_off(world, second)
    world.wait(60)
    assert world.store.snapshot().alloc(first.id).next_allocation
    assert is_replaced(world, second)
