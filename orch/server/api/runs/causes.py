"""Why a run has failed, in the user's terms: the exception of the program, or of the items that failed."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from orch.model.errors import OrchError
from orch.model.runs.summary import Calls
from orch.server.api.http.query import Query
from orch.server.api.runs import nodes
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.summary import Run, calls_of
from orch.server.server import Server

READ_SECONDS: Final = 2.0
"""A list does not wait longer for a log."""


class _Causes(Recent[tuple[str, str, int, int], str]):
    """By namespace, job ID, create index and version."""

    max_entries = 1000


def describe_calls(calls: Calls) -> str:
    """The most frequent failure of a function's calls or an array's items; empty if none has failed."""
    if not calls.groups:
        return ""
    group = calls.groups[0]
    if calls.total == 1 and not calls.are_items:
        return group.exception
    more = f" (and {calls.failed - 1} more)" if calls.failed > 1 else ""
    return f"{'item' if calls.are_items else 'call'} {group.example_call}{more}: {group.exception}"


async def cause_of(server: Server, query: Query, run: Run) -> str:
    """For a failed run. Empty without an exception, and if the logs cannot be read or the caller may not read them."""
    job = run.job
    if not query.principal.acl.allows(job.namespace, "read-logs", "read-fs"):
        return ""
    causes, key = server.api_state.of(_Causes), (*run.owner, job.version)
    if (known := causes.get(key)) is not None:
        return known
    with suppress(OrchError, TimeoutError):
        async with asyncio.timeout(READ_SECONDS):
            calls = await calls_of(server, run)
            if calls is not None and (cause := describe_calls(calls)):
                return cause if calls.is_reading else causes.setdefault(key, cause)
            log = await nodes.log_end(server, run.state, job)
            return causes.setdefault(key, log.exception if log else "")
    return ""
