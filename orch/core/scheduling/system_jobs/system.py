"""System and sysbatch jobs: one scheduling attempt, from the job's state to a plan (R-320 to R-331).

Every allocation is bound to a node, so nodes are not ranked: each node is only checked for its own allocations.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, final

from msgspec.structs import replace

from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.draft import PlanDraft
from orch.core.scheduling.feasibility.feasible import CandidateNodes, candidate_rows, ready_nodes
from orch.core.scheduling.in_place import needed_updates
from orch.core.scheduling.job_versions import Versions
from orch.core.scheduling.ranking.select import Shard
from orch.core.scheduling.system_jobs.system_nodes import (
    awaits_repair,
    excluded_allocs,
    feasible_rows,
    is_excluded,
    scope_rows,
    slot_rows,
)
from orch.core.scheduling.system_jobs.system_placing import SystemPlacing
from orch.core.scheduling.system_jobs.system_rollout import (
    GroupProgress,
    allows_further_canary,
    deployment_for,
    has_run_stable,
    plan_canaries,
    roll_out,
)
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.quota_gate import QuotaGate
from orch.model.allocs.alloc import RUN, UNKNOWN, Allocation
from orch.model.jobs.job import SYSTEM, Job, TaskGroup
from orch.model.jobs.releases import releases_of
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import (
    NODE_UPDATE,
    ROLLING_UPDATE,
    Evaluation,
    PlanAnnotations,
)
from orch.model.scheduling.evaluation import PENDING as WAITING
from orch.reconcile import reconcile_nodes
from orch.reconcile.changes import Placement, ReconcileResult, Replacement
from orch.reconcile.continuation import continued, is_unrelated, to_store
from orch.reconcile.counts import SystemOutcome, sysbatch_counts, system_counts, with_canaries
from orch.reconcile.facts import health_of, lost_after
from orch.reconcile.node import without_needless_trial
from orch.reconcile.rollout import is_held, is_rolling
from orch.reconcile.system_rollout import next_batch_time
from orch.reconcile.system_updates import reconcile_updates, system_candidates
from orch.reconcile.view import NodeReconcileInput, new_id, tainted_nodes, version_of, versions_by_key

STOP_ORDER: Final = ("stop", "migrate", "")
"""By `Stop.counted_as`: unneeded, migrating and lost allocations."""
STAGGER: Final = 30 * 10**9
"""The default delay between batches of a rolling update without a deployment (ns)."""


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
    in_scope = scope_rows(view, bundle.scope)
    in_pool = candidate_rows(view, job.node_pool, ("*",)) & ~view.ready[: view.size] & in_scope
    releases = releases_of(job, bundle.versions, bundle.pruned)
    deployment = deployment_for(job, continued(bundle.deployment, releases, bundle.allocs))
    rows = slot_rows(view, job, bundle.versions, deployment) & in_scope
    excluded = excluded_allocs(view, job, bundle.allocs, versions, in_scope)
    result = reconcile_nodes(
        NodeReconcileInput(
            job=job,
            now=now,
            seed=seed,
            wait_until=evaluation.wait_until,
            ready=tuple(node for row in rows.nonzero()[0] if (node := view.nodes[row])),
            not_ready=frozenset(node.id for row in in_pool.nonzero()[0] if (node := view.nodes[row])),
            tainted=tainted_nodes(bundle.allocs, view.node),
            deployment=deployment,
            allocs=bundle.allocs,
            versions=versions,
            releases=releases,
            excluded=excluded,
        ),
        explain=explain,
    )
    run = _Run(bundle, job, result, draft, candidates, seed, excluded)
    run.write_stops()
    quota = QuotaGate(bundle, draft)
    outdated = run.update_in_place()
    run.repair(quota, outdated)
    for group in job.task_groups:
        run.replace_outdated(group, outdated.get(group.name, ()), quota)
    return run.finish()


@final
class _Run:
    """The state of one attempt: its stops, updates and repairs, and what has become of the reconciler's decisions."""

    def __init__(
        self,
        bundle: EvalBundle,
        job: Job,
        result: ReconcileResult,
        draft: PlanDraft,
        candidates: CandidateNodes,
        seed: str,
        excluded: frozenset[str],
    ) -> None:
        self.bundle, self.job, self.result, self.draft, self.reach = bundle, job, result, draft, candidates
        self.view = draft.overlay.view
        self.is_system = job.type == SYSTEM
        self.deployment: Deployment | None = result.current_deployment if self.is_system else None
        self.versions = Versions(job, self.deployment, result.admissions)
        self.known = versions_by_key((*bundle.versions, job))
        self.kept = result.ignores
        has_nodes = bool(self.view.ready[: self.view.size].any())
        self.progress = {
            name: GroupProgress(has_stable=has_run_stable(admission, bundle.versions, has_nodes=has_nodes))
            for name, admission in result.admissions.items()
        }
        # The fields of `SystemOutcome`:
        self._in_place: list[Allocation] = []
        self._held: list[Allocation] = []
        self._infeasible: list[Allocation] = []
        self._unplaced: list[Placement] = []
        self.placing = SystemPlacing(bundle, job, draft, candidates, seed)
        self.kept_groups = {alloc.task_group for alloc in result.ignores}
        """The groups that had a slot in this attempt, so that nodes which are filtered out are no failure."""
        self.kept_groups |= {stop.alloc.task_group for stop in result.stops if stop.alloc.id in excluded}
        self._seed = seed

    def write_stops(self) -> None:
        """All stops and disconnects, in the order in which it must be stored (R-321)."""
        stops = sorted(self.result.stops, key=lambda stop: STOP_ORDER.index(stop.counted_as))
        for stop in (*self.result.lost, *stops):
            self.draft.stop(stop)
        for alloc in self.result.disconnect_updates:
            self.draft.put(alloc)
        groups = [self._version_of(alloc).group(alloc.task_group) for alloc in self.result.disconnect_updates]
        for timeout in sorted(set(map(lost_after, groups)) - {0}) if self.is_system else ():
            self._evaluate_after(timeout, NODE_UPDATE)

    def _version_of(self, alloc: Allocation) -> Job:
        return version_of(alloc, self.job, self.known) or self.job

    def _is_excluded(self, alloc: Allocation, job: Job) -> bool:
        node = self.view.node(alloc.node_id)
        return node is not None and is_excluded(node, job, self._version_of(alloc), alloc.task_group)

    # --- updates -------------------------------------------------------------------------------------------

    def update_in_place(self) -> Mapping[str, Sequence[Replacement]]:
        """Copy the updates in place into the plan (R-323). Returns the replacements that each group needs."""
        candidates = system_candidates(self.result)
        if not candidates:
            return {}
        needed = needed_updates(self.bundle, self.job, self.draft.overlay, candidates, self._seed)
        deployment_id = self.deployment.id if self.deployment else ""
        groups = reconcile_updates(
            self.result, needed, self.job, eval_id=self.bundle.eval.id, deployment_id=deployment_id
        )
        for group in groups.values():
            for alloc in group.in_place_updates:
                self.draft.put(alloc)
        returning = self.result.reconnect_updates.ids
        for alloc in candidates & frozenset(needed.in_place):
            self._count_in_place(alloc, deployment_id, is_outdated=alloc.id not in returning)
        return {name: group.destructive_updates for name, group in groups.items()}

    def _count_in_place(self, alloc: Allocation, deployment_id: str, *, is_outdated: bool) -> None:
        """Count an allocation that needs no restart in its group's progress. `alloc` is not yet updated."""
        name = alloc.task_group
        self.kept_groups.add(name)
        is_admitted = self.result.admissions[name].admits_in_place
        is_joining = not deployment_id or alloc.deployment_id != deployment_id
        if is_outdated:
            (self._in_place if is_admitted else self._held).append(alloc)
            self.progress[name].unfinished += is_joining or not is_admitted
        if is_admitted and is_joining and not alloc.is_terminal:
            self.progress[name].unproven += bool(deployment_id and alloc.deployment_id) and not health_of(alloc)

    def replace_outdated(self, group: TaskGroup, outdated: Sequence[Replacement], quota: QuotaGate) -> None:
        """Replace as many allocations as the rollout admits (R-324, R-328). A failed placement uses no turn."""
        name = group.name
        admission = self.result.admissions[name]
        progress = self.progress[name]
        if not outdated and not admission.is_canarying:
            return
        feasible = feasible_rows(self.view, self.job, group)
        has_nodes = bool(feasible.any())
        is_canary = admission.is_canarying and self.deployment is not None
        own = [alloc for alloc in (*self.kept, *self.result.reconnect_updates) if alloc.task_group == name]
        if is_canary:
            updates = sum(bool(feasible[self.view.rows[update.stop.node_id]]) for update in outdated)
            limit = plan_canaries(admission, (*own, *self.draft.new_allocs()), updates, into=progress)
        else:
            max_parallel = (group.update and group.update.max_parallel) or self.job.update.max_parallel or len(outdated)
            limit = admission.update_limit(max_parallel, self._on_trial(name, own))
            limit -= progress.unproven if is_rolling(group.update) else 0
            if limit > 0 and self._awaits_stagger(group, own):
                limit = 0
        if self.bundle.quota is not None and awaits_repair(self.result.stops, self.view):
            limit = 0  # an update would take the quota that the repair needs
        is_waiting = admission.is_left_out or is_held(self.deployment) or (is_canary and progress.desired_canaries)
        for update in outdated:
            alloc = update.stop
            item = Placement(name=alloc.name, group=group, node_id=alloc.node_id, previous=alloc, is_canary=is_canary)
            row = self.view.rows.get(alloc.node_id)
            if row is None or not self.view.ready[row]:
                continue
            if not feasible[row]:
                self.placing.skip_node(item, row)
                if has_nodes:
                    self._infeasible.append(alloc)
                version = self.job if has_nodes and not is_waiting else self._version_of(alloc)
                if not alloc.is_terminal and self._is_excluded(alloc, version):
                    self.draft.stop(update.as_stop())
                continue
            progress.unfinished += 1
            if limit > 0:
                limit -= self._replace(item, update, quota)
                continue
            self.kept_groups.add(name)  # the update is only delayed, and the allocation keeps its slot
            if not admission.is_left_out:
                self._resume_later(group)
        if is_canary and allows_further_canary(admission, progress, updates, unplaced=limit):
            self._try_further_canary()

    def _awaits_stagger(self, group: TaskGroup, own: Sequence[Allocation]) -> bool:
        """Whether the next batch is not due yet. If so, the job is evaluated again when the batch is due."""
        due = next_batch_time(group, self.deployment, own)
        if due <= max(self.draft.now, self.bundle.eval.wait_until):
            return False
        self._evaluate_after(due - self.draft.now, ROLLING_UPDATE)
        return True

    def _try_further_canary(self) -> None:
        """Evaluate the job again at once, because a plan cannot replace an allocation that the same plan places."""
        is_follow_up = self.bundle.eval.triggered_by == ROLLING_UPDATE
        if not is_follow_up:  # or a plan that is always rejected would make evaluations without a pause
            self._evaluate_after(0, ROLLING_UPDATE)

    def _on_trial(self, name: str, own: Sequence[Allocation]) -> list[Allocation]:
        """The allocations whose health decides on the next updates: those that can report, and those that failed."""
        ended = [place.previous for place in self.result.places if place.previous and place.group.name == name]
        reachable = [alloc for alloc in own if alloc.client_status != UNKNOWN]
        return reachable + [alloc for alloc in ended if health_of(alloc) is False]

    def _replace(self, item: Placement, update: Replacement, quota: QuotaGate) -> bool:
        """Stop an allocation if its successor fits on the node, counting the capacity that the stop frees (R-251)."""
        old = update.stop
        if old.desired_status == RUN:
            self.draft.stop(update.as_stop())
        is_placed = self.placing.place(item, self.versions.current, quota, leaving=old)
        if not is_placed:
            self.draft.take_back_stop(old.id)
        return is_placed

    def _resume_later(self, group: TaskGroup) -> None:
        """Delayed updates are continued by the deployment, or else by a follow-up evaluation.

        Nomad leaves them as they are where there is no deployment.
        """
        if self.deployment is not None or any(found.triggered_by == ROLLING_UPDATE for found in self.placing.blocked):
            return
        pause = (group.update.stagger if group.update else 0) or self.job.update.stagger or STAGGER
        self._evaluate_after(pause, ROLLING_UPDATE)

    def _evaluate_after(self, pause: int, trigger: str) -> None:
        evaluation = self.bundle.eval
        eval_id = new_id(self._seed, f"{trigger}/{pause}")
        if any(planned.id == eval_id for planned in self.placing.blocked):  # another group is due at the same time
            return
        self.placing.blocked.append(
            Evaluation(
                id=eval_id,
                namespace=evaluation.namespace,
                priority=evaluation.priority,
                type=evaluation.type,
                triggered_by=trigger,
                job_id=evaluation.job_id,
                job_modify_index=evaluation.job_modify_index,
                status=WAITING,
                wait_until=self.draft.now + pause,
            )
        )

    # --- placing -------------------------------------------------------------------------------------------

    def repair(self, quota: QuotaGate, outdated: Mapping[str, Sequence[Replacement]]) -> None:
        """Fill each empty slot with its target version, or else with the stable version (R-254)."""
        later: list[int] = []
        for place in self.result.places:
            name = place.group.name
            item = place if outdated.get(name) else without_needless_trial(place, self.result.admissions[name])
            due = self.result.admissions[name].system_repair_time(item.previous)
            if due > max(self.draft.now, self.bundle.eval.wait_until):
                later.append(due)
                self.kept_groups.add(name)
                self.progress[name].unfinished += 1
                continue
            version = self.versions.of(item)
            is_placed = self.placing.place(item, version, quota)
            if not is_placed and (fallback := self.versions.fallback(item)) is not None:
                is_placed = self._may_fall_back(item) and self.placing.place(item, fallback, quota)
            self.progress[name].downgrades += is_placed and item.is_downgrade
            if is_placed or item.is_downgrade:  # a slot that the release was not offered keeps the deployment open
                self.progress[name].unfinished += 1
            if not is_placed and (self.is_system or self.placing.is_filtered(item, version)):
                self._unplaced.append(item)
        if later:
            self._evaluate_after(min(later) - self.draft.now, NODE_UPDATE)

    def _may_fall_back(self, item: Placement) -> bool:
        """Whether the node keeps its slot, although the current version cannot run there."""
        node = self.view.node(item.node_id)
        stable = self.result.admissions[item.group.name].stable
        if node is None or stable is None or not is_excluded(node, self.job, stable, item.group.name):
            return True
        return not feasible_rows(self.view, self.job, item.group).any()

    # --- result --------------------------------------------------------------------------------------------

    def finish(self) -> Attempt:
        """Build the attempt's result: the plan with its deployment, and the counts."""
        for alloc in self.result.reconnect_updates:
            self.draft.put_unless_changed(alloc)
        for name, metric in self.placing.filtered.items():
            if self.placing.queued[name] <= 0 and name not in self.kept_groups and name not in self.placing.failed:
                self.placing.failed[name] = metric
        count = system_counts if self.is_system else sysbatch_counts
        updates = count(self.result, self._outcome())
        known = {found.id for found in (self.bundle.deployment, self.deployment) if found}
        self.draft.deployment_updates = tuple(
            update for update in self.result.deployment_updates if update.deployment_id in known
        )
        if self.deployment is not None and self.deployment.is_active and not self.job.stop:
            canaries = roll_out(self.job, self.deployment, self.kept, updates, self.progress, into=self.draft)
            updates = with_canaries(updates, canaries)
        if not self.job.stop:
            self.draft.deployment = to_store(self.draft.deployment or self.deployment, self.bundle.deployment)
        evaluation = self.bundle.eval
        named = None if is_unrelated(self.deployment, self.job, evaluation) else self.deployment
        groups = () if self.job.stop else self.job.task_groups
        plan = self.draft.freeze(evaluation, self.bundle.token, self.bundle.index, updates)
        if not evaluation.annotate_plan:  # system jobs annotate preemptions only for `job plan`
            plan = replace(plan, annotations=PlanAnnotations(desired_tg_updates=updates))
        return Attempt(
            plan=plan,
            new_ids=frozenset(self.draft.new_ids),
            queued={group.name: self.placing.queued[group.name] for group in groups},
            failed=self.placing.failed,
            eligibility=self.placing.eligibility,
            blocked=tuple(map(self.placing.with_quota, self.placing.blocked)),
            deployment_id=named.id if named else "",
            reasons=self.result.reasons,
        )

    def _outcome(self) -> SystemOutcome:
        scope = self.bundle.scope
        return SystemOutcome(
            in_place=tuple(self._in_place),
            held=tuple(self._held),
            infeasible=tuple(self._infeasible),
            unplaced=tuple(self._unplaced),
            preempted=self.placing.preempted if self.bundle.eval.annotate_plan else {},
            omitted=scope.omitted if scope is not None else {},
        )
