"""Downloads the files that a run created outside its outputs: the stored files, and larger files from the node."""

from __future__ import annotations

import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Final, final
from urllib.parse import quote

from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, file_digest
from orch.model.errors import DataLost, OrchError
from orch.model.run_data.stored import JobKey
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.checkout import Checkout
from orch.sdk.launch.downloads.outputs import Download, Stored, check_out, describe
from orch.sdk.launch.transfers import OUTAGE_SECONDS, listed, open_store, shown
from orch.task.pasting import shell_word

ANNOUNCED_BYTES: Final = 16 << 20
"""A file of this size is named before its transfer."""
TASK: Final = "main"


def download_new_files(
    client: Client, job: JobKey, directory: Path, *, warn: Callable[[str], None], generation: str = ""
) -> Download:
    """Write the new files below the directory. Raises: DataLost after writing the files that are still to be had."""
    stored = describe(client, job, generation=generation)
    names = []
    if files := stored.new_files:
        with open_store(client, job, OUTAGE_SECONDS) as remote:
            names += check_out(Checkout(directory, job[1]), remote, files, {}, warn)
    if stored.left_files:
        names += _from_nodes(client, job, directory, stored, warn)
    return Download(names, bool(files or stored.left_files), stored)


def _from_nodes(client: Client, job: JobKey, directory: Path, stored: Stored, warn: Callable[[str], None]) -> list[str]:
    attempts = {record.part.attempt for generation in stored.generations for record in generation if record.part}
    allocs = api.get_job_allocations(job[1], namespace=job[0] or None, history=True).send(client)
    alloc_ids = [alloc["ID"] for alloc in allocs if alloc["CreateIndex"] in attempts] or [one["ID"] for one in allocs]
    names = []
    failures = {}
    for name, path in stored.left_files.items():
        try:
            directory.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=directory) as file:  # the system's temporary directory may be too small
                copy = _Copy(file)
                entry = copy.fetch(client, job[0], alloc_ids, path, warn)
                names += check_out(Checkout(directory, job[1]), copy, {name: entry}, {}, warn)
        except (OrchError, OSError, UnicodeError) as error:
            failures[name] = error
    if unnamed := stored.left_count - len(stored.left_files):
        warn(
            f"Not downloaded: {unnamed} more new files. "
            f"`orch alloc fs -job {shell_word(job[1])} {TASK}/local/code` lists them"
        )
    if failures:
        others = len(names) + len(stored.new_files)
        raise DataLost(
            f"downloaded {others} new file(s), but not {listed(list(failures))}, which only the run's node had: "
            f"{next(iter(failures.values()))}. A run stores large files only if -output names them"
        )
    return names


@final
class _Copy:
    """A node's file as a source of chunks, so that the file is put into place by the rules of every download."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._offsets: dict[bytes, int] = {}
        self._lock = threading.Lock()

    def fetch(
        self, client: Client, namespace: str, alloc_ids: Sequence[str], path: bytes, warn: Callable[[str], None]
    ) -> Entry:
        """From the first allocation that has the file. Raises: OrchError, OSError."""
        place = f"{TASK}/{os.fsdecode(path)}"
        alloc_id, size, mode = _find(client, namespace, alloc_ids, place)
        if size >= ANNOUNCED_BYTES:
            warn(f"Downloading {shown(place.removeprefix(f'{TASK}/local/code/'))} from the node: {size >> 20} MiB")
        self._file.writelines(client.read(_route("cat", alloc_id, place), namespace=namespace or None))
        if self._file.tell() != size:
            raise DataLost(f"the node has sent {self._file.tell()} of {size} bytes")
        digests = list(self._digests())
        return Entry(
            path, mode=mode, mtime_ns=time.time_ns(), size=size, digest=file_digest(digests), chunks=b"".join(digests)
        )

    def _digests(self) -> Iterator[bytes]:
        self._file.seek(0)
        while block := self._file.read(CHUNK_BYTES):
            digest = digest_of(block)
            self._offsets[digest] = self._file.tell() - len(block)
            yield digest

    def prepare(self, digests: Sequence[bytes]) -> None:
        """The copy is local, so nothing is read ahead."""

    def get(self, digest: bytes) -> bytes:
        with self._lock:
            self._file.seek(self._offsets[digest])
            return self._file.read(CHUNK_BYTES)


def _find(client: Client, namespace: str, alloc_ids: Sequence[str], place: str) -> tuple[str, int, int]:
    """The allocation that has the file, and the file's size and mode. Raises: OrchError."""
    failure: OrchError = DataLost("the run's allocations are gone")
    for alloc_id in alloc_ids:
        try:
            status = client.get(_route("stat", alloc_id, place), namespace=namespace or None).data
        except OrchError as error:
            failure = error
        else:
            return alloc_id, status["Size"], 0o755 if "x" in status["FileMode"] else 0o644
    raise failure


def _route(action: str, alloc_id: str, place: str) -> str:
    return f"/v1/client/fs/{action}/{alloc_id}?path={quote(place)}"
