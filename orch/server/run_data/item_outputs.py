"""The leader reads the outputs of an array's items. No worker knows what the items of other workers have written."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from orch.core.run_data import manifest as manifests
from orch.core.run_data.item_manifests import outputs_by_item, unwritten
from orch.core.run_data.manifest import Entry
from orch.model.errors import DataLost
from orch.model.jobs.job import Job
from orch.model.jobs.run import ArrayRun
from orch.model.runs.arrays import holds_items
from orch.model.runs.calls import Outcome
from orch.model.runs.item_records import Head, damaged, decode_head
from orch.model.runs.kinds import kind_of
from orch.server.run_data.store import RunDataStore


def head_of(job: Job, outcome: Outcome) -> Head:
    """Raises: DataLost."""
    try:
        return decode_head(outcome.head)
    except ValueError:
        raise damaged(job.id) from None


async def read_outputs(
    store: RunDataStore, job: Job, blob: str, item: int, roots: Sequence[str]
) -> dict[int, list[Entry]]:
    """By item, the entries below `roots` in the manifest that the outcome of `item` names. Raises: DataLost."""
    owner = job.namespace, job.id, job.create_index
    if not holds_items(blob) or (data := await store.read(owner, blob)) is None:
        raise DataLost(f"the outputs of item {item} of job {job.id!r} are lost")
    return await store.on_thread(_decoded, data, roots)


def _decoded(data: bytes, roots: Sequence[str]) -> dict[int, list[Entry]]:
    return outputs_by_item(manifests.decode(data), roots)


async def failure_of(store: RunDataStore, job: Job, outcomes: AsyncIterator[Outcome]) -> str:
    """Names the declared outputs that no item has written; empty if there are none. Raises: DataLost, SystemFailure.

    `outcomes` are those of all items, which have succeeded. Usually the first item has written every output.
    """
    missing = list(kind.outputs) if isinstance(kind := kind_of(job), ArrayRun) else []
    if not missing:
        return ""
    blob = ""
    by_item: dict[int, list[Entry]] = {}
    async for outcome in outcomes:
        head = head_of(job, outcome)
        if not head.manifest:
            if head.listing_bytes:  # a worker from an old upload stores no manifest, so its outputs are unknown
                return ""
            continue
        if head.manifest != blob:  # the items of one manifest are reported together
            blob = head.manifest
            by_item = await read_outputs(store, job, blob, head.item, missing)
        missing = unwritten(missing, (entry.path for entry in by_item.get(head.item, ())))
        if not missing:
            return ""
    return f"no item has written the output{'s' if missing[1:] else ''} {', '.join(missing)}"
