"""The effects of node status changes, and the work that a new leader catches up on."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from orch.core.broker.apply import plan_command
from orch.core.watchers import clients, nodes
from orch.model.allocs.alloc import RUNNING, UNKNOWN, AllocDeploymentStatus, AllocState
from orch.model.command import BatchNodeUpdateDrain, EvalDelete, EvalUpdate, JobRegister, NodeUpdateStatus
from orch.model.errors import Conflict, NotFound
from orch.model.nodes.node import DISCONNECTED, DOWN, INITIALIZING, READY, DrainStrategy, NodeEvent
from orch.model.scheduling.evaluation import Plan, PlanResult
from orch.model.values import HOUR
from tests.support.broker_cluster import Cluster, make_alloc, make_job, make_node


def busy_cluster() -> Cluster:
    """A node that runs one allocation of `web`."""
    cluster = Cluster(make_node("n1"))
    accepted = PlanResult(node_allocation={"n1": (make_alloc("a", "n1", client_status=RUNNING),)})
    plan = Plan(eval_id="e", namespace="default", job_id="web")
    cluster.apply(plan_command(cluster.store.snapshot(), plan, accepted, now=1, ids=cluster.next_id))
    return cluster


def test_new_leader_creates_node_down_evaluations_that_the_old_leader_did_not_write() -> None:
    cluster = busy_cluster()
    cluster.apply(JobRegister(job=make_job("agent", Type="system"), namespace="default"))
    change, owed = nodes.miss_heartbeats(cluster.store.snapshot(), ["n1"], now=1, ids=cluster.next_id)
    assert isinstance(owed, EvalUpdate)
    cluster.apply(change)
    (made_up,) = nodes.after_election(cluster.store.snapshot(), now=2, ids=cluster.next_id)
    assert isinstance(made_up, EvalUpdate)
    assert {item.job_id for item in made_up.evals} >= {item.job_id for item in owed.evals}


def test_idle_cluster_needs_no_commands_after_an_election() -> None:
    assert nodes.after_election(busy_cluster().store.snapshot(), now=2, ids=lambda: "id") == ()


def test_node_that_was_disconnected_must_report_before_it_is_ready() -> None:
    cluster = busy_cluster()
    cluster.apply(NodeUpdateStatus(node_id="n1", status=DISCONNECTED))
    for expected in (INITIALIZING, INITIALIZING):
        cluster.apply(*nodes.update_status(cluster.store.snapshot(), "n1", READY, now=1, ids=cluster.next_id))
        node = cluster.store.snapshot().node("n1")
        assert node is not None
        assert node.status == expected
    report = (make_alloc("a", "n1", client_status=RUNNING),)
    cluster.apply(*clients.update_allocs(cluster.store.snapshot(), "n1", report, now=1, ids=cluster.next_id))
    cluster.apply(*nodes.update_status(cluster.store.snapshot(), "n1", READY, now=1, ids=cluster.next_id))
    node = cluster.store.snapshot().node("n1")
    assert node is not None
    assert node.status == READY


def test_updated_drain_keeps_its_start_time_and_restarts_its_deadline() -> None:
    cluster = busy_cluster()
    for now in (HOUR, 2 * HOUR):
        drain = DrainStrategy(deadline=HOUR)
        cluster.apply(*nodes.update_drain(cluster.store.snapshot(), "n1", drain, now=now, ids=cluster.next_id))
    node = cluster.store.snapshot().node("n1")
    assert node is not None
    assert node.drain_strategy == DrainStrategy(deadline=HOUR, started_at=HOUR, force_deadline=3 * HOUR)


def test_heartbeat_of_an_unknown_node_is_rejected() -> None:
    with pytest.raises(NotFound, match="node not found"):
        nodes.update_status(Cluster().store.snapshot(), "nobody", READY, now=1, ids=lambda: "id")


def test_updates_for_allocations_of_other_nodes_are_dropped() -> None:
    cluster = busy_cluster()
    cluster.apply(nodes.register(cluster.store.snapshot(), make_node("n2"), now=1, ids=cluster.next_id)[0])
    report = (make_alloc("a", "n1"), make_alloc("unknown", "n2"))
    assert clients.update_allocs(cluster.store.snapshot(), "n2", report, now=1, ids=cluster.next_id) == ()


def test_health_reported_for_a_previous_deployment_is_ignored() -> None:
    cluster = busy_cluster()
    result = make_alloc("a", "n1", deployment_id="old", deployment_status=AllocDeploymentStatus(healthy=False))
    (late,) = clients.update_allocs(cluster.store.snapshot(), "n1", (result,), now=1, ids=cluster.next_id)
    assert late.alloc[0].deployment_status is None
    current = replace(result, deployment_id="")
    (told,) = clients.update_allocs(cluster.store.snapshot(), "n1", (current,), now=1, ids=cluster.next_id)
    assert told.alloc[0].deployment_status == result.deployment_status


def test_allocation_updates_from_a_down_node_are_rejected() -> None:
    cluster = busy_cluster()
    cluster.apply(NodeUpdateStatus(node_id="n1", status=DOWN))
    with pytest.raises(Conflict, match="is down, so its allocation updates are rejected"):
        clients.update_allocs(cluster.store.snapshot(), "n1", (), now=1, ids=cluster.next_id)


def test_job_gets_one_evaluation_when_many_nodes_miss_heartbeats_together() -> None:
    cluster = Cluster(*(make_node(f"n{number}") for number in range(5)))
    cluster.apply(JobRegister(job=make_job("agent", Type="system"), namespace="default"))
    silent = [node.id for node in cluster.store.snapshot().nodes()]
    *changes, owed = nodes.miss_heartbeats(cluster.store.snapshot(), silent, now=1, ids=cluster.next_id)
    assert len(changes) == 5
    assert isinstance(owed, EvalUpdate)
    assert [item.job_id for item in owed.evals] == ["agent"]


def test_down_node_creates_evaluations_for_job_versions_no_longer_in_the_history() -> None:
    cluster = busy_cluster()
    for priority in range(60, 68):
        cluster.apply(JobRegister(job=make_job(Priority=priority), namespace="default"))
    assert cluster.store.snapshot().job_version("default", "web", 0) is None
    _, owed = nodes.miss_heartbeats(cluster.store.snapshot(), ["n1"], now=1, ids=cluster.next_id)
    assert isinstance(owed, EvalUpdate)
    assert [item.job_id for item in owed.evals] == ["web"]


def test_reconnected_allocation_gets_a_new_lost_after_period() -> None:
    away = (AllocState(value=UNKNOWN, time=HOUR),)
    cluster = Cluster(make_node("n1"))
    group = {"Name": "g", "Count": 1, "Tasks": [{"Name": "t"}], "Disconnect": {"LostAfter": HOUR}}
    cluster.apply(JobRegister(job=make_job(TaskGroups=[group]), namespace="default"))
    for status, expected in ((RUNNING, DISCONNECTED), (UNKNOWN, DOWN)):
        cluster.place(make_alloc(status, "n1", client_status=status, alloc_states=away, job_version=1))
        change, *_ = nodes.miss_heartbeats(cluster.store.snapshot(), ["n1"], now=2 * HOUR, ids=cluster.next_id)
        assert isinstance(change, NodeUpdateStatus)
        assert change.status == expected
        cluster.apply(EvalDelete(allocs=(status,)))


@pytest.mark.parametrize(
    ("history", "was_eligible"),
    [
        ((), True),
        (("leave",), True),
        (("leave", "leave"), True),
        (("leave", "drained"), True),
        (("exclude",), False),
        (("exclude", "leave"), False),
        (("exclude", "leave", "drained"), False),
        (("leave", "drained", "return", "exclude"), False),
        (("leave", "drained", "return", "exclude", "leave"), False),
    ],
)
def test_a_repeated_request_to_leave_gets_the_first_response(history: tuple[str, ...], was_eligible: bool) -> None:
    cluster = Cluster(make_node("n1"))
    when = {"now": 1, "ids": cluster.next_id}
    steps = {
        "leave": lambda state: nodes.leave(state, "n1", DrainStrategy(), **when)[0],
        "drained": lambda _: (BatchNodeUpdateDrain(node_events={"n1": NodeEvent(subsystem="Drain")}),),
        "return": lambda state: nodes.update_drain(state, "n1", None, mark_eligible=True, **when),
        "exclude": lambda state: nodes.update_eligibility(state, "n1", "ineligible", **when),
    }
    for step in history:
        for command in steps[step](cluster.store.snapshot()):
            cluster.apply(command)
    assert nodes.leave(cluster.store.snapshot(), "n1", DrainStrategy(), **when)[1] == was_eligible
