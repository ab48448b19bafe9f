"""The leader joins the outputs of an array's items into the manifests that the array publishes.

Only the call log says which attempt of an item counts, and the state cannot read that log. So the leader commits the
manifests before it lets the last worker exit, and the log entry that completes the job finds them.
"""

from __future__ import annotations

import asyncio
import os
import posixpath
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from typing import Final

from msgspec.structs import replace

from orch.common.run_data.transfer import Sender
from orch.core.run_data import protocol
from orch.core.run_data.data_trees import published_tree
from orch.core.run_data.item_manifests import with_item_names
from orch.core.run_data.manifest import Entry, Manifest
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.model.jobs.run import ArrayRun
from orch.model.run_data.data_refs import ITEMS, Publish, published_by, tasks_of
from orch.model.run_data.named_data import candidate_name, items_writer
from orch.model.run_data.stored import DataRecord
from orch.model.runs.calls import Outcome
from orch.model.runs.kinds import is_array, kind_of
from orch.server.run_data.item_outputs import head_of, read_outputs
from orch.server.run_data.store import RunDataStore

MAX_ENTRIES: Final = 1_000_000
"""Of all that an array publishes, since the leader has them in memory."""


def lacks_candidates(store: RunDataStore, job: Job) -> bool:
    """Whether the job is an array that publishes, and this version has no manifests yet."""
    owner = job.namespace, job.id, job.create_index
    return any(store.record(owner, _record_name(job, publish)) is None for publish in _published(job))


def _published(job: Job) -> list[Publish]:
    return [publish for task in tasks_of(job) for publish in published_by(task)] if is_array(job) else []


def _record_name(job: Job, publish: Publish) -> str:
    return candidate_name(publish.name, items_writer(job.version), 0)


def _root(publish: Publish) -> str:
    return posixpath.normpath(publish.path).removeprefix(ITEMS)


async def commit_candidates(store: RunDataStore, job: Job, outcomes: AsyncIterator[Outcome]) -> None:
    """`outcomes` are those of all items, which have succeeded. Raises: BadRequest, DataLost, SystemFailure."""
    items: defaultdict[str, set[int]] = defaultdict(set)
    async for outcome in outcomes:
        head = head_of(job, outcome)
        if head.manifest:
            items[head.manifest].add(head.item)
    roots = list(map(_root, _published(job)))
    outputs: list[tuple[int, Entry]] = []
    for blob, indexes in items.items():
        by_item = await read_outputs(store, job, blob, min(indexes), roots)
        outputs += ((index, entry) for index in sorted(indexes) for entry in by_item.get(index, ()))
        if len(outputs) > MAX_ENTRIES:
            raise BadRequest(f"an array publishes at most {MAX_ENTRIES} files: let each item write an archive")
    sink = store.contents.blocking(store.space(protocol.Scope(namespace=job.namespace)))

    def send(publish: Publish) -> DataRecord:
        with Sender(sink) as sender:
            return sender.finish(_joined(job, publish, outputs), "input", _record_name(job, publish))

    records = tuple([await asyncio.to_thread(send, publish) for publish in _published(job)])
    commit = protocol.Commit(job=(job.namespace, job.id), records=records, job_index=job.create_index)
    await store.ask(protocol.COMMIT, commit)


def _joined(job: Job, publish: Publish, outputs: Sequence[tuple[int, Entry]]) -> Manifest:
    """The files get the names that a download would give them."""
    root = os.fsencode(_root(publish))
    by_item: defaultdict[int, list[Entry]] = defaultdict(list)
    for index, entry in outputs:
        by_item[index].append(entry)
    own = [
        (index, entry)
        for index in sorted(by_item)
        for entry in published_tree(Manifest.plain(by_item[index]), root).entries
    ]
    if isinstance(kind := kind_of(job), ArrayRun) and kind.item_directories:
        entries = [replace(entry, path=b"item-%d/%s" % (index, entry.path)) for index, entry in own]
    else:
        entries, _ = with_item_names(own)
    by_path = {entry.path: entry for entry in entries}
    joined = Manifest.plain(by_path[path] for path in sorted(by_path))
    if not joined.file_bytes:
        raise BadRequest(f'no item wrote data to {_root(publish)}, which the array must publish as "{publish.name}"')
    return joined
