"""Caches the first evaluation of a new job, and reuses the result for similar new jobs.

A new job has no history, so its plan depends only on its specification and on the nodes. If that plan had one
allocation, the next job's plan differs only in names, times and the best node, so only the node is selected again.
Similar jobs may differ in their arguments, environment and metadata, which no placement reads.
The cache is dropped when a node changes.
"""

from __future__ import annotations

from functools import cached_property
from operator import itemgetter
from typing import Final, final

from msgspec.structs import replace

from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.draw import draw_from, many_ids, ties_of
from orch.core.scheduling.explanation.metrics import Eligibility
from orch.core.scheduling.extras import follows_host
from orch.core.scheduling.generic import attempt_generic
from orch.core.scheduling.placing import placer_for
from orch.core.scheduling.ranking.select import Choice, Placer, Shard
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import Allocation, NodeScore, alloc_name
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import JOB_REGISTER, Evaluation
from orch.model.tenants.quota import charge_of, exceeded
from orch.reconcile.rollout import new_deployment
from orch.reconcile.view import new_id

MAX_CACHED_EVALS: Final = 64
_OWN: Final = frozenset(
    {"id", "name", "meta", "payload", "parent_id", "dispatch_idempotency_token", "nomad_token_id", "submit_time",
     "create_index", "modify_index", "job_modify_index", "version", "task_groups", "owner", "owner_accessor",
     "parent_runs"}
)  # fmt: skip
"""Job fields that affect only the names in its first placement. Groups are compared separately."""
_kind_of: Final = itemgetter(*(name for name in Job.model_fields if name not in _OWN))
_group_kind_of: Final = itemgetter(*(name for name in TaskGroup.model_fields if name not in ("meta", "tasks")))
_task_kind_of: Final = itemgetter(*(name for name in Task.model_fields if name not in ("meta", "env", "config")))


def attempt_cached(
    bundle: EvalBundle, view: ClusterView, *, now: int, seed: str, shard: Shard | None = None, explain: bool = False
) -> Attempt:
    """Like `attempt_generic`, but faster for a new job that matches a cached evaluation."""
    job = bundle.job
    if explain or job is None or job.stop or job.is_gang or bundle.terms.kept_quota or not _is_new(bundle, job, view):
        return attempt_generic(bundle, view, now=now, seed=seed, shard=shard, explain=explain)
    known = view.while_nodes_stay("precedents", dict[int, CachedEval])
    cached = known.get(id(job.task_groups))
    if cached is None:
        cached = _of_similar_job(known, job)
    if cached is not None and cached.shard == shard and cached.applies_to(bundle, job, view):
        attempt = cached.follow(bundle, job, now=now, seed=seed)
        if attempt is not None:
            return attempt
    attempt = attempt_generic(bundle, view, now=now, seed=seed, shard=shard)
    known.pop(id(job.task_groups), None)
    if _is_single(attempt) and not any(follows_host(task) for group in job.task_groups for task in group.tasks):
        if len(known) >= MAX_CACHED_EVALS:
            del known[next(iter(known))]
        known[id(job.task_groups)] = CachedEval(bundle, job, view, attempt, shard)
    return attempt


def _of_similar_job(known: dict[int, CachedEval], job: Job) -> CachedEval | None:
    """The newest entry whose groups are placed as the job's groups are. Most groups already differ in their size."""
    if sum([group.count for group in job.task_groups]) != 1:
        return None
    size = _size(job)
    candidates = [cached for cached in reversed(known.values()) if cached.size == size]
    shape = _shape(job) if candidates else None
    return next((cached for cached in candidates if cached.shape == shape), None)


def _size(job: Job) -> list[tuple[int, int]]:
    asked = [task.resources for group in job.task_groups for task in group.tasks]
    return [(resources.cpu, resources.memory_mb) for resources in asked if resources is not None]


def _shape(job: Job) -> list[object]:
    """The job's groups without the fields that no placement reads."""
    shape: list[object] = []
    for group in job.task_groups:
        shape.append(_group_kind_of(group.__dict__))
        for task in group.tasks:
            shape.append((_task_kind_of(task.__dict__), {**task.config, "args": None}))
    return shape


def _is_new(bundle: EvalBundle, job: Job, view: ClusterView) -> bool:
    """Whether the job has no allocations, older versions, deployments or volume claims."""
    past = (bundle.allocs, bundle.windows, bundle.versions, bundle.deployment, bundle.host_volume_claims)
    return bundle.eval.triggered_by == JOB_REGISTER and not any(past) and not view.allocs_of(job.id)


def _is_single(attempt: Attempt) -> bool:
    """Whether the attempt's only result is one new allocation."""
    plan = attempt.plan
    others = (
        *(plan.node_update, plan.node_preemptions, plan.deployment_updates, attempt.failed, attempt.followups),
        *(attempt.blocked, attempt.missing_resources, attempt.reasons),
    )
    return len(attempt.new_ids) == 1 and sum(map(len, plan.node_allocation.values())) == 1 and not any(others)


@final
class CachedEval:
    """The attempt for a new job, with the selector that finds the best node for the next job."""

    def __init__(self, bundle: EvalBundle, job: Job, view: ClusterView, attempt: Attempt, shard: Shard | None) -> None:
        self._bundle, self._job, self._view, self._attempt, self.shard = bundle, job, view, attempt, shard
        self._rules = (view.config, view.pools.get(job.node_pool))
        self._kind = _kind_of(job.__dict__)
        self.size = _size(job)
        self._placer: Placer | None = None
        (self._alloc,) = next(iter(attempt.plan.node_allocation.values()))

    @cached_property
    def shape(self) -> list[object]:
        """What similar jobs have in common with the cached job's groups."""
        return _shape(self._job)

    def applies_to(self, bundle: EvalBundle, job: Job, view: ClusterView) -> bool:
        """Whether a job with similar groups has the same other fields, scheduler configuration and node pool."""
        return (
            job.version == self._job.version
            and _kind_of(job.__dict__) == self._kind
            and _is_same_request(bundle.eval, self._bundle.eval)
            and view.config is self._rules[0]
            and view.pools.get(job.node_pool) is self._rules[1]
        )

    def follow(self, bundle: EvalBundle, job: Job, *, now: int, seed: str) -> Attempt | None:
        """The attempt for another new job; None if nodes must be checked one by one, or if no node has capacity."""
        draw = draw_from(seed)
        placer = self._placer
        if placer is None:  # built lazily: most jobs have no identical job
            group = job.group(self._alloc.task_group)
            assert group is not None, "the allocation is of one of the job's groups"
            overlay = Overlay(self._view, job)
            placer = self._placer = placer_for(overlay, bundle, job, group, draw, self.shard)
        else:
            placer.start_anew(draw, ties_of(job, self._alloc.task_group))
        if placer.must_ask or not placer.volumes.is_empty:
            return None
        choice = placer.select()
        if choice is None or _breaks_quota(bundle, choice):
            return None
        score = NodeScore(node_id=choice.node.id, scores=choice.scores, norm_score=choice.final)
        model, plan = self._alloc, self._attempt.plan
        assert model.metrics is not None, "a new allocation has placement metrics"
        deployment = plan.deployment
        if deployment is not None:
            fresh = new_deployment(job, new_id(seed, "deployment"), bundle.eval.priority, now)
            described = deployment.status_description
            deployment = replace(fresh, task_groups=deployment.task_groups, status_description=described)
        alloc = replace(
            model,
            id=next(many_ids(seed)),
            name=alloc_name(job.id, model.task_group, 0),
            eval_id=bundle.eval.id,
            job_id=job.id,
            job_create_index=job.create_index,
            node_id=choice.node.id,
            node_name=choice.node.name,
            allocated_resources=choice.grant.resources,
            deployment_id=deployment.id if deployment is not None else "",
            metrics=replace(model.metrics.unpacked(), score_meta_data=(score,)),
        )
        return self._attempt_for(bundle, alloc, deployment)

    def _attempt_for(self, bundle: EvalBundle, alloc: Allocation, deployment: Deployment | None) -> Attempt:
        plan = replace(
            self._attempt.plan,
            eval_id=bundle.eval.id,
            eval_token=bundle.token,
            job_id=alloc.job_id,
            node_allocation={alloc.node_id: (alloc,)},
            deployment=deployment,
            snapshot_index=bundle.index,
        )
        return replace(
            self._attempt,
            plan=plan,
            new_ids=frozenset((alloc.id,)),
            eligibility=Eligibility(),
            deployment_id=alloc.deployment_id,
        )


def _breaks_quota(bundle: EvalBundle, choice: Choice) -> bool:
    quota = bundle.quota
    return quota is not None and bool(exceeded(quota, charge_of(quota, choice.grant.resources, choice.node)))


def _is_same_request(one: Evaluation, other: Evaluation) -> bool:
    return (one.type, one.priority, one.namespace) == (other.type, other.priority, other.namespace)
