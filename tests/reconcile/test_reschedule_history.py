"""A failing allocation runs exactly as often as its reschedule policy says, whatever delays its replacement."""

from collections import Counter

from msgspec.structs import replace

from orch.core.broker.verify import verify_plan
from orch.core.scheduling import one_thread
from orch.core.scheduling.evaluate import Evaluator
from orch.core.watchers.nodes import miss_heartbeats
from orch.model.values import SECOND
from tests.support.batch_world import HOUR, BatchWorld, group

ONCE = {"Attempts": 1, "Unlimited": False, "Interval": HOUR, "Delay": 5 * SECOND, "DelayFunction": "constant"}


def failing(nodes, count):
    world = BatchWorld(nodes)
    world.submit("bad", group(count, more={"ReschedulePolicy": ONCE}, exit_code=1, run_for="10s"))
    world.wait(5)
    return world


def runs(world):
    world.wait(300)
    assert world.job("bad").status == "dead"
    return list(Counter(one.name for one in world.allocs("bad")).values())


def test_replacements_that_wait_for_a_node_gain_no_attempt():
    world = failing(nodes=1, count=3)
    node_id = world.allocs("bad")[0].node_id
    world.ask("node.eligibility", NodeID=node_id, Eligibility="ineligible")
    world.wait(60)
    world.ask("node.eligibility", NodeID=node_id, Eligibility="eligible")
    assert runs(world) == [2, 2, 2]


def test_a_replacement_that_loses_a_plan_conflict_gains_no_attempt(monkeypatch):
    world, rejected = failing(nodes=2, count=1), []

    def verify(snapshot, plan):
        """The first replacement's node has gone since the scheduler saw it."""
        if plan.node_update and not rejected:
            plan = replace(plan, node_allocation={"gone": next(iter(plan.node_allocation.values()))})
        result = verify_plan(snapshot, plan)
        rejected.extend(result.rejected_nodes)
        return result

    monkeypatch.setattr(one_thread, "verify_plan", verify)
    assert runs(world) == [2]
    assert rejected == ["gone"]


def test_a_failure_while_a_lost_allocation_may_still_run_gains_no_attempt():
    more = {
        "ReschedulePolicy": ONCE,
        "Disconnect": {"StopOnClientAfter": 60 * SECOND},
        "Constraints": [{"Operand": "distinct_hosts"}],
    }
    world = BatchWorld(3)
    world.submit("bad", group(2, more=more, run_for="1h"))
    world.wait(5)
    lost, failed = world.live("bad")
    world.fail(failed)
    world.silent.add(lost.node_id)
    world.now += 10 * SECOND
    world.write(miss_heartbeats(world.store.snapshot(), [lost.node_id], now=world.now, ids=world.ids))
    world.wait(300)
    (replacement,) = [one for one in world.live("bad") if one.name == failed.name]
    assert replacement.previous_allocation == failed.id


def test_a_scheduler_with_a_slow_clock_drops_no_replacement(monkeypatch):
    world = failing(nodes=1, count=2)
    world.wait(8)
    node_id = world.allocs("bad")[0].node_id
    world.ask("node.eligibility", NodeID=node_id, Eligibility="ineligible")
    world.wait(5)  # the follow-up evaluation has just found no node

    def slow(bundle, view, *, now, seed):
        return Evaluator(bundle, view, now=now - 10 * SECOND, seed=seed)

    monkeypatch.setattr(one_thread, "Evaluator", slow)
    world.ask("node.eligibility", NodeID=node_id, Eligibility="eligible")
    assert runs(world) == [2, 2]


def test_a_failure_that_another_failures_follow_up_sees_first_is_replaced():
    world = BatchWorld(1)
    world.submit("bad", group(2, more={"ReschedulePolicy": ONCE}, run_for="100s"))
    world.wait(5)
    first, second = world.live("bad")
    world.fail(first)
    world.settle()
    world.now += 5 * SECOND
    world.queues.tick(world.store.snapshot(), now=world.now)
    ((follow_up, token),) = world.queues.broker.dequeue(("batch",), 1, now=world.now)
    world.fail(second)
    world.evaluate(follow_up, token)
    assert runs(world) == [2, 2]
