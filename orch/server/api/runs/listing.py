"""Assembles the list of `orch ls`: the rows of the selected jobs, and for the first rows what call logs add."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from functools import partial
from typing import Final

from orch.core.acl.visible import state_for
from orch.core.job_state.holders import Holders
from orch.core.state.rows.steps import in_steps
from orch.model.jobs.state import State
from orch.model.runs.listing import JobListing
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.runs.collected_rows import read_collected
from orch.server.api.runs.family import missing_parents, select_below
from orch.server.api.runs.rows import has_details, row_of, with_details
from orch.server.api.runs.selection import Wanted, select
from orch.server.api.runs.summary import Run
from orch.server.server import Server

MAX_DETAILED: Final = 50
"""The rows that get an exception and the counts of their items, since each needs a call to a node or to the leader."""


async def list_jobs(server: Server, query: Query) -> JobListing:
    """For a caller who may read jobs. Raises: BadRequest."""
    wanted, now = Wanted.of(query), time.time_ns()
    state = state_for(server.replica.store.lasting(), query.principal, ("read-job",))
    if query.principal.run is None:
        found = await in_time_slices(select(state, wanted, now))
    else:
        found = await in_time_slices(select_below(state, wanted, query.principal.run, now))
    listed = [*found.unfinished, *found.finished]
    if query.principal.run is None and not wanted.is_filtered:
        listed += await in_time_slices(missing_parents(state, listed, now))
    present_row = partial(row_of, state, query, now=now, present=state, holders=Holders(state))
    rows = await in_time_slices(in_steps(listed, lambda one: present_row(one.job, one.status)))
    counts = Counter[str](found.counts)
    if query.flag("details"):
        needy = [(at, one.job) for at, one in enumerate(listed) if has_details(rows[at], one.job)][:MAX_DETAILED]
        detailed = await asyncio.gather(
            *(with_details(server, query, rows[at], Run(job, server.state)) for at, job in needy)
        )
        for (at, _), row in zip(needy, detailed, strict=True):
            rows[at] = row
        idle = sum(row.state == State.IDLE for row in detailed)
        counts += Counter({State.RUNNING: -idle, State.IDLE: idle})
    room = None if wanted.finished is None else wanted.finished - len(found.finished)
    collected = await read_collected(server, wanted, found.collected, room)
    return JobListing(
        jobs=(*rows, *collected.rows),
        counts=counts,
        collected_count=len(collected.rows) if wanted.is_filtered else found.collected_count,
        unread=len(collected.unread),
        before=collected.unread[0].job_index + 1 if collected.unread else 0,
    )
