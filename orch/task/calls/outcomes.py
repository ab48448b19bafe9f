"""Stores the values of finished calls, and holds their outcomes until the worker's next report.

A small value travels in the report. Larger values share one blob for each report, because each blob costs a write on a
quorum of servers. A call whose value the store rejects fails, although the function has returned.
"""

from __future__ import annotations

import base64
import sys

from ..node_api import Rejected, store
from . import heads

INLINE_VALUE_BYTES = 4 << 10
"""A larger value would make the call log slow to replay for a new leader."""
INLINE_ERROR_BYTES = 1 << 20
"""The web UI and job history show only the tracebacks that are in a report."""
REPORT_BYTES = 2 << 20
"""A report is one HTTP request, which the worker sends before it outgrows this size by more than one outcome."""
BLOB_BYTES = 8 << 20
"""One chunk of the store. It also bounds the values that wait in the worker's memory, which the calls share."""


class Outcomes:
    """The outcomes of one report, with the values that are not stored yet."""

    def __init__(self) -> None:
        self.count = 0
        self._ready: list[dict[str, object]] = []
        self._ready_bytes = 0
        self._unstored: list[tuple[dict[str, object], bytes | bytearray]] = []
        self._unstored_bytes = 0

    @property
    def is_full(self) -> bool:
        """Whether the worker should report before it starts another call."""
        return self._ready_bytes > REPORT_BYTES or self._unstored_bytes >= BLOB_BYTES

    def add(self, call: int, data: bytes | bytearray, *, is_error: bool, attempt: int = 0) -> None:
        """Take a call's pickled value or its traceback. `attempt` is that of a gang."""
        self.count += 1
        outcome: dict[str, object] = {"Call": call, "IsError": is_error, "Attempt": attempt}
        if len(data) <= (INLINE_ERROR_BYTES if is_error else INLINE_VALUE_BYTES):
            self._finish(outcome, heads.inline(data))
            return
        if len(data) >= BLOB_BYTES:  # a large value has its own blob, whose rejection fails no other call
            self._store()
        self._unstored.append((outcome, data))
        self._unstored_bytes += len(data)

    def report(self) -> list[dict[str, object]]:
        """The outcomes for an exchange, once their values are stored."""
        self._store()
        return self._ready

    def _store(self) -> None:
        unstored = self._unstored
        if not unstored:
            return
        self._unstored = []
        self._unstored_bytes = 0
        try:
            blob = store([data for _, data in unstored])
        except Rejected as rejection:
            reason = heads.inline(f"the return value cannot be stored: {rejection}\n".encode())
            for outcome, _ in unstored:
                print(f"call {outcome['Call']} has failed: {rejection}", file=sys.stderr, flush=True)
                self._finish({**outcome, "IsError": True}, reason)
            return
        start = 0
        for outcome, data in unstored:
            end = start + len(data)
            place = blob if len(unstored) == 1 else f"{blob}.{start}.{end}"
            self._finish(outcome, heads.stored(data, place))
            start = end

    def _finish(self, outcome: dict[str, object], head: bytes) -> None:
        text = base64.b64encode(head).decode()
        outcome["Head"] = text
        self._ready.append(outcome)
        self._ready_bytes += len(text)
