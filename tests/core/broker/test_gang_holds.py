"""The leader follows the holds of restarting gangs, and wakes the jobs that a hold has kept waiting."""

from random import Random

from msgspec.structs import replace

from orch.core.broker.gang_holds import GangHolds
from orch.core.broker.order import with_stored_terms
from orch.core.broker.queues import LeaderQueues
from orch.core.state.workloads.gang_holds import AFTER_EXIT
from orch.model.allocs.alloc import GangAttempt
from orch.model.command import AllocClientUpdate, EvalUpdate, JobDeregister
from orch.model.scheduling.bundle import EvalBundle
from orch.model.tenants.security import Namespace
from tests.support.broker_cluster import make_alloc, make_eval, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import store_of


def two_gangs():
    """The gangs `a` and `b`, whose members have exited at the times 0 and 1."""
    rows = [make_node("n1")]
    for time, name in enumerate("ab"):
        member = make_alloc(name, "n1", job_id=name, gang=GangAttempt(size=1), client_status="failed", modify_time=time)
        rows += [make_job(name, Type="batch", Status="pending", Orch={"Gang": True}), member]
    return store_of(*rows)


def observed(holds, store, command):
    """The gangs whose holds bind fewer jobs after the command."""
    return [hold.job_id for hold in holds.observe(store.apply(store.index + 1, command), store.snapshot())]


def block(name):
    return EvalUpdate(evals=(make_eval(name, name, type="batch", status="blocked"),))


def test_two_blocked_gangs_are_woken_once_and_a_stop_ends_a_hold():
    store = two_gangs()
    holds = GangHolds(store.snapshot())
    assert [observed(holds, store, block(name)) for name in "abb"] == [[], ["a", "b"], []]
    assert observed(holds, store, JobDeregister(namespace="default", job_id="a")) == ["a"]
    assert [(hold.job_id, hold.is_blocked) for hold in holds.current(store.snapshot())] == [("b", True)]


def test_a_new_leader_finds_the_holds_and_ends_each_at_its_time():
    state, queues = two_gangs().snapshot(), LeaderQueues(ids=str, rng=Random(1))
    queues.restore(state, now=0)

    def holds_at(now):
        queues.tick(state, now=now)
        return [hold.job_id for hold in queues.bundle(state, make_eval("e"), "token").terms.holds]

    assert queues.next_wake() == AFTER_EXIT
    assert [holds_at(AFTER_EXIT + delay) for delay in (-1, 0, 1)] == [["a", "b"], ["b"], []]


def test_the_holds_of_two_namesakes_begin_and_end_separately():
    gang = make_job(Type="batch", Status="running", Orch={"Gang": True})
    spaces = "default", "team"
    members = [make_alloc(name, "n1", namespace=name, gang=GangAttempt(size=1)) for name in spaces]
    evals = [make_eval(name, namespace=name, type="batch") for name in spaces]
    store = store_of(make_node("n1"), Namespace(name="team"), gang, gang.changed(namespace="team"), *members, *evals)
    holds = GangHolds(store.snapshot())

    def held_after(command):
        observed(holds, store, command)
        assert holds.current(store.snapshot()) == GangHolds(store.snapshot()).current(store.snapshot())
        return [hold.namespace for hold in holds.current(store.snapshot())]

    failures = [AllocClientUpdate(alloc=(replace(member, client_status="failed"),)) for member in members]
    assert held_after(failures[1]) == ["team"]
    assert held_after(failures[0]) == ["default", "team"]
    assert held_after(JobDeregister(namespace="team", job_id="web")) == ["default"]


@cases("fields", batch_job={"Type": "batch"}, endpoint={"Orch": {"Endpoint": {}}})
def test_a_dry_run_sees_the_holds_for_a(fields):
    bundle = EvalBundle(eval=make_eval("e"), job=make_job(**fields))
    assert [hold.job_id for hold in with_stored_terms(two_gangs().snapshot(), bundle).terms.holds] == ["a", "b"]
