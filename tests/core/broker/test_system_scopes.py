"""A system job in a large fleet: a node's change is evaluated on that node, and plans have a bounded size."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace

from orch.core.broker.queues import LeaderQueues
from orch.core.scheduling import evaluate
from orch.core.scheduling.system_jobs import plan_parts, system
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.watchers import nodes
from orch.model.allocs.alloc import FAILED
from orch.model.command import DeploymentStatusUpdateRequest
from orch.model.nodes.node import DISCONNECTED, DOWN, ELIGIBLE, INELIGIBLE, READY
from orch.model.scheduling.deployment import SUCCESSFUL, DeploymentStatusUpdate
from orch.model.scheduling.evaluation import NODE_UPDATE
from orch.model.values import SECOND
from tests.support.call_counts import count_calls
from tests.support.relayed_fleet import ask, relayed, run, seconds_to_deliver
from tests.support.virtual_cluster import VirtualCluster, job, machine

ON_RACK_A = [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "a"}]
(GROUP,) = job("agent", cpu=200)["TaskGroups"]


def agent(**fields):
    return job("agent", Type="system", **{"Constraints": ON_RACK_A, "cpu": 400, **fields})


def running_on(cluster):
    return {alloc.node_id for alloc in cluster.state.allocs_by_job("default", "agent") if not alloc.is_terminal}


def join(cluster, node):
    cluster.add_node(node)
    cluster.run(1)


@pytest.mark.parametrize("size", [20, 400])
def test_a_joining_node_is_reconciled_alone(monkeypatch, size):
    cluster = VirtualCluster(machine(number, rack="ab"[number % 2]) for number in range(size))
    cluster.submit(agent(Update={"MaxParallel": 0}))
    cluster.run(1)
    join(cluster, machine(size))
    join(cluster, machine(size + 1))
    cluster.submit(job("work", count=size // 2, seconds=1))
    cluster.run(5)
    reconciled = count_calls(monkeypatch, system, "reconcile_nodes")
    join(cluster, machine(size + 2))
    assert [(len(view.ready), len(view.allocs)) for (view,) in reconciled] == [(3, 2)]
    assert len(running_on(cluster)) == size // 2 + 3


def by_id(by_node):
    return {alloc.id: alloc for allocs in by_node.values() for alloc in allocs}


def outcome(bundle, view, now):
    attempt = system.attempt_system(bundle, view, now=now, seed="s")
    plan = attempt.plan
    plan = replace(plan, node_update=by_id(plan.node_update), node_allocation=by_id(plan.node_allocation))
    return plan, attempt.queued, attempt.failed, attempt.blocked, attempt.deployment_id


def disturb(cluster, rng, fields):
    state, now, ids = cluster.state, cluster.now, cluster.ids
    node = rng.choice(list(state.nodes()))
    match rng.randrange(12):
        case 0 | 1:
            cluster.add_node(machine(100 + state.index, rack=rng.choice("ab"), cpu=rng.choice((1000, 1000, 300))))
        case 2 | 3:
            cluster.write(nodes.register(state, replace(node, meta={"rack": rng.choice("ab")}), now=now, ids=ids))
        case 4 | 5:
            status = rng.choice((DOWN, DISCONNECTED)) if node.status == READY else READY
            cluster.write(nodes.update_status(state, node.id, status, now=now, ids=ids))
        case 6:
            cluster.write(
                nodes.update_eligibility(state, node.id, rng.choice((ELIGIBLE, INELIGIBLE)), now=now, ids=ids)
            )
        case 7:
            for alloc in state.allocs_by_node(node.id):
                cluster.report(alloc.id, FAILED)
        case 8:
            cluster.write(nodes.deregister(state, [node.id], now=now, ids=ids))
        case 9:
            cluster.submit(job(f"work-{state.index}", cpu=900, seconds=20, Priority=90))
        case 10 if rng.random() < 0.3:
            cluster.submit(agent(**fields, memory=64 + state.index))


@pytest.mark.parametrize(
    "fields",
    [
        {"Update": {"MaxParallel": 0}},
        {"Update": {"MaxParallel": 2, "Stagger": 10 * SECOND}},
        {"TaskGroups": [GROUP, {**GROUP, "Name": "h", "Constraints": ON_RACK_A}], "Constraints": []},
        {"Update": {"MaxParallel": 0}, "Constraints": [{"Operand": "distinct_property", "LTarget": "${meta.rack}"}]},
    ],
)
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.extended)])
def test_a_scoped_evaluation_has_the_result_of_a_full_evaluation(monkeypatch, fields, seeds):
    bundle_of, omitted = LeaderQueues.bundle, []

    def compared(queues, state, evaluation, token):
        bundle, view = bundle_of(queues, state, evaluation, token), ClusterView()
        if bundle.scope is not None:
            view.apply(cluster.store.view_delta(0))
            full = eval_bundle(state, evaluation, token=token)
            assert outcome(bundle, view, cluster.now) == outcome(full, view, cluster.now)
            omitted.append(state.node_count() - len(bundle.scope.node_ids))
        return bundle

    monkeypatch.setattr(LeaderQueues, "bundle", compared)
    for seed in seeds:
        rng = Random(seed)
        cluster = VirtualCluster(machine(number, rack="ab"[number % 2]) for number in range(12))
        cluster.submit(agent(**fields))
        for _ in range(30):
            for _ in range(rng.choice((1, 1, 3))):  # the broker then cancels evaluations
                disturb(cluster, rng, fields)
            cluster.run(rng.choice((1, 15)))
            for deployment in [one for one in cluster.state.deployments() if one.is_active and rng.random() < 0.5]:
                update = DeploymentStatusUpdate(deployment_id=deployment.id, status=SUCCESSFUL)
                cluster.write((DeploymentStatusUpdateRequest(deployment_update=update),))
    assert sum(count > 0 for count in omitted) >= 5


@pytest.mark.parametrize("size", [25, 95])
def test_the_plans_of_a_system_job_have_a_bounded_number_of_nodes(monkeypatch, size):
    monkeypatch.setattr(plan_parts, "MAX_NODES", 10)
    cluster, results = VirtualCluster((*map(machine, range(size)), machine(size, cpu=100))), []
    monkeypatch.setattr(cluster, "_check_plan", lambda result, **_: results.append(result))
    attempts = count_calls(monkeypatch, evaluate, "plan_parts")
    cluster.submit(agent(Update={"MaxParallel": 1}))
    assert [len(result.node_allocation) for result in results[: size // 10 + 1]] == [10] * (size // 10) + [5]
    first, *_ = (one for one in cluster.state.evals() if one.triggered_by != NODE_UPDATE and one.is_terminal)
    assert first.queued_allocations == {"g": 1} and first.failed_tg_allocs.keys() == {"g"}
    assert sum(bool(plan.node_allocation) for (plan,) in attempts) == 1
    (deployment,) = cluster.state.deployments()
    assert deployment.task_groups["g"].placed_allocs == len(running_on(cluster)) == size
    results.clear()
    cluster.ask("job.deregister", JobID="agent", Namespace="default")
    assert max(len(result.node_update) for result in results) == 10 and not running_on(cluster)


def test_a_scheduler_submits_all_parts_and_takes_a_scope(monkeypatch, caplog):
    monkeypatch.setattr(plan_parts, "MAX_NODES", 2)
    with relayed(5) as cluster:
        assert seconds_to_deliver(cluster, "agent") < 1.0
        assert len({alloc.create_index for alloc in cluster.leader().state().allocs()}) == 3
        reconciled = count_calls(monkeypatch, system, "reconcile_nodes")
        for _ in range(4):
            run(cluster, 15.0)
            ask(cluster, "node.evaluate", NodeID=cluster.hosts["node-0"].node_id)
        run(cluster, 1.0)
        assert len(reconciled[-1][0].allocs) == 1 and len(list(cluster.leader().state().allocs())) == 5
    assert "failed" not in caplog.text
