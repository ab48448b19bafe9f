"""A simulated disk that loses unsynced writes on power failure.

The log is a sequence of records, so a crash keeps a prefix of the records written since the last sync.
"""

from __future__ import annotations

from random import Random

from msgspec.structs import replace

from orch.core.raft.config import StorageState
from orch.core.raft.messages import Entry, HardState, Ready, Snapshot

Record = Entry | HardState | Snapshot


class Disk:
    """One server's durable state, and its unsynced writes."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.hard_state = HardState()
        self.entries: list[Entry] = []
        self._unsynced: list[Record] = []
        self.was_truncated = False

    def write(self, ready: Ready) -> None:
        """Write in the order that `Ready` requires."""
        if ready.snapshot is not None:
            self._unsynced.append(ready.snapshot)
        self._unsynced += ready.entries
        if ready.hard_state is not None:
            self._unsynced.append(ready.hard_state)

    def sync(self) -> None:
        """Make everything written so far durable."""
        for record in self._unsynced:
            self._keep(record)
        self._unsynced.clear()

    def crash(self, rng: Random) -> None:
        """Lose the unsynced records from a random position on."""
        del self._unsynced[rng.randint(0, len(self._unsynced)) :]
        self.sync()

    def truncate(self, count: int) -> int:
        """Lose at most `count` synced entries after the snapshot, as a damaged file does. Returns their number."""
        count = min(count, self.end[1] - self.snapshot.meta.index)
        del self.entries[len(self.entries) - count :]
        self.hard_state = replace(self.hard_state, commit=min(self.hard_state.commit, self.end[1]))
        self.was_truncated |= count > 0
        return count

    def replace_snapshot(self, snapshot: Snapshot, keep: int) -> None:
        """Store a local snapshot, and compact the log to `keep` entries before the snapshot's index."""
        if snapshot.meta.index > self.snapshot.meta.index:
            self.snapshot = snapshot
            self._cut(snapshot.meta.index - keep)

    def load(self) -> StorageState:
        return StorageState(hard_state=self.hard_state, snapshot=self.snapshot, entries=tuple(self.entries))

    @property
    def end(self) -> tuple[int, int]:
        """Term and index of the last durable entry."""
        meta = self.snapshot.meta
        last = (self.entries[-1].term, self.entries[-1].index) if self.entries else (0, 0)
        return max(last, (meta.term, meta.index))

    def has(self, index: int, term: int) -> bool:
        """Whether the entry (term, index) is durable here."""
        if index <= self.snapshot.meta.index:
            return True
        at = index - self.entries[0].index if self.entries else -1
        return 0 <= at < len(self.entries) and self.entries[at].term == term

    def _keep(self, record: Record) -> None:
        if isinstance(record, HardState):
            self.hard_state = record
        elif isinstance(record, Snapshot):
            self.snapshot = record
            self.entries.clear()
        else:
            if self.entries:
                del self.entries[max(0, record.index - self.entries[0].index) :]
            self.entries.append(record)

    def _cut(self, index: int) -> None:
        if self.entries and index >= self.entries[0].index:
            del self.entries[: index - self.entries[0].index + 1]
