"""A job's claims and outcomes, stored as a log of blobs.

An entry's name (`entry_name`) is higher than every stored name, and is never written twice. Each entry names its
predecessor, because an entry whose write timed out may still be committed. A new leader follows the chain from the
highest name.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from typing import Final, final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.run_data import call_blobs
from orch.core.run_data.call_reports import Reports, report_of
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.calls import CallQueue, Standing, standing
from orch.formats.run_data.whole_entries import needs_whole_entries
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import DataLost, DiskFull, NoLeader, OrchError, Unavailable
from orch.model.run_data.stored import Owner
from orch.model.runs.calls import LogEntry, entry_name
from orch.model.runs.item_records import highest_exit_code
from orch.server.consensus.replica import Replica
from orch.server.run_data.store import RunDataStore

ENTRIES_AT_ONCE: Final = 50
"""A walk through a log lets other requests in after so many entries. A new leader replays up to 200,000."""


@final
class Leader:
    """What the logs need of their server."""

    def __init__(self, replica: Replica, store: RunDataStore, context: Callable[[], Context]) -> None:
        self.replica = replica
        self.store = store
        self.context = context
        self.serials = itertools.count()

    def state(self) -> Snapshot:
        return self.replica.store.snapshot()

    def term(self) -> int:
        """Raises: NoLeader, unless this server leads."""
        if not self.replica.is_leader:
            raise NoLeader
        return self.replica.core.status().term

    def now(self) -> int:
        return self.context().now

    def standing(self, worker: str) -> Standing:
        return standing(self.state().alloc(worker))


@final
class CallLog:
    """One job's log, as the leader of one term knows it. Whoever appends holds `lock`."""

    def __init__(self, leader: Leader, owner: Owner, queue: CallQueue) -> None:
        self.owner = owner
        self.term = leader.term()
        self.queue = queue
        self.head = ""
        self.reports = Reports()
        """A summary replaces this object."""
        self.exit_codes: dict[int, int] = {}
        """The highest exit code of an array's items, by round."""
        self.trouble = ""
        self.lock = asyncio.Lock()
        self.grown = asyncio.Event()
        self.on_entry: Callable[[str, LogEntry], None] = lambda _name, _entry: None
        """Gets each entry with its name, after the queue has."""
        self._leader = leader

    def check_term(self) -> None:
        """Call this before each response. Raises: NoLeader, if the log's term is over.

        An entry that this server writes after its term is committed by the new leader, whose log may lack that entry.
        """
        if self._leader.term() != self.term:
            raise NoLeader

    @property
    def splits_entries(self) -> bool:
        """Whether an entry's arguments and outcomes are blobs of their own, which can be deleted separately."""
        return self.queue.is_pool and not needs_whole_entries(self._leader.state().level)

    async def load(self) -> None:
        """Replay the stored entries. After an error, this object is of no use."""
        names = (record.name for record in self._leader.state().data_records(self.owner))
        name = call_blobs.newest_entry(names)
        chain = []
        while name:
            entry = await self._read(name)
            self._note_exit_codes(entry)
            chain.append((name, call_blobs.without_contents(entry)))
            name = entry.previous
            if len(chain) % ENTRIES_AT_ONCE == 0:
                await asyncio.sleep(0)
        for number, (name, entry) in enumerate(reversed(chain), 1):
            self._add(name, entry)
            if number % ENTRIES_AT_ONCE == 0:
                await asyncio.sleep(0)

    async def entry(self, name: str) -> LogEntry:
        """An entry with its outcomes and its output."""
        report = call_blobs.report_name(name)
        return await self._read(report if self._leader.store.record(self.owner, report) else name)

    async def append(self, entry: LogEntry) -> None:
        """Store the entry after the head. A summary has no predecessor."""
        if entry.summary is None:
            entry = replace(entry, previous=self.head)
        name = entry_name(self.head, self.term, next(self._leader.serials))
        if self.splits_entries:
            blobs, inline_bytes = call_blobs.split(name, entry), call_blobs.inline_pool_bytes(entry)
        else:
            blobs, inline_bytes = {name: pack(entry)}, call_blobs.inline_bytes(entry)
        has_arguments = entry.submission is not None  # which only the readers of an upload may see
        is_exempt = entry.summary is not None  # from the namespace's limit, since a summary frees more than it takes
        try:
            await self._leader.store.contents.write(
                self.owner, blobs, inline_bytes=inline_bytes, is_upload=has_arguments, is_import=is_exempt
            )
        except OrchError as error:
            self.trouble = str(error) if isinstance(error, DiskFull | Unavailable) else ""
            raise
        self.trouble = ""
        self._note_exit_codes(entry)
        self._add(name, entry)

    def _add(self, name: str, entry: LogEntry) -> None:
        self.queue.apply(entry)
        self.head = name
        self.on_entry(name, entry)
        if entry.summary is not None:
            self.reports = Reports(entry.summary.reports)
        if entry.outcomes or entry.cancelled:
            self.reports.add(report_of(name, entry.outcomes))
            self.grown.set()
            self.grown = asyncio.Event()

    def _note_exit_codes(self, entry: LogEntry) -> None:
        """Unlike `_add`, this needs the entry's contents, and takes entries in any order."""
        self.exit_codes[entry.round] = max(self.exit_codes.get(entry.round, 0), highest_exit_code(entry))

    async def _read(self, name: str) -> LogEntry:
        if (data := await self._leader.store.read(self.owner, name)) is None:
            self.check_term()  # a server that has stopped leading may not have applied its own last write yet
            raise DataLost(f"stored run data is lost: no server has blob {name} of job {self.owner[1]!r}")
        return unpack(data, LogEntry)
