"""The disk under one server's log: syncs on a thread of its own, and rejects writes while the disk is full."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, final

from orch.common.storage.wal import WriteAheadLog
from orch.core.raft.disk_speed import SyncTimes
from orch.model.errors import DiskFull

log: Final = logging.getLogger("orch.replica")

FULL_DISK_SECONDS: Final = 1.0


@final
class LogDisk:
    """Syncs a server's log on a thread of its own, and rejects writes while the disk is full.

    All methods run on the server's event loop.
    """

    def __init__(self, wal: WriteAheadLog, server: int) -> None:
        self._wal = wal
        self.thread = ThreadPoolExecutor(1, "disk")
        self.saving_since: float | None = None
        """When the current fsync began (loop time)."""
        self.sync_times = SyncTimes()
        self.writes_refused = ""
        self.waits_for_space = False
        self._full = f"the disk of server {server} is full: free some space to resume writes"

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run disk work on its single thread: in order, and never on the event loop."""
        return await asyncio.get_running_loop().run_in_executor(self.thread, work)

    async def close(self) -> None:
        """Close the log, after the work in progress."""
        await self.run(self._wal.close)
        self.thread.shutdown()

    async def sync(self) -> None:
        """Make the log durable; on a full disk as soon as there is space."""
        clock = asyncio.get_running_loop().time
        self.saving_since = clock()
        while True:
            try:
                self.sync_times.begin(clock())
                await self.run(self._wal.sync)
                self.sync_times.end(clock())
                self.saving_since = None
                self.waits_for_space = False
                if self._wal.is_tight:
                    self._reject_writes(self._full)
                return
            except DiskFull as error:
                self.waits_for_space = True
                self._reject_writes(str(error))
                await asyncio.sleep(FULL_DISK_SECONDS)

    async def watch(self) -> None:
        """Reject user writes once the reserve for the log cannot be kept.

        The reserve is one segment of the log, allocated ahead. The rest of the current segment and the reserve are
        for votes, membership changes, and entries that the leader replicates.
        """
        while True:
            if not await self.run(self._wal.has_space):
                self._reject_writes(self._full)
            elif self.writes_refused:
                log.warning("the disk has free space again; accepting writes")
                self.writes_refused = ""
            await asyncio.sleep(FULL_DISK_SECONDS)

    def _reject_writes(self, reason: str) -> None:
        if not self.writes_refused:
            log.error("rejecting writes: %s", reason)
        self.writes_refused = reason
