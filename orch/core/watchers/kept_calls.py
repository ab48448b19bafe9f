"""Decides how long the workers of a pool stay, and whether its job takes further calls.

A *pool* is the job of an executor, or of a function with `keep_warm`, which has one worker. It starts without calls.
Its caller adds calls to the job's call log, and `calls.py` hands them out as it does those of a map. Each worker
leaves once it has been idle for `keep_warm`, and the last worker's leaving *closes* the log. A closed log takes no
call, so the caller starts a new job. Both decisions are entries of one log, so no call is accepted for a job that was
told to end.

Example: with `keep_warm="60s"`, a call finishes at 0 s. A call at 50 s finds the worker, and finishes at 51 s. The log
closes at 111 s, or at any earlier moment at which a waiting job would fit without the worker.

A worker *retires* after half of its time limit, and when its node drains: it leaves once it is idle, and a pool of one
takes no further call. Otherwise the limit or the drain's deadline would end whichever short call of a loop runs then.
After half of its time limit, the worker also leaves the open calls to a replacement (`kept_replacement.py`).
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Final, final

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.calls import CallQueue, StandingOf
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import DEAD, Job
from orch.model.runs.calls import MAX_CALLS, MAX_POOL_CALLS, Accepted, LogEntry, LogSummary, Outcome, Report, Submission
from orch.model.values import SECOND
from orch.task.calls import heads
from orch.task.calls.heads import CANCELLED

FIRST_CALL_SECONDS: Final = 60.0
"""The caller registers the job before it sends the first call, and may have large arguments to upload in between."""
SUMMARY_ENTRIES: Final = 2048
SUMMARY_CALLS: Final = 32_768
"""A log gets a summary after so many entries or outcomes, either of which take a few megabytes of the state."""
REMEMBERED_KEYS: Final = 2048
"""A submission that is repeated after so many others, and whose calls have finished, may add its calls again."""
MAX_SUMMARIZED: Final = 4096
"""With more unfinished submissions, a summary would be large, and would save little."""


def failure(call: int, reason: str) -> Outcome:
    """The outcome of a call that no worker can report."""
    return Outcome(call=call, is_error=True, head=heads.inline(f"{reason}\n".encode()))


def seconds_to_retirement(state: Snapshot, workers: Iterable[Allocation], *, now: int) -> float:
    """The time until the first of these live workers retires; 0 if one has, and infinite if none is to."""
    seconds = math.inf
    for worker in workers:
        if worker.is_terminal:
            continue
        node = state.node(worker.node_id)
        if node is not None and node.drain_strategy is not None:
            return 0.0
        seconds = min(seconds, seconds_to_half_limit(state, worker, now=now))
    return seconds


def seconds_to_half_limit(state: Snapshot, worker: Allocation, *, now: int) -> float:
    """The time until the worker has used half of its time limit; 0 if it has, and infinite without a limit."""
    job = state.job_of(worker)
    group = job.group(worker.task_group) if job is not None else None
    if group is None or not group.max_run_duration:
        return math.inf
    return max((worker.create_time + group.max_run_duration // 2 - now) / SECOND, 0.0)


@final
class KeptCalls:
    """What the log of a pool has besides claims and outcomes. Times are monotonic seconds."""

    def __init__(self, queue: CallQueue, keep_seconds: float, now: float) -> None:
        self.is_closed = False
        self.by_key: dict[str, Accepted] = {}
        self.submissions: list[Accepted] = []
        """In the order of their calls."""
        self.queue = queue
        self._keep_seconds = keep_seconds
        self._active_at = now
        """A new leader starts the time again, because entries have no clock."""
        self._idle_since: dict[str, float] = {}
        """By worker."""
        self._entries = 0
        self._outcomes = 0
        """Both since the last summary."""

    def apply(self, name: str, entry: LogEntry, now: float) -> None:
        """Take the next entry of the log, after the queue."""
        self._entries += 1
        self._outcomes += len(entry.outcomes)
        if entry.summary is not None:
            self.submissions = list(entry.summary.submissions)
            self.by_key = {accepted.key: accepted for accepted in self.submissions}
            self._entries = self._outcomes = 0
        if entry.submission is not None:
            key, count = entry.submission.key, entry.submission.count
            accepted = Accepted(entry=name, key=key, first_call=self.queue.total - count, count=count)
            self.by_key[key] = accepted
            self.submissions.append(accepted)
        if entry.outcomes:
            self._active_at = now
        if entry.outcomes or entry.holding:
            self._idle_since.pop(entry.worker, None)
        self.is_closed = self.is_closed or entry.closes

    @property
    def is_summary_due(self) -> bool:
        """Whether the log has grown enough, and few of its submissions are unfinished."""
        if self._entries < SUMMARY_ENTRIES and self._outcomes < SUMMARY_CALLS:
            return False
        if len(self.submissions) <= MAX_SUMMARIZED:
            return True
        return not self.queue.has_open(self.submissions[-MAX_SUMMARIZED - 1].calls)  # calls are claimed in order

    def summary(self, reports: tuple[Report, ...], has_arguments: Callable[[Accepted], bool]) -> LogEntry:
        """The entry that takes the place of all entries so far. A submission that is only remembered names no entry."""
        submissions = []
        for age, accepted in enumerate(reversed(self.submissions)):
            if accepted.entry and (self.queue.has_open(accepted.calls) or has_arguments(accepted)):
                submissions.append(accepted)
            elif age < REMEMBERED_KEYS:
                submissions.append(replace(accepted, entry=""))
        summary = LogSummary(queue=self.queue.state(), submissions=tuple(reversed(submissions)), reports=reports)
        return LogEntry(round=self.queue.round, closes=self.is_closed, summary=summary)

    def submission_of(self, call: int) -> Accepted:
        """Of a call that was open at the last summary, or is newer."""
        return self.submissions[bisect_right(self.submissions, call, key=attrgetter("first_call")) - 1]

    def finished(self, calls: Iterable[int]) -> list[Accepted]:
        """The submissions of these calls that have no open call, and so no longer need their arguments."""
        submissions: list[Accepted] = []
        covered = range(0)
        for call in sorted(calls):
            if 0 <= call < self.queue.total and call not in covered:
                submissions.append(self.submission_of(call))
                covered = submissions[-1].calls
        return [accepted for accepted in submissions if not self.queue.has_open(accepted.calls)]

    def waiting_calls(self, standing_of: StandingOf) -> int:
        """How many open calls no running worker has claimed."""
        return self.queue.open_calls - self.queue.claimed(standing_of)

    def decide_withdrawal(self, calls: Iterable[int]) -> LogEntry | None:
        """The entry that cancels those of these calls that are open and unclaimed; None if there are none."""
        queue = self.queue
        claimed = {call for worker in queue.claimants for call in queue.claims_of_worker(worker)}
        outcomes = tuple(failure(call, CANCELLED) for call in sorted(set(calls) - claimed) if queue.is_open(call))
        return LogEntry(round=queue.round, outcomes=outcomes) if outcomes else None

    @property
    def expects_calls(self) -> bool:
        """Whether the job needs a worker: calls are open, or the first call is on its way."""
        return bool(self.queue.open_calls) or not (self.queue.total or self.is_closed)

    @property
    def is_idle(self) -> bool:
        """Whether the workers only wait for a further call."""
        return not self.is_closed and not self.queue.open_calls

    def decide_submission(
        self, submission: Submission, job: Job, waiting_worker: str, *, is_retired: bool = False
    ) -> LogEntry | None:
        """The entry that adds calls; None if the caller must start a new job.

        The same entry gives the first call to a live worker that waits for one, which saves the write of a claim.
        """
        queue = self.queue
        # A job that fails before its first call takes that call, so that the caller learns the reason from the result.
        has_ended = job.stop or ((job.status == DEAD or is_retired) and queue.total > 0)
        is_full = len(self.submissions) >= MAX_CALLS or queue.total + submission.count > MAX_POOL_CALLS
        if self.is_closed or has_ended or is_full:
            return None
        if waiting_worker and waiting_worker not in queue.claimants and not self.waiting_calls(lambda _: "live"):
            return LogEntry(round=queue.round, submission=submission, worker=waiting_worker, holding=(queue.total,))
        return LogEntry(round=queue.round, submission=submission)

    def seconds_left(self, worker: str, now: float, *, is_wanted: bool, retires_in: float = math.inf) -> float:
        """How much longer an idle worker stays. `is_wanted`: a waiting job needs what the worker holds."""
        if not self.queue.total:
            return max(self._active_at + FIRST_CALL_SECONDS - now, 0.0)
        if is_wanted:
            return 0.0
        idle_since = self._idle_since.setdefault(worker, self._active_at)
        return max(min(idle_since + self._keep_seconds - now, retires_in), 0.0)
