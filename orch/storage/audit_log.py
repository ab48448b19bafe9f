"""The audit log of one server: a file of JSON lines that only its owner can read, rotated by size."""

from __future__ import annotations

import json
import logging
import os
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, final

from orch.model.errors import StorageError
from orch.model.values import SECOND
from orch.platform import disk

log: Final = logging.getLogger("orch.audit")

ROTATE_BYTES: Final = 100 << 20
ROTATED_FILES: Final = 10
MAX_BACKLOG: Final = 10_000
"""Lines kept in memory while the file cannot be written; beyond that the oldest are dropped."""


@final
class AuditLog:
    """Appends entries. The file is opened for each write, so external log rotation needs no signal."""

    def __init__(
        self, path: Path, *, rotate_bytes: int = ROTATE_BYTES, max_files: int = ROTATED_FILES, is_enforced: bool = True
    ) -> None:
        self.path = path
        self._rotate_bytes = rotate_bytes
        self._max_files = max_files
        self._is_enforced = is_enforced
        self._backlog: deque[bytes] = deque(maxlen=MAX_BACKLOG)
        self.error = ""
        """Why the last write failed; empty if it succeeded."""

    def write(self, now: int, entry: Mapping[str, Any]) -> None:
        """Append one line. `now` is in ns. A line that cannot be written is retried with the next line."""
        time = datetime.fromtimestamp(now / SECOND, UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
        self._backlog.append(json.dumps({"time": time, **entry}, separators=(",", ":")).encode() + b"\n")
        self._flush()

    def check_writable(self) -> None:
        """Call before an audited operation. Raises: StorageError if delivery is enforced and the file fails."""
        if self._is_enforced and not self._flush():
            raise StorageError(
                f"the request was rejected because the audit log cannot be written ({self.error}): "
                "repair the file, or set audit.delivery_guarantee=best-effort"
            )

    def _flush(self) -> bool:
        try:
            self._append(b"")
            while self._backlog:
                self._append(self._backlog[0])
                self._backlog.popleft()
        except OSError as error:
            if not self.error:
                log.error("cannot write the audit log %s: %s", self.path, error.strerror)
            self.error = error.strerror or str(error)
            return False
        self.error = ""
        return True

    def _append(self, line: bytes) -> None:
        try:
            size = self.path.stat().st_size
        except FileNotFoundError:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            size = 0
        if line and size and size + len(line) > self._rotate_bytes:
            self._rotate()
            size = 0
        descriptor = disk.open_file(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        try:
            if line and os.write(descriptor, line) < len(line):
                os.ftruncate(descriptor, size)  # a partial line would corrupt the next line
                raise OSError(0, "the disk is full")
        finally:
            os.close(descriptor)

    def _rotate(self) -> None:
        """`audit.log` becomes `audit.log.1`, which becomes `audit.log.2`, and so on."""
        names = [self.path, *(Path(f"{self.path}.{number}") for number in range(1, self._max_files + 1))]
        for newer, older in zip(names[-2::-1], names[::-1], strict=False):
            with suppress(FileNotFoundError):
                newer.replace(older)


def open_audit_log(settings: Mapping[str, Any]) -> AuditLog | None:
    """The audit log that a server's `audit.*` options describe; None when auditing is disabled."""
    if str(settings.get("audit.enabled", "")).lower() not in ("1", "true"):
        return None
    return AuditLog(
        Path(settings.get("audit.path") or Path(settings["data_dir"], "audit", "audit.log")),
        rotate_bytes=int(settings.get("audit.rotate_bytes", ROTATE_BYTES)),
        max_files=int(settings.get("audit.rotate_max_files", ROTATED_FILES)),
        is_enforced=settings.get("audit.delivery_guarantee") != "best-effort",
    )
