"""The files of an array's items or a map's calls. A server keeps its place in the call log between two requests."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import Final, final

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.run_data import manifest as manifests
from orch.core.run_data.current_files import first_part
from orch.core.run_data.item_manifests import changes_by_item, interrupted_files, outputs_by_item
from orch.core.run_data.manifest import Entry, Role
from orch.core.state.run_data import stored
from orch.formats.run_data import served_listings
from orch.model.errors import BadRequest
from orch.model.jobs.job import DEAD, Job
from orch.model.run_data.stored import Generation, Owner
from orch.model.runs.arrays import holds_items
from orch.model.runs.calls import ITEM_WORK, Outcome, item_slot
from orch.model.runs.item_records import damaged, decode_head, files_of
from orch.model.runs.kinds import array_outputs, is_array, round_of
from orch.model.runs.summary import Outputs
from orch.server.api.http.callers import on_thread, rest
from orch.server.api.runs.failures import READ_SECONDS
from orch.server.api.runs.files import MAX_LISTED, check_size, read_manifests
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.served_trees import ServedTree, TreeFile, files_among
from orch.server.server import Server

MAX_TREE_FILES: Final = 250_000
"""Of all items together, for one request."""


@final
class _Reader:
    """The totals of the items that were read so far, and the files of the first of them."""

    def __init__(self, max_files: int = MAX_LISTED, only_item: int | None = None, role: Role = Role.OUTPUTS) -> None:
        self.role = role
        self.max_files = max_files
        self.only_item = only_item
        self.cursor = ""
        self.has_more = True
        self.lock = asyncio.Lock()
        self.calls: set[int] = set()
        self.files: list[TreeFile] = []
        self.manifest: tuple[str, dict[int, list[Entry]]] = ("", {})
        """The last manifest that was read, which items that finished together share."""
        self.file_count = 0
        self.size = 0

    def add(self, files: Sequence[TreeFile]) -> None:
        self.file_count += len(files)
        self.size += sum(file.content.size for file in files)
        self.files += files[: self.max_files - len(self.files)]


class _Readers(Recent[tuple[Owner, int], _Reader]):
    """A cache of the readers of items' files, by job and round."""


def _owner(job: Job) -> Owner:
    return job.namespace, job.id, job.create_index


async def _files_of(server: Server, job: Job, outcome: Outcome, reader: _Reader) -> list[TreeFile]:
    """Raises: OrchError, ValueError."""
    declared = array_outputs(job)
    index, blob = files_of(outcome)
    if reader.only_item not in (None, index):
        return []
    if not blob:
        if outcome.item_index is None or reader.role is Role.CHANGES:
            return []
        head = decode_head(outcome.head)
        check_size(head.listing_bytes)
        files = await served_listings.files(server, job, head, declared)
        return [
            TreeFile(row.name.encode(errors="backslashreplace").decode(), row.kind == "link", span, head.item)
            for row, span in files
            if row.kind != "directory"
        ]
    if reader.manifest[0] != blob:
        await server.run_data.catch_up()
        record = server.run_data.record(_owner(job), blob) if holds_items(blob) else None
        if record is None:
            raise damaged(job.id)
        check_size(record.content.size)
        _, sizes = await server.run_data.index.unfold([record])
        data = await server.run_data.contents.read(record)

        def parse() -> dict[int, list[Entry]]:
            manifest = manifests.decode(data)
            if not set(sizes).issuperset(manifests.chunks_of(manifest.entries)):  # a task wrote this blob
                raise damaged(job.id)
            return (changes_by_item if reader.role is Role.CHANGES else outputs_by_item)(manifest, declared)

        reader.manifest = (blob, await on_thread(parse))
    return list(files_among(reader.manifest[1].pop(index, ()), index))


async def _read(server: Server, job: Job, reader: _Reader, seconds: float) -> None:
    """Read on for a limited time. Raises: OrchError."""
    deadline = time.monotonic() + seconds
    async with reader.lock:
        reader.has_more = True
        while reader.has_more:
            request = CallRequest(job=(job.namespace, job.id), cursor=reader.cursor, takes_ranges=True)
            page = await server.call_logs.ask(to_server.READ_OUTCOMES, request)
            for outcome in page.outcomes:
                if outcome.call in reader.calls:  # a page is read again after a deadline or a change of leader
                    continue
                if time.monotonic() > deadline:
                    return
                try:
                    reader.add(await _files_of(server, job, outcome, reader))
                except ValueError:
                    raise damaged(job.id) from None
                reader.calls.add(outcome.call)
                await rest()
            reader.cursor = page.cursor
            reader.has_more = page.has_more


async def item_outputs(server: Server, job: Job) -> Outputs | None:
    """None if the servers have no files of the items. Nothing is recalled from the archive. Raises: OrchError."""
    records = stored.item_records(server.state(), _owner(job))
    if not is_array(job):  # most maps write no files, and their outcomes need not be read
        blobs = (record for record in server.state().data_records(_owner(job)) if holds_items(record.name))
        records = [record for record in blobs if record.file_bytes]
    if not records:
        return None
    reader = server.api_state.of(_Readers).setdefault((_owner(job), round_of(job)), _Reader())
    await _read(server, job, reader, READ_SECONDS)
    if not reader.files:
        return None
    return Outputs(
        files=tuple(file.row for file in _in_order(reader.files)),
        file_count=reader.file_count,
        size=reader.size,
        time=max(record.time for record in records),
        is_final=job.status == DEAD,
        is_reading=reader.has_more,
    )


async def tree_of_items(
    server: Server, job: Job, generations: Sequence[Generation], item: int | None, role: Role
) -> ServedTree:
    """The files of one item, or of all. An item without an outcome has those of its last attempt. Raises: OrchError."""
    reader = _Reader(MAX_TREE_FILES, item, role)
    await _read(server, job, reader, math.inf)
    reader.add(await on_thread(lambda: _interrupted(server, job, generations, reader)))
    if reader.file_count > MAX_TREE_FILES:
        raise BadRequest("the items have too many files for one list: add item=INDEX, or use `orch job outputs`")
    files = await on_thread(lambda: _in_order(reader.files))
    space = stored.space_of(server.state(), job.namespace)
    return ServedTree(space, files, read_span=partial(served_listings.blocks, server, job))


def _interrupted(server: Server, job: Job, generations: Sequence[Generation], reader: _Reader) -> list[TreeFile]:
    """This blocks. Raises: OrchError."""
    finished = set(map(item_slot, reader.calls))
    parts = ((generation, first_part(generation)) for generation in reversed(generations))
    unfinished = (generation for generation, part in parts if part.work == ITEM_WORK and part.slot not in finished)
    attempts = (read_manifests(server, generation)[0] for generation in unfinished)
    by_item = interrupted_files(attempts, array_outputs(job), reader.role)
    indexes = (index for index in by_item if reader.only_item in (None, index))
    return [file for index in indexes for file in files_among(by_item[index], index)]


def _in_order(files: Sequence[TreeFile]) -> list[TreeFile]:
    return sorted(files, key=attrgetter("item", "name"))
