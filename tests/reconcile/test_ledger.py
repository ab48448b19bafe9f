"""The result is complete: it needs no answers beyond those for the candidates, and no edits by a scheduler."""

from random import Random

from msgspec.structs import replace

from orch.model.allocs.alloc import GangAttempt
from orch.model.jobs.job import TaskGroup
from orch.model.jobs.policies import UpdateStrategy
from orch.model.nodes.node import Node
from orch.reconcile import reconcile_cluster, reconcile_nodes
from orch.reconcile.candidates import update_candidates
from orch.reconcile.gang import reconcile_gang
from orch.reconcile.system_updates import reconcile_updates
from orch.reconcile.view import NodeReconcileInput, versions_by_key
from tests.reconcile.service_views import (
    NOW,
    make_alloc,
    make_deployment,
    make_job,
    make_view,
    needing,
    new_alloc,
    with_job_fields,
)
from tests.reconcile.worlds import cluster_view

ROLLING = UpdateStrategy(max_parallel=2)
STOPPED = replace(make_alloc(9), desired_status="stop", task_group="removed")
DOWN = {"n9": Node(id="n9", status="down")}


def test_the_answers_for_the_candidates_give_the_same_result_as_all_answers():
    spared = 0
    for seed in range(400):
        view = cluster_view(Random(seed))
        if view.job is None:
            continue
        # A scheduler has no answer for an allocation whose version is unknown.
        known = [alloc for alloc in view.allocs if (alloc.job_version, alloc.job_create_index) in view.versions]
        candidates = update_candidates(view)
        spared += len(view.updates.destructive - candidates.ids)
        assert reconcile_cluster(answered(view, candidates)) == reconcile_cluster(answered(view, known)), seed
    assert spared > 100


def answered(view, allocs):
    in_place = [alloc for alloc in allocs if alloc.id in view.updates.in_place]
    destructive = [alloc for alloc in allocs if alloc.id in view.updates.destructive]
    return replace(view, updates=needing(in_place=in_place, destructive=destructive))


def test_an_allocation_beyond_a_lower_count_is_a_candidate_if_it_can_make_the_release_need_canaries():
    allocs = [make_alloc(index) for index in range(3)]
    view = make_view(allocs, version=1, count=1, update=ROLLING.changed(canary=1))
    stable = make_job(0, view.job.task_groups[0].changed(count=3)).changed(stable=True)
    assert update_candidates(replace(view, versions=versions_by_key([stable, view.job]))).ids == {"a0", "a1", "a2"}


def lost_in(result):
    return [(stop.alloc.id, stop.client_status) for stop in result.lost]


def system_view(allocs, **fields):
    jobs = [make_job(version, TaskGroup(name="api", count=1)).changed(type="system", name="web") for version in (0, 1)]
    return NodeReconcileInput(job=jobs[1], now=NOW, seed="s", allocs=allocs, versions=versions_by_key(jobs), **fields)


def test_each_reconciler_marks_a_stopped_allocation_on_a_down_node_as_lost():
    member = make_alloc(0, gang=GangAttempt(number=1, size=1))
    view = make_view([member, STOPPED], count=1, tainted=DOWN)
    system = reconcile_nodes(system_view((STOPPED,), tainted=DOWN))
    for result in (reconcile_cluster(view), reconcile_gang(view, view.job).changes, system):
        assert (lost_in(result), result.stops, result.desired_updates["removed"].stop) == ([("a9", "lost")], (), 0)


def deployments_in(updated):
    return [(alloc.job_version, alloc.deployment_id, alloc.deployment_status) for alloc in updated]


def test_an_update_in_place_keeps_its_health_only_in_the_deployment_that_has_judged_it():
    allocs = [new_alloc(0, True, job_version=0), new_alloc(1, True, job_version=0, deployment_id="earlier")]
    view = make_view(allocs, version=1, count=2, deployment=make_deployment("successful", 0))
    result = reconcile_cluster(replace(view, updates=needing(in_place=allocs)))
    assert deployments_in(result.in_place_updates) == [(1, "d", allocs[0].deployment_status), (1, "d", None)]


def test_an_update_in_place_joins_the_deployment_that_a_later_group_creates():
    alloc = new_alloc(0, True, job_version=0)
    groups = (TaskGroup(name="api", count=1), TaskGroup(name="web", count=1, update=ROLLING))
    view = with_job_fields(make_view([alloc], version=1), task_groups=groups)
    result = reconcile_cluster(replace(view, updates=needing(in_place=[alloc])))
    assert deployments_in(result.in_place_updates) == [(1, result.deployment.id, None)]


def test_a_system_jobs_answers_become_updates_in_place_and_replacements():
    allocs = (new_alloc(0, True, job_version=0), replace(make_alloc(0), id="a1", node_id="n1"))
    view = system_view(allocs, ready=(Node(id="n0"), Node(id="n1")))
    needed = needing(in_place=allocs[:1], destructive=allocs[1:])
    group = reconcile_updates(reconcile_nodes(view), needed, view.job, eval_id="e", deployment_id="next")["api"]
    assert deployments_in(group.in_place_updates) == [(1, "next", None)]
    assert [update.stop.id for update in group.destructive_updates] == ["a1"]
