"""The items of an array or a map in its job's health. The counts are in the leader's memory, not in the state."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import OrchError
from orch.model.jobs.job import Job
from orch.model.runs.calls import OutcomePage
from orch.server.api.encoding.wire import full
from orch.server.api.summaries.health import ItemCounts
from orch.server.server import Server

COUNT_SECONDS: Final = 5.0
"""Health must be readable while the leader is not."""


async def item_fields(job: Job, server: Server) -> dict[str, object]:
    """The field `Items`, or no field if the items cannot be counted now."""
    counts = await count_items(job, server)
    return {} if counts is None else {"Items": full(counts)}


async def idle_fields(jobs: Sequence[Job], server: Server) -> dict[str, object]:
    """The field `IdleJobs`."""
    return {"IdleJobs": await find_idle(jobs, server)}


async def find_idle(jobs: Sequence[Job], server: Server) -> list[tuple[str, str]]:
    """The namespaces and IDs of those of the jobs whose kept worker waits for a further call."""
    pages = await asyncio.gather(*(read_counts(job, server) for job in jobs))
    return [(job.namespace, job.id) for job, page in zip(jobs, pages, strict=True) if page and page.is_idle]


async def count_items(job: Job, server: Server) -> ItemCounts | None:
    """None if the items cannot be counted now."""
    page = await read_counts(job, server)
    return None if page is None else ItemCounts(succeeded=page.succeeded, failed=page.failed)


async def read_counts(job: Job, server: Server) -> OutcomePage | None:
    """A page with the counts of the job's calls; None if the calls cannot be counted now."""
    try:
        async with asyncio.timeout(COUNT_SECONDS):
            if (row := collected_job(server.state(), job.namespace, job.id)) is not None:
                record = await server.history.record(row)
                page = record.calls if record else None
            else:
                request = CallRequest(job=(job.namespace, job.id), counts_only=True)
                page = await server.call_logs.ask(to_server.READ_OUTCOMES, request)
    except OrchError, TimeoutError:
        return None
    return page
