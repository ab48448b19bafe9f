"""The blobs of a call log.

An entry of a kept worker's log is always small enough to be a part of its record, so a new leader replays the log from
its own state. What may be large is a second blob, which is committed together with the entry:

| Blob | Holds | Lasts |
|---|---|---|
| `ENTRY` | a submission's key, claims, and which calls have succeeded or failed | until a summary |
| `ENTRY.arguments` | the arguments of the entry's submission | until all its calls have outcomes |
| `ENTRY.report` | the whole entry, if its outcomes and its output are too large for `ENTRY` | until they are merged |
| `ENTRY.from-FIRST` | the merged outcomes of the entries from `FIRST` to `ENTRY` | as long as the job |

No route takes a blob name with a dot, so only the leader reads and writes the second blobs.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from orch.core.run_data.chunks import INLINE_BYTES
from orch.model.encoding.codec import pack, unpack
from orch.model.runs.calls import LOG_PREFIX, CancelledItems, LogEntry, LogSummary, Outcome, Submission

INLINE_CALL_BYTES: Final = 256
"""An entry whose outcomes are no larger on average is a part of its record in the Raft log."""
CLAIM_BYTES: Final = 5
STATUS_BYTES: Final = 24
"""An outcome without its contents is no larger."""
INLINE_POOL_CALLS: Final = 32
"""A pool can make millions of calls, so the outcomes of a larger batch stay out of the servers' memory."""


def arguments_name(entry_name: str) -> str:
    return f"{entry_name}.arguments"


def report_name(entry_name: str) -> str:
    return f"{entry_name}.report"


def merged_name(first_entry: str, last_entry: str) -> str:
    return f"{last_entry}.from-{first_entry}"


def entry_of(blob: str) -> str:
    """The name of the entry to which a blob belongs."""
    return blob.partition(".")[0]


def replaced_by(name: str, summary: LogSummary, blobs: Iterable[str]) -> list[str]:
    """Those of a job's blobs that the log no longer needs once the entry of this name has the summary."""
    needed = {blob for report in summary.reports for blob in (report.name, report_name(report.name))}
    earlier = [blob for blob in blobs if blob.startswith(LOG_PREFIX) and entry_of(blob) < name and blob not in needed]
    with_arguments = {accepted.entry for accepted in summary.submissions}  # a whole entry has its arguments itself
    return [blob for blob in earlier if entry_of(blob) not in with_arguments]


def newest_entry(names: Iterable[str]) -> str:
    """The highest name of an entry among a job's blobs; empty without a log."""
    return max((name for name in names if name.startswith(LOG_PREFIX) and "." not in name), default="")


def inline_bytes(entry: LogEntry) -> int:
    """The size up to which a blob of this entry is a part of its record."""
    return INLINE_BYTES + INLINE_CALL_BYTES * len(entry.outcomes) + CLAIM_BYTES * len(entry.holding)


def inline_pool_bytes(entry: LogEntry) -> int:
    """As `inline_bytes`, for the blobs of `split`."""
    if entry.summary is not None:
        return sys.maxsize
    calls = len(entry.outcomes)
    outcome_bytes = INLINE_CALL_BYTES * min(calls, INLINE_POOL_CALLS) + STATUS_BYTES * calls
    return INLINE_BYTES + outcome_bytes + CLAIM_BYTES * len(entry.holding)


def without_contents(entry: LogEntry) -> LogEntry:
    """All that a replay needs of an entry."""
    outcomes = tuple(
        Outcome(call=outcome.call, is_error=outcome.is_error, attempt=outcome.attempt) for outcome in entry.outcomes
    )
    submission = entry.submission and replace(entry.submission, arguments=b"", more_arguments=())
    return replace(entry, outcomes=outcomes, submission=submission, output=None)


def arguments_blob(submission: Submission) -> bytes:
    """A single call's head, or else the list of all heads."""
    return pack((submission.arguments, *submission.more_arguments)) if submission.count > 1 else submission.arguments


def heads_in(blob: bytes, count: int) -> tuple[bytes, ...]:
    """The inverse of `arguments_blob`, for a submission of `count` calls."""
    return unpack(blob, tuple[bytes, ...]) if count > 1 else (blob,)


def cancelled_outcomes(cancelled: Iterable[CancelledItems], start: int, end: int) -> list[Outcome]:
    """A slice of the outcomes that these ranges stand for."""
    outcomes: list[Outcome] = []
    for items in cancelled:
        outcomes += items.part(max(start, 0), max(end, 0)).outcomes()
        start -= items.count
        end -= items.count
    return outcomes


def split(name: str, entry: LogEntry) -> dict[str, bytes]:
    """The blobs that store an entry of a kept worker's log, by name."""
    if entry.submission is not None:
        return {name: pack(without_contents(entry)), arguments_name(name): arguments_blob(entry.submission)}
    whole = pack(entry)
    if len(whole) <= inline_pool_bytes(entry):
        return {name: whole}
    return {name: pack(without_contents(entry)), report_name(name): whole}
