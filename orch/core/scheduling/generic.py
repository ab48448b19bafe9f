"""Service and batch jobs: one scheduling attempt, from the job's state to a plan (R-267, R-268)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from msgspec.structs import replace

from orch.core.scheduling.assignment.cards import Pin
from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.draft import PlanDraft
from orch.core.scheduling.explanation.metrics import Eligibility
from orch.core.scheduling.gang import as_gang, failures, place_gang
from orch.core.scheduling.gpu_choice import gang_cards
from orch.core.scheduling.in_place import needed_updates
from orch.core.scheduling.placing import Placing
from orch.core.scheduling.ranking.select import Shard
from orch.core.scheduling.stopping import hold_timeouts
from orch.core.scheduling.views.arrays import Bools
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.windows import attempt_in_windows
from orch.model.allocs.alloc import COMPLETE
from orch.model.allocs.slots import slots_differ
from orch.model.jobs.holds import array_limit
from orch.model.jobs.job import BATCH, SERVICE, Job
from orch.model.jobs.releases import releases_of
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Plan
from orch.model.tenants.quota import yielding_in
from orch.reconcile import reconcile_cluster
from orch.reconcile.candidates import update_candidates
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.continuation import continued, is_unrelated, to_store
from orch.reconcile.counts import Outcome, plan_counts, standby_updates_made
from orch.reconcile.gang import reconcile_gang
from orch.reconcile.held import reconcile_held
from orch.reconcile.limit import limited
from orch.reconcile.stopped import stopped_and_lost
from orch.reconcile.view import ClusterReconcileInput, VersionKey, tainted_nodes, versions_by_key


def attempt_generic(
    bundle: EvalBundle, view: ClusterView, *, now: int, seed: str, shard: Shard | None = None, explain: bool = False
) -> Attempt:
    """Reconcile the job and place the missing allocations."""
    if not bundle.windows or bundle.job is None:
        first = _attempt_once(bundle, view, now=now, seed=seed, shard=shard, explain=explain)
        if first.failed and bundle.workers is not None and bundle.workers.is_provisional:
            return _attempt_once(replace(bundle, workers=None), view, now=now, seed=seed, shard=shard, explain=explain)
        return first
    attempt = partial(_attempt_once, view=view, now=now, seed=seed, shard=shard, explain=explain)
    return attempt_in_windows(attempt, bundle, bundle.job)


def _attempt_once(
    bundle: EvalBundle,
    view: ClusterView,
    *,
    now: int,
    seed: str,
    shard: Shard | None,
    explain: bool,
    unplaced: frozenset[str] = frozenset(),
) -> Attempt:
    job, evaluation = bundle.job, bundle.eval
    versions = versions_by_key((*bundle.versions, *filter(None, (job,))))
    draft = PlanDraft(Overlay(view, job or Job(id=evaluation.job_id, namespace=evaluation.namespace)), now)
    facts = _with_updates(_reconcile_input(bundle, view, versions, now, seed, unplaced), bundle, view)
    held = None if job is None or job.stop else reconcile_held(facts, job)
    if held is not None:
        _write_changes(held, into=draft)
        return _attempt(bundle, facts, held, draft, None, "")
    if job is not None and job.is_gang and not job.stop:
        return _attempt_gang(bundle, job, facts, draft, seed=seed, shard=shard)
    result = reconcile_cluster(facts, explain=explain)
    deferred: Mapping[str, int] = {}
    if job is not None and (limit := array_limit(job)):
        unfit_updates = _unfit_updates(bundle, job, result, facts, view, seed)
        unfit = _unfit_slots(bundle, job, result, facts, view, seed)
        limit -= sum(window.running for window in bundle.windows.values())
        result, deferred = limited(result, bundle.allocs, limit, unfit, unfit_updates)
        if bundle.windows:
            deferred = {name: deferred.get(name, 0) + window.beyond for name, window in bundle.windows.items()}
    _write_changes(result, into=draft)
    draft.deployment = result.deployment or to_store(result.current_deployment, bundle.deployment)
    placing = None
    if job is not None and (result.places or result.destructive_updates):
        placing = Placing(
            bundle, job, result.current_deployment, draft, Eligibility(),
            versions=versions, now=now, seed=seed, shard=shard, admissions=result.admissions,
        )  # fmt: skip
        standbys = [group.standby for group in result.groups.values()]
        placing.place_all(result.destructive_updates, result.places, result.name_indexes, standbys)
    if bundle.versions and (more := _unplaced_groups(result, placing) - unplaced):
        return _attempt_once(bundle, view, now=now, seed=seed, shard=shard, explain=explain, unplaced=unplaced | more)
    for alloc in result.reconnect_updates:
        draft.put_unless_changed(alloc)
    deployment_id = (
        "" if is_unrelated(result.current_deployment, job, evaluation) else _newest_deployment(bundle, result)
    )
    attempt = _attempt(bundle, facts, result, draft, placing, deployment_id)
    if not deferred or attempt.failed:  # a blocked job asks for no more capacity than it may use
        return attempt
    return replace(attempt, queued={name: count + deferred.get(name, 0) for name, count in attempt.queued.items()})


def _unfit_updates(
    bundle: EvalBundle, job: Job, result: ReconcileResult, facts: ClusterReconcileInput, view: ClusterView, seed: str
) -> frozenset[str]:
    """For a job whose updates stop now and are placed later: the allocations whose successors would find no node."""
    updates = result.destructive_updates
    if not updates:
        return frozenset()
    trial = _trial(bundle, job, result, facts, view, seed)
    trial.place_all(updates, (), {})
    return frozenset(update.stop.id for update in updates) - trial.draft.stopped_ids()


def _unfit_slots(
    bundle: EvalBundle, job: Job, result: ReconcileResult, facts: ClusterReconcileInput, view: ClusterView, seed: str
) -> frozenset[str]:
    """Where slots differ: the names of those that find no node, and so must not take the turns of `max_parallel`."""
    if not any(map(slots_differ, job.task_groups)):
        return frozenset()
    trial = _trial(bundle, job, result, facts, view, seed)
    trial.place_all((), result.places, {})
    return frozenset(place.name for place in result.places) - {alloc.name for alloc in trial.draft.new_allocs()}


def _trial(
    bundle: EvalBundle, job: Job, result: ReconcileResult, facts: ClusterReconcileInput, view: ClusterView, seed: str
) -> Placing:
    draft = PlanDraft(Overlay(view, job), facts.now)
    _write_changes(result, into=draft)
    return Placing(bundle, job, None, draft, Eligibility(), versions=facts.versions, now=facts.now, seed=seed)


def _unplaced_groups(result: ReconcileResult, placing: Placing | None) -> frozenset[str]:
    """The groups that would lose slots to a release which has none itself, even after this attempt."""
    return frozenset(
        name
        for name, admission in result.admissions.items()
        if admission.shrinks_untried
        and not result.groups[name].in_place_updates
        and not (placing and placing.admitted[name])
    )


def _reconcile_input(
    bundle: EvalBundle,
    view: ClusterView,
    versions: Mapping[VersionKey, Job],
    now: int,
    seed: str,
    unplaced: frozenset[str],
) -> ClusterReconcileInput:
    job = bundle.job
    releases = releases_of(job, bundle.versions, bundle.pruned) if job and (job.version or bundle.deployment) else ()
    is_batch = bundle.eval.type == BATCH
    return ClusterReconcileInput(
        eval=bundle.eval,
        job=bundle.job,
        job_id=bundle.eval.job_id,
        namespace=bundle.eval.namespace,
        now=now,
        seed=seed,
        is_batch=is_batch,
        deployment=None if is_batch else continued(bundle.deployment, releases, bundle.allocs),
        allocs=bundle.allocs,
        versions=versions,
        tainted=tainted_nodes(bundle.allocs, view.node),
        windows=bundle.windows,
        releases=releases,
        unplaced=unplaced,
        workers=bundle.workers,
    )


def _with_updates(facts: ClusterReconcileInput, bundle: EvalBundle, view: ClusterView) -> ClusterReconcileInput:
    """The input with the update that each outdated allocation needs, in a cluster without the lost allocations."""
    candidates = update_candidates(facts)
    if facts.job is None or not candidates:
        return facts
    overlay = Overlay(view, facts.job)
    for alloc in stopped_and_lost(facts.allocs, facts):
        overlay.remove(alloc)
    return replace(facts, updates=needed_updates(bundle, facts.job, overlay, candidates, facts.seed))


def _attempt_gang(
    bundle: EvalBundle, job: Job, facts: ClusterReconcileInput, draft: PlanDraft, *, seed: str, shard: Shard | None
) -> Attempt:
    view, decided = draft.overlay.view, reconcile_gang(facts, job)
    result, upcoming = decided.changes, decided.next
    eligibility = Eligibility()
    eligibility.escaped = len(job.task_groups) > 1  # capacity for one group may free the nodes that another needs

    def new_placing(rows: Bools | None, may_preempt: bool, pin: Pin, returning: frozenset[str]) -> Placing:
        trial = PlanDraft(Overlay(view, job), facts.now)
        _write_changes(result, into=trial)
        return Placing(
            bundle, job, None, trial, eligibility,
            versions=facts.versions, now=facts.now, seed=seed, shard=shard, rows=rows, may_preempt=may_preempt, pin=pin,
            returning=returning,
        )  # fmt: skip

    placing = None
    if result.places and upcoming:
        cards = gang_cards(job, view)
        eligibility.escaped |= bool(cards[0].pin)  # a node that one trial rules out may serve another trial
        placing = place_gang(job, result.places, upcoming, cards, view, new_placing)
    if placing is not None and not placing.failed:
        draft = placing.draft
    else:
        _write_changes(result, into=draft)
    attempt = _attempt(bundle, facts, result, draft, placing, "")
    return replace(
        attempt,
        plan=as_gang(attempt.plan, result.places, upcoming),
        queued={group.name: group.count if upcoming else 0 for group in job.task_groups},
        failed=failures(job, placing, view) if placing is not None else {},
    )


def _attempt(
    bundle: EvalBundle,
    facts: ClusterReconcileInput,
    result: ReconcileResult,
    draft: PlanDraft,
    placing: Placing | None,
    deployment_id: str,
) -> Attempt:
    outcome = _outcome(bundle, draft, placing)
    updates = plan_counts(result, outcome)
    return Attempt(
        plan=_after_victims(draft.freeze(bundle.eval, bundle.token, bundle.index, updates), draft.new_ids),
        new_ids=frozenset(draft.new_ids),
        queued=_queued(bundle.job, result, outcome),
        failed=placing.failed if placing else {},
        placers=placing.failed_placers() if placing and placing.failed else {},
        eligibility=placing.eligibility if placing else Eligibility(),
        followups=tuple(item for evals in result.followup_evals.values() for item in evals),
        blocked=hold_timeouts(facts, draft) if facts.tainted else (),
        missing_resources=tuple(sorted(placing.missing_resources)) if placing else (),
        failed_stable=placing.failed_stable if placing else None,
        reasons=result.reasons,
        deployment_id=deployment_id,
    )


def _outcome(bundle: EvalBundle, draft: PlanDraft, placing: Placing | None) -> Outcome:
    """What has become of the reconciler's decisions. A gang's trial that is not the plan preempts nothing."""
    is_limited = bundle.job is not None and bool(array_limit(bundle.job))  # further slots wait, and are not planned
    return Outcome(
        stopped=draft.stopped_ids(),
        preempted=placing.preempted if placing is not None and placing.draft is draft else {},
        omitted={name: window.ignored for name, window in bundle.windows.items()},
        untried={} if is_limited else {name: window.beyond for name, window in bundle.windows.items()},
    )


def _after_victims(plan: Plan, new_ids: set[str]) -> Plan:
    """The plan with each new allocation waiting for all victims on its node.

    An allocation may need the capacity of a victim that was preempted for another allocation of the plan. A replica
    may also need the quota of the victims that yield on other nodes.
    """
    if not plan.node_preemptions:
        return plan
    placed = dict(plan.node_allocation)
    yielding = yielding_in(plan.node_preemptions)
    for node_id in plan.node_allocation:
        if victims := (*plan.node_preemptions.get(node_id, ()), *yielding):
            ids = tuple(dict.fromkeys(victim.id for victim in victims))
            placed[node_id] = tuple(
                replace(alloc, preempted_allocations=ids) if alloc.id in new_ids else alloc for alloc in placed[node_id]
            )
    return replace(plan, node_allocation=placed)


def _newest_deployment(bundle: EvalBundle, result: ReconcileResult) -> str:
    """The deployment that the evaluation names, even if it is terminal; batch jobs have none."""
    newest = result.deployment or (bundle.deployment if bundle.eval.type == SERVICE else None)
    return newest.id if newest else ""


def _write_changes(result: ReconcileResult, *, into: PlanDraft) -> None:
    """Copy the changes that need no new node into the plan, in the order in which they must be stored."""
    into.deployment_updates = result.deployment_updates
    for stop in (*result.lost, *result.stops):
        into.stop(stop)
    for alloc in result.disconnect_updates:
        into.put(alloc)
    for alloc in result.in_place_updates:
        if alloc.client_status == COMPLETE:
            into.put_finished(alloc)
        else:
            into.put(alloc)
    for alloc in result.attribute_updates:
        into.put(alloc)


def _queued(job: Job | None, result: ReconcileResult, outcome: Outcome) -> dict[str, int]:
    """The queued placements per group; committed placements are subtracted later."""
    missing = {group.name: 0 for group in (job.task_groups if job else ())}
    for group in [item.group for item in result.places] + [item.group for item in result.destructive_updates]:
        missing[group.name] += 1
    for name in missing.keys() & result.groups.keys():
        missing[name] += standby_updates_made(result.groups[name], outcome)
    return missing
