"""The output files of an array's items. A server keeps its place in the call log between two requests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Sequence
from typing import Final, NamedTuple, final

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.run_data import manifest as manifests
from orch.core.run_data.item_manifests import outputs_by_item
from orch.core.run_data.manifest import Entry, Kind
from orch.core.state.run_data import stored
from orch.formats.run_data import served_listings
from orch.model.errors import BadRequest, NotFound
from orch.model.jobs.job import DEAD, Job
from orch.model.run_data.stored import Owner
from orch.model.runs.arrays import holds_items
from orch.model.runs.item_records import Head, Span, damaged, decode_head
from orch.model.runs.kinds import array_outputs, round_of
from orch.model.runs.summary import OutputFile, Outputs
from orch.server.api.http.callers import on_thread, rest
from orch.server.api.runs.failures import READ_SECONDS
from orch.server.api.runs.files import MAX_LISTED, MAX_MANIFEST_BYTES
from orch.server.api.runs.recent import Recent
from orch.server.server import Server

MAX_NAME_LENGTH: Final = 4096


class _File(NamedTuple):
    """A file or a link. A manifest gives an entry, and a listing gives a span."""

    name: str
    is_link: bool
    content: Entry | Span


@final
class _Reader:
    """The totals of the items that were read so far, and the files of the first of them."""

    def __init__(self) -> None:
        self.cursor = ""
        self.has_more = True
        self.lock = asyncio.Lock()
        self.calls: set[int] = set()
        self.files: dict[OutputFile, Entry | Span] = {}
        self.manifest: tuple[str, dict[int, list[Entry]]] = ("", {})
        """The last manifest that was read, which items that finished together share."""
        self.file_count = 0
        self.size = 0

    def add(self, item: int, files: Sequence[_File]) -> None:
        self.file_count += len(files)
        self.size += sum(file.content.size for file in files)
        for file in files[: MAX_LISTED - len(self.files)]:
            name = file.name[:MAX_NAME_LENGTH].encode(errors="backslashreplace").decode()
            self.files[OutputFile(name=name, size=file.content.size, is_link=file.is_link, item=item)] = file.content


class _Readers(Recent[tuple[Owner, int], _Reader]):
    """A cache of the readers of items' files, by job and round."""


def _owner(job: Job) -> Owner:
    return job.namespace, job.id, job.create_index


def file_blocks(server: Server, job: Job, content: Entry | Span) -> AsyncGenerator[memoryview]:
    """The bytes of an item's file, in parts. Raises: OrchError."""
    if isinstance(content, Span):
        return served_listings.blocks(server, job, content)
    space = stored.space_of(server.state(), job.namespace)
    return server.run_data.contents.blocks(space, content.chunks, content.offset, content.offset + content.size)


def _check_size(size: int) -> None:
    if size > MAX_MANIFEST_BYTES:
        raise BadRequest("the run has too many files for a summary: use `orch job outputs`")


async def _files_of(server: Server, job: Job, head: Head, reader: _Reader) -> list[_File]:
    """Raises: OrchError, ValueError."""
    declared = array_outputs(job)
    if not head.manifest:
        _check_size(head.listing_bytes)
        files = await served_listings.files(server, job, head, declared)
        return [_File(row.name, row.kind == "link", span) for row, span in files if row.kind != "directory"]
    if reader.manifest[0] != head.manifest:
        await server.run_data.catch_up()
        record = server.run_data.record(_owner(job), head.manifest) if holds_items(head.manifest) else None
        if record is None:
            raise damaged(job.id)
        _check_size(record.content.size)
        _, sizes = await server.run_data.index.unfold([record])
        data = await server.run_data.contents.read(record)

        def parse() -> dict[int, list[Entry]]:
            manifest = manifests.decode(data)
            if not set(sizes).issuperset(manifests.chunks_of(manifest.entries)):  # a task wrote this blob
                raise damaged(job.id)
            return outputs_by_item(manifest, declared)

        reader.manifest = (head.manifest, await on_thread(parse))
    return [
        _File(entry.path.decode(errors="surrogateescape"), entry.kind is Kind.SYMLINK, entry)
        for entry in reader.manifest[1].pop(head.item, ())
        if entry.kind is not Kind.DIRECTORY
    ]


async def _read(server: Server, job: Job) -> _Reader:
    """Read on for a limited time. Raises: OrchError."""
    readers = server.api_state.of(_Readers)
    key = (_owner(job), round_of(job))
    reader = readers.setdefault(key, _Reader())
    deadline = time.monotonic() + READ_SECONDS
    async with reader.lock:
        reader.has_more = True
        while reader.has_more:
            request = CallRequest(job=(job.namespace, job.id), cursor=reader.cursor)
            page = await server.call_logs.ask(to_server.READ_OUTCOMES, request)
            for outcome in page.outcomes:
                if outcome.call in reader.calls:  # a page is read again after a deadline or a change of leader
                    continue
                if time.monotonic() > deadline:
                    return reader
                try:
                    head = decode_head(outcome.head)
                    reader.add(head.item, await _files_of(server, job, head, reader))
                except ValueError:
                    raise damaged(job.id) from None
                reader.calls.add(outcome.call)
                await rest()
            reader.cursor = page.cursor
            reader.has_more = page.has_more
    return reader


async def item_outputs(server: Server, job: Job) -> Outputs | None:
    """None if the servers have no files of the items. Nothing is recalled from the archive. Raises: OrchError."""
    records = stored.item_records(server.state(), _owner(job))
    if not records:
        return None
    reader = await _read(server, job)
    if not reader.files:
        return None
    return Outputs(
        files=tuple(sorted(reader.files, key=lambda file: (file.item, file.name))),
        file_count=reader.file_count,
        size=reader.size,
        time=max(record.time for record in records),
        is_final=job.status == DEAD,
        is_reading=reader.has_more,
    )


async def find_item_file(server: Server, job: Job, item: str, name: str) -> Entry | Span:
    """The content of a file that the summary lists. Raises: NotFound, OrchError."""
    for file, content in (await _read(server, job)).files.items():
        if (str(file.item), file.name, file.is_link) == (item, name, False):
            return content
    raise NotFound(
        f"the summary of job {job.id!r} lists no file {name!r:.200} of item {item!r:.20}: use `orch job outputs`"
    )
