"""Reads items' listings and their files on a server, for the summary of a run."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

from orch.formats.run_data.item_listings import ItemFile, listed_files
from orch.model.jobs.job import Job
from orch.model.runs.arrays import holds_items
from orch.model.runs.item_records import Head, Span, damaged
from orch.server.api.http.callers import on_thread
from orch.server.server import Server


async def files(server: Server, job: Job, head: Head, declared: Sequence[str]) -> list[tuple[ItemFile, Span]]:
    """What an item wrote below the declared outputs. Raises: OrchError, ValueError."""
    if (inline := head.listing.inline()) is not None:
        return list(listed_files(head, inline, declared))
    await server.run_data.catch_up()
    parts = [part async for part in blocks(server, job, head.listing)]
    return await on_thread(lambda: list(listed_files(head, b"".join(parts), declared)))


async def blocks(server: Server, job: Job, span: Span) -> AsyncGenerator[memoryview]:
    """The bytes of a span, in parts. Raises: OrchError."""
    try:
        if (data := span.inline()) is not None:
            yield memoryview(data)
            return
        name, start = span.in_blob()
    except ValueError:
        raise damaged(job.id) from None
    owner = (job.namespace, job.id, job.create_index)
    record = server.run_data.record(owner, name) if holds_items(name) else None
    if record is None or start + span.size > record.content.size:
        raise damaged(job.id)
    async for block in server.run_data.contents.blocks(record.space, record.content.chunks, start, start + span.size):
        yield block
