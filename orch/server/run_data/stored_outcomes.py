"""The outcomes of a finished function run, in pages that history keeps in place of the run's call log.

The call log has a record for each exchange, and small results are a part of those records. A page is one record for
megabytes of outcomes, which are in chunks, so a week of finished maps takes little of the servers' memory.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Mapping

from msgspec.structs import replace

from orch.common.protocols.messages import CallRequest
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import BadRequest
from orch.model.jobs.job_history import OUTCOMES_PREFIX
from orch.model.record import Record
from orch.model.run_data.stored import DataRecord, Owner
from orch.model.runs.calls import OutcomePage, PrintedOutput
from orch.server.run_data.store import RunDataStore


class StoredPage(Record):
    """`outputs` has what the calls of a kept worker have printed, by call."""

    page: OutcomePage
    outputs: Mapping[int, PrintedOutput] = {}


def prefix_of(head: str, call_round: int) -> str:
    """Starts the names of the pages of a call log with this newest entry. A retry of failed calls gets new pages."""
    return f"{OUTCOMES_PREFIX}{call_round}.{hashlib.sha256(head.encode()).hexdigest()[:16]}."


async def write_pages(store: RunDataStore, owner: Owner, prefix: str, pages: AsyncIterator[StoredPage]) -> None:
    """Store the pages that are missing. No limit applies, as they only repeat the call log. Raises: OrchError."""
    number = 0
    async for page in pages:
        name = f"{prefix}{number:06}"
        if store.record(owner, name) is None:
            await store.contents.write(owner, {name: await store.on_thread(pack, page)}, is_import=True)
        number += 1


async def read_page(store: RunDataStore, records: list[DataRecord], request: CallRequest) -> OutcomePage:
    """Respond to a reader as the call log did. A cursor of the call log starts over. Raises: OrchError."""

    async def read(record: DataRecord) -> StoredPage:
        return await store.on_thread(unpack, await store.contents.read(record), StoredPage)

    records = sorted(records, key=lambda record: record.name)
    if request.call is not None:
        for record in records:
            stored = await read(record)
            if outcomes := tuple(outcome for outcome in stored.page.outcomes if outcome.call == request.call):
                output = outcomes[0].output or stored.outputs.get(request.call)
                return OutcomePage(is_logged=True, outcomes=outcomes, output=output)
        if not 0 <= request.call < stored.page.total:
            raise BadRequest(f"job {request.job[1]!r} has no call {request.call} of a function with keep_warm")
        return OutcomePage(is_logged=True)
    names = [record.name for record in records]
    position = names.index(request.cursor) + 1 if request.cursor in names else 0
    if request.counts_only or position == len(records):
        page = (await read(records[-1])).page
        return replace(page, outcomes=(), cursor=request.cursor, has_more=position < len(records))
    page = (await read(records[position])).page
    return replace(page, cursor=names[position], has_more=position + 1 < len(records))
