"""What the leader's queues do as time passes, and when a node or a volume changes."""

from random import Random

import pytest

from orch.broker.eval_broker import DeliveryPolicy
from orch.broker.gang_holds import GangHolds
from orch.broker.queues import CLEAN_UP_INTERVAL, RETRY_FAILED_INTERVAL, LeaderQueues
from orch.model.alloc import GangAttempt
from orch.model.command import EvalUpdate, NodeRegister
from orch.model.command_csi import CSIVolumeRegister
from orch.model.evaluation import MAX_PLAN_ATTEMPTS
from orch.model.job import CORE
from orch.model.volume import CSIVolume
from orch.model.waiting import INFEASIBLE, Waiting
from tests.broker.states import State
from tests.support.broker_cluster import make_eval, make_node


class Leader(State):
    """Elected at the time 7, with a blocked evaluation of the job `run`."""

    def __init__(self, kind, **fields):
        super().__init__()
        self.register("run", Type=kind)
        self.kind = kind
        self.apply(
            EvalUpdate(
                evals=(make_eval("b", "run", type=kind, status="blocked", snapshot_index=self.store.index, **fields),)
            )
        )
        self.queues = LeaderQueues(ids=self.next_id, rng=Random(0), policy=DeliveryPolicy(delivery_limit=1))
        self.queues.restore(self.snapshot, now=7)
        self.write(EvalUpdate(evals=(make_eval("other", "other", status="complete"),)))

    def write(self, command):
        self.queues.observe(self.apply(command), self.snapshot, now=7)

    def is_released(self, now=7):
        self.queues.tick(self.snapshot, now=now)
        return self.queues.broker.has_ready(self.kind)


@pytest.mark.parametrize("kind", ["batch", "system"])
@pytest.mark.parametrize("late", [0, 1])
@pytest.mark.parametrize(
    ("fields", "due"),
    [({"triggered_by": MAX_PLAN_ATTEMPTS}, 7 + RETRY_FAILED_INTERVAL), ({"waiting": Waiting(retry_at=99)}, 99)],
)
def test_time_releases_a_job_after_plan_conflicts_or_a_protection(kind, fields, due, late):
    leader = Leader(kind, **fields)
    assert (leader.queues.next_wake(), leader.queues.changes_with_time) == (due, "waiting" in fields)
    assert not leader.is_released(due - 1) and leader.is_released(due + late)


@pytest.mark.parametrize("kind", ["batch", "system"])
def test_a_new_volume_releases_the_job_that_lacks_the_volume(kind):
    leader = Leader(kind, missing_non_node_resources=("csi-volume:default:data",))
    for name in ("other", "data"):
        leader.write(CSIVolumeRegister(volumes=(CSIVolume(id=name, namespace="default", plugin_id="p"),)))
        assert leader.is_released() == (name == "data")


def test_only_a_ready_node_releases_an_infeasible_job():
    leader = Leader("batch", waiting=Waiting(reason=INFEASIBLE))
    assert not leader.is_released(9 + RETRY_FAILED_INTERVAL)
    assert leader.queues.next_wake() == 9 + 2 * RETRY_FAILED_INTERVAL
    for status in ("down", "ready"):
        leader.write(NodeRegister(node=make_node(status, status=status)))
        assert leader.is_released() == (status == "ready")


def test_at_the_delivery_limit_only_an_existing_job_gets_a_follow_up():
    leader = Leader("system")
    broker = leader.queues.broker
    for now in (7, 7 + CLEAN_UP_INTERVAL):
        for job, kind in (("gc", CORE), ("purged", "batch"), ("run", "batch")):
            broker.enqueue(make_eval(f"{job}{now}", job, type=kind, create_time=now), now=now)
        for evaluation, token in broker.dequeue([CORE, "batch"], 9, now=now):
            broker.nack(evaluation.id, token, now=now)
        assert leader.queues.next_wake() == (0 if now == 7 else now)
        command = leader.queues.tick(leader.snapshot, now=now)
        ended = [(one.job_id, one.status, one.modify_time > one.create_time) for one in command.evals]
        assert ended == [("purged", "failed", True), ("run", "failed", True), ("run", "pending", False)]
        leader.write(command)
        assert not broker.unacked()


@pytest.mark.parametrize("late", [-1, 0, 1])
def test_the_hold_of_a_gang_expires_even_if_the_timer_is_late(late):
    state = State()
    job = state.register("gang", Orch={"Gang": True})
    state.block(job)
    state.run(job, gang=GangAttempt(number=1, size=1), client_status="lost")
    holds = GangHolds(state.snapshot)
    assert len(holds.expire(holds.next_wake() + late)) == (not holds) == (late >= 0)
