"""Serves the reads of a garbage-collected batch job or replica from its job's record, with the usual handlers.

Nomad's clients rely on a 404 for a job that is gone, so Nomad's routes fall back only with `history=true`.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from orch.core.state.rows.prefixes import find_by_prefix
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.core.state.workloads.child_runs import is_below
from orch.core.state.workloads.job_history import collected_job, history_of_alloc, history_of_job, holds, is_in_state
from orch.formats import run_meta
from orch.model.jobs.job_history import FinalRecord, HistoryPiece, JobHistory
from orch.model.tenants.security import ACLToken
from orch.server.api.http.auth import Authorizer
from orch.server.api.http.query import Query
from orch.server.api.http.routes import Found, Route
from orch.server.server import Server

HEADER: Final = "X-Orch-History"
OWN_ROUTES: Final = (
    "/v1/ui/job",
    "/v1/ui/source",
    "/v1/ui/allocation",
    "/v1/state/job/",
    "/v1/outcome/job/",
    "/v1/health/job/",
)
NOMAD_ROUTES: Final = ("/v1/job/", "/v1/allocation/", "/v1/allocations")
SMALL_RECORD: Final = 50
"""In allocations and evaluations."""


class _LastRead:
    """The final record that a server read last, with its state."""

    entry: tuple[HistoryPiece, StateStore] | None = None


def _history_for(state: Snapshot, route: Route, query: Query) -> JobHistory | None:
    """The history of the collected job or replicas that a read is about."""
    is_asked = route.path.startswith(NOMAD_ROUTES) and query.is_set("history")
    if not (is_asked or route.path.startswith(OWN_ROUTES)) or route.path == "/v1/ui/jobs":
        return None
    if route.path == "/v1/ui/job" and query.is_set("dependencies"):  # the graph has jobs of both the state and history
        return None
    if job_id := query.path.get("job_id") or query.text("job"):
        if route.path.endswith("/allocations") and query.flag("ended_replicas"):
            return history_of_job(state, query.namespace, job_id)
        return collected_job(state, query.namespace, job_id)
    prefix = query.path.get("alloc_id") or query.text("prefix")
    if not prefix or next(iter(find_by_prefix(state, "allocs", prefix)), None) is not None:
        return None
    row = history_of_alloc(state, prefix)
    if row is None or row.record is None:
        return None
    return row if holds(row.record, prefix) or not is_in_state(state, row.key) else None


async def with_history(
    server: Server, authorizer: Authorizer | None, route: Route, admitted: Route, query: Query
) -> Route:
    """The read to run in place of `admitted`, which is `route` behind its permission. Raises: Forbidden."""
    row = _history_for(server.state(), route, query)
    if row is None or row.record is None:
        return admitted
    admitted.handler(server.replica.store.lasting(), query)
    principal = query.principal if authorizer is None else authorizer.allowed(route, server.state(), query)
    if not principal.acl.allows(row.namespace, "read-job"):
        return admitted
    if principal.run is not None and not is_below(row, principal.run):
        return admitted
    if (past := await last_state(server, row)) is None:
        return admitted

    def read(state: Snapshot, query: Query) -> Found:
        present: Found = admitted.handler(state, query)
        if query.min_index and _history_for(state, route, query) is None:
            return present  # the job was purged or registered again during a blocking query
        found: Found = route.handler(past.lasting(), replace(query, principal=principal))
        return replace(found, headers={**found.headers, HEADER: "1"})

    return replace(admitted, handler=read)


async def last_state(server: Server, row: JobHistory) -> StateStore | None:
    """A collected job's state. The latest is cached, because clients read a large job's allocations one by one."""
    last_read = server.api_state.of(_LastRead)
    if (latest := last_read.entry) is not None and latest[0] == row.record:
        return latest[1]
    if row.record is None or (record := await server.history.record(row)) is None:
        return None
    past = await state_of_record(record, server.state().level)
    last_read.entry = row.record, past
    return past


async def state_of_record(record: FinalRecord, level: int) -> StateStore:
    """A state that has only the record's job. A thread would cost more than a small record does."""
    if len(record.allocs) + len(record.evals) <= SMALL_RECORD:
        return _restored(record, level)
    return await asyncio.to_thread(_restored, record, level)


def _restored(record: FinalRecord, level: int) -> StateStore:
    versions, kept = record.versions, record.kept_versions
    if level >= run_meta.BLOCK_LEVEL:
        versions, kept = (tuple(map(run_meta.migrated, jobs)) for jobs in (versions, kept))
    tables: dict[str, tuple[object, ...]] = {
        "jobs": versions[:1],
        "job_version": (versions,),
        "kept_version": kept,
        "job_summary": (record.summary,) if record.summary else (),
        "job_holds": (record.hold,) if record.hold else (),
        "job_submission": (record.submission,) if record.submission else (),
        "evals": record.evals,
        "allocs": record.allocs,
        "acl_token": tuple(
            ACLToken(accessor_id=key, secret_id=key, name=name) for key, name in record.token_names.items()
        ),
    }
    return StateStore.restore(record.index, dict.fromkeys(tables, record.index), tables)
