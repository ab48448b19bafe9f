"""Decides how long a kept worker stays, and whether its job takes another call.

A job with `keep_warm` starts without calls. Its caller adds each call to the job's call log, and `calls.py` hands the
calls out as it does those of a map. The log is *open* until an entry closes it. A closed log takes no call, so its
worker exits once all calls have outcomes, and the caller starts a new job. Both decisions are entries of one log, so no
call is accepted for a worker that was told to leave.

Example: with `keep_warm="60s"`, a call finishes at 0 s. A call at 50 s finds the worker, and finishes at 51 s. The log
closes at 111 s, or at any earlier moment at which a waiting job would fit without the worker.

A worker *retires* after half of its time limit, and when its node drains: its job takes no further call, and the worker
leaves once it is idle. Otherwise the limit or the drain's deadline would end whichever short call of a loop runs then.
After half of its time limit, the worker also leaves the open calls to a replacement (`kept_replacement.py`).
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Final, NamedTuple, final

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.calls import CallQueue
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import DEAD, Job
from orch.model.runs.calls import MAX_CALLS, LogEntry, Outcome, Submission
from orch.model.values import SECOND
from orch.task.calls import heads

FIRST_CALL_SECONDS: Final = 60.0
"""The caller registers the job before it sends the first call, and may have large arguments to upload in between."""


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


class AcceptedCall(NamedTuple):
    """The name of the entry that has added a call, and the call's key. They name the blobs of its arguments."""

    entry: str
    key: str


@final
class KeptCalls:
    """What the log of a job with `keep_warm` has besides claims and outcomes. Times are monotonic seconds."""

    def __init__(self, queue: CallQueue, keep_seconds: float, now: float) -> None:
        self.is_closed = False
        self.calls_by_key: dict[str, int] = {}
        self.submissions: list[AcceptedCall] = []
        """By position."""
        self.reports: dict[int, str] = {}
        """For each finished call, the name of the entry with its newest outcome."""
        self.queue = queue
        self._keep_seconds = keep_seconds
        self._active_at = now
        """A new leader starts the time again, because entries have no clock."""

    def apply(self, name: str, entry: LogEntry, now: float) -> None:
        """Take the next entry of the log, which the queue takes too."""
        if entry.submission is not None:
            self.calls_by_key[entry.submission.key] = len(self.submissions)
            self.submissions.append(AcceptedCall(name, entry.submission.key))
        for outcome in entry.outcomes:
            self.reports[outcome.call] = name
            self._active_at = now
        self.is_closed = self.is_closed or entry.closes

    def finished(self, calls: Iterable[int]) -> list[AcceptedCall]:
        """Those of these calls that have an outcome, and so no longer need their arguments."""
        queue = self.queue
        return [self.submissions[call] for call in calls if 0 <= call < queue.total and not queue.is_open(call)]

    @property
    def expects_calls(self) -> bool:
        """Whether the job needs a worker: calls are open, or the first call is on its way."""
        return bool(self.queue.open_calls) or not (self.queue.total or self.is_closed)

    @property
    def is_idle(self) -> bool:
        """Whether the worker only waits for a further call."""
        return not self.is_closed and not self.queue.open_calls

    def decide_submission(
        self, submission: Submission, job: Job, waiting_worker: str, *, is_retired: bool = False
    ) -> LogEntry | None:
        """The entry that adds a call; None if the caller must start a new job.

        The same entry gives the call to a live worker that waits for one, which saves the write of a claim.
        """
        queue = self.queue
        # A job that fails before its first call takes that call, so that the caller learns the reason from the result.
        has_ended = job.stop or ((job.status == DEAD or is_retired) and queue.total > 0)
        if self.is_closed or has_ended or queue.total >= MAX_CALLS:
            return None
        if waiting_worker and not queue.open_calls:
            return LogEntry(round=queue.round, submission=submission, worker=waiting_worker, holding=(queue.total,))
        return LogEntry(round=queue.round, submission=submission)

    def seconds_left(self, now: float, *, is_wanted: bool, retires_in: float = math.inf) -> float:
        """How much longer an idle worker stays. `is_wanted`: a waiting job needs what the worker holds."""
        if not self.queue.total:
            return max(self._active_at + FIRST_CALL_SECONDS - now, 0.0)
        if is_wanted:
            return 0.0
        return max(min(self._active_at + self._keep_seconds - now, retires_in), 0.0)
