"""Decides how long a kept worker stays, and whether its job takes another call.

A job with `keep_warm` starts without calls. Its caller adds each call to the job's call log, and `calls.py` hands the
calls out as it does those of a map. The log is *open* until an entry closes it. A closed log takes no call, so its
worker exits once all calls have outcomes, and the caller starts a new job. Both decisions are entries of one log, so no
call is accepted for a worker that was told to leave.

Example: with `keep_warm="60s"`, a call finishes at 0 s. A call at 50 s finds the worker, and finishes at 51 s. The log
closes at 111 s, or at any earlier moment at which a job waits for the worker's node or quota.
"""

from __future__ import annotations

from typing import Final, final

from orch.core.watchers.calls import CallQueue
from orch.model.jobs.job import DEAD, Job
from orch.model.runs.calls import MAX_CALLS, LogEntry, Submission

FIRST_CALL_SECONDS: Final = 60.0
"""The caller registers the job before it sends the first call, and may have large arguments to upload in between."""


@final
class KeptCalls:
    """What the log of a job with `keep_warm` has besides claims and outcomes. Times are monotonic seconds."""

    def __init__(self, queue: CallQueue, keep_seconds: float, now: float) -> None:
        self.is_closed = False
        self.calls_by_key: dict[str, int] = {}
        self.submissions: list[str] = []
        """For each call, the name of the entry with its arguments."""
        self.reports: dict[int, str] = {}
        """For each finished call, the name of the entry with its newest outcome."""
        self._queue = queue
        self._keep_seconds = keep_seconds
        self._active_at = now
        """A new leader starts the time again, because entries have no clock."""

    def apply(self, name: str, entry: LogEntry, now: float) -> None:
        """Take the next entry of the log, which the queue takes too."""
        if entry.submission is not None:
            self.calls_by_key[entry.submission.key] = len(self.submissions)
            self.submissions.append(name)
        for outcome in entry.outcomes:
            self.reports[outcome.call] = name
            self._active_at = now
        self.is_closed = self.is_closed or entry.closes

    @property
    def is_idle(self) -> bool:
        """Whether the worker only waits for a further call."""
        return not self.is_closed and not self._queue.open_calls

    def decide_submission(self, submission: Submission, job: Job, waiting_worker: str) -> LogEntry | None:
        """The entry that adds a call; None if the caller must start a new job.

        The same entry gives the call to a live worker that waits for one, which saves the write of a claim.
        """
        queue = self._queue
        # A job that fails before its first call takes that call, so that the caller learns the reason from the result.
        has_ended = job.stop or (job.status == DEAD and queue.total > 0)
        if self.is_closed or has_ended or queue.total >= MAX_CALLS:
            return None
        if waiting_worker and not queue.open_calls:
            return LogEntry(round=queue.round, submission=submission, worker=waiting_worker, holding=(queue.total,))
        return LogEntry(round=queue.round, submission=submission)

    def seconds_left(self, now: float, *, is_wanted: bool) -> float:
        """How much longer an idle worker stays. `is_wanted`: a waiting job might use what the worker holds."""
        if not self._queue.total:
            patience = FIRST_CALL_SECONDS
        else:
            patience = 0.0 if is_wanted else self._keep_seconds
        return max(self._active_at + patience - now, 0.0)
