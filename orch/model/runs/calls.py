"""The messages between the workers of a function run or an array, the leader and the caller."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from orch.model.record import Record
from orch.task.items.item_record import Head

INLINE_ARGUMENT_BYTES: Final = 64 << 10
"""Larger arguments of a kept worker's call are blobs, which do not pass through the leader's event loop."""
MAX_CALLS: Final = 100_000
"""Of a map, whose caller pickles the arguments of every call, and of the submissions that a pool's leader remembers."""
MAX_POOL_CALLS: Final = 1 << 20
"""In one job of a pool. The leader holds a byte for each call."""
MAX_ITEMS: Final = 4_000_000
MAX_KEEP_SECONDS: Final = 24 * 3600
"""A worker that a forgotten notebook has left must not stay for weeks on a quiet cluster."""
MAX_BATCH: Final = 4096
"""The most calls that a worker claims in one exchange."""
MAX_RANGES: Final = 2000
"""The most ranges of cancelled items in one request, and in one entry of a call log."""
CANCELLED: Final = 130
"""The exit code of a cancelled item, which a shell reports after Ctrl-C."""
LOG_PREFIX: Final = "calls-"
"""Of the blobs that hold a run's call log."""
VALUES_PREFIX: Final = "values-"
"""Of the blobs that hold what is too large for an outcome's head."""
ITEM_WORK: Final = "item"
"""The `work` of a generation with an item's checkpoint, from which no task starts."""
INDEX_LIMIT: Final = 10**18
"""An item's index has at most 18 digits."""
_ITEM: Final = re.compile(rb"item ([0-9]{1,18}) ")


def item_slot(call: int) -> str:
    """The slot of the generations that have a call's checkpoint."""
    return f"item-{call}"


class PrintedOutput(Record):
    """What a kept worker's call has printed: the end of each stream, and the size of the whole stream."""

    stdout: bytes = b""
    stdout_size: int = 0
    stderr: bytes = b""
    stderr_size: int = 0


class Outcome(Record):
    """A call's pickled value or its traceback. `head` holds the data or names its parts; servers never unpickle it."""

    call: int = 0
    is_error: bool = False
    head: bytes = b""
    attempt: int = 0
    """The attempt of a gang. Such an outcome is provisional: the job's end decides which one counts."""
    exception: str = ""
    """The exception or the exit message that has ended the call, as the call's process has reported it."""
    raised: bytes = b""
    """That exception as a pickle, for the caller to raise."""
    output: PrintedOutput | None = None
    """What a pool's call has printed. Below `POOL_LEVEL`, the exchange and the log entry have it instead."""

    @property
    def size(self) -> int:
        """About the bytes that the outcome takes in a page."""
        printed = len(self.output.stdout) + len(self.output.stderr) if self.output else 0
        return len(self.head) + len(self.raised) + printed + 1024

    @property
    def item_index(self) -> int | None:
        """The index of an array's item, which starts its head; None for a function's call."""
        match = _ITEM.match(self.head)
        return None if match is None else int(match[1])


class CancelledItems(Record):
    """`count` cancelled items of an array, whose calls and indexes both rise in equal steps."""

    call: int = 0
    count: int = 0
    step: int = 1
    index: int = 0
    index_step: int = 1

    @property
    def calls(self) -> range:
        return range(self.call, self.call + self.count * self.step, self.step)

    @property
    def indexes(self) -> range:
        return range(self.index, self.index + self.count * self.index_step, self.index_step)

    def part(self, start: int, end: int) -> CancelledItems:
        """As a slice of a sequence."""
        calls, indexes = self.calls[start:end], self.indexes[start:end]
        return replace(self, call=calls.start, count=len(calls), index=indexes.start)

    def outcomes(self) -> Iterator[Outcome]:
        return map(cancelled_item, self.calls, self.indexes, strict=True)


def cancelled_item(call: int, index: int) -> Outcome:
    return Outcome(call=call, is_error=True, head=Head(index, CANCELLED, error="cancelled").encode())


class Submission(Record):
    """Calls that are added to a pool's job, at consecutive positions. A repeated `key` adds no call.

    `arguments` is a head, as in an outcome: the first call's pickled arguments, or the names of their blobs.
    """

    key: str = ""
    arguments: bytes = b""
    more_arguments: tuple[bytes, ...] = ()
    """Those of the further calls."""
    count: int = 1
    """The number of calls, which the log keeps for longer than their arguments."""


class Exchange(Record):
    """A worker reports outcomes, keeps the claims in `holding`, gives up its other claims, and wants more calls."""

    worker: str = ""
    """The ID of the worker's allocation."""
    outcomes: tuple[Outcome, ...] = ()
    holding: tuple[int, ...] = ()
    want: int = 0
    only_asks: bool = False
    """The exchange changes nothing: the worker wants to know whether its running call was cancelled."""
    skips_checkpoints: bool = False
    """The worker's calls have no checkpoints, so the leader need not look for any."""
    wait: float = 0.0
    """The seconds for which the leader may hold a kept worker's exchange, until there is a call."""
    output: PrintedOutput | None = None
    """Of a kept worker's running call, or of the call that it reports."""


class Grant(Record):
    """A worker's claims after an exchange. `should_wait`: other workers may still give up claims."""

    calls: tuple[int, ...] = ()
    should_wait: bool = False
    has_errors: bool = False
    """Calls have failed, and this worker should fail, so that the job does."""
    finished: tuple[int, ...] = ()
    """The calls of the exchange's `holding` that had an outcome already."""
    checkpointed: tuple[int, ...] = ()
    """Those of `calls` that have a stored checkpoint."""
    level: int = 0
    """The cluster's feature level, which the task programs in stored uploads read."""
    arguments: bytes = b""
    more_arguments: tuple[bytes, ...] = ()
    """For a pool's worker: those of its first call and of its further calls, as in `Submission`."""
    cancelled: tuple[CancelledItems, ...] = ()
    """Those items of a cancellation that were open. After `MAX_RANGES` ranges, further items may still be open."""


class Report(Record):
    """A blob of a call log that has outcomes, and the range in which their calls lie."""

    name: str = ""
    lowest: int = 0
    highest: int = 0


class Accepted(Record):
    """A submission in a pool's log. The entry's name and the key name the blobs of its arguments."""

    entry: str = ""
    key: str = ""
    first_call: int = 0
    count: int = 1

    @property
    def calls(self) -> range:
        return range(self.first_call, self.first_call + self.count)


class QueueState(Record):
    """The fields of a `CallQueue`. `states` is compressed with zlib."""

    states: bytes = b""
    claims: Mapping[str, tuple[int, ...]] = {}
    first_calls: Mapping[str, int] = {}
    returned: tuple[int, ...] = ()
    next_call: int = 0


class LogSummary(Record):
    """Takes the place of all earlier entries of a pool's log."""

    queue: QueueState = QueueState()
    submissions: tuple[Accepted, ...] = ()
    """Those that still have arguments, and the newest."""
    reports: tuple[Report, ...] = ()


class LogEntry(Record):
    """One accepted exchange or submission; `previous` names the blob of the entry before it.

    Only an array has `cancelled`, in entries of their own. The other fields after `outcomes` are a kept worker's.
    `output` is that of the first outcome's call.
    `closes`: the job takes no further call. `core/run_data/call_blobs.py` says how an entry is stored.
    """

    previous: str = ""
    round: int = 0
    worker: str = ""
    holding: tuple[int, ...] = ()
    outcomes: tuple[Outcome, ...] = ()
    submission: Submission | None = None
    output: PrintedOutput | None = None
    closes: bool = False
    cancelled: tuple[CancelledItems, ...] = ()
    summary: LogSummary | None = None


class OutcomePage(Record):
    """The outcomes after a cursor, without the errors of earlier rounds, and the counts of the whole run."""

    outcomes: tuple[Outcome, ...] = ()
    cursor: str = ""
    has_more: bool = False
    is_logged: bool = False
    """False before the first claim, and for a run without a call log."""
    succeeded: int = 0
    failed: int = 0
    claimed: int = 0
    trouble: str = ""
    """Why the last exchange could not be stored."""
    total: int = 0
    """The calls of a kept worker's job so far. Any other job has its number of calls in its `run` block."""
    is_idle: bool = False
    """The job's kept worker waits for a further call."""
    output: PrintedOutput | None = None
    """In the page of a single call, which has at most that call's outcome, and is `claimed` while the call runs."""
    cancelled: tuple[CancelledItems, ...] = ()
    """For a reader that takes ranges. Any other reader gets an outcome for each of these items."""
    running: tuple[int, ...] = ()
    """The first claim of each worker of a pool."""


def entry_name(head: str, term: int, count: int) -> str:
    """The name of the log entry that follows the entry `head`, in the leader's Raft term. `count` grows in a term.

    Names sort by term and count, so that a late write of an earlier leader never passes for the newest entry. A backup
    brings names of another cluster, whose term may be higher. The new name then extends as much of `head` as it must.
    """
    own = f"{term:012}-{count:012}"
    stem = f"{head}-" if head else LOG_PREFIX
    candidates = (stem[:end] + own for end in range(len(LOG_PREFIX), len(stem) + 1, len(own) + 1))
    return next(name for name in candidates if name > head)
