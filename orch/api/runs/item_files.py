"""The output files of an array's items. A server keeps its place in the call log between two requests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Sequence
from typing import Final, final

from orch.actors.messages import CallRequest
from orch.actors.protocols import to_server
from orch.actors.server import Server
from orch.api.runs.failures import READ_SECONDS
from orch.api.runs.files import MAX_LISTED, MAX_MANIFEST_BYTES
from orch.api.runs.recent import Recent
from orch.api.server.callers import on_thread, rest
from orch.model.arrays import holds_items
from orch.model.calls import ROUND_KEY, Outcome
from orch.model.errors import BadRequest, DataLost, NotFound
from orch.model.item_records import ItemFile, Span, declared_outputs, decode_head, listed_files
from orch.model.job import DEAD, Job
from orch.model.run_summary import OutputFile, Outputs
from orch.model.stored import Owner
from orch.state import stored

MAX_NAME_LENGTH: Final = 4096


@final
class _Reader:
    """The totals of the items that were read so far, and the files of the first of them."""

    def __init__(self) -> None:
        self.cursor = ""
        self.has_more = True
        self.lock = asyncio.Lock()
        self.calls: set[int] = set()
        self.files: dict[OutputFile, Span] = {}
        self.file_count = 0
        self.size = 0

    def add(self, item: int, files: Sequence[tuple[ItemFile, Span]]) -> None:
        self.file_count += len(files)
        self.size += sum(span.size for _, span in files)
        for row, span in files[: MAX_LISTED - len(self.files)]:
            name = row.name[:MAX_NAME_LENGTH].encode(errors="backslashreplace").decode()
            self.files[OutputFile(name=name, size=row.size, is_link=row.kind == "link", item=item)] = span


class _Readers(Recent[tuple[Owner, str], _Reader]):
    """By job and round."""


def _owner(job: Job) -> Owner:
    return job.namespace, job.id, job.create_index


def _damaged(job: Job) -> DataLost:
    return DataLost(f"the record of an item of job {job.id!r} is damaged")


async def span_blocks(server: Server, job: Job, span: Span) -> AsyncGenerator[memoryview]:
    """The bytes of a span, in parts. Raises: OrchError."""
    try:
        if (data := span.inline()) is not None:
            yield memoryview(data)
            return
        name, start = span.in_blob()
    except ValueError:
        raise _damaged(job) from None
    record = server.run_data.record(_owner(job), name) if holds_items(name) else None
    if record is None or start + span.size > record.content.size:
        raise _damaged(job)
    async for block in server.run_data.contents.blocks(record.space, record.content.chunks, start, start + span.size):
        yield block


async def _files_of(server: Server, job: Job, outcome: Outcome) -> tuple[int, list[tuple[ItemFile, Span]]]:
    """The item's index, and its files and links. Raises: OrchError, ValueError."""
    head = decode_head(outcome.head)
    if head.listing_bytes > MAX_MANIFEST_BYTES:
        raise BadRequest("the run has too many files for a summary: use `orch job outputs`")

    def parse(listing: bytes) -> list[tuple[ItemFile, Span]]:
        files = listed_files(head, listing, declared_outputs(job.meta))
        return [(row, span) for row, span in files if row.kind != "directory"]

    if (inline := head.listing.inline()) is not None:
        return head.item, parse(inline)
    await server.run_data.catch_up()
    blocks = [block async for block in span_blocks(server, job, head.listing)]
    return head.item, await on_thread(lambda: parse(b"".join(blocks)))


async def _read(server: Server, job: Job) -> _Reader:
    """Read on for a limited time. Raises: OrchError."""
    readers = server.api_state.of(_Readers)
    key = (_owner(job), job.meta.get(ROUND_KEY, ""))
    reader = readers.get(key) or readers.put(key, _Reader())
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
                    reader.add(*await _files_of(server, job, outcome))
                except ValueError:
                    raise _damaged(job) from None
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


async def find_item_file(server: Server, job: Job, item: str, name: str) -> Span:
    """The content of a file that the summary lists. Raises: NotFound, OrchError."""
    for file, span in (await _read(server, job)).files.items():
        if (str(file.item), file.name, file.is_link) == (item, name, False):
            return span
    raise NotFound(
        f"the summary of job {job.id!r} lists no file {name!r:.200} of item {item!r:.20}: use `orch job outputs`"
    )
