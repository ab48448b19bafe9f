"""Stores the logs and the outputs of finished items, and holds their outcomes until the worker's next report.

An outcome is reported only after all that it names is stored. If the store rejects an item's log or outputs, the item
fails, whatever its exit code: a success would promise results that nobody can download.

Each blob costs a write on a quorum of servers, so the size of an item's *content*, its two logs, decides its place:

| Content | Place |
|---|---|
| 100 bytes, or anything up to `INLINE_BYTES` | in the outcome itself |
| 50 KiB | in one blob with the other such contents of the report |
| 20 MiB, or anything from `BLOB_BYTES` | in a blob of its own, at once, and without passing through memory |

Files move to the *spool*, which the node stores as one manifest for each report. `item_record.py` has the format of an
outcome.
"""

from __future__ import annotations

import binascii
import os
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from ..node_api import Rejected, store, store_blocks
from ..redaction import OF_RUN
from .item_record import IN_MANIFEST, INLINE, Head
from .spool import Spool, size_of

INLINE_BYTES = 2 << 10
"""Whoever lists the items downloads every outcome, so an outcome holds only a few lines of log."""
REPORT_BYTES = 2 << 20
"""A report is one HTTP request, which the worker sends before it outgrows this size by more than one outcome."""
BLOB_BYTES = 8 << 20
"""One chunk of the store. It also bounds the contents that wait in the worker's memory, which the items share."""
BLOCK_BYTES = 1 << 20
"""How much of a large file is in memory at a time."""


class Part(NamedTuple):
    """The first `size` bytes of a file."""

    path: str
    size: int


def _read_blocks(parts: Sequence[Part]) -> Iterator[bytes]:
    """Yield the bytes of the parts. Raises: Rejected, because the sender would take an OSError for an outage."""
    for path, size in parts:
        try:
            with open(path, "rb") as file:
                for start in range(0, size, BLOCK_BYTES):
                    wanted = min(BLOCK_BYTES, size - start)
                    block = file.read(wanted)
                    if len(block) < wanted:
                        raise Rejected(f"{path} became shorter while it was read")
                    yield block
        except OSError as error:
            raise Rejected(f"cannot read {path}: {error.strerror}") from None


def _inline_place(data: bytes) -> str:
    return INLINE + binascii.b2a_base64(data, newline=False).decode()


class ItemOutcomes:
    """The outcomes of one report, with the logs and outputs that are not stored yet."""

    def __init__(self, spool: Spool) -> None:
        self.count = 0
        self._spool = spool
        self._heads: dict[int, Head] = {}
        """By the item's position, which is its call's number."""
        self._exceptions: dict[int, str] = {}
        self._report_bytes = 0
        self._spooled_calls: set[int] = set()
        self._waiting_contents: dict[int, bytes] = {}
        self._unstored_bytes = 0
        """Of the waiting contents and the spool."""

    @property
    def is_full(self) -> bool:
        """Whether the worker should report before it starts another item."""
        return self._report_bytes > REPORT_BYTES or self._unstored_bytes >= BLOB_BYTES

    def add(self, call: int, head: Head, logs: Sequence[Part], outputs: Mapping[str, os.stat_result]) -> None:
        """Take the outcome of a finished item. Afterwards the next item may overwrite the logs and the outputs."""
        self.count += 1
        self._heads[call] = head._replace(error=OF_RUN.text(head.error)) if head.error else head
        try:
            self._add_outputs(call, outputs)
            if logs:
                self._add_content(call, logs)
        except (Rejected, OSError) as error:
            self._fail(call, error)
        head = self._heads[call]
        variable_bytes = len(head.place) + len(head.error.encode(errors="replace"))
        self._report_bytes += 2 * variable_bytes  # generous for Base64, which adds a third

    def add_exception(self, call: int, exception: str) -> None:
        """Take what has ended the Python of a failed item."""
        self._exceptions[call] = OF_RUN.text(exception)
        self._report_bytes += len(exception)

    def report(self) -> list[dict[str, object]]:
        """Store what still waits, and return the outcomes for an exchange. A repeated report stores nothing twice."""
        self._store_outputs()
        self._store_contents()
        outcomes: list[dict[str, object]] = []
        for call, head in self._heads.items():
            encoded = binascii.b2a_base64(head.encode(), newline=False).decode()
            outcomes.append({"Call": call, "IsError": bool(head.error), "Head": encoded})
            if call in self._exceptions:
                outcomes[-1]["Exception"] = self._exceptions[call]
        return outcomes

    def _add_outputs(self, call: int, written: Mapping[str, os.stat_result]) -> None:
        """Move the item's outputs to the spool."""
        size = size_of(written)
        if size >= BLOB_BYTES:  # large outputs have their own manifest, whose rejection fails no other item
            self._store_outputs()
        if self._spool.add(self._heads[call].item, written):
            self._spooled_calls.add(call)
            self._unstored_bytes += size

    def _add_content(self, call: int, parts: Sequence[Part]) -> None:
        size = sum(part.size for part in parts)
        if size >= BLOB_BYTES:
            blob = store_blocks(size, lambda: _read_blocks(parts))
            self._set_place(call, f"{blob}.0")
            return
        content = b"".join(_read_blocks(parts))
        if size <= INLINE_BYTES:
            self._set_place(call, _inline_place(content))
        else:
            self._waiting_contents[call] = content
            self._unstored_bytes += size

    def _set_place(self, call: int, place: str) -> None:
        self._heads[call] = self._heads[call]._replace(place=place)

    def _store_outputs(self) -> None:
        """Store the spool as one manifest. A rejection fails every item that has outputs there."""
        calls = self._spooled_calls
        if not calls:
            return
        self._spooled_calls = set()
        try:
            manifest = self._spool.store()
        except Rejected as rejection:
            for call in calls:
                self._fail(call, rejection)
        else:
            place = f"{IN_MANIFEST}{manifest}.0"
            for call in calls:
                self._heads[call] = self._heads[call]._replace(listing_bytes=1, listing_place=place)

    def _store_contents(self) -> None:
        """Store the waiting contents as one blob. A rejection fails every item that has its content there."""
        contents = self._waiting_contents
        if not contents:
            return
        self._waiting_contents = {}
        try:
            blob = store(list(contents.values()))
        except Rejected as rejection:
            for call in contents:
                self._fail(call, rejection)
            return
        offset = 0
        for call, content in contents.items():
            self._set_place(call, f"{blob}.{offset}")
            offset += len(content)

    def _fail(self, call: int, cause: BaseException) -> None:
        """Make the outcome a failure that names nothing stored, and keeps the item's exit code and its own error."""
        head = self._heads[call]
        error = f"{head.error}\nthe item's log and outputs cannot be stored: {cause}"
        self._heads[call] = Head(head.item, head.exit_code, error=error.lstrip())
        self._waiting_contents.pop(call, None)
        self._spooled_calls.discard(call)
        self._spool.discard(head.item)
