"""Completes the web UI's rows of jobs with what is not in the state: the call log, and history's final records."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import Any

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.jobs.state import State
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.runs.causes import call_log_fields
from orch.server.api.runs.item_counts import find_idle
from orch.server.api.summaries.collected_jobs import READ_SECONDS, collected_row, find_collected
from orch.server.api.summaries.job_lists import job_page, kept_workers
from orch.server.server import Server


async def idle_jobs(server: Server, state: Snapshot, namespace: str | None) -> set[tuple[str, str]]:
    """The namespaces and IDs of the jobs whose kept worker waits for a further call."""
    return set(await find_idle(await in_time_slices(kept_workers(state, namespace, time.time_ns())), server))


async def with_call_logs(server: Server, state: Snapshot, query: Query, rows: Sequence[Any]) -> list[Any]:
    """The rows with the cause of each job's state record. A collected job's row stays as it is."""
    failed = {
        position: call_log_fields(server, query, job, State.FAILED)
        for position, row in enumerate(rows)
        if row["Status"] == State.FAILED and (job := state.job(row["Namespace"], row["ID"])) is not None
    }
    fields = dict(zip(failed, await asyncio.gather(*failed.values()), strict=True))
    return [row | fields[position] if position in fields else row for position, row in enumerate(rows)]


async def search_jobs(state: Snapshot, query: Query, server: Server) -> dict[str, object]:
    """A page of the current and the collected jobs. `Unread` counts those of which only the ID is known."""
    collected = await find_collected(server, state, query)
    idle = await idle_jobs(server, state, query.namespaces)
    page = await in_time_slices(job_page(state, query, time.time_ns(), collected, idle))
    rows = await with_call_logs(server, state, query, page["Items"])
    deadline = asyncio.get_running_loop().time() + READ_SECONDS
    for row in rows:
        if row.get("IsCollected"):
            row |= await collected_row(server, query, Job(id=row["ID"], namespace=row["Namespace"]), deadline)
    return {**page, "Items": rows, "Unread": collected.unread}
