"""Blobs of jobs on one server's disk: code, arguments and results, which are too large for the Raft log.

Each job has a directory, named by a hash of its namespace and ID. The directory's owner file says which job of that
name the blobs belong to, so a later job of the same name starts with an empty directory.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import threading
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from orch.model.errors import BadRequest, DiskFull, NotFound
from orch.model.job_history import DIRECTORY
from orch.platform import disk
from orch.storage.blob_rules import ABSENT, NAME, PART, Identity, JobKey, check_name, digest_of, fits_name, relation
from orch.storage.data_dir import disk_error, write_file

MAX_JOB_BYTES: Final = 2 << 30
MAX_JOB_BLOBS: Final = 200_000
RESERVED_BYTES: Final = 1 << 30
"""Free space that blobs leave for the log and snapshots."""
OWNER_FILE: Final = "_job.json"


@dataclass
class _Directory:
    """What is known about one job's directory."""

    path: Path
    owner: Identity
    sizes: dict[str, int] = field(default_factory=dict)
    total: int = 0
    digests: dict[str, str] = field(default_factory=dict)
    """Of the blobs that were read or written since the start."""

    def digest(self, name: str) -> str:
        if name in self.sizes and name not in self.digests:
            self.read(name)
        return self.digests.get(name, ABSENT)

    def read(self, name: str) -> bytes | None:
        """A file that is missing, or does not match its name, is dropped, so that it is copied again."""
        if name not in self.sizes:
            return None
        with suppress(FileNotFoundError):
            data = (self.path / name).read_bytes()
            self.digests[name] = digest_of(data)
            if fits_name(name, self.digests[name]):
                return data
        self.delete(name)
        return None

    def write(self, name: str, data: bytes, digest: str) -> None:
        write_file(self.path / name, data)
        self.total += len(data) - self.sizes.get(name, 0)
        self.sizes[name], self.digests[name] = len(data), digest

    def delete(self, name: str) -> None:
        (self.path / name).unlink(missing_ok=True)
        self.total -= self.sizes.pop(name, 0)
        self.digests.pop(name, None)

    def own(self, owner: Identity) -> None:
        write_file(self.path / OWNER_FILE, json.dumps([*owner.job, owner.namespace_index, owner.job_index]).encode())
        self.owner = owner


def _scan(path: Path) -> _Directory:
    """Raises: OSError, ValueError."""
    namespace, job_id, *indexes = json.loads((path / OWNER_FILE).read_bytes())
    namespace_index, job_index = indexes or (None, 0)
    owner = Identity(job=(namespace, job_id), namespace_index=namespace_index, job_index=job_index)
    sizes = {one.name: one.stat().st_size for one in path.iterdir() if NAME.fullmatch(one.name)}
    return _Directory(path, owner, sizes, sum(sizes.values()))


@final
class BlobStore:
    """Thread-safe; every method may block on the disk."""

    def __init__(self, directory: Path) -> None:
        self._root = directory
        self._lock = threading.Lock()
        self._known: dict[JobKey, _Directory] | None = None
        self.collected: frozenset[Identity] = frozenset()
        """The garbage-collected jobs whose outputs stay here as history."""

    @property
    def _directories(self) -> dict[JobKey, _Directory]:
        if self._known is None:
            self._known = {}
            for path in self._root.glob(f"*/{OWNER_FILE}"):
                with suppress(OSError, ValueError):
                    found = _scan(path.parent)
                    self._known[found.owner.job] = found
        return self._known

    def _open(self, owner: Identity) -> _Directory | None:
        """The job's directory, if it has one. The blobs of an earlier job of that name are deleted."""
        if (found := self._directories.get(owner.job)) is None:
            return None
        kind = relation(found.owner, owner)
        if kind == "adopts":
            with suppress(OSError):  # a full disk must not stop reads; the next request tries again
                found.own(owner)
        elif kind == "replaces":
            self._remove(found)
        return found if kind in ("same", "adopts") else None

    def _create(self, owner: Identity) -> _Directory:
        if owner.job in self._directories:
            raise NotFound(f"job {owner.job[1]!r} was purged")
        made = _Directory(self._root / hashlib.sha256(json.dumps(owner.job).encode()).hexdigest()[:32], owner)
        made.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        made.own(owner)
        disk.sync_directory(self._root)
        disk.sync_directory(self._root.parent)
        self._directories[owner.job] = made
        return made

    def put(
        self, owner: Identity, name: str, data: bytes, *, limit: int = 0, cached: int = 0, replace: bool = False
    ) -> str:
        """Store a blob durably, unless it exists; returns the digest of the stored content.

        `limit` is the namespace's, of which caches in use take `cached` bytes. Only a repair may `replace` a copy.
        Raises: BadRequest past a limit, StorageError.
        """
        check_name(name)
        if not fits_name(name, digest := digest_of(data)):
            raise BadRequest(f"the content of blob {name} has another SHA-256 digest: its name is part-{digest}")
        try:
            with self._lock:
                directory = self._open(owner)
                held = ABSENT if directory is None else directory.digest(name)
                if held == digest or (held != ABSENT and not replace):
                    return held
                self._check_namespace(owner, len(data), limit, cached)
                directory = directory or self._create(owner)
                self._check_space(directory, len(data))
                directory.write(name, data, digest)
                return digest
        except OSError as error:
            raise disk_error(f"cannot store blob {name}", error) from error

    def _check_namespace(self, owner: Identity, more: int, limit: int, cached: int) -> None:
        """History and idle caches make way for run data, so they never cause a rejection."""
        if limit and owner.job[1] != DIRECTORY and (used := self._usage(False)[owner.job[0]]) + cached + more > limit:
            caches = f" and {cached} bytes of caches that running tasks use" if cached else ""
            raise BadRequest(
                f"namespace {owner.job[0]!r} stores {used} bytes of run data{caches}, and {more} more would exceed "
                f"its max_stored_bytes of {limit}; purge finished jobs with `orch job stop -purge`, which frees their "
                "data within a minute, or have the limit raised"
            )

    def _check_space(self, directory: _Directory, more: int) -> None:
        if directory.total + more > MAX_JOB_BYTES or len(directory.sizes) >= MAX_JOB_BLOBS:
            raise BadRequest(
                f"job {directory.owner.job[1]!r} has reached the limit of {MAX_JOB_BYTES >> 20} MiB or {MAX_JOB_BLOBS} "
                "blobs of code, arguments and results; write large results to a volume or an object store"
            )
        if shutil.disk_usage(self._root).free - more < RESERVED_BYTES:
            raise DiskFull(f"a server has less than {RESERVED_BYTES >> 30} GiB of disk space left, and stores no blobs")

    def get(self, owner: Identity, name: str) -> bytes | None:
        """This server's copy of a blob, if it has one."""
        check_name(name)
        with self._lock:
            return None if (directory := self._open(owner)) is None else directory.read(name)

    def digest(self, owner: Identity, name: str) -> str:
        """The digest of this server's copy, or `ABSENT`."""
        with self._lock:
            return ABSENT if (directory := self._open(owner)) is None else directory.digest(name)

    def names(self, owner: Identity) -> list[str]:
        """The job's blobs on this server."""
        return list(self.sizes(owner))

    def sizes(self, owner: Identity) -> dict[str, int]:
        """The size of each of the job's blobs on this server."""
        with self._lock:
            return {} if (directory := self._open(owner)) is None else dict(directory.sizes)

    def digests(self, owner: Identity) -> dict[str, str]:
        """The digest of each of the job's blobs on this server."""
        return {
            name: part[1] if (part := PART.fullmatch(name)) else self.digest(owner, name)
            for name in sorted(self.names(owner))
        }

    def jobs(self) -> dict[Identity, float]:
        """The jobs that have blobs here, with the time of the last write."""
        with self._lock:
            directories = tuple(self._directories.values())
        found = {}
        for directory in directories:
            with suppress(OSError):
                found[directory.owner] = directory.path.stat().st_mtime
        return found

    def usage(self, *, with_history: bool = True) -> Counter[str]:
        """The bytes that each namespace stores here."""
        with self._lock:
            return self._usage(with_history)

    def _usage(self, with_history: bool) -> Counter[str]:
        used: Counter[str] = Counter()
        for (namespace, job_id), directory in self._directories.items():
            if with_history or (job_id != DIRECTORY and directory.owner not in self.collected):
                used[namespace] += directory.total
        return used

    def remove(self, owner: Identity, names: Iterable[str] | None = None) -> None:
        """Delete some blobs of a job that `jobs` lists, or all of them."""
        with self._lock:
            if (directory := self._directories.get(owner.job)) is None or directory.owner != owner:
                return
            if names is None:
                self._remove(directory)
            for name in names or ():
                directory.delete(name)

    def discard(self, owner: Identity) -> None:
        """Delete what was uploaded for a job that was never registered."""
        with self._lock:
            found = self._directories.get(owner.job)
            if found is not None and (found.owner.namespace_index, found.owner.job_index) == (owner.namespace_index, 0):
                self._remove(found)

    def _remove(self, directory: _Directory) -> None:
        """The owner file goes last, so an interrupted removal is found again."""
        for name in tuple(directory.sizes):
            directory.delete(name)
        shutil.rmtree(directory.path, ignore_errors=True)
        del self._directories[directory.owner.job]
