"""System and sysbatch jobs: one scheduling attempt, from the job's state to a plan (R-320 to R-331).

Every allocation is bound to a node, so nodes are not ranked: each node is only checked for its own allocations.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Final, final

import numpy as np
from msgspec.structs import asdict, replace

from orch.model.alloc import PENDING, RUN, Allocation, AllocDeploymentStatus, AllocMetric, NodeScore
from orch.model.bundle import EvalBundle
from orch.model.deployment import SUCCESSFUL, Deployment
from orch.model.evaluation import BLOCKED, QUEUED_ALLOCS, ROLLING_UPDATE, DesiredUpdates, Evaluation, PlanAnnotations
from orch.model.evaluation import PENDING as WAITING
from orch.model.job import SYSTEM, Job, TaskGroup
from orch.reconcile import descriptions, reconcile_nodes
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.view import Ids, NodeReconcileInput, ids_from, tainted_nodes, versions_by_key
from orch.scheduling.arrays import Bools
from orch.scheduling.ask import Ask
from orch.scheduling.attempt import Attempt
from orch.scheduling.draft import PlanDraft
from orch.scheduling.draw import draw_from
from orch.scheduling.explanation.metrics import Eligibility, failure, merged, one_more
from orch.scheduling.feasibility.feasible import CandidateNodes, candidate_rows, ready_nodes
from orch.scheduling.feasibility.volumes import volume_check
from orch.scheduling.generic import lose_stopped
from orch.scheduling.in_place import decide_updates
from orch.scheduling.overlay import Overlay
from orch.scheduling.preemption.borrowed import Borrowed
from orch.scheduling.preemption.select import Evictions
from orch.scheduling.quota_gate import Admission, QuotaGate
from orch.scheduling.quota_wait import waiting_for_quota
from orch.scheduling.ranking.select import BINPACK, Choice, Placer, Shard
from orch.scheduling.settings import settings_for
from orch.scheduling.system_rollout import roll_out
from orch.scheduling.view import ClusterView

STOP_ORDER: Final = (descriptions.NOT_NEEDED, descriptions.NODE_TAINTED, descriptions.NODE_DOWN)
STAGGER: Final = 30 * 10**9
"""The default delay between batches of a rolling update without a deployment (ns)."""
PLACE_REMAINING: Final = "created to place remaining allocations"


@dataclass(frozen=True, slots=True)
class Missing:
    """An allocation that one node lacks. `replaces`: `previous` was stopped for this placement."""

    name: str
    group: TaskGroup
    node_id: str
    previous: Allocation | None = None
    replaces: bool = False
    is_canary: bool = False


def attempt_system(
    bundle: EvalBundle, view: ClusterView, *, now: int, seed: str, shard: Shard | None = None, explain: bool = False
) -> Attempt:
    """Reconcile the job per node and place the missing allocations. `shard` is unused: no nodes are ranked."""
    del shard
    evaluation = bundle.eval
    gone = Job(id=evaluation.job_id, namespace=evaluation.namespace, type=evaluation.type, stop=True)
    job = bundle.job or gone
    draft = PlanDraft(Overlay(view, job), now)
    versions = versions_by_key((*bundle.versions, job))
    candidates = ready_nodes(view, job)
    in_pool = candidate_rows(view, job.node_pool, ("*",)) & ~view.ready[: view.size]
    lose_stopped(bundle, view, into=draft)
    result = reconcile_nodes(
        NodeReconcileInput(
            job=job,
            now=now,
            ids=ids_from(seed),
            ready=tuple(node for row in candidates.rows.nonzero()[0] if (node := view.nodes[row])),
            not_ready=frozenset(node.id for row in in_pool.nonzero()[0] if (node := view.nodes[row])),
            tainted=tainted_nodes(bundle.allocs, view.node),
            deployment=_deployment_for(job, bundle.deployment),
            allocs=bundle.allocs,
            versions=versions,
        ),
        explain=explain,
    )
    run = _Run(bundle, job, result, draft, candidates, ids_from(seed), seed)
    run.write_stops()
    quota = QuotaGate(bundle, draft)
    run.update()
    run.place(quota)
    return run.finish()


def _deployment_for(job: Job, known: Deployment | None) -> Deployment | None:
    """The deployment that is relevant to this job version.

    A failed or cancelled deployment of an older version is ignored. Nomad keeps it, so that later versions get no
    deployment and their updates stop after the first few nodes (T-113).
    """
    if known is None or job.type != SYSTEM:
        return None
    is_of_version = (known.job_create_index, known.job_version) == (job.create_index, job.version)
    return known if is_of_version or known.is_active or known.status == SUCCESSFUL else None


@final
class _Run:
    """The state of one attempt: its placements, its failures, and the counts for annotations."""

    def __init__(
        self,
        bundle: EvalBundle,
        job: Job,
        result: ReconcileResult,
        draft: PlanDraft,
        candidates: CandidateNodes,
        ids: Ids,
        seed: str,
    ) -> None:
        self.bundle, self.job, self.result, self.draft, self.reach = bundle, job, result, draft, candidates
        self.view = draft.overlay.view
        self.is_system = job.type == SYSTEM
        self.deployment: Deployment | None = result.current_deployment if self.is_system else None
        self.missing = [Missing(item.name, item.group, item.node_id, item.previous) for item in result.places]
        counts = {name: Counter(asdict(update)) for name, update in result.desired_updates.items()}
        self.counts = {name: numbers for name, numbers in sorted(counts.items()) if numbers.total()}
        self.queued: Counter[str] = Counter()
        self.failed: dict[str, AllocMetric] = {}
        self.filtered: dict[str, AllocMetric] = {}
        self.blocked: list[Evaluation] = []
        self.eligibility = Eligibility()
        self.kept_groups = {alloc.task_group for alloc in result.ignores}
        self.canaries: dict[str, list[Missing]] = {}
        self._ids, self._seed = ids, seed
        self._placers: dict[str, tuple[Placer, Evictions]] = {}
        self._borrowed = Borrowed(bundle, draft)
        self._preempts = settings_for(job, self.view.config, None).preempts

    def write_stops(self) -> None:
        """All stops and disconnects, in the order in which it must be stored (R-321)."""
        for stop in sorted(self.result.stops, key=lambda stop: STOP_ORDER.index(stop.because)):
            self.draft.stop(stop.alloc, because=stop.because, client_status=stop.client_status)
        for alloc in self.result.disconnect_updates:
            self.draft.put(alloc)

    def update(self) -> None:
        """Update allocations in place where possible, and replace the rest in batches (R-323, R-324)."""
        updates = {item.stop.id: item for item in self.result.destructive_updates}
        outdated = [item.stop for item in updates.values()]
        decided = decide_updates(self.bundle, self.job, self.draft, outdated, self.result.reconnect_updates, self._seed)
        for alloc in decided.in_place:
            self.kept_groups.add(alloc.task_group)
            if alloc.id in updates:
                self.counts[alloc.task_group]["destructive_update"] -= 1
                self.counts[alloc.task_group]["in_place_update"] += 1
            if not alloc.is_terminal:
                deployment_id = self.deployment.id if self.deployment else ""
                if alloc.deployment_id != deployment_id:
                    alloc = replace(alloc, deployment_id=deployment_id, deployment_status=None)
                self.draft.put(alloc)
        limits: dict[str, int] = {}
        for alloc in decided.destructive:
            group = self.job.group(alloc.task_group)
            assert group is not None, "an allocation of a group that is gone is stopped, not updated"
            if group.name not in limits:
                limits[group.name] = self._limit(group, len(decided.destructive))
            if limits[group.name] <= 0:
                self._resume_later(group)
                continue
            is_canary = alloc.id in updates and updates[alloc.id].is_canary
            limits[group.name] -= not is_canary
            if alloc.desired_status == RUN:
                self.draft.stop(alloc, because=descriptions.UPDATING)
            self.missing.append(Missing(alloc.name, group, alloc.node_id, alloc, replaces=True, is_canary=is_canary))

    def _resume_later(self, group: TaskGroup) -> None:
        """Delayed updates are continued by the deployment, or else by a follow-up evaluation.

        Nomad leaves them as they are where there is no deployment.
        """
        if self.deployment is not None or any(found.triggered_by == ROLLING_UPDATE for found in self.blocked):
            return
        pause = (group.update.stagger if group.update else 0) or self.job.update.stagger or STAGGER
        evaluation = self.bundle.eval
        self.blocked.append(
            Evaluation(
                id=self._ids("rolling-update"),
                namespace=evaluation.namespace,
                priority=evaluation.priority,
                type=evaluation.type,
                triggered_by=ROLLING_UPDATE,
                job_id=evaluation.job_id,
                job_modify_index=evaluation.job_modify_index,
                status=WAITING,
                wait_until=self.draft.now + pause,
            )
        )

    def _limit(self, group: TaskGroup, updates: int) -> int:
        """How many allocations may be replaced now: the limit minus the deployment's allocations of unknown health."""
        own = group.update.max_parallel if group.update else 0
        limit = own or self.job.update.max_parallel or updates
        if self.deployment is not None:
            limit -= sum(
                alloc.task_group == group.name
                and alloc.deployment_id == self.deployment.id
                and (alloc.deployment_status is None or alloc.deployment_status.healthy is None)
                for alloc in self.result.ignores
            )
        return limit

    # --- placing -------------------------------------------------------------------------------------------

    def place(self, quota: QuotaGate) -> None:
        """Place each missing allocation on its node."""
        self.queued.update(item.group.name for item in self.missing)
        for item in self.missing:
            if self.reach.rows[self.view.rows[item.node_id]]:  # terminal allocations on gone nodes are not replaced
                self._place(item, quota)
        for name, metric in self.filtered.items():
            if self.queued[name] <= 0 and name not in self.kept_groups and name not in self.failed:
                self.failed[name] = metric

    def _place(self, item: Missing, quota: QuotaGate) -> None:
        placer, _ = self._placer(item.group)
        row = self.view.rows[item.node_id]
        name = item.group.name
        if placer.filter_reason(row, item.name):
            metric = failure(placer, (row,), Eligibility(), alloc_name=item.name, repeated=False)
            self.filtered[name] = merged(self.filtered.get(name), metric)
            self.queued[name] -= 1
            self._count_infeasible(item)
            return
        leaving = item.previous if item.replaces else None
        admission = quota.choose(placer.ask, leaving, partial(self._search, item, row))
        if admission.choice is None:
            if admission.limits and leaving is not None:
                self.draft.take_back_stop(leaving.id)
            self._fail(item, row, quota, admission)
            return
        node, grant, victims = admission.choice.node, admission.choice.grant, admission.choice.victims
        deployment_id = self.deployment.id if self.deployment and self.deployment.is_active else ""
        alloc = Allocation(
            id=self._ids(f"alloc/{len(self.draft.new_ids)}"),
            namespace=self.job.namespace,
            eval_id=self.bundle.eval.id,
            name=item.name,
            node_id=node.id,
            node_name=node.name,
            job_id=self.job.id,
            job_version=self.job.version,
            job_create_index=self.job.create_index,
            task_group=name,
            allocated_resources=grant.resources,
            metrics=AllocMetric(
                nodes_evaluated=1,
                nodes_in_pool=self.reach.count,
                nodes_available=self.reach.by_datacenter,
                node_pool=self.job.node_pool,
                score_meta_data=(NodeScore(node_id=node.id, scores={BINPACK: 0.0}),),
            ),
            desired_status=RUN,
            client_status=PENDING,
            previous_allocation=item.previous.id if item.previous else "",
            deployment_id=deployment_id,
            deployment_status=AllocDeploymentStatus(canary=True) if item.is_canary and deployment_id else None,
            preempted_allocations=tuple(victim.id for victim in victims),
        )
        self.draft.evict(victims, by=alloc.id)
        self.draft.put_new((alloc,), (row,))
        if self.bundle.eval.annotate_plan:
            self.counts.setdefault(name, Counter())["preemptions"] += len(victims)

    def _search(self, item: Missing, row: int, only: Bools | None, may_preempt: bool) -> Choice | None:
        """What the allocation's own node can give, by preemption if necessary."""
        placer, evictions = self._placer(item.group)
        node = self.view.nodes[row]
        if node is None or (only is not None and not only[row]):
            return None
        if (grant := placer.ask_row(row, item.name)) is not None:
            return Choice(row=row, node=node, grant=grant, final=0.0, scores={})
        found = evictions.on_row(row) if may_preempt and (self._preempts or self._borrowed) else None
        if found is None:
            return None
        victims = tuple(victim.alloc for victim in found.victims)
        return Choice(row=row, node=node, grant=found.grant, final=0.0, scores={}, victims=victims)

    def _placer(self, group: TaskGroup) -> tuple[Placer, Evictions]:
        if group.name not in self._placers:
            settings = settings_for(self.job, self.view.config, self.view.pools.get(self.job.node_pool))
            placer = Placer(
                self.draft.overlay, Ask(self.job, group, settings.oversubscribe), np.ones(self.view.size, np.bool_),
                draw_from(self._seed), volumes=volume_check(self.bundle, group), is_system=True,
            )  # fmt: skip
            evictions = Evictions(placer, self.draft, borrowed=self._borrowed, by_priority=self._preempts)
            self._placers[group.name] = (placer, evictions)
        return self._placers[group.name]

    def _count_infeasible(self, item: Missing) -> None:
        counts = self.counts.setdefault(item.group.name, Counter())
        counts["place"] -= 1
        if item.replaces:
            counts["destructive_update"] -= 1

    def _fail(self, item: Missing, row: int, quota: QuotaGate, admission: Admission) -> None:
        """A group's first failure is explained, and gets an evaluation that waits for the node or quota (R-326)."""
        name, (placer, _) = item.group.name, self._placer(item.group)
        if self.is_system:
            self._count_infeasible(item)
        if name in self.failed:
            more = one_more(self.failed[name], placer.ask)
            self.failed[name] = replace(more, quota_exhausted=more.quota_exhausted or admission.limits)
            return
        own = Eligibility()
        explain = partial(failure, placer, (row,), own, alloc_name=item.name, repeated=False)
        self.failed[name] = replace(
            quota.failure(placer.ask, admission, explain),
            nodes_in_pool=self.reach.count, nodes_available=self.reach.by_datacenter, node_pool=self.job.node_pool,
        )  # fmt: skip
        evaluation = self.bundle.eval
        self.blocked.append(
            Evaluation(
                id=self._ids(f"blocked/{name}"),
                namespace=evaluation.namespace,
                priority=evaluation.priority,
                type=evaluation.type,
                triggered_by=QUEUED_ALLOCS,
                job_id=evaluation.job_id,
                job_modify_index=evaluation.job_modify_index,
                node_id=item.node_id,
                status=BLOCKED,
                status_description=PLACE_REMAINING,
                failed_tg_allocs=dict(self.failed),
                class_eligibility=own.by_class(),
                escaped_computed_class=own.escaped,
            )
        )

    def _with_quota(self, blocked: Evaluation) -> Evaluation:
        """A blocked evaluation also waits for the quota, if the quota stopped any placement."""
        quota = self.bundle.quota
        waiting = waiting_for_quota(quota, self.failed)
        if quota is None or waiting is None or blocked.status != BLOCKED:
            return blocked
        return replace(blocked, failed_tg_allocs=dict(self.failed), quota_limit_reached=quota.name, waiting=waiting)

    # --- result --------------------------------------------------------------------------------------------

    def finish(self) -> Attempt:
        """Build the attempt's result: the plan with its deployment, and the counts."""
        if self.is_system:
            for counts in self.counts.values():
                counts["place"] += counts["in_place_update"] + counts["ignore"] + counts["destructive_update"]
        known = {found.id for found in (self.bundle.deployment, self.deployment) if found}
        self.draft.deployment_updates = tuple(
            update for update in self.result.deployment_updates if update.deployment_id in known
        )
        if self.deployment is not None and self.deployment.is_active and not self.job.stop:
            canaries = roll_out(self.job, self.deployment, self.result.ignores, self.counts, into=self.draft)
            for name, number in canaries.items():
                self.counts[name]["canary"] = number
            if self.draft.deployment == self.bundle.deployment:  # an unchanged deployment needs no plan
                self.draft.deployment = None
        updates = {name: DesiredUpdates(**_positive(counts)) for name, counts in self.counts.items()}
        evaluation = self.bundle.eval
        groups = () if self.job.stop else self.job.task_groups
        plan = self.draft.freeze(evaluation, self.bundle.token, self.bundle.index, updates)
        if not evaluation.annotate_plan:  # system jobs annotate preemptions only for `job plan`
            plan = replace(plan, annotations=PlanAnnotations(desired_tg_updates=updates))
        return Attempt(
            plan=plan,
            new_ids=frozenset(self.draft.new_ids),
            queued={group.name: self.queued[group.name] for group in groups},
            failed=self.failed,
            eligibility=self.eligibility,
            blocked=tuple(map(self._with_quota, self.blocked)),
            deployment_id=self.deployment.id if self.deployment else "",
            reasons=self.result.reasons,
        )


def _positive(counts: Counter[str]) -> dict[str, int]:
    return {name: count for name, count in counts.items() if count > 0}
