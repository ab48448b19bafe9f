"""The finished items of an array, with their logs and their output files."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, final

from orch.model.errors import OrchError
from orch.model.runs.calls import Outcome
from orch.model.runs.item_records import Head, Span, damaged, decode_head
from orch.sdk.client.sync_client import Client

if TYPE_CHECKING:
    from orch.model.run_data.stored import Content, JobKey

CACHED_CHUNKS: Final = 8


@final
class Contents:
    """Reads the contents of one array's items. Items that finished together share chunks, so a few are cached."""

    def __init__(self, client: Client, job: JobKey, retry: Callable[[Callable[[], Content]], Content]) -> None:
        self._retry = retry
        self._client = client
        self._job = job
        self._blob = functools.lru_cache(CACHED_CHUNKS)(self.locate)
        self._chunk = functools.lru_cache(CACHED_CHUNKS)(self._fetch)

    def item(self, outcome: Outcome) -> Item:
        try:
            head = decode_head(outcome.head)
        except ValueError:
            raise self.damaged() from None
        return Item(head.item, head.exit_code, head.error, head, self)

    def damaged(self) -> OrchError:
        return damaged(self._job[1])

    def read(self, span: Span) -> Iterator[bytes]:
        """The bytes of a span, in parts. Raises: OrchError."""
        while span.size > 0:
            try:
                part = span.inline() or self._part(span)
            except ValueError:
                part = b""
            if not part:
                raise self.damaged()
            yield part
            span = Span(span.place, span.start + len(part), span.size - len(part))

    def _part(self, span: Span) -> bytes:
        from orch.core.run_data.chunks import CHUNK_BYTES
        from orch.model.run_data.stored import DIGEST_BYTES

        name, offset = span.in_blob()
        number, start = divmod(offset, CHUNK_BYTES)
        digest = self._blob(name).chunks[number * DIGEST_BYTES : (number + 1) * DIGEST_BYTES]
        return self._chunk(digest)[start : start + span.size] if digest else b""

    def locate(self, name: str) -> Content:
        from orch.sdk.client.run_data import blob_content  # a program that only runs jobs need not import the store

        return self._retry(lambda: blob_content(self._client, self._job, name))

    def _fetch(self, digest: bytes) -> bytes:
        from orch.sdk.launch.transfers import OUTAGE_SECONDS, open_store

        with open_store(self._client, self._job, OUTAGE_SECONDS) as remote:
            remote.prepare([digest])
            return bytes(remote.get(digest))


@dataclass(frozen=True, slots=True)
class Item:
    """A finished item of an array. `error` says why it failed, with the end of its stderr; empty after a success."""

    index: int
    exit_code: int
    error: str
    _head: Head = field(repr=False, compare=False)
    _contents: Contents = field(repr=False, compare=False)

    def output(self, *, stderr: bool = False) -> Iterator[bytes]:
        """The bytes of the item's stdout or stderr, over all its retries."""
        return self._contents.read(self._head.stderr if stderr else self._head.stdout)

    def log(self, *, stderr: bool = False) -> str:
        """As `output`, but as text."""
        return b"".join(self.output(stderr=stderr)).decode(errors="replace")
