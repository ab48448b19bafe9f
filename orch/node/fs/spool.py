"""The part of job history that a node keeps until the servers or the archive have it.

    <data>/spool/<allocation ID>/alloc/logs/    the logs of a batch allocation or replica whose directory was removed

Each entry has a file `entry` that describes it. The file is renamed to `dropped` when a full disk costs the content.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, final

import msgspec
from msgspec.structs import replace

from orch.formats.node import spooled_blobs
from orch.model.allocs.alloc import Allocation
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.job_history import SpoolEntry
from orch.model.tenants.shares import eviction_order
from orch.model.values import SECOND
from orch.node.fs.confined import Confined
from orch.node.fs.disk_space import used_bytes
from orch.node.fs.files import AllocFiles
from orch.node.fs.follow import LOGS, Piece, check_log_request, follow_logs

log: Final = logging.getLogger("orch.runtime")

NEARLY_FULL: Final = 95.0
"""Above this disk usage in percent, even history that waits for the archive is removed."""
GRACE = 10 * SECOND
"""Even a full disk keeps an entry for this long, in which the leader usually fetches it."""
ENTRY: Final = "entry"
DROPPED: Final = "dropped"
_LOCK: Final = threading.RLock()
"""Held while an entry is created, read or removed."""


def _name_of(entry: SpoolEntry) -> str:
    return entry.alloc_id or spooled_blobs.entry_name(entry.key)


@final
class Spool:
    """Keeps job history on the node until the servers or the archive have a copy.

    All state is on the disk, so the entries outlive the agent. Thread-safe.
    """

    def __init__(self, data_dir: Path) -> None:
        self._root = data_dir / "spool"

    def _entry(self, name: str) -> SpoolEntry | None:
        with _LOCK:
            for file in (DROPPED, ENTRY):
                with suppress(FileNotFoundError, msgspec.MsgspecError):
                    entry = unpack((self._root / name / file).read_bytes(), SpoolEntry)
                    return replace(entry, is_dropped=file == DROPPED)
        return None

    def entries(self) -> list[SpoolEntry]:
        """Oldest first."""
        found = []
        for directory in self._root.glob("*"):
            with _LOCK:
                if (entry := self._entry(directory.name)) is None:  # the agent died while it created the entry
                    self._remove(directory.name)
                else:
                    found.append(entry)
        return sorted(found, key=lambda one: one.time)

    def _add(self, entry: SpoolEntry, content: str) -> Path:
        directory = self._root / _name_of(entry)
        self._root.mkdir(mode=0o700, exist_ok=True)
        (directory / content).mkdir(parents=True, exist_ok=True)
        if not (directory / ENTRY).exists():
            (directory / ENTRY).write_bytes(pack(entry))
        return directory

    def _remove(self, path: str) -> None:
        try:
            Confined(self._root).remove(path)
        except (OSError, OrchError) as error:
            log.warning("cannot remove %s: %s", self._root / path, error)

    def release(self, entries: Iterable[SpoolEntry]) -> None:
        """Remove entries that history no longer needs."""
        for entry in entries:
            with _LOCK:
                self._remove(_name_of(entry))

    def free_space(self, is_full: Callable[[], bool]) -> None:
        """Drop the content of entries while the disk `is_full`: the oldest of the largest namespace first."""

        def size_of(entry: SpoolEntry) -> int:
            return used_bytes(str(self._root / _name_of(entry)))

        entries = [entry for entry in self.entries() if not entry.is_dropped] if is_full() else []
        for entry in eviction_order(entries, lambda entry: entry.key[0], size_of):
            if entry.time > time.time_ns() - GRACE or not is_full():
                return
            name = _name_of(entry)
            log.warning("the disk is nearly full: removing history of job %r that may not be archived", entry.key[1])
            with _LOCK, suppress(FileNotFoundError):  # released meanwhile
                (self._root / name / ENTRY).replace(self._root / name / DROPPED)
                self._remove(f"{name}/{'alloc' if entry.alloc_id else spooled_blobs.DIRECTORY}")

    def keep_logs(self, alloc: Allocation, tasks: Iterable[str], logs: Path) -> None:
        """Move an allocation's log directory here, before the rest is removed."""
        key = alloc.namespace, alloc.job_id, alloc.job_create_index
        entry = SpoolEntry(key=key, alloc_id=alloc.id, tasks=tuple(tasks), time=time.time_ns())
        with _LOCK:
            if not logs.exists():
                return
            if (self._root / alloc.id).exists():  # a restored snapshot ran the allocation again
                self._remove(alloc.id)
            try:
                logs.rename(self._add(entry, "alloc") / LOGS)
            except OSError as error:
                log.warning("cannot keep the logs of allocation %s for history: %s", alloc.id, error)

    def tasks(self, alloc_id: str) -> tuple[str, ...]:
        """The tasks of an allocation whose logs are here; empty for another allocation."""
        entry = self._entry(alloc_id) if alloc_id.replace("-", "").isalnum() else None
        return entry.tasks if entry and not entry.is_dropped and (self._root / alloc_id / LOGS).exists() else ()

    def files(self, alloc_id: str) -> AllocFiles:
        """What is left of the directory of an allocation that has `tasks`."""
        return AllocFiles(self._root / alloc_id)

    def logs(self, alloc_id: str, task: str, kind: str, *, offset: int, origin: str) -> Iterator[Piece]:
        """As `Client.logs`. Raises: NotFound, UserError."""
        if not (tasks := self.tasks(alloc_id)):
            raise NotFound(f'the node has removed the files of allocation "{alloc_id}"')
        check_log_request(tasks, task, kind, origin)
        files, name = self.files(alloc_id), f"{task}.{kind}"
        return follow_logs(files, name, offset=offset, origin="end" if origin == "end" else "start", follow=False)
