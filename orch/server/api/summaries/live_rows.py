"""Completes the web UI's rows of jobs with what is not in the state: the call log, and history's final records."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import Any

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.runs.causes import call_log_fields
from orch.server.api.summaries.collected_jobs import READ_SECONDS, collected_row, find_collected
from orch.server.api.summaries.job_lists import job_page
from orch.server.server import Server


async def with_call_logs(server: Server, state: Snapshot, query: Query, rows: Sequence[Any]) -> list[Any]:
    """The rows with the status and the cause of each job's state record. A collected job's row stays as it is."""

    async def completed(row: Any) -> Any:
        job = state.job(row["Namespace"], row["ID"])
        if job is None:
            return row
        fields = await call_log_fields(server, query, job, row["Status"])
        return {**row, "Status": fields.get("State", row["Status"]), "Cause": fields.get("Cause", row["Cause"])}

    return list(await asyncio.gather(*map(completed, rows)))


async def search_jobs(state: Snapshot, query: Query, server: Server) -> dict[str, object]:
    """A page of the current and the collected jobs. `Unread` counts those of which only the ID is known."""
    collected = await find_collected(server, state, query)
    page = await in_time_slices(job_page(state, query, time.time_ns(), collected))
    rows = await with_call_logs(server, state, query, page["Items"])
    deadline = asyncio.get_running_loop().time() + READ_SECONDS
    for row in rows:
        if row.get("IsCollected"):
            row |= await collected_row(server, query, Job(id=row["ID"], namespace=row["Namespace"]), deadline)
    return {**page, "Items": rows, "Unread": collected.unread}
