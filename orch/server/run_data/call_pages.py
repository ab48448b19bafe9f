"""Reads the outcomes of a call log in pages, for a caller or for history."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from msgspec.structs import replace

from orch.common.protocols.messages import CallRequest
from orch.core.run_data import call_blobs
from orch.core.run_data.call_reports import Reports
from orch.core.watchers.calls import StandingOf
from orch.model.encoding.codec import pack
from orch.model.runs.calls import MAX_BATCH, CancelledItems, Outcome, OutcomePage, PrintedOutput
from orch.server.run_data.call_log import ENTRIES_AT_ONCE, CallLog
from orch.server.run_data.stored_outcomes import StoredPage

PAGE_BYTES: Final = 4 << 20
_WITHIN: Final = "~"
"""In a cursor, this precedes the number of an entry's cancelled items that the reader has."""


def has_reports_after(log: CallLog, cursor: str) -> bool:
    return _place_of(log.reports, cursor)[0] < len(log.reports.all)


async def next_page(log: CallLog, request: CallRequest, standing_of: StandingOf) -> OutcomePage:
    """A cursor that is not in this leader's chain starts over; the reader skips what it has."""
    reports, size, queue = log.reports, 0, log.queue
    position, skipped = _place_of(reports, request.cursor)
    outcomes: list[Outcome] = []
    ranges: list[CancelledItems] = []
    while position < len(reports.all) and size < PAGE_BYTES and not request.counts_only:
        entry = await log.entry(reports.all[position].name)
        cancelled = entry.cancelled if entry.round == queue.round else ()
        if request.takes_ranges:
            ranges += cancelled
            size += 1024 * len(cancelled)
        else:
            some = call_blobs.cancelled_outcomes(cancelled, skipped, skipped + MAX_BATCH)
            outcomes += some
            size += 1024 * len(some)
            if len(some) == MAX_BATCH:
                skipped += MAX_BATCH
                break
        skipped = 0
        outcomes += (outcome for outcome in entry.outcomes if entry.round == queue.round or not outcome.is_error)
        position += 1
        size += sum(outcome.size for outcome in entry.outcomes)
    cursor = reports.all[position - 1].name if position else ""
    return OutcomePage(
        outcomes=tuple(outcomes),
        cancelled=tuple(ranges),
        cursor=f"{reports.all[position].name}{_WITHIN}{skipped}" if skipped else cursor,
        has_more=position < len(reports.all) or log.reports is not reports,
        is_logged=bool(log.head),
        succeeded=queue.succeeded,
        failed=queue.failed,
        claimed=queue.claimed(standing_of),
        trouble=log.trouble,
    )


def _place_of(reports: Reports, cursor: str) -> tuple[int, int]:
    """The position of the next report for a reader, and how many of that report's cancelled items the reader has."""
    name, _, within = cursor.partition(_WITHIN)
    position = reports.position_after(name)
    skipped = int(within) if position and within.isdecimal() and len(within) < 10 else 0
    return position - 1 if skipped else position, skipped


async def stored_pages(log: CallLog) -> AsyncIterator[StoredPage]:
    """All outcomes of a finished job, as history keeps them."""
    queue = log.queue
    total = queue.total if queue.is_pool else 0
    counts = OutcomePage(is_logged=True, succeeded=queue.succeeded, failed=queue.failed, total=total)
    outcomes: list[Outcome] = []
    outputs: dict[int, PrintedOutput] = {}
    size = 0
    for number, report in enumerate(log.reports.all, 1):
        if size >= PAGE_BYTES:
            yield StoredPage(page=replace(counts, outcomes=tuple(outcomes)), outputs=outputs)
            outcomes, outputs, size = [], {}, 0
        entry = await log.entry(report.name)
        outcomes += (outcome for outcome in entry.outcomes if entry.round == queue.round or not outcome.is_error)
        size += sum(outcome.size for outcome in entry.outcomes)
        if entry.output is not None:
            outputs[entry.outcomes[0].call] = entry.output
            size += len(pack(entry.output))
        if number % ENTRIES_AT_ONCE == 0:
            await asyncio.sleep(0)
    yield StoredPage(page=replace(counts, outcomes=tuple(outcomes)), outputs=outputs)
