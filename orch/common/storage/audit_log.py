"""The audit log of one server: a file of JSON lines that only its owner can read, rotated by size."""

from __future__ import annotations

import json
import logging
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, final

from orch.common.limits.deadlines import within_deadline
from orch.common.storage.rotation import append_line
from orch.model.errors import StorageError, Timeout
from orch.model.options.server import AUDIT_ENABLED, AUDIT_GUARANTEE, AUDIT_MAX_FILES, AUDIT_PATH, AUDIT_ROTATE_BYTES
from orch.model.values import SECOND

log: Final = logging.getLogger("orch.audit")

MAX_BACKLOG: Final = 10_000
"""Lines kept in memory while the file cannot be written; beyond that the oldest are dropped."""
MINOR_SHARE: Final = 4
"""Requests without effect may fill a quarter of each file. Anyone can send them, and must not rotate the log away."""
OVERFLOW: Final = ".overflow"
HUNG_SECONDS: Final = 2.0
"""How long a server's event loop waits for `audit.path`. Later writes fail at once until the file responds."""


@final
class AuditLog:
    """Appends entries. The file is opened for each write, so external log rotation needs no signal."""

    def __init__(
        self,
        path: Path,
        *,
        rotate_bytes: int = AUDIT_ROTATE_BYTES.default,
        max_files: int = AUDIT_MAX_FILES.default,
        is_enforced: bool = True,
        may_hang: bool = False,
    ) -> None:
        self._may_hang = may_hang
        self.path = path
        self._rotate_bytes = rotate_bytes
        self._max_files = max_files
        self._is_enforced = is_enforced
        self._backlog: deque[bytes] = deque(maxlen=MAX_BACKLOG)
        self._minor_bytes = self._size = 0
        self._is_overflowing = False
        self.error = ""
        """Why the last write failed; empty if it succeeded."""

    def write(self, now: int, entry: Mapping[str, object], *, is_minor: bool = False) -> None:
        """Append one line. `now` is in ns. A line that cannot be written is retried with the next line.

        `is_minor`: the request had no effect. Beyond their share of the file, such lines go to a file of their own.
        """
        time = datetime.fromtimestamp(now / SECOND, UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
        line = json.dumps({"time": time, **entry}, separators=(",", ":")).encode() + b"\n"
        is_over = self._minor_bytes + len(line) > self._rotate_bytes // MINOR_SHARE
        if is_minor and (is_over or len(self._backlog) > MAX_BACKLOG // MINOR_SHARE):
            self._overflow(line)
        else:
            self._minor_bytes += len(line) if is_minor else 0
            self._backlog.append(line)
        self._flush()

    def _overflow(self, line: bytes) -> None:
        path = Path(f"{self.path}{OVERFLOW}")
        if not self._is_overflowing:
            log.warning("many requests are denied or fail: until %s rotates, they are recorded in %s", self.path, path)
        self._is_overflowing = True
        with suppress(OSError):  # like the request, a lost line of this kind changes nothing
            self._in_time(lambda: append_line(path, line, self._rotate_bytes, 1))

    def check_writable(self) -> None:
        """Call before an audited operation. Raises: StorageError if delivery is enforced and the file fails."""
        if self._is_enforced and not self._flush():
            raise StorageError(
                f"the request was rejected because the audit log cannot be written ({self.error}): "
                "repair the file, or set audit.delivery_guarantee=best-effort"
            )

    def _flush(self) -> bool:
        try:
            self._in_time(self._append_backlog)
        except OSError as error:
            if not self.error:
                log.error("cannot write the audit log %s: %s", self.path, error.strerror)
            self.error = error.strerror or str(error)
            return False
        self.error = ""
        return True

    def _in_time(self, work: Callable[[], object]) -> object:
        return within_deadline(self.path, work, seconds=HUNG_SECONDS) if self._may_hang else work()

    def _append_backlog(self) -> None:
        self._append(b"")
        while self._backlog:
            self._append(self._backlog[0])
            self._backlog.popleft()

    def _append(self, line: bytes) -> None:
        before = append_line(self.path, line, self._rotate_bytes, self._max_files)
        if before < self._size:  # the file was rotated, here or by another program
            self._minor_bytes, self._is_overflowing = 0, False
        self._size = before + len(line)


def outcome_of(status: int | None) -> str:
    """The outcome of a request with this HTTP status; None if the client left before the response."""
    if status is None or status == Timeout.status:
        return "unknown"
    return "denied" if status in (401, 403) else "success" if status < 400 else "failure"


def open_audit_log(settings: Mapping[str, object]) -> AuditLog | None:
    """The audit log that a server's `audit.*` options describe; None when auditing is disabled."""
    if not AUDIT_ENABLED.of(settings):
        return None
    return AuditLog(
        Path(AUDIT_PATH.text(settings) or Path(str(settings["data_dir"]), "audit", "audit.log")),
        rotate_bytes=AUDIT_ROTATE_BYTES.of(settings),
        max_files=AUDIT_MAX_FILES.of(settings),
        is_enforced=AUDIT_GUARANTEE.of(settings) == "enforced",
        may_hang=bool(AUDIT_PATH.text(settings)),  # no server works without its data directory
    )
