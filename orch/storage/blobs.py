"""Blobs of jobs on one server's disk: code, arguments and results, which are too large for the Raft log.

Each job has a directory, named by a hash of its namespace and ID. A blob is written once and never changes.
"""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.model.errors import BadRequest, DiskFull
from orch.platform import disk
from orch.storage.data_dir import disk_error, write_file

JobKey = tuple[str, str]

NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,79}")
MAX_JOB_BYTES: Final = 2 << 30
MAX_JOB_BLOBS: Final = 200_000
RESERVED_BYTES: Final = 1 << 30
"""Free space that blobs leave for the log and snapshots."""
OWNER_FILE: Final = "_job.json"


def check_name(name: str) -> None:
    """Raises: BadRequest."""
    if not NAME.fullmatch(name):
        raise BadRequest(f"{name!r:.100} is not a blob name: use up to 80 lower-case letters, digits and dashes")


@final
class BlobStore:
    """Thread-safe; every method may block on the disk."""

    def __init__(self, directory: Path) -> None:
        self._root = directory
        self._lock = threading.Lock()
        self._usage: dict[JobKey, tuple[int, int]] = {}
        """Bytes and number of blobs, for jobs that were written to since the start."""

    def _directory(self, job: JobKey) -> Path:
        return self._root / hashlib.sha256(json.dumps(job).encode()).hexdigest()[:32]

    def put(self, job: JobKey, name: str, data: bytes) -> None:
        """Store a blob durably, unless it exists. Raises: BadRequest past a limit, StorageError."""
        check_name(name)
        directory = self._directory(job)
        try:
            with self._lock:
                if (directory / name).exists():
                    return
                if not (directory / OWNER_FILE).exists():
                    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                    write_file(directory / OWNER_FILE, json.dumps(job).encode())
                    disk.sync_directory(self._root)
                    disk.sync_directory(self._root.parent)
                usage = self._check_space(job, len(data))
                write_file(directory / name, data)
                self._usage[job] = usage
        except OSError as error:
            raise disk_error(f"cannot store blob {name}", error) from error

    def _check_space(self, job: JobKey, more: int) -> tuple[int, int]:
        if job not in self._usage:
            sizes = [(self._directory(job) / name).stat().st_size for name in self.names(job)]
            self._usage[job] = sum(sizes), len(sizes)
        size, count = self._usage[job]
        if size + more > MAX_JOB_BYTES or count >= MAX_JOB_BLOBS:
            raise BadRequest(
                f"job {job[1]!r} has reached the limit of {MAX_JOB_BYTES >> 20} MiB or {MAX_JOB_BLOBS} blobs of code, "
                "arguments and results; write large results to a volume or an object store"
            )
        if shutil.disk_usage(self._root).free - more < RESERVED_BYTES:
            raise DiskFull(f"a server has less than {RESERVED_BYTES >> 30} GiB of disk space left, and stores no blobs")
        return size + more, count + 1

    def get(self, job: JobKey, name: str) -> bytes | None:
        """The blob; None if this server does not have it."""
        check_name(name)
        try:
            return (self._directory(job) / name).read_bytes()
        except FileNotFoundError:
            return None

    def names(self, job: JobKey) -> list[str]:
        """The job's blobs on this server."""
        try:
            return [path.name for path in self._directory(job).iterdir() if NAME.fullmatch(path.name)]
        except FileNotFoundError:
            return []

    def jobs(self) -> dict[JobKey, float]:
        """The jobs that have blobs here, with the time of the last write."""
        found = {}
        for path in self._root.glob(f"*/{OWNER_FILE}"):
            with suppress(OSError, ValueError):
                namespace, job_id = json.loads(path.read_bytes())
                found[namespace, job_id] = path.parent.stat().st_mtime
        return found

    def remove(self, job: JobKey) -> None:
        """Delete all blobs of a job. The owner file goes last, so an interrupted removal is found again."""
        with self._lock:
            for name in self.names(job):
                (self._directory(job) / name).unlink(missing_ok=True)
            shutil.rmtree(self._directory(job), ignore_errors=True)
            self._usage.pop(job, None)
