"""What a gang keeps between two attempts, and what a lost host costs."""

import pytest

from orch.core.broker.gang_holds import GangHolds
from orch.core.broker.inflight_plans import InflightPlans
from orch.core.broker.verify import verify_plan
from orch.core.operations.bootstrap import bootstrap
from orch.core.scheduling.generic import attempt_generic
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.gang_holds import takes_held_capacity
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.state.workloads.outcome import job_outcome
from orch.core.watchers import clients, nodes
from orch.model.allocs.alloc import COMPLETE, FAILED, Allocation, TaskEvent, TaskState
from orch.model.allocs.exit_rules import REQUEUE
from orch.model.nodes.node import READY
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import SECOND
from tests.support.batch_world import HOUR, BatchWorld, group
from tests.support.quota_world import QuotaWorld

WHOLE_NODE = 3500
LONG = {"run_for": "10h"}
OUTSIDE_DC2 = {"LTarget": "${node.datacenter}", "Operand": "!=", "RTarget": "dc2"}


def restarts(attempts: int = 3, delay: int = 20) -> dict:
    return {"RestartPolicy": {"Attempts": attempts, "Delay": delay * SECOND, "Interval": 9 * HOUR, "Mode": "fail"}}


def with_gang(size: int, members: int = 2, policy: dict | None = None, priority: int = 50, **options) -> BatchWorld:
    world = BatchWorld(size)
    world.write(bootstrap(world.store.snapshot(), now=world.now, ids=world.ids))
    members = group(members, cpu=WHOLE_NODE, more=policy or restarts(), kill_after="3s", **LONG)
    world.submit("gang", members, more={"Priority": priority}, Gang=True, **options)
    world.wait(3)
    return world


def queue(world: BatchWorld, name: str = "waiter", priority: int = 10, cpu: int = WHOLE_NODE) -> None:
    world.submit(name, group(1, cpu=cpu, **LONG), more={"Priority": priority})
    world.wait(2)


def places(world: BatchWorld) -> dict[str, str]:
    return {one.name: one.node_id for one in world.live("gang")}


def waiting(world: BatchWorld, name: str = "waiter"):
    (blocked,) = world.store.snapshot().blocked_evals_by_job("default", name)
    return blocked.waiting


def report(world: BatchWorld, alloc: Allocation, status: str, *events: TaskEvent) -> None:
    state = TaskState(state="dead", failed=status == FAILED, finished_at=world.now, events=events)
    update = Allocation(id=alloc.id, node_id=alloc.node_id, client_status=status, task_states={"t": state})
    world.write(clients.update_allocs(world.store.snapshot(), alloc.node_id, (update,), now=world.now, ids=world.ids))


@pytest.mark.parametrize("priority", [10, 50, 90])
@pytest.mark.parametrize("has_election", [False, True])
def test_a_waiting_job_does_not_get_the_place_of_a_restarting_gang(priority, has_election):
    world = with_gang(2)
    queue(world, priority=priority)
    before = places(world)
    world.fail(world.live("gang")[1])
    world.wait(6)
    if has_election:
        world.elect()
    world.wait(6)
    assert waiting(world).message.startswith('the free capacity is held for the restart of gang "gang", at most until')
    world.wait(15)
    assert (places(world), world.allocs("waiter")) == (before, [])
    assert "held" not in waiting(world).message


@pytest.mark.parametrize("count", [5, pytest.param(100, marks=pytest.mark.extended)])
def test_a_gang_keeps_its_nodes_through_many_restarts_beside_a_full_queue(count):
    world = with_gang(2, policy=restarts(100, delay=1))
    world.seen = lambda _: None
    for number in range(3):
        queue(world, f"waiter{number}", priority=30 + 20 * number)
    before = places(world)
    for number in range(count):
        world.fail(world.live("gang")[number % 2])
        world.wait(6)
        assert places(world) == before


def test_the_rest_of_a_held_node_stays_available():
    world = with_gang(2)
    world.fail(world.live("gang")[0])
    queue(world, cpu=400)
    assert len(world.live("waiter")) == 1


def test_each_rank_returns_to_its_node_and_only_a_lost_node_is_replaced():
    world = with_gang(6, members=4, policy=restarts(delay=1))
    before = places(world)
    world.fail(world.live("gang")[2])
    world.wait(10)
    assert places(world) == before
    world.silent.add(before.pop("gang.g[0]"))
    world.wait(120)
    assert len(places(world)) == 4 and before.items() < places(world).items()


def test_a_rank_leaves_a_node_that_could_not_start_it():
    world = with_gang(3, policy=restarts(delay=1))
    first, second = world.live("gang")
    report(world, first, FAILED, TaskEvent(type="Driver Failure", time=world.now))
    world.wait(10)
    assert places(world)[second.name] == second.node_id and places(world)[first.name] != first.node_id


def test_a_gang_returns_to_its_value_of_gang_within():
    world = BatchWorld(7)  # dc2 has three nodes; dc1 and dc3 have two
    world.submit("short", group(4, cpu=WHOLE_NODE, more={"Constraints": [OUTSIDE_DC2]}))
    world.wait(2)
    members = group(2, cpu=WHOLE_NODE, more=restarts(delay=1), **LONG)
    world.submit("gang", members, Gang=True, GangWithin="${node.datacenter}")
    world.wait(30)
    before = places(world)
    world.fail(world.live("gang")[0])
    world.wait(10)
    assert places(world) == before and world.live("gang")[0].gang.number == 2


def test_a_hold_expires_if_a_lost_node_has_no_replacement():
    world = with_gang(2)
    queue(world, priority=90)
    queue(world, "later", cpu=1000)
    world.silent.add(world.live("gang")[0].node_id)
    world.wait(4 * 60)
    assert world.live("gang") == world.allocs("waiter") == []
    world.wait(3 * 60)
    assert len(world.live("waiter")) == 1


def test_a_restart_that_is_due_after_the_hold_holds_nothing():
    world = with_gang(2, policy=restarts(delay=3600))
    queue(world)
    world.fail(world.live("gang")[0])
    world.wait(10)
    assert len(world.live("waiter")) == 1


@pytest.mark.parametrize("end", ["stop", "purge", "requeue", "last attempt"])
def test_a_gang_that_does_not_restart_holds_nothing(end):
    world = with_gang(2, policy=restarts(0 if end == "last attempt" else 3))
    queue(world)
    rule = [TaskEvent(type="Not Restarting", restart_reason=REQUEUE)] * (end == "requeue")
    report(world, world.live("gang")[0], FAILED, *rule)
    world.wait(1)
    if end in ("stop", "purge"):
        world.ask("job.deregister", Namespace="default", JobID="gang", Purge=end == "purge")
    world.wait(6)
    assert len(world.live("waiter")) == 1


def test_a_preempted_gang_holds_nothing():
    world = with_gang(2)
    world.allow_preemption()
    queue(world)
    queue(world, "urgent", priority=90)
    world.wait(10)
    assert not GangHolds(world.store.snapshot())


@pytest.mark.parametrize("size", [2, 3])
def test_a_job_that_may_preempt_takes_a_held_node_only_if_no_other_is_free(size):
    world = with_gang(size)
    world.allow_preemption()
    before = places(world)
    world.fail(world.live("gang")[0])
    world.wait(5)
    queue(world, "urgent", priority=90)
    (urgent,) = world.live("urgent")
    assert (urgent.node_id in before.values()) == (size == 2)


def test_the_plan_applier_rejects_a_plan_that_was_made_without_the_hold():
    world = with_gang(2)
    world.fail(world.live("gang")[0])
    world.wait(6)
    view = ClusterView()
    for name, cpu in (("small", 400), ("large", WHOLE_NODE)):
        world.submit(name, group(1, cpu=cpu))
        view.apply(world.store.view_delta(0))
        state = world.store.snapshot()
        bundle = eval_bundle(state, Evaluation(id="e", namespace="default", job_id=name, type="batch"))
        result = verify_plan(state, attempt_generic(bundle, view, now=world.now, seed=name).plan)
        assert result.node_allocation
        holds = GangHolds(state).current(state)
        assert takes_held_capacity(state, result, holds, InflightPlans()) == (name == "large")


def test_a_restarting_gang_keeps_its_quota():
    world = QuotaWorld()
    world.limit("ml", cpu=1000)
    task = {"Driver": "mock_driver", "Config": LONG, **restarts()}
    world.submit("ml", "gang", 2, task=task, job={"Type": "batch", "Orch": {"Gang": True}})
    world.submit("ml", "waiter")
    report(world, world.live("gang")[0], FAILED)
    world.run(10 * SECOND)
    assert 'a part of the quota is held for the restart of gang "gang"' in world.blocked("waiter").waiting.message
    world.run(20 * SECOND)
    assert (len(world.live("gang")), world.live("waiter")) == (2, [])
    report(world, world.live("gang")[0], FAILED)
    world.run(10 * SECOND)
    world.stop("ml", "gang")
    assert len(world.live("waiter")) == 1


@pytest.mark.parametrize("attempts", [0, 1])
def test_a_lost_host_costs_no_attempt_although_its_peer_fails_first(attempts):
    world = with_gang(3, policy=restarts(attempts, delay=1))
    world.submit("next", After=["gang"])
    peer, lost = world.live("gang")
    statuses = set()
    check, world.seen = world.seen, lambda _: (check(_), statuses.add(outcome(world)))
    world.silent.add(lost.node_id)
    world.fail(peer)
    world.wait(120)
    assert [(one.gang.number, one.gang.restarts) for one in world.live("gang")] == [(2, ())] * 2
    assert statuses == {"unfinished"} and world.job("next").status == "pending"
    assert world.store.snapshot().alloc(lost.id).termination_reason == "lost"


def outcome(world: BatchWorld) -> str:
    return job_outcome(world.store.snapshot(), world.job("gang")).status


def test_a_lost_host_that_returns_and_reports_an_exit_still_costs_no_attempt():
    world = with_gang(2, policy=restarts(0))
    peer, lost = world.live("gang")
    world.silent.add(lost.node_id)
    world.fail(peer)
    world.wait(120)
    world.silent.clear()
    world.write(nodes.update_status(world.store.snapshot(), lost.node_id, READY, now=world.now, ids=world.ids))
    report(world, lost, COMPLETE)
    world.wait(10)
    assert places(world) == {one.name: one.node_id for one in (peer, lost)}


def test_a_failure_counts_once_every_member_has_exited():
    world = with_gang(2, policy=restarts(0))
    world.fail(world.live("gang")[0])
    assert outcome(world) == "unfinished"
    world.wait(10)
    assert outcome(world) == "failed"


def test_two_gangs_that_each_lost_a_host_do_not_wait_for_each_other():
    world = with_gang(4, policy=restarts(delay=1))
    world.submit("other", group(2, cpu=WHOLE_NODE, more=restarts(delay=1), **LONG), Gang=True)
    world.wait(3)
    world.silent |= {world.live(name)[0].node_id for name in ("gang", "other")}
    world.wait(90)
    assert sorted(len(world.live(name)) for name in ("gang", "other")) == [0, 2]
