"""What follows when nodes change, and what a new leader makes up for."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from orch.broker.apply import plan_command
from orch.model.alloc import RUNNING, UNKNOWN, AllocDeploymentStatus, AllocState
from orch.model.command import EvalDelete, EvalUpdate, JobRegister, NodeUpdateStatus
from orch.model.errors import Conflict, NotFound
from orch.model.evaluation import Plan, PlanResult
from orch.model.node import DISCONNECTED, DOWN, INITIALIZING, READY, DrainStrategy
from orch.model.values import HOUR
from orch.watch import clients, nodes
from tests.broker.cluster import Cluster, make_alloc, make_job, make_node


def busy_cluster() -> Cluster:
    """A node that runs one allocation of `web`."""
    cluster = Cluster(make_node("n1"))
    accepted = PlanResult(node_allocation={"n1": (make_alloc("a", "n1", client_status=RUNNING),)})
    plan = Plan(eval_id="e", namespace="default", job_id="web")
    cluster.apply(plan_command(cluster.store.snapshot(), plan, accepted, now=1, ids=cluster.next_id))
    return cluster


def test_leader_that_dies_between_a_nodes_end_and_its_evaluations_leaves_them_to_the_next() -> None:
    cluster = busy_cluster()
    cluster.apply(JobRegister(job=make_job("agent", Type="system"), namespace="default"))
    change, owed = nodes.miss_heartbeats(cluster.store.snapshot(), ["n1"], now=1, ids=cluster.next_id)
    assert isinstance(owed, EvalUpdate)
    cluster.apply(change)
    (made_up,) = nodes.after_election(cluster.store.snapshot(), now=2, ids=cluster.next_id)
    assert isinstance(made_up, EvalUpdate)
    assert {item.job_id for item in made_up.evals} >= {item.job_id for item in owed.evals}


def test_quiet_cluster_owes_nothing_after_an_election() -> None:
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


def test_changed_drain_keeps_its_start_and_counts_its_deadline_anew() -> None:
    cluster = busy_cluster()
    for now in (HOUR, 2 * HOUR):
        drain = DrainStrategy(deadline=HOUR)
        cluster.apply(*nodes.update_drain(cluster.store.snapshot(), "n1", drain, now=now, ids=cluster.next_id))
    node = cluster.store.snapshot().node("n1")
    assert node is not None
    assert node.drain_strategy == DrainStrategy(deadline=HOUR, started_at=HOUR, force_deadline=3 * HOUR)


def test_heartbeat_of_an_unknown_node_is_refused_by_name() -> None:
    with pytest.raises(NotFound, match="node not found"):
        nodes.update_status(Cluster().store.snapshot(), "nobody", READY, now=1, ids=lambda: "id")


def test_report_of_allocations_that_are_not_the_nodes_own_is_dropped() -> None:
    cluster = busy_cluster()
    cluster.apply(nodes.register(cluster.store.snapshot(), make_node("n2"), now=1, ids=cluster.next_id)[0])
    report = (make_alloc("a", "n1"), make_alloc("unknown", "n2"))
    assert clients.update_allocs(cluster.store.snapshot(), "n2", report, now=1, ids=cluster.next_id) == ()


def test_health_in_a_deployment_that_was_left_says_nothing_about_the_next_one() -> None:
    cluster = busy_cluster()
    result = make_alloc("a", "n1", deployment_id="old", deployment_status=AllocDeploymentStatus(healthy=False))
    (late,) = clients.update_allocs(cluster.store.snapshot(), "n1", (result,), now=1, ids=cluster.next_id)
    assert late.alloc[0].deployment_status is None
    current = replace(result, deployment_id="")
    (told,) = clients.update_allocs(cluster.store.snapshot(), "n1", (current,), now=1, ids=cluster.next_id)
    assert told.alloc[0].deployment_status == result.deployment_status


def test_node_that_counts_as_gone_may_not_report() -> None:
    cluster = busy_cluster()
    cluster.apply(NodeUpdateStatus(node_id="n1", status=DOWN))
    with pytest.raises(Conflict, match="is down, so its allocation updates are rejected"):
        clients.update_allocs(cluster.store.snapshot(), "n1", (), now=1, ids=cluster.next_id)


def test_job_on_many_nodes_that_fall_silent_together_is_looked_at_once() -> None:
    cluster = Cluster(*(make_node(f"n{number}") for number in range(5)))
    cluster.apply(JobRegister(job=make_job("agent", Type="system"), namespace="default"))
    silent = [node.id for node in cluster.store.snapshot().nodes()]
    *changes, owed = nodes.miss_heartbeats(cluster.store.snapshot(), silent, now=1, ids=cluster.next_id)
    assert len(changes) == 5
    assert isinstance(owed, EvalUpdate)
    assert [item.job_id for item in owed.evals] == ["agent"]


def test_end_of_a_node_concerns_jobs_that_run_there_in_a_version_long_forgotten() -> None:
    cluster = busy_cluster()
    for priority in range(60, 68):
        cluster.apply(JobRegister(job=make_job(Priority=priority), namespace="default"))
    assert cluster.store.snapshot().job_version("default", "web", 0) is None
    _, owed = nodes.miss_heartbeats(cluster.store.snapshot(), ["n1"], now=1, ids=cluster.next_id)
    assert isinstance(owed, EvalUpdate)
    assert [item.job_id for item in owed.evals] == ["web"]


def test_allocation_that_came_back_is_waited_for_anew() -> None:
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
