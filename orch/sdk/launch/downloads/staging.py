"""Fetches a download's files into a directory of their own, where an interrupted download finds them again."""

from __future__ import annotations

import functools
import os
import shutil
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Self, final

from msgspec.structs import replace

from orch.common.platform import disk
from orch.common.run_data.packing import Hash, Salvage, digest_of_file, unpack
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry
from orch.model.errors import Conflict
from orch.model.run_data.stored import DIGEST_BYTES, split_digests
from orch.sdk.launch.transfers import BINARY, PARTIAL, Meter


def local_digest(path: str, digest_block: Hash) -> bytes:
    """The digest of a local file. Raises: OSError."""
    descriptor = os.open(path, os.O_RDONLY | BINARY)
    try:
        return digest_of_file(functools.partial(os.read, descriptor), os.fstat(descriptor).st_size, digest_block)
    finally:
        os.close(descriptor)


def make_ignored_directory(path: Path) -> None:
    """Create a directory that git does not show."""
    if path.is_symlink():
        raise Conflict(f"{path} is a link, and orch needs that name for a directory: remove the link")
    path.mkdir(parents=True, exist_ok=True)
    with suppress(FileExistsError), (path / ".gitignore").open("x") as file:
        file.write("*\n")


@final
class Staging:
    """The unfinished download of one job. The directory stays after an error, unless nothing was fetched."""

    def __init__(self, root: Path, job_id: str, digest_block: Hash) -> None:
        self._digest_block = digest_block
        self._directory = root / (PARTIAL + digest_of(job_id.encode()).hex()[:12])
        self._job_id = job_id
        self._bundle_directories: dict[bytes, str] = {}
        """By the path of each bundled entry. All files of a bundle share one string."""

    def __enter__(self) -> Self:
        make_ignored_directory(self._directory)
        self._lock = os.open(self._directory / ".gitignore", os.O_RDWR)
        try:
            disk.lock(self._lock, wait=False)
        except BlockingIOError:
            os.close(self._lock)
            raise Conflict(f"job {self._job_id!r} is already being downloaded to {self._directory.parent}") from None
        except OSError:
            pass  # some network file systems have no locks
        return self

    def __exit__(self, error: object, *_: object) -> None:
        os.close(self._lock)
        if error is None or len(os.listdir(self._directory)) == 1:
            shutil.rmtree(self._directory, ignore_errors=True)

    def fetch(self, source: Salvage, files: Sequence[Entry], bundles: Iterable[Sequence[Entry]]) -> set[bytes]:
        """Write each file to its `path_of`. Returns the paths of the entries whose content is lost.

        Each bundle has some of the files. Those files get a directory of their own, and their real names in it.
        """
        present = {f"{self._directory}/{name}" for name in os.listdir(self._directory)}
        for bundle in bundles:
            directory = f"{self._directory}/{_name_for(bundle)}.d/"
            os.makedirs(directory, exist_ok=True)
            present.update(directory + name for name in os.listdir(directory))
            self._bundle_directories.update((entry.path, directory) for entry in bundle)
        remainders = []
        for entry in files:
            path = self.path_of(entry)
            remainders.append(_remainder(entry, path, self._digest_block) if path in present else entry)
        total = sum(entry.size for entry in files)
        lost = set()
        with Meter("Downloading", total) as meter, closing(unpack(source, remainders)) as contents:
            meter.advance(total - sum(entry.size for entry in remainders))
            for entry, parts in contents:
                _append(self.path_of(entry), entry, parts, meter)
                if source.has_lost(entry):
                    os.unlink(self.path_of(entry))
                    lost.add(entry.path)
        return lost

    def path_of(self, entry: Entry) -> str:
        """Where `fetch` puts a file."""
        if directory := self._bundle_directories.get(entry.path):
            return directory + entry.path.rpartition(b"/")[2].decode()
        return f"{self._directory}/{_name_for([entry])}"


def _name_for(files: Iterable[Entry]) -> str:
    described = bytearray()
    for entry in files:
        described += b"%b %o %b\0" % (entry.digest, entry.mode, entry.path)
    return digest_of(memoryview(described)[:-1])[:16].hex()


def _remainder(entry: Entry, path: str, digest_block: Hash) -> Entry:
    """Cut a staged file back to its verified start, and return an entry for the rest."""
    digests = split_digests(entry.chunks) if entry.size > CHUNK_BYTES else [entry.digest]
    blocks = 0
    with open(path, "r+b") as file:
        while blocks < len(digests) and digest_block(file.read(CHUNK_BYTES)) == digests[blocks]:
            blocks += 1
        verified = min(blocks * CHUNK_BYTES, entry.size)
        file.truncate(verified)
    if not blocks:
        return entry
    return replace(entry, size=entry.size - verified, chunks=entry.chunks[blocks * DIGEST_BYTES :], offset=0)


def _append(path: str, entry: Entry, parts: Iterable[memoryview], meter: Meter) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | BINARY, entry.mode & 0o755 | 0o600)
    try:
        for part in parts:
            rest = part
            while rest:
                rest = rest[os.write(descriptor, rest) :]
            meter.advance(len(part))
    finally:
        os.close(descriptor)
    with suppress(OSError, OverflowError):  # the file system cannot represent the time
        os.utime(path, ns=(entry.mtime_ns, entry.mtime_ns))
