"""Places the allocations of system and sysbatch jobs, each on the node of its slot (R-320, R-326)."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import Final, final

import numpy as np
from msgspec.structs import replace

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.draft import PlanDraft
from orch.core.scheduling.draw import draw_from
from orch.core.scheduling.explanation.metrics import Eligibility, failure, merged, more_failures
from orch.core.scheduling.feasibility.feasible import CandidateNodes, ready_nodes
from orch.core.scheduling.feasibility.volumes import volume_check
from orch.core.scheduling.job_versions import Version
from orch.core.scheduling.preemption.borrowed import Borrowed
from orch.core.scheduling.preemption.select import Evictions
from orch.core.scheduling.ranking.select import BINPACK, Choice, Placer
from orch.core.scheduling.settings import settings_for
from orch.core.scheduling.views.arrays import Bools
from orch.core.scheduling.waiting.quota_gate import Admission, QuotaGate
from orch.core.scheduling.waiting.quota_wait import waiting_for_quota
from orch.model.allocs.alloc import PENDING, RUN, Allocation, AllocDeploymentStatus, AllocMetric, NodeScore
from orch.model.jobs.job import Job, TaskGroup
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import (
    BLOCKED,
    QUEUED_ALLOCS,
    Evaluation,
)
from orch.reconcile.changes import Placement
from orch.reconcile.view import new_id

PLACE_REMAINING: Final = "created to place remaining allocations"


@final
class SystemPlacing:
    """The placements of one attempt, its failures by group, and the evaluations that continue the attempt."""

    def __init__(self, bundle: EvalBundle, job: Job, draft: PlanDraft, candidates: CandidateNodes, seed: str) -> None:
        self.bundle, self.job, self.draft, self.reach = bundle, job, draft, candidates
        self.view = draft.overlay.view
        self.queued: Counter[str] = Counter()
        self.failed: dict[str, AllocMetric] = {}
        self.filtered: dict[str, AllocMetric] = {}
        self.blocked: list[Evaluation] = []
        self.eligibility = Eligibility()
        self.preempted: Counter[str] = Counter()
        self._seed = seed
        self._placers: dict[tuple[str, int], tuple[Placer, Evictions]] = {}
        self._exhausted: set[tuple[str, str]] = set()
        self._borrowed = Borrowed(bundle, draft)
        self._preempts = settings_for(job, self.view.config, None).preempts

    def is_filtered(self, item: Placement, version: Version) -> bool:
        placer, _ = self._placer(item.group, version.job)
        return bool(placer.filter_reason(self.view.rows[item.node_id], item.name))

    def skip_node(self, item: Placement, row: int, job: Job | None = None) -> None:
        """Record why a node is infeasible. That is reported if the group runs nowhere."""
        placer, _ = self._placer(item.group, job or self.job)
        if placer.filter_reason(row, item.name):
            metric = failure(placer, (row,), Eligibility(), alloc_name=item.name, repeated=False)
        else:  # the node is in another pool or datacenter
            metric = AllocMetric(node_pool=self.job.node_pool)
        self.filtered[item.group.name] = merged(self.filtered.get(item.group.name), metric)

    def place(self, item: Placement, version: Version, quota: QuotaGate, leaving: Allocation | None = None) -> bool:
        """Place an allocation of this version on the slot's node, or record why that is impossible."""
        job = version.job
        placer, evictions = self._placer(item.group, job)
        row = self.view.rows[item.node_id]
        name = item.group.name
        reach = self.reach if job is self.job else ready_nodes(self.view, job)
        if not reach.rows[row] or placer.filter_reason(row, item.name):
            self.skip_node(item, row, job)
            return False
        self.queued[name] += 1
        admission = quota.choose(placer.ask, leaving, partial(self._search, placer, evictions, item.name, row))
        if admission.choice is None:
            self._fail(item, placer, quota, admission)
            return False
        node, grant, victims = admission.choice.node, admission.choice.grant, admission.choice.victims
        deployment_id = version.deployment_id
        alloc = Allocation(
            id=new_id(self._seed, f"alloc/{len(self.draft.new_ids)}"),
            namespace=self.job.namespace,
            eval_id=self.bundle.eval.id,
            name=item.name,
            node_id=node.id,
            node_name=node.name,
            job_id=self.job.id,
            job_version=job.version,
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
        self.preempted[name] += len(victims)
        return True

    def _search(
        self, placer: Placer, evictions: Evictions, name: str, row: int, only: Bools | None, may_preempt: bool
    ) -> Choice | None:
        """What the allocation's own node can give, by preemption if necessary."""
        node = self.view.nodes[row]
        if node is None or (only is not None and not only[row]):
            return None
        if (grant := placer.ask_row(row, name)) is not None:
            return Choice(row=row, node=node, grant=grant, final=0.0, scores={})
        found = evictions.on_row(row) if may_preempt and (self._preempts or self._borrowed) else None
        if found is None:
            return None
        victims = tuple(victim.alloc for victim in found.victims)
        return Choice(row=row, node=node, grant=found.grant, final=0.0, scores={}, victims=victims)

    def _placer(self, group: TaskGroup, job: Job) -> tuple[Placer, Evictions]:
        key = (group.name, job.version)
        if key not in self._placers:
            group = job.group(group.name) or group
            settings = settings_for(job, self.view.config, self.view.pools.get(job.node_pool))
            placer = Placer(
                self.draft.overlay, Ask(job, group, settings.oversubscribe), np.ones(self.view.size, np.bool_),
                draw_from(self._seed), volumes=volume_check(self.bundle, group), is_system=True,
            )  # fmt: skip
            evictions = Evictions(placer, self.draft, borrowed=self._borrowed, by_priority=self._preempts)
            self._placers[key] = (placer, evictions)
        return self._placers[key]

    def _fail(self, item: Placement, placer: Placer, quota: QuotaGate, admission: Admission) -> None:
        """A group's first failure is explained, and gets an evaluation that waits for the node or quota (R-326)."""
        name = item.group.name
        row = self.view.rows[item.node_id]
        if (item.name, item.node_id) in self._exhausted:  # neither version fits, and the slot counts once
            self.queued[name] -= 1
            return
        self._exhausted.add((item.name, item.node_id))
        if name in self.failed:
            more = more_failures(self.failed[name], placer.ask.group)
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
                id=new_id(self._seed, f"blocked/{name}"),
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

    def with_quota(self, blocked: Evaluation) -> Evaluation:
        """A blocked evaluation also waits for the quota, if the quota stopped any placement."""
        quota = self.bundle.quota
        waiting = waiting_for_quota(quota, self.failed)
        if quota is None or waiting is None or blocked.status != BLOCKED:
            return blocked
        return replace(blocked, failed_tg_allocs=dict(self.failed), quota_limit_reached=quota.name, waiting=waiting)
