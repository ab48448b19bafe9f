"""The output files of an array's items, as one manifest that an ordinary download applies."""

from __future__ import annotations

import hashlib
import itertools
import math
import posixpath
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.client import api
from orch.client.sync_client import Client
from orch.model.errors import Forbidden, NotFound
from orch.model.item_records import ItemFile, Span, declared_outputs
from orch.model.stored import DIGEST_BYTES, JobKey, split_digests
from orch.rundata.core import manifest as manifests
from orch.rundata.core.chunks import CHUNK_BYTES
from orch.rundata.core.manifest import Entry, Kind, Manifest, file_digest
from orch.runs import outputs as stored
from orch.runs.checkout import Checkout
from orch.runs.outputs import Download, Stored
from orch.runs.retries import patiently
from orch.runs.transfers import listed, parents, shown
from orch.sdk.item_results import Contents
from orch.sdk.results import OutcomeReader

_CODE: Final = b"local/code"
_KINDS: Final = {"file": Kind.FILE, "directory": Kind.DIRECTORY, "link": Kind.SYMLINK}


class _Output(NamedTuple):
    item: int
    row: ItemFile
    span: Span


@final
class _Blocks:
    """A `Source` whose chunks are the blocks of the items' files."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._spans: dict[bytes, Span] = {}
        self._lock = threading.Lock()

    def add(self, entry: Entry, output: _Output) -> Entry:
        """The file's entry with its digest and its blocks. Raises: OrchError."""
        try:
            digests = split_digests(bytes.fromhex(output.row.digests))
        except ValueError:
            raise self._contents.damaged() from None
        place, start, size = output.span
        if len(digests) != -(-size // CHUNK_BYTES):
            raise self._contents.damaged()
        # Chunks are fetched in the order of their names, so a counter keeps together the small files of one blob.
        names = [len(self._spans).to_bytes(DIGEST_BYTES)] if len(digests) == 1 else digests
        for name, offset in zip(names, range(0, size, CHUNK_BYTES), strict=True):
            self._spans[name] = Span(place, start + offset, min(CHUNK_BYTES, size - offset))
        return replace(entry, digest=file_digest(digests), chunks=b"".join(names))

    def prepare(self, digests: Sequence[bytes]) -> None:
        """Each read locates its own chunks."""

    def get(self, digest: bytes) -> bytes:
        with self._lock:  # or else each thread would fetch the chunk that neighbouring files share
            return b"".join(self._contents.read(self._spans[digest]))


def _sha256(block: bytes) -> bytes:
    return hashlib.sha256(block).digest()


def _declared(client: Client, job: JobKey) -> list[str]:
    """The outputs of an array's items; empty for any other job."""
    request = api.get_job(job[1], namespace=job[0] or None, history=True)
    with suppress(Forbidden, NotFound):
        return declared_outputs(patiently(lambda: request.send(client))["Meta"] or {})
    return []


def describe(client: Client, job: JobKey, *, checkpoint: bool) -> Stored:
    """As `outputs.describe`, but also for an array."""
    if checkpoint or not (declared := _declared(client, job)):
        return stored.describe(client, job)
    return Stored(manifests=[_ItemOutputs(client, job, declared).manifest])


def download(
    client: Client, job: JobKey, directory: Path, *, checkpoint: bool, warn: Callable[[str], None]
) -> Download:
    """As `outputs.download`, but also for an array."""
    if checkpoint or not (declared := _declared(client, job)):
        return stored.download(client, job, directory, checkpoint=checkpoint, warn=warn)
    outputs = _ItemOutputs(client, job, declared)
    files = Stored(manifests=[outputs.manifest])
    written, _ = files.changes(checkpoint=False)
    checkout = Checkout(directory, job[1], digest_block=_sha256)
    names = stored.check_out(checkout, outputs.blocks, written, {}, warn) if written else []
    for note in outputs.notes():
        warn(note)
    return Download(names, bool(names), files)


@final
class _ItemOutputs:
    """What the items that have finished wrote. A task is not trusted, so only the declared paths count."""

    def __init__(self, client: Client, job: JobKey, declared: Sequence[str]) -> None:
        reader = OutcomeReader(client, *job, math.inf)
        outputs = [
            _Output(item.index, row, span)
            for item in reader.items()
            for row, span in reader.contents.files(item, declared)
        ]
        named, self._renamed = _named(outputs)
        self.blocks = _Blocks(reader.contents)
        entries = sorted(itertools.starmap(self._entry, named.items()), key=lambda entry: entry.path)
        manifest = Manifest(entries=tuple(entries), outputs=(_CODE,))
        self.manifest = manifests.decode(manifests.encode(manifest))  # which rejects a path that leads elsewhere
        present = {name for output in outputs for name in (output.row.name, *parents(output.row.name))}
        self._unwritten = [name for name in declared if name not in present]

    def notes(self) -> list[str]:
        notes = []
        if self._renamed:
            example = shown(next(iter(self._renamed.values())))
            notes.append(
                f"Several items wrote {listed(list(self._renamed))}, so each file has its item's index in the name, "
                f"as in {example}"
            )
        if self._unwritten:
            notes.append(f"Warning: no item has written the output {listed(self._unwritten)}")
        return notes

    def _entry(self, name: str, output: _Output) -> Entry:
        row = output.row
        path = _CODE + b"/" + _encoded(name)
        entry = Entry(path, _KINDS[row.kind], row.mode, row.mtime_ns, row.size, target=_encoded(row.target))
        return self.blocks.add(entry, output) if entry.kind is Kind.FILE else entry


def _encoded(name: str) -> bytes:
    return name.encode("utf-8", "surrogateescape")


def _named(outputs: Sequence[_Output]) -> tuple[dict[str, _Output], dict[str, str]]:
    """The outputs by their local names, and for each path that several items wrote the name of one of the files."""
    writers = Counter(output.row.name for output in outputs)
    directories = {output.row.name for output in outputs if output.row.kind == "directory"}
    directories.update(parent for name in writers for parent in parents(name))
    named: dict[str, _Output] = {}
    renamed: dict[str, str] = {}
    for output in outputs:
        name = output.row.name
        if output.row.kind != "directory" and (writers[name] > 1 or name in directories):
            candidates = _candidates(name, output.item)
            name = next(free for free in candidates if not (free in writers or free in directories or free in named))
            renamed.setdefault(output.row.name, name)
        named[name] = output
    return named, renamed


def _candidates(name: str, index: int) -> Iterator[str]:
    stem, extension = posixpath.splitext(name)
    yield f"{stem}.item-{index}{extension}"
    yield from (f"{stem}.item-{index}-{number}{extension}" for number in itertools.count(2))
