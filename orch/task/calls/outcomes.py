"""Stores the values of finished calls, and holds their outcomes until the worker's next report.

A small value travels in the report. Larger values share one blob for each report, because each blob costs a write on a
quorum of servers. The files of a map's calls share one manifest for each report. A call whose value or files the store
rejects fails, although the function has returned.
"""

from __future__ import annotations

import base64
import hashlib
import sys

from ..node_api import Rejected, store_blocks
from ..redaction import OF_RUN
from . import heads

TYPE_CHECKING = False
if TYPE_CHECKING:
    import os
    from collections.abc import Iterator, Mapping, Sequence

    from ..items.spool import Spool

INLINE_VALUE_BYTES = 4 << 10
"""A larger value would make the call log slow to replay for a new leader."""
INLINE_ERROR_BYTES = 1 << 20
"""The web UI and job history show only the tracebacks that are in a report."""
REPORT_BYTES = 2 << 20
"""A report is one HTTP request, which the worker sends before it outgrows this size by more than one outcome."""
BLOB_BYTES = 8 << 20
"""One chunk of the store. It also bounds the values that wait in the worker's memory, which the calls share."""
RAISED_BYTES = 1 << 20
"""A larger exception reaches the caller only as its traceback."""
_EXCEPTION = "\0exception:"
_RAISED = "\0raised:"


def _text(head: bytes) -> str:
    return base64.b64encode(head).decode()


def with_exception(traceback: str, exception: str, raised: bytes = b"") -> bytes:
    """The data of an error that a call has raised. `exception` has no NUL, and `raised` is its pickle."""
    return f"{traceback}{_EXCEPTION}{exception}{_RAISED}{_text(raised)}".encode(errors="replace")


def split_error(data: bytes | bytearray) -> tuple[bytes | bytearray, str, bytes]:
    """The inverse of `with_exception`. Any other error, such as a timeout, has no exception."""
    text, separator, rest = data.rpartition(_EXCEPTION.encode())
    if not separator:
        return data, "", b""
    exception, _, raised = rest.partition(_RAISED.encode())
    return text, exception.decode(errors="replace"), base64.b64decode(raised)


def _has_secret(data: bytes) -> bool:
    text = data.decode(errors="ignore")
    return OF_RUN.text(text) != text


def _hashed_blocks(values: Sequence[bytes | bytearray], *, into: dict[int, str]) -> Iterator[memoryview]:
    """Each block is hashed while the node works on it. `into` gets the digest of each value, by its position."""
    for number, value in enumerate(values):
        digest = hashlib.sha256()
        for start in range(0, len(value), BLOB_BYTES):
            block = memoryview(value)[start : start + BLOB_BYTES]
            yield block
            digest.update(block)
        into[number] = digest.hexdigest()


def _files_error(cause: BaseException) -> str:
    return f"the call's files cannot be stored: {cause}\n"


class Outcomes:
    """The outcomes of one report, with the values that are not stored yet."""

    def __init__(self, spool: Spool | None = None) -> None:
        self.count = 0
        self._spool = spool
        self._spooled_calls: set[int] = set()
        self._spooled_bytes = 0
        self._ready: list[dict[str, object]] = []
        self._ready_bytes = 0
        self._unstored: list[tuple[dict[str, object], bytes | bytearray]] = []
        self._unstored_bytes = 0

    @property
    def is_full(self) -> bool:
        """Whether the worker should report before it starts another call."""
        return self._ready_bytes > REPORT_BYTES or self._unstored_bytes + self._spooled_bytes >= BLOB_BYTES

    def add_files(self, call: int, written: Mapping[str, os.stat_result]) -> str:
        """Take what a map's call has written, before its value. Returns why the files cannot be taken, if so."""
        assert self._spool is not None
        try:
            if self._spool.add(call, written):
                self._spooled_calls.add(call)
                self._spooled_bytes += sum(status.st_size for status in written.values())
        except OSError as error:
            self._spool.discard(call)
            return _files_error(error)
        return ""

    def add(
        self,
        call: int,
        data: bytes | bytearray,
        *,
        is_error: bool,
        attempt: int = 0,
        output: dict[str, object] | None = None,
    ) -> None:
        """Take a call's pickled value or its traceback. `attempt` is that of a gang, and `output` that of a pool."""
        self.count += 1
        outcome: dict[str, object] = {"Call": call, "IsError": is_error, "Attempt": attempt}
        if output:
            outcome["Output"] = output
            self._ready_bytes += sum(len(str(part)) for part in output.values())
        if is_error:
            data, exception, raised = split_error(data)
            if 0 < len(raised) <= RAISED_BYTES and not _has_secret(raised):
                outcome["Raised"] = _text(raised)
                self._ready_bytes += 2 * len(raised)
            data = OF_RUN.text(data.decode(errors="replace")).encode()
            outcome["Exception"] = OF_RUN.text(exception)
            self._ready_bytes += len(exception)
        if len(data) <= (INLINE_ERROR_BYTES if is_error else INLINE_VALUE_BYTES):
            self._finish(outcome, heads.inline(data))
            return
        if len(data) >= BLOB_BYTES:  # a large value has its own blob, whose rejection fails no other call
            self._store()
        self._unstored.append((outcome, data))
        self._unstored_bytes += len(data)

    def report(self) -> list[dict[str, object]]:
        """The outcomes for an exchange, once their values and files are stored."""
        self._store()
        self._store_files()
        return self._ready

    def _store_files(self) -> None:
        if self._spool is None or not self._spooled_calls:
            return
        outcomes = [outcome for outcome in self._ready if outcome["Call"] in self._spooled_calls]
        self._spooled_calls = set()
        self._spooled_bytes = 0
        try:
            blob = self._spool.store()
        except Rejected as rejection:
            for outcome in outcomes:
                print(f"call {outcome['Call']} has failed: {rejection}", file=sys.stderr, flush=True)
                outcome.update(IsError=True, Head=_text(heads.inline(_files_error(rejection).encode(errors="replace"))))
            return
        for outcome in outcomes:
            outcome["Head"] = _text(heads.with_files(base64.b64decode(str(outcome["Head"])), blob))

    def _store(self) -> None:
        unstored = self._unstored
        if not unstored:
            return
        self._unstored = []
        self._unstored_bytes = 0
        values = [data for _, data in unstored]
        digests: dict[int, str] = {}
        try:
            blob = store_blocks(sum(map(len, values)), lambda: _hashed_blocks(values, into=digests))
        except Rejected as rejection:
            reason = heads.inline(f"the return value cannot be stored: {rejection}\n".encode())
            for outcome, _ in unstored:
                print(f"call {outcome['Call']} has failed: {rejection}", file=sys.stderr, flush=True)
                self._finish({**outcome, "IsError": True}, reason)
            return
        start = 0
        for number, (outcome, data) in enumerate(unstored):
            end = start + len(data)
            place = blob if len(unstored) == 1 else f"{blob}.{start}.{end}"
            self._finish(outcome, heads.stored(digests[number], place))
            start = end

    def _finish(self, outcome: dict[str, object], head: bytes) -> None:
        text = _text(head)
        outcome["Head"] = text
        self._ready.append(outcome)
        self._ready_bytes += len(text)
