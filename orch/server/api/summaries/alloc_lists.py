"""The web UI's list of allocations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from operator import itemgetter

from orch.core.job_state.allocs import health
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.server.api.http.query import Query
from orch.server.api.summaries.allocs import alloc_row
from orch.server.api.summaries.job_index import ALLOCS, job_indexes, jobs_with_newest
from orch.server.api.summaries.paging import PAGE_SIZE, ListPage, natural, page_number, page_of

Row = tuple[str, Allocation]
"""An allocation, after its health."""


def alloc_page(state: Snapshot, query: Query, now: int) -> Steps[ListPage]:
    """A page of the allocations of a `job`, of a `node`, or of the namespace. The default order is newest first.

    Only a search and the other sort orders visit all allocations of the namespace.
    """
    rest = Counter[str]()
    if query.text("job"):
        of_job = state.allocs_by_job(query.namespace, query.text("job"), any_create_index=False)
        rows = yield from _matching(of_job, query, now)
    elif query.text("node"):
        rows = yield from _matching(state.allocs_by_node(query.text("node")), query, now)
    elif query.text("search") or query.text("sort") not in ("", "created"):
        rows = yield from _matching(tuple(state.allocs()), query, now)
    else:
        rows, rest = yield from _first_rows(state, query, now)
    return page_of(
        rows,
        query,
        status=itemgetter(0),
        orders={
            "created": lambda row: (-row[1].create_index, row[1].namespace, row[1].job_id),
            "name": lambda row: natural(row[1].name),
            "status": itemgetter(0),
            "node": lambda row: natural(row[1].node_name),
            "modified": lambda row: -row[1].modify_time,
        },
        show=lambda row: alloc_row(row[1], now, known_health=row[0]),
        later=rest,
    )


def _matching(allocs: Iterable[Allocation], query: Query, now: int) -> Steps[list[Row]]:
    namespace, search = query.namespaces, query.text("search").lower()
    rows: list[Row] = []
    for batch in batches(allocs):
        rows += [
            (health(alloc, now), alloc)
            for alloc in batch
            if namespace in (None, alloc.namespace)
            and (not search or search in f"{alloc.name} {alloc.id} {alloc.node_name}".lower())
        ]
        yield
    return rows


def _first_rows(state: Snapshot, query: Query, now: int) -> Steps[tuple[list[Row], Counter[str]]]:
    """The allocations that can be on the requested page or before it, and the counts of the rest."""
    indexes = yield from job_indexes(state, query.namespaces, now)
    open_jobs = {(index.namespace, job_id) for index in indexes for job_id in index.open}
    rest = sum((index.listed_healths for index in indexes), Counter[str]())
    rows: list[Row] = []
    for job in jobs_with_newest(indexes, ALLOCS, query.text("status"), page_number(query) * PAGE_SIZE):
        of_job = yield from _matching(state.allocs_by_job(*job), query, now)
        rows += of_job
        if job not in open_jobs:
            rest.subtract(status for status, _ in of_job)
    return rows, +rest
