"""A plain model of a job's state, which the simulators compare with `core/job_state/` after every command.

The model shares no code with the product's outcomes, tallies or termination reasons. It watches each allocation end,
and remembers how each batch job has ended, where the product derives both from the records that are left.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, final

from orch.core.job_state.state import JobState, job_state
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, PENDING, RUN, RUNNING, UNKNOWN, Allocation
from orch.model.command import Event
from orch.model.jobs.job import BATCH, DEAD, SERVICE, SYSBATCH, SYSTEM, Job
from orch.model.jobs.state import Goal, Reach, State
from orch.model.runs.holding import is_detached_shell, keep_on_failure
from orch.model.runs.kinds import has_calls, has_items
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.scheduling.waiting import INFEASIBLE
from orch.sim.checkers import Violation

RULE: Final = "job state"
_EXPLAINED: Final = (State.FAILED, State.DEGRADED, State.CRASH_LOOP, State.CANNOT_FIT, State.DEPLOYMENT_FAILED)
"""The states that always have a cause."""
_FAILURES: Final = ("exit code", "start failure", "task failure", "signal")
_LAST_ENDS: Final = frozenset({*_FAILURES, "success", "gang", "time limit", "OOM", "failed check", "stalled"})


class _End(NamedTuple):
    """How a batch job has ended, and the allocations that it had then."""

    state: State
    alloc_ids: frozenset[str]


@final
class JobStates:
    """Follows all commands of one cluster."""

    def __init__(self) -> None:
        self.seen: set[tuple[str, State]] = set()
        """The states that each type of job has been in."""
        self._successes: set[str] = set()
        """The allocations whose tasks have finished their work before anything stopped them."""
        self._holds: set[str] = set()
        """The allocations that have reported a hold in time."""
        self._ends: dict[int, _End] = {}
        """By the job's create index."""
        self._ends_by_items: dict[int, State] = {}
        """By create index, the maps and arrays whose last version with workers has ended with all its items."""
        self._started: dict[int, Job] = {}
        """Each job's last version that was not stopped, by the job's create index."""
        self._queued: dict[int, int] = {}
        """By create index, the version of each job that was last shown as queued with only its own ends behind it."""

    def check(self, events: Sequence[Event], state: Snapshot, *, now: int) -> None:
        """Check each job that the command has touched. Raises: Violation."""
        touched: dict[tuple[str, str], None] = {}
        for event in events:
            record = event.payload
            if isinstance(record, Allocation) and _has_just_succeeded(event.previous, record):
                self._successes.add(record.id)
            if isinstance(record, Allocation) and _is_just_held(event.previous, record):
                self._holds.add(record.id)
            if isinstance(record, Job):
                touched[record.namespace, record.id] = None
            elif isinstance(record, Allocation | Evaluation | Deployment):
                touched[record.namespace, record.job_id] = None
        for key in touched:
            if (job := state.job(*key)) is not None:
                self._check_job(job, state, now)

    def _check_job(self, job: Job, state: Snapshot, now: int) -> None:
        allocs = [alloc for alloc in state.allocs_by_job(job.namespace, job.id) if _belongs_to(alloc, job)]
        expected, shown = self._expected(job, allocs, state), job_state(state, job, now)
        self.seen.add((job.type, shown.state))
        if shown.state not in expected:
            problem = f"should be {' or '.join(sorted(expected))}"
        elif self._queued.get(job.create_index) == job.version and _count(job) and shown.state in _own_ends(job):
            problem = "was queued just before, with nothing left to run"
        else:
            problem = _contradiction(shown, job, allocs)
        self._queued.pop(job.create_index, None)
        ends = {alloc.termination_reason for alloc in allocs if alloc.job_version == job.version}
        has_exited = all(alloc.is_client_terminal for alloc in allocs)
        if shown.state is State.QUEUED and has_exited and ends and ends <= _LAST_ENDS:
            self._queued[job.create_index] = job.version
        if problem:
            listed = [
                f"{alloc.name} v{alloc.job_version} {alloc.desired_status}/{alloc.client_status}" for alloc in allocs
            ]
            raise Violation(RULE, f"{job.id} v{job.version} ({job.status}) is {shown.state}, but {problem}: {listed}")

    def _expected(self, job: Job, allocs: Sequence[Allocation], state: Snapshot) -> set[State]:
        if not job.stop:
            self._started[job.create_index] = job
        if held := self._held_state(job, allocs):
            return held
        if job.type in (BATCH, SYSBATCH) and not job.is_template and (job.stop or job.status == DEAD):
            return self._end_of_batch(job, allocs) | _after_forgotten_workers(job, state)
        self._ends.pop(job.create_index, None)
        if _count(job):
            self._ends_by_items.pop(job.create_index, None)
        if job.stop:
            return {State.STOPPED}
        if job.is_periodic:
            return {State.PERIODIC}
        if job.is_parameterized:
            return {State.PARAMETERIZED}
        return _unfinished(job, allocs, state)

    def _held_state(self, job: Job, allocs: Sequence[Allocation]) -> set[State]:
        """Empty unless each allocation of the last attempt has been held or has succeeded."""
        started = self._started.get(job.create_index, job)
        own = [alloc for alloc in allocs if alloc.job_version == started.version and keep_on_failure(job)]
        newest = max((alloc.create_index for alloc in own), default=0)
        unsuccessful = [alloc for alloc in own if alloc.create_index == newest and alloc.id not in self._successes]
        if not unsuccessful or any(alloc.id not in self._holds for alloc in unsuccessful):
            return set()
        if not job.stop and all(map(_is_live, unsuccessful)):
            return {State.HELD}
        self._ends[job.create_index] = _End(State.FAILED, frozenset(alloc.id for alloc in own))
        return {State.FAILED}

    def _end_of_batch(self, job: Job, allocs: Sequence[Allocation]) -> set[State]:
        started = self._started.get(job.create_index, job)
        own = [alloc for alloc in allocs if alloc.job_version == started.version]
        key, alloc_ids = job.create_index, frozenset(alloc.id for alloc in own)
        is_done = self._is_done(started, own)
        if not job.stop and key not in self._ends:
            ended = State.SUCCEEDED if is_done else State.FAILED
            if has_items(job) and not _count(job):
                ended = self._ends_by_items.get(key, State.STOPPED)
            elif has_items(job) and any(alloc.desired_transition.completes_job for alloc in own):
                self._ends_by_items[key] = ended
            self._ends[key] = _End(ended, alloc_ids)
        end = self._ends.get(key)
        if end is not None and job.type == SYSBATCH and not end.alloc_ids:  # no count says what is missing
            return {State.FAILED, State.UNKNOWN}
        if end is None:  # the work may have been done just before the stop
            return {State.STOPPED, State.SUCCEEDED} if is_done else {State.STOPPED}
        return {end.state} if end.alloc_ids <= alloc_ids else {end.state, State.UNKNOWN}

    def _is_done(self, job: Job, own: Sequence[Allocation]) -> bool:
        """Whether these allocations of the version have done all of its work."""
        if has_items(job):
            marks = [alloc.desired_transition for alloc in own if alloc.desired_transition.completes_job]
            return bool(marks) and not any(mark.job_failure for mark in marks)
        if job.is_gang and own:
            newest = max(alloc.create_index for alloc in own)
            own = [alloc for alloc in own if alloc.create_index == newest]
        done = {_slot(alloc, job) for alloc in own if alloc.id in self._successes}
        if job.type == SYSBATCH:
            return bool(done) and done == {_slot(alloc, job) for alloc in own}
        return len(done) >= _count(job)


def _after_forgotten_workers(job: Job, state: Snapshot) -> set[State]:
    """A map or an array is only scaled to 0, once so many versions have followed that none with workers is stored."""
    versions = (job, *state.job_versions(job.namespace, job.id))
    return {State.STOPPED} if has_items(job) and not any(map(_count, versions)) else set()


def _own_ends(job: Job) -> set[State]:
    """The ends that only the job's allocations can bring about. A sysbatch job also fails if no node takes its work."""
    return {State.SUCCEEDED, State.FAILED} if job.type == BATCH else {State.SUCCEEDED}


def _belongs_to(alloc: Allocation, job: Job) -> bool:
    return alloc.job_create_index == job.create_index


def _has_just_succeeded(before: Allocation | None, alloc: Allocation) -> bool:
    if before is None or not _is_live(before) or (alloc.desired_status, alloc.client_status) != (RUN, COMPLETE):
        return False
    return not any(event.type.startswith("Kill") for task in alloc.task_states.values() for event in task.events)


def _is_just_held(before: Allocation | None, alloc: Allocation) -> bool:
    """A member that was asked to join a hold still confirms its gang's failure while the gang is being stopped."""
    if before is None or not any(task.held_since for task in alloc.task_states.values()):
        return False
    return _is_live(before) or (bool(before.desired_transition.hold) and before.termination_reason == "gang")


def _is_live(alloc: Allocation) -> bool:
    return alloc.desired_status == RUN and alloc.client_status in (PENDING, RUNNING, UNKNOWN)


def _count(job: Job) -> int:
    return sum(group.count for group in job.task_groups)


def _slot(alloc: Allocation, job: Job) -> tuple[str, str]:
    return alloc.name, alloc.node_id if job.type in (SYSTEM, SYSBATCH) else ""


def _unfinished(job: Job, allocs: Sequence[Allocation], state: Snapshot) -> set[State]:
    live = [alloc for alloc in allocs if _is_live(alloc)]
    statuses = {alloc.client_status for alloc in live}
    summary = state.job_summary(job.namespace, job.id)
    is_short = job.status != DEAD and summary is not None and any(group.queued for group in summary.summary.values())
    # Whether a restart was a crash, and a recent one, is left to the unit tests.
    loops = (
        {State.CRASH_LOOP} if any(task.restarts > 1 for alloc in live for task in alloc.task_states.values()) else set()
    )
    if job.endpoint is not None and not _count(job):
        return {State.SLEEPING, State.FAILED} if _has_failed_deployment(job, state) else {State.SLEEPING}
    if not _count(job):
        return {State.SCALED_TO_ZERO}
    if not live and _may_be_over(job, allocs, state, is_short=is_short):
        return {State.DEGRADED if _has_problem(job, allocs) else State.RUNNING}
    if _has_problem(job, allocs) or (is_short and RUNNING in statuses and job.type in (SERVICE, SYSTEM)):
        if live:
            return loops | {State.DEGRADED}
        return {_waiting(job, state) if job.type in (BATCH, SYSBATCH) else State.FAILED}
    if not statuses & {PENDING, RUNNING}:
        return _without_allocations(job, state, is_short=is_short)
    if is_short and not has_calls(job) and not (job.orch and job.orch.max_parallel):
        return loops | {_waiting(job, state)}
    if RUNNING in statuses and is_detached_shell(job):
        return loops | {State.HELD}
    return loops | (_rollout(job, state) or {State.RUNNING if RUNNING in statuses else State.STARTING})


def _may_be_over(job: Job, allocs: Sequence[Allocation], state: Snapshot, *, is_short: bool) -> bool:
    """Whether nobody has taken a node from the last attempts of batch work, and no further attempt is planned."""
    own = sorted((alloc for alloc in allocs if alloc.job_version == job.version), key=lambda alloc: alloc.create_index)
    if job.type not in (BATCH, SYSBATCH) or not own:
        return False
    if has_items(job) and any(alloc.desired_transition.completes_job for alloc in own):
        return True
    if job.is_gang:
        own = [alloc for alloc in own if alloc.create_index == own[-1].create_index]
    ends = {_slot(alloc, job): alloc.termination_reason for alloc in own}
    ends |= {_slot(alloc, job): "success" for alloc in own if alloc.termination_reason == "success"}
    planned = [one for one in state.evals_by_job(job.namespace, job.id) if one.status in ("pending", "blocked")]
    is_planned = any(one.status == "blocked" or one.wait_until for one in planned)
    allowed = {"success"} if is_planned else _LAST_ENDS
    return not is_short and set(ends.values()) <= allowed


def _has_problem(job: Job, allocs: Sequence[Allocation]) -> bool:
    """Whether an allocation is sick or unreachable, or has failed and has no successor."""
    oldest_first = sorted(allocs, key=lambda alloc: alloc.create_index)
    last_index = {_slot(alloc, job): alloc.create_index for alloc in oldest_first}
    for alloc in filter(_is_live, allocs):
        if alloc.client_status == UNKNOWN and not alloc.next_allocation:
            return True
        is_unhealthy = alloc.deployment_status is not None and alloc.deployment_status.healthy is False
        if alloc.client_status != UNKNOWN and (is_unhealthy or alloc.failing_checks):
            return True
    return any(_has_left_a_gap(alloc, job) for alloc in allocs if alloc.create_index == last_index[_slot(alloc, job)])


def _has_left_a_gap(alloc: Allocation, job: Job) -> bool:
    is_wanted = alloc.job_version == job.version or (job.type == SERVICE and alloc.desired_status == RUN)
    bad_ends = ("lost",) if job.type != SYSTEM else ()
    has_failed = alloc.termination_reason in (*bad_ends, *_FAILURES)
    return is_wanted and has_failed and alloc.is_client_terminal and not alloc.next_allocation


def _without_allocations(job: Job, state: Snapshot, *, is_short: bool) -> set[State]:
    """Nothing runs, and nothing has failed."""
    if is_short or job.status == PENDING:
        return {_waiting(job, state)}
    if job.status == DEAD:
        return _rollout(job, state) or {State.UNKNOWN, State.FAILED}
    return _rollout(job, state) or {_waiting(job, state)}


def _waiting(job: Job, state: Snapshot) -> State:
    blocked = sorted(state.blocked_evals_by_job(job.namespace, job.id), key=lambda evaluation: evaluation.modify_index)
    is_too_large = bool(blocked) and blocked[-1].waiting is not None and blocked[-1].waiting.reason == INFEASIBLE
    return State.CANNOT_FIT if is_too_large else State.QUEUED


def _deployments(job: Job, state: Snapshot) -> list[Deployment]:
    """Oldest first."""
    own = (one for one in state.deployments_by_job(job.namespace, job.id) if one.job_create_index == job.create_index)
    return sorted(own, key=lambda deployment: deployment.create_index)


def _has_failed_deployment(job: Job, state: Snapshot) -> bool:
    return any(deployment.status == deployments.FAILED for deployment in _deployments(job, state))


def _rollout(job: Job, state: Snapshot) -> set[State]:
    """Empty unless the last deployment is under way, or has failed with the present version."""
    for deployment in _deployments(job, state)[-1:]:
        if deployment.status == deployments.FAILED:
            return {State.DEPLOYMENT_FAILED} if deployment.job_version == job.version else set()
        if deployment.status in (deployments.SUCCESSFUL, deployments.CANCELLED):
            return set()
        trials = [group for group in deployment.task_groups.values() if group.desired_canaries and not group.promoted]
        is_ready = all(group.healthy_allocs >= group.desired_canaries for group in trials)
        is_manual = any(not group.auto_promote for group in trials)
        is_due = deployment.status == deployments.RUNNING and is_ready and is_manual
        return {State.NEEDS_PROMOTION if is_due else State.DEPLOYING}
    return set()


def _contradiction(shown: JobState, job: Job, allocs: Sequence[Allocation]) -> str:
    """How the rest of the record contradicts the state or the allocations; empty if it does not."""
    complete = shown.goals[Goal.COMPLETE].reach
    if shown.state in _EXPLAINED and not shown.cause:
        return "has no cause"
    if (shown.state is State.SUCCEEDED) != (shown.exit_code == 0):
        return f"has the exit code {shown.exit_code}"
    if shown.state is State.HELD and not is_detached_shell(job):
        is_told = shown.cause and shown.exit_code and shown.is_finished and complete is Reach.IMPOSSIBLE
        return "" if is_told else "does not show its failure"
    if shown.is_waiting and shown.state in (State.RUNNING, State.DEGRADED) and not any(map(_is_live, allocs)):
        return "waits while it ends"
    if shown.is_finished and any(alloc.client_status in (PENDING, RUNNING) for alloc in allocs):
        return "is finished while a task may run"
    if job.type not in (BATCH, SYSBATCH) or job.is_template:
        return ""
    if (shown.state is State.SUCCEEDED) != (complete is Reach.REACHED):
        return f"its completion is {complete}"
    if shown.state in (State.FAILED, State.STOPPED, State.UNKNOWN) and complete is not Reach.IMPOSSIBLE:
        return "a wait for its completion does not end"
    return ""
