"""One evaluation from start to finish, as a state machine that never blocks.

    evaluator = Evaluator(bundle, view, now=now, seed=seed)
    request = evaluator.begin()
    while not isinstance(request, Finish):
        result = ...                          # a Plan: submit it; CreateEvals: store them
        request = evaluator.resume(result)    # Committed for a plan, nothing for evaluations

The view must be at least as new as the bundle; the evaluator adds accepted allocations to the view. When a plan's
result has a refresh index, update the view to that index and pass a fresh bundle. A partly rejected plan is retried,
and an attempt that made progress resets the attempt limit (R-265).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, final

from msgspec.structs import replace

from orch.core.scheduling.attempt import Attempt
from orch.core.scheduling.eval_cache import attempt_cached
from orch.core.scheduling.preemption.protection import with_retry
from orch.core.scheduling.ranking.select import Shard
from orch.core.scheduling.requests import Committed, CreateEvals, Finish, Request, Steps
from orch.core.scheduling.system_jobs.plan_parts import plan_parts
from orch.core.scheduling.system_jobs.system import attempt_system
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.backfill import attempt_behind
from orch.core.scheduling.waiting.gang_holds import attempt_beside_holds
from orch.core.scheduling.waiting.wait_reason import why_waiting
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import BATCH, SERVICE, SYSBATCH, SYSTEM
from orch.model.scheduling import evaluation as words
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Evaluation, Plan, PlanAnnotations, PlanResult
from orch.model.scheduling.waiting import QUOTA_KEY
from orch.reconcile.view import new_id

MAX_ATTEMPTS: Final[Mapping[str, int]] = {SERVICE: 5, BATCH: 2, SYSTEM: 5, SYSBATCH: 2}

PLACE_REMAINING: Final = "created to place remaining allocations"
AFTER_CONFLICTS: Final = "created due to placement conflicts"

_GENERIC: Final = frozenset(
    {words.JOB_REGISTER, words.JOB_DEREGISTER, words.PERIODIC_JOB, words.NODE_DRAIN, words.NODE_UPDATE,
     words.ALLOC_STOP, words.ROLLING_UPDATE, words.DEPLOYMENT_WATCHER, words.FAILED_FOLLOW_UP,
     words.MAX_PLAN_ATTEMPTS, words.ALLOC_FAILURE, words.QUEUED_ALLOCS, words.PREEMPTION, words.JOB_SCALING,
     words.MAX_DISCONNECT_TIMEOUT, words.RECONNECT, words.ALLOC_RESCHEDULE}
)  # fmt: skip
_SYSTEM: Final = frozenset(
    {words.JOB_REGISTER, words.NODE_UPDATE, words.FAILED_FOLLOW_UP, words.JOB_DEREGISTER, words.ROLLING_UPDATE,
     words.PREEMPTION, words.DEPLOYMENT_WATCHER, words.NODE_DRAIN, words.ALLOC_STOP, words.QUEUED_ALLOCS,
     words.JOB_SCALING, words.RECONNECT}
)  # fmt: skip
TRIGGERS: Final[Mapping[str, frozenset[str]]] = {
    SERVICE: _GENERIC,
    BATCH: _GENERIC,
    SYSTEM: _SYSTEM,
    SYSBATCH: _SYSTEM | {words.PERIODIC_JOB},
}
"""The valid triggers for each scheduler type (R-152)."""

Try = Callable[..., Attempt]
TRIES: Final[Mapping[str, Try]] = {
    SERVICE: attempt_cached,
    BATCH: attempt_cached,
    SYSTEM: attempt_system,
    SYSBATCH: attempt_system,
}


@final
class Evaluator:
    """Processes one evaluation. `seed` must be new for every delivery, because IDs are derived from the seed.

    `shard`: the nodes that this scheduler prefers when there are several schedulers.
    """

    def __init__(
        self, bundle: EvalBundle, view: ClusterView, *, now: int, seed: str, shard: Shard | None = None
    ) -> None:
        bundle = _for_restarted_job(bundle)
        self._shard = shard
        self._bundle, self._view, self._now, self._seed = bundle, view, now, seed
        self._eval = bundle.eval
        self._blocked_eval = self._next_eval = ""
        self.short_of_room = 0
        """The number of the latest attempt, if that attempt failed a placement or preempts; otherwise 0."""
        self.has_several_plans = False
        """Whether the latest attempt is submitted in parts."""
        self._steps: Steps = self._run()

    def begin(self) -> Request:
        """The first request."""
        return self._advance(None)

    def resume(self, answer: Committed | None = None) -> Request:
        """The next request, given the result of the previous request."""
        return self._advance(answer)

    def _advance(self, result: Committed | None) -> Request:
        try:
            return self._steps.send(result)
        except StopIteration as end:
            finish: Finish = end.value
            return finish

    def _run(self) -> Steps:
        kind, reason = self._eval.type, self._eval.triggered_by
        if reason not in TRIGGERS.get(kind, ()):
            return self._end(None, words.FAILED, f"scheduler cannot handle '{reason}' evaluation reason")
        tries = number = 0
        is_forecast = self._shard is not None and _is_forecast(self._bundle)
        while tries < MAX_ATTEMPTS[kind]:
            number += 1
            is_unsharded = is_forecast and number == 1
            attempt = self._attempt(f"{self._seed}/{number}", None if is_unsharded else self._shard)
            is_short = bool(attempt.failed or attempt.blocked or attempt.plan.node_preemptions)
            self.short_of_room = number if is_short else 0
            new_evals = self._evals_before_plan(attempt)
            if new_evals:
                yield CreateEvals(evals=new_evals)
            if attempt.plan.is_noop and not self._eval.annotate_plan:
                return self._complete(attempt)
            parts = self._parts(attempt.plan)
            self.has_several_plans = len(parts) > 1
            for part in parts:
                result = yield part
                assert result is not None, "a plan must be resumed with its result"
                attempt = _less_committed(attempt, result.result)
                self._view.take_over(result.result)
                if result.result.refresh_index:
                    break
            else:
                return self._complete(attempt)
            quota, self._bundle = self._bundle.quota, result.bundle or self._bundle
            tries = 0 if is_unsharded or _made_progress(result.result) or self._bundle.quota != quota else tries + 1
        if kind in (SERVICE, BATCH):
            yield CreateEvals(evals=(self._block(attempt, after_conflicts=True),))
        return self._end(attempt, words.FAILED, f"maximum attempts reached ({MAX_ATTEMPTS[kind]})")

    def _parts(self, plan: Plan) -> list[Plan]:
        """The job's type decides, because the evaluation that stops a system job has the type `service`."""
        job = self._bundle.job
        is_split = job is not None and job.type in (SYSTEM, SYSBATCH) and not self._eval.annotate_plan
        return plan_parts(plan) if is_split else [plan]

    def _attempt(self, seed: str, shard: Shard | None) -> Attempt:
        """One attempt. Service and batch jobs respect the reservations ahead of them, and say why they wait."""
        if self._eval.type not in (SERVICE, BATCH):
            return TRIES[self._eval.type](self._bundle, self._view, now=self._now, seed=seed, shard=shard)
        return attempt_beside_holds(partial(self._attempt_in_queue, seed, shard), self._bundle, self._view, self._now)

    def _attempt_in_queue(self, seed: str, shard: Shard | None, bundle: EvalBundle) -> Attempt:
        view, now = self._view, self._now
        attempt = partial(TRIES[self._eval.type], bundle, view, now=now, seed=seed, shard=shard)
        result = attempt_behind(attempt, bundle, view, now)
        if not result.failed:
            return result
        return replace(result, waiting=with_retry(why_waiting(result, bundle, view, now), bundle, view, now))

    # --- follow-up evaluations -----------------------------------------------------------------------------

    def _evals_before_plan(self, attempt: Attempt) -> tuple[Evaluation, ...]:
        """The blocked evaluations for failed placements, and the delayed follow-up evaluations."""
        evaluation, new = self._eval, []
        for blocked in attempt.blocked:
            waiting = with_retry(blocked.waiting, self._bundle, self._view, self._now)
            new.append(self._follow(replace(blocked, waiting=waiting)))
        is_due = not attempt.followups or self._now > evaluation.wait_until
        is_stuck = evaluation.type in (SERVICE, BATCH) and bool(attempt.failed) and evaluation.status != words.BLOCKED
        if is_stuck and is_due and not self._blocked_eval:
            new.append(self._block(attempt, after_conflicts=False))
        for followup in attempt.followups:
            if not evaluation.wait_until or _is_awaited(followup, attempt.plan):  # or else a slow clock would loop
                new.append(self._follow(followup))
                self._next_eval = followup.id
        return tuple(new)

    def _follow(self, evaluation: Evaluation) -> Evaluation:
        return replace(
            evaluation,
            previous_eval=self._eval.id,
            snapshot_index=self._bundle.index,
            create_time=self._now,
            modify_time=self._now,
        )

    def _block(self, attempt: Attempt, *, after_conflicts: bool) -> Evaluation:
        """A blocked evaluation, with the node classes that could help."""
        purpose = "after-conflicts" if after_conflicts else "blocked"
        evaluation = self._follow(
            Evaluation(
                id=new_id(self._seed, purpose),
                namespace=self._eval.namespace,
                priority=self._eval.priority,
                type=self._eval.type,
                triggered_by=words.MAX_PLAN_ATTEMPTS if after_conflicts else words.QUEUED_ALLOCS,
                job_id=self._eval.job_id,
                job_modify_index=self._eval.job_modify_index,
                status=words.BLOCKED,
                status_description=AFTER_CONFLICTS if after_conflicts else PLACE_REMAINING,
                failed_tg_allocs=attempt.failed,
                class_eligibility=attempt.eligibility.by_class(),
                escaped_computed_class=attempt.eligibility.escaped,
                missing_non_node_resources=attempt.missing_resources,
                quota_limit_reached=_quota_of(attempt),
                waiting=attempt.waiting,
            )
        )
        self._blocked_eval = evaluation.id
        return evaluation

    # --- completion ----------------------------------------------------------------------------------------

    def _complete(self, attempt: Attempt) -> Finish:
        """R-266: a blocked evaluation that still cannot place everything is blocked again."""
        if self._eval.status == words.BLOCKED and attempt.failed and self._eval.type in (SERVICE, BATCH):
            return Finish(
                eval=replace(
                    self._eval,
                    class_eligibility=attempt.eligibility.by_class(),
                    escaped_computed_class=attempt.eligibility.escaped,
                    missing_non_node_resources=attempt.missing_resources,
                    quota_limit_reached=_quota_of(attempt),
                    waiting=attempt.waiting,
                    queued_allocations=attempt.queued,
                    failed_tg_allocs=attempt.failed,
                    snapshot_index=self._bundle.index,
                    modify_time=self._now,
                ),
                reblock=True,
            )
        return self._end(attempt, words.COMPLETE, "")

    def _end(self, attempt: Attempt | None, status: str, description: str) -> Finish:
        annotations: PlanAnnotations | None = attempt.plan.annotations if attempt else None
        return Finish(
            eval=replace(
                self._eval,
                status=status,
                status_description=description,
                blocked_eval=self._blocked_eval,
                next_eval=self._next_eval or self._eval.next_eval,
                failed_tg_allocs=attempt.failed if attempt else {},
                queued_allocations=attempt.queued if attempt else None,
                deployment_id=attempt.deployment_id if attempt else self._eval.deployment_id,
                plan_annotations=annotations,
                waiting=None,
                snapshot_index=self._bundle.index,
                modify_time=max(self._now, self._eval.create_time + 1),
            )
        )


def _for_restarted_job(bundle: EvalBundle) -> EvalBundle:
    """A stop's evaluation has the type `service`. A system job that has been started since needs its own scheduler."""
    job = bundle.job
    if job is None or job.stop or job.type not in (SYSTEM, SYSBATCH) or bundle.eval.type != SERVICE:
        return bundle
    if bundle.eval.triggered_by != words.JOB_DEREGISTER:
        return bundle
    return replace(bundle, eval=replace(bundle.eval, type=job.type))


def _is_awaited(followup: Evaluation, plan: Plan) -> bool:
    """Whether the plan makes an allocation wait for this evaluation. No later evaluation would plan another."""
    by_node = (*plan.node_allocation.values(), *plan.node_update.values())
    return any(alloc.followup_eval_id == followup.id for allocs in by_node for alloc in allocs)


def _quota_of(attempt: Attempt) -> str:
    """The name of the quota that holds the job, if any."""
    keys = attempt.waiting.keys if attempt.waiting else ()
    return next((key.removeprefix(QUOTA_KEY) for key in keys if key.startswith(QUOTA_KEY)), "")


def _less_committed(attempt: Attempt, result: PlanResult) -> Attempt:
    """Subtract the committed new allocations from the queued counts (R-270)."""
    queued = dict(attempt.queued)
    for allocs in result.node_allocation.values():
        for alloc in allocs:
            if alloc.id in attempt.new_ids and alloc.task_group in queued:
                queued[alloc.task_group] -= 1
    return replace(attempt, queued=queued)


def _is_forecast(bundle: EvalBundle) -> bool:
    """Whether the job has waited and has a time limit. Its nodes must then not depend on which scheduler places it."""
    job = bundle.job
    if job is None or (bundle.eval.triggered_by == words.JOB_REGISTER and not dependencies_of(job)):
        return False
    return any(group.max_run_duration for group in job.task_groups)


def _made_progress(result: PlanResult) -> bool:
    return bool(result.node_update or result.node_allocation or result.deployment or result.deployment_updates)


__all__ = ["Committed", "CreateEvals", "Evaluator", "Finish", "Plan", "Request"]
