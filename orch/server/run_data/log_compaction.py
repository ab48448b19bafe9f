"""Keeps the call log of a pool short, so that the servers' memory does not grow with the finished calls.

Each entry is a record in every server's state. Once a log has enough entries (`core/watchers/kept_calls.py`), its
leader takes three steps, while calls continue:

1. It merges the outcomes of the entries so far into blobs of a few megabytes, which are on disk.
2. It appends a *summary*: an entry without a predecessor, which has all that a replay up to there would give.
3. It deletes the earlier blobs that the summary does not name.

Whatever an interruption leaves behind is deleted after the next summary.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import Final

from orch.core.run_data import call_blobs
from orch.core.run_data.call_reports import merged_outcomes, report_of
from orch.model.command import StateRestore
from orch.model.encoding.codec import pack
from orch.model.run_data.stored import DataSweep, Owner
from orch.model.runs.calls import LogEntry, LogSummary, Outcome, Report
from orch.server.consensus.replica import Replica
from orch.server.run_data.store import RunDataStore

MERGED_BYTES: Final = 4 << 20
"""By `Outcome.size`. The read of a single call decodes a whole blob."""
STEP_ENTRIES: Final = 250
"""So many entries are read or deleted before other requests get the event loop."""


async def merge(
    store: RunDataStore, owner: Owner, reports: Sequence[Report], read: Callable[[str], Awaitable[LogEntry]]
) -> list[Report]:
    """Store the outcomes of these consecutive reports in fewer blobs. Raises: OrchError."""
    merged: list[Report] = []
    outcomes: list[Outcome] = []
    first = size = 0
    for number, report in enumerate(reports, 1):
        entry = await read(report.name)
        outcomes += merged_outcomes(entry)
        size += sum(outcome.size for outcome in outcomes[-len(entry.outcomes) :])
        if size >= MERGED_BYTES or number == len(reports):
            name = call_blobs.merged_name(reports[first].name, report.name)
            data = pack(LogEntry(round=entry.round, outcomes=tuple(outcomes)))
            await store.contents.write(owner, {name: data}, is_import=True)  # no limit applies to a mere copy
            merged.append(report_of(name, outcomes))
            outcomes, first, size = [], number, 0
        elif number % STEP_ENTRIES == 0:
            await asyncio.sleep(0)
    return merged


async def delete_replaced(
    replica: Replica, owner: Owner, name: str, summary: LogSummary, is_current: Callable[[], bool]
) -> None:
    """Delete what the stored summary of this name replaces, while its log is the leader's. Raises: OrchError."""
    records = {record.name: record.key for record in replica.store.snapshot().data_records(owner)}
    for batch in batched(call_blobs.replaced_by(name, summary, records), STEP_ENTRIES, strict=False):
        # A restore may bring back a log that does not have the summary.
        if not is_current() or any(isinstance(command, StateRestore) for command in replica.unapplied.values()):
            return
        await replica.propose(
            DataSweep(decided_index=replica.store.index, records=tuple(map(records.__getitem__, batch)))
        )
