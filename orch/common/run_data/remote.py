"""The store as a node or a client sees it.

Chunks take the first path that works: the bucket (nodes only), a server's chunk port, or control messages.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final, Protocol, Self, final

from orch.common.run_data.bucket import Bucket, is_throttling
from orch.common.run_data.wire import Address, Header, Link, Unreachable
from orch.core.run_data import chunks, protocol
from orch.core.run_data.chunks import Buffer
from orch.core.run_data.detour import Detour
from orch.core.run_data.protocol import JobData, Scope, Transfer
from orch.model.errors import StorageError, SystemFailure
from orch.model.method import Method, Q, R
from orch.model.run_data.stored import DataRecord, JobKey

log: Final = logging.getLogger("orch.rundata")


class Control(Protocol):
    """Sends a control message to any server, and blocks until the response."""

    def __call__(self, method: Method[Q, R], request: Q, /) -> R: ...


class Retry(Protocol):
    """Runs one step of a transfer, and may repeat the step after a SystemFailure."""

    def __call__[T](self, step: Callable[[], T], /) -> T: ...


def _once[T](step: Callable[[], T]) -> T:
    return step()


@final
class Remote:
    """A `Source` and a `Sink` for one job. Thread-safe; every method blocks, and raises OrchError."""

    def __init__(
        self,
        control: Control,
        job: JobKey,
        *,
        is_node: bool = False,
        only_adds: bool = False,
        addresses: Sequence[Address] = (),
        retry: Retry = _once,
        space: str = "",
    ) -> None:
        self._control = control
        self._job = job
        self._scope = Scope(namespace=job[0], space=space)
        self._is_node = is_node
        self._replaces = is_node and not only_adds
        self._retry = retry
        wanted = protocol.AskAccess(scope=self._scope, is_node=is_node)
        self._link = Link(lambda: control(protocol.ACCESS, wanted), addresses)
        self._bucket: Bucket | None = None
        self._detour = Detour()
        self._objects: dict[bytes, str] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._link.close()

    def call(self, method: Method[Q, R], request: Q) -> R:
        """Send any control message."""
        return self._retry(lambda: self._control(method, request))

    def describe(self, successor: str = "", release: str = "", *, with_incomplete: bool = False) -> JobData:
        """The job's manifests, also if only history has the job. See `protocol.Describe`."""
        request = protocol.Describe(
            job=self._job, successor=successor, release=release, with_incomplete=with_incomplete
        )
        return self.call(protocol.DESCRIBE, request)

    def folded_records(self) -> list[DataRecord]:
        """See `protocol.FOLDED`."""
        return self.call(protocol.FOLDED, protocol.Describe(job=self._job))

    def commit(self, *records: DataRecord, alloc_id: str = "") -> None:
        """Raises: ChunksMissing; BadRequest past the quota; Conflict if a later attempt has taken over."""
        self.call(protocol.COMMIT, protocol.Commit(job=self._job, records=records, alloc_id=alloc_id))

    def reserve(self, chunks: Sequence[tuple[bytes, int]], sent_bytes: int) -> Collection[bytes]:
        """See `Sink`."""
        request = protocol.Reserve(
            scope=self._scope, chunks=tuple(chunks), sent_bytes=sent_bytes, replaces=self._replaces
        )
        reserved = self.call(protocol.RESERVE, request)
        self._objects.update(reserved.objects)
        return reserved.missing

    def look_for(self, digests: Sequence[bytes]) -> set[bytes]:
        """As `Sender.keep`, but the leader looks for every copy."""
        missing: set[bytes] = set()
        for batch in protocol.batches(digests):
            kept = tuple((digest, 0) for digest in batch)
            request = protocol.Reserve(scope=self._scope, chunks=kept, replaces=self._replaces, is_thorough=True)
            missing.update(self.call(protocol.RESERVE, request).missing)
        return missing

    def put(self, digest: bytes, content: bytes) -> None:
        """See `Sink`."""
        stored = chunks.encode(content)
        self._retry(lambda: self._put(digest, stored))

    def prepare(self, digests: Sequence[bytes]) -> None:
        """See `Source`."""
        if not digests or not self._is_node or self._retry(self._link.access).bucket is None:
            return
        for start in range(0, len(digests), protocol.MAX_BATCH):
            batch = tuple(digests[start : start + protocol.MAX_BATCH])
            names = self.call(protocol.LOCATE, protocol.Locate(scope=self._scope, digests=batch))
            self._objects.update(zip(batch, names, strict=True))

    def get(self, digest: bytes) -> Buffer:
        """See `Source`."""
        return self._retry(lambda: self._get(digest))

    def _put(self, digest: bytes, stored: bytes) -> None:
        name = self._objects.get(digest)
        if name and (bucket := self._direct()) is not None:
            try:
                bucket.put(name, stored)
                self._detour.note_success()
                return
            except SystemFailure as error:
                if not self._takes_detour(error):
                    raise
        if self._is_node or len(stored) > chunks.SMALL_BYTES:
            with suppress(Unreachable):
                self._exchange(digest, stored)
                return
        self._control(protocol.PUT, Transfer(scope=self._scope, digest=digest, stored=stored))

    def _get(self, digest: bytes) -> Buffer:
        name = self._objects.get(digest)
        if name and (bucket := self._direct()) is not None:
            try:
                if content := chunks.decode(digest, bucket.view(name)):
                    self._detour.note_success()
                    return content  # otherwise a server looks at the object, and records the loss
            except SystemFailure as error:
                if not self._takes_detour(error):
                    raise
        try:
            stored = self._exchange(digest)
        except Unreachable:
            stored = self._control(protocol.GET, Transfer(scope=self._scope, digest=digest))
        if content := chunks.decode(digest, stored):
            return content
        raise StorageError(f"chunk {digest.hex()[:16]} was damaged on its way from the servers")

    def _exchange(self, digest: bytes, stored: bytes = b"") -> bytes:
        try:
            return self._link.exchange(Header(digest), stored)
        except Unreachable as error:
            if self._is_node and str(error):
                log.warning("run data takes a slower path, because a chunk port is unreachable (%s)", error)
            raise
        except SystemFailure:
            self._link.close()  # this server may be cut off from the others
            raise

    def _direct(self) -> Bucket | None:
        if not self._is_node or self._detour.is_taken(time.monotonic()):
            return None
        settings = self._link.access().bucket
        if settings is None:
            return None
        if self._bucket is None or self._bucket.settings != settings:
            self._bucket = Bucket(settings)
        return self._bucket

    def _takes_detour(self, error: SystemFailure) -> bool:
        """If not, the caller's `Retry` backs off."""
        now = time.monotonic()
        if seconds := self._detour.note_failure(now, is_throttled=is_throttling(error)):
            log.warning("this transfer of run data goes through a server for %d s, because %s", seconds, error)
        return self._detour.is_taken(now)
