"""Sends and fetches chunks on several threads, within a fixed amount of memory. Everything here blocks."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from typing import Final, Protocol, Self, final

from orch.core.run_data import manifest as manifests
from orch.core.run_data.chunks import CHUNK_BYTES, INLINE_BYTES, Buffer, digest_of
from orch.core.run_data.manifest import Manifest
from orch.core.run_data.manifest_pages import joined, read_pages
from orch.core.run_data.protocol import MAX_BATCH, WINDOW
from orch.model.errors import BadRequest
from orch.model.run_data.stored import Content, DataRecord, Generation, Part, RecordKind, split_digests

THREADS: Final = 4
BATCH_BYTES: Final = 4 * CHUNK_BYTES
"""The content that one reservation announces."""

Lookahead = Callable[[], int]


class Source(Protocol):
    """Has the chunks of one namespace. Thread-safe."""

    def prepare(self, digests: Sequence[bytes]) -> Lookahead | None:
        """These chunks will be read next. A source may say how many of them should be in flight."""

    def get(self, digest: bytes) -> Buffer:
        """A chunk's verified content. Raises: DataLost, NotFound if the chunk was deleted, SystemFailure."""


class Sink(Protocol):
    """Takes the chunks of one namespace. Thread-safe."""

    def reserve(self, chunks: Sequence[tuple[bytes, int]], sent_bytes: int) -> Collection[bytes]:
        """The digests that must be sent; see `protocol.Reserve`. Raises: BadRequest past the quota, SystemFailure."""

    def put(self, digest: bytes, content: bytes) -> None:
        """Store a reserved chunk durably. Raises: SystemFailure, such as DiskFull."""


@final
class Sender:
    """One upload, used by one thread. A repeated upload sends only what the store still lacks.

    `progress` receives the size of each chunk that is done, whether or not the chunk had to be sent.
    """

    def __init__(self, sink: Sink, progress: Callable[[int], None] = lambda _: None) -> None:
        self.sent_bytes = 0
        self._sink = sink
        self._progress = progress
        self._seen: set[bytes] = set()
        self._batch: dict[bytes, bytes] = {}
        self._batch_bytes = 0
        self._sending: deque[tuple[Future[None], int]] = deque()
        self._pool = ThreadPoolExecutor(THREADS, "orch-send")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    def keep(self, digests: Sequence[bytes]) -> set[bytes]:
        """Use chunks of an earlier upload again. Returns those that the store no longer has."""
        missing: set[bytes] = set()
        for start in range(0, len(digests), MAX_BATCH):
            missing.update(self._sink.reserve([(digest, 0) for digest in digests[start : start + MAX_BATCH]], 0))
        self._seen.update(digest for digest in digests if digest not in missing)
        return missing

    def add(self, content: bytes) -> bytes:
        """Queue a chunk of 1 to `CHUNK_BYTES` bytes, and return its digest."""
        digest = digest_of(content)
        if digest in self._seen:
            self._progress(len(content))
            return digest
        self._seen.add(digest)
        self._batch[digest] = content
        self._batch_bytes += len(content)
        if self._batch_bytes >= BATCH_BYTES or len(self._batch) >= MAX_BATCH:
            self._send_batch()
        return digest

    def skip(self, size: int) -> None:
        """Count content as done that a stored chunk has already."""
        self._progress(size)

    def add_content(self, data: bytes) -> Content:
        """Queue a byte string of any size."""
        if len(data) <= INLINE_BYTES:
            return Content(size=len(data), inline=data)
        digests = [self.add(data[start : start + CHUNK_BYTES]) for start in range(0, len(data), CHUNK_BYTES)]
        return Content(size=len(data), chunks=b"".join(digests))

    def finish(self, manifest: Manifest, kind: RecordKind, name: str, part: Part | None = None) -> DataRecord:
        """Send the manifest and all that is queued. Returns the record to commit."""
        content = self.add_content(manifests.encode(manifest))
        self.flush()
        needs = b"".join(manifests.chunks_of(manifest.stored_entries))
        return DataRecord(name=name, kind=kind, content=content, needs=needs, file_bytes=manifest.file_bytes, part=part)

    def flush(self, but: int = 0) -> None:
        """Wait until the store has all that is queued, `but` so many of the last chunks."""
        self._send_batch()
        self._wait(but)

    def _send_batch(self) -> None:
        if not self._batch:
            return
        sizes = [(digest, len(content)) for digest, content in self._batch.items()]
        missing = set(self._sink.reserve(sizes, self.sent_bytes))
        for digest, size in sizes:
            content = self._batch.pop(digest)
            if digest in missing:
                self.sent_bytes += size
                self._sending.append((self._pool.submit(self._sink.put, digest, content), size))
            else:
                self._progress(size)
        self._batch_bytes = 0
        self._wait(THREADS + 1)

    def _wait(self, remaining: int) -> None:
        while len(self._sending) > remaining:
            future, size = self._sending.popleft()
            future.result()
            self._progress(size)


def fetch(source: Source, digests: Sequence[bytes], ahead: int = THREADS) -> Generator[Buffer]:
    """The content of these chunks, in order. Unless the source sets the number, `ahead` later chunks are in flight."""
    lookahead = source.prepare(digests)
    if len(digests) <= 1:
        yield from map(source.get, digests)
        return
    pool = ThreadPoolExecutor(WINDOW + 1 if lookahead else ahead, "orch-fetch")
    fetching: deque[Future[Buffer]] = deque()
    try:
        for digest in digests:
            fetching.append(pool.submit(source.get, digest))
            while len(fetching) > (lookahead() if lookahead else ahead):
                yield fetching.popleft().result()
        while fetching:
            yield fetching.popleft().result()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def read_content(source: Source, content: Content) -> Iterator[bytes]:
    """A record's content, in parts. Raises: BadRequest as soon as the parts exceed the content's size."""
    if not content.chunks:
        yield content.inline
        return
    size = 0
    with closing(fetch(source, split_digests(content.chunks))) as parts:
        for part in parts:
            size += len(part)
            if size > content.size:
                raise BadRequest(f"the chunks of a stored record have more than its {content.size} bytes")
            yield bytes(part)


def read_manifest(source: Source, record: DataRecord) -> Manifest:
    """The manifest that a record commits."""
    return manifests.decode(b"".join(read_content(source, record.content)))


def read_files(source: Source, contents: Sequence[Content]) -> list[Manifest]:
    """The manifest of each rank of a version, for `tree_entries`. A single manifest is read in pages."""
    if len(contents) == 1:
        return [joined(read_pages(read_content(source, contents[0])))]
    return [manifests.decode(b"".join(read_content(source, content))) for content in contents]


def read_generation(source: Source, generation: Generation) -> Manifest:
    """The merged manifest of all ranks."""
    return manifests.merge(read_ranks(source, generation))


def read_ranks(source: Source, generation: Generation) -> list[Manifest]:
    """The manifest of each rank."""
    return [read_manifest(source, record) for record in generation]
