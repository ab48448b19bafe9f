"""What a job's state takes from the call log, which only the leader has: the failed calls, and an idle worker."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Final

from orch.core.job_state import condition
from orch.core.job_state.tally import tally_of
from orch.core.state.rows.steps import finish
from orch.model.errors import OrchError
from orch.model.jobs.job import Job
from orch.model.jobs.state import State
from orch.model.runs.kinds import has_calls, keeps_worker
from orch.model.runs.summary import Calls, FailureGroup
from orch.server.api.http.query import Query
from orch.server.api.runs.item_counts import read_counts
from orch.server.api.runs.labels import may_see_exceptions
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.summary import Run, calls_of, find_job
from orch.server.server import Server

READ_SECONDS: Final = 2.0
"""A response does not wait longer for the call log."""
MAX_KINDS: Final = 5
"""Of failure in one cause."""


class _Causes(Recent[tuple[str, str, int, int], str]):
    """By namespace, job ID, create index and version."""

    max_entries = 1000


def describe_calls(calls: Calls) -> str:
    """Each kind of failure of a function's calls or an array's items, the most frequent first; empty without any."""
    if not calls.groups:
        return ""
    if calls.total == 1 and not calls.are_items:
        return calls.groups[0].exception
    noun = "item" if calls.are_items else "call"
    kinds: dict[str, list[FailureGroup]] = {}
    for group in calls.groups:
        kinds.setdefault(group.exception.partition(":")[0], []).append(group)
    parts, named = [], 0
    for groups in list(kinds.values())[:MAX_KINDS]:
        count = sum(group.count for group in groups)
        more = f" (and {count - 1} more)" if count > 1 else ""
        parts.append(f"{noun} {groups[0].example_call}{more}: {groups[0].exception}")
        named += count
    if calls.failed > named:
        parts.append(f"{calls.failed - named} more failed")
    return "; ".join(parts)


async def _cause_of_calls(server: Server, run: Run) -> str:
    """Empty without failed calls, and while the call log cannot be read."""
    causes, key = server.api_state.of(_Causes), (*run.owner, run.job.version)
    if (known := causes.get(key)) is not None:
        return known
    with suppress(OrchError, TimeoutError):
        async with asyncio.timeout(READ_SECONDS):
            if (calls := await calls_of(server, run)) is not None:
                cause = describe_calls(calls)
                return cause if calls.is_reading else causes.setdefault(key, cause)
    return ""


async def cause_of(server: Server, query: Query, run: Run) -> str:
    """The cause of a failed run, with its exceptions; empty for a caller who may not see these."""
    if not may_see_exceptions(query, run.job):
        return ""
    if cause := await _cause_of_calls(server, run):
        return cause
    state, now = run.state(), time.time_ns()
    found = condition.condition_of(state, run.job, finish(tally_of(state, run.job, now)))
    return condition.cause_of(state, found, now, with_exception=True)


async def call_log_fields(server: Server, query: Query, job: Job, state: State) -> dict[str, object]:
    """The fields of the job's state that the call log changes."""
    if state is State.RUNNING and keeps_worker(job):
        page = await read_counts(job, server)
        return {"State": State.IDLE} if page and page.is_idle else {}
    if state is State.FAILED and has_calls(job) and may_see_exceptions(query, job):
        with suppress(OrchError):
            if cause := await _cause_of_calls(server, await find_job(server, (job.namespace, job.id))):
                return {"Cause": cause}
    return {}
