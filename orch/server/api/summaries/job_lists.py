"""The web UI's list and overview of jobs: unfinished jobs first, worst first, and then the newest finished jobs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from orch.core.job_state.holders import Holders
from orch.core.job_state.releases import release_state
from orch.core.state.rows.steps import Steps, batches, finish
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.state import State, Verdict
from orch.model.runs.kinds import has_upload, keeps_worker
from orch.server.api.http.query import Query
from orch.server.api.runs.labels import label_of
from orch.server.api.summaries.job_index import Finished, JobIndex, job_indexes, newest_of, open_healths, open_jobs
from orch.server.api.summaries.jobs import ATTENTION, MAX_PROBLEMS, job_condition, job_row
from orch.server.api.summaries.paging import PAGE_SIZE, ListPage, natural, page_number, page_of
from orch.server.api.summaries.workload import submit_time_of, workload

NEWEST_FIRST: Final = ("", "status", "submitted")
"""The sort orders that the index has for settled jobs."""


class Listed(NamedTuple):
    """A job, and the state of its `Condition`."""

    job: Job
    status: str


class Collected(NamedTuple):
    """What history adds to a list. The jobs of `rows` have only the fields by which a list sorts.

    `later` counts, by status, the jobs that sort after the page. Of `unread` jobs, only the ID is known so far.
    """

    rows: Sequence[Listed] = ()
    later: Mapping[str, int] = {}
    unread: int = 0


def _urgency(state: Snapshot, one: Listed) -> tuple[bool, int, int]:
    is_finished = one.job.status == DEAD
    rank = ATTENTION.index(one.status) if one.status in ATTENTION and not is_finished else len(ATTENTION)
    return is_finished, rank, -submit_time_of(state, one.job)


def with_statuses(state: Snapshot, indexes: Sequence[JobIndex], jobs: Iterable[Job], now: int) -> Steps[list[Listed]]:
    """The jobs with their statuses, which are derived only for open jobs."""
    by_namespace = {index.namespace: index for index in indexes}
    found = []
    for batch in batches(jobs):
        for job in batch:
            index = by_namespace.get(job.namespace)
            if index is None or not (status := index.settled_status(job.id)):
                status = (yield from job_condition(state, job, now)).state
                yield
            found.append(Listed(job, status))
        yield
    return found


def newest_settled(state: Snapshot, orders: Iterable[tuple[JobIndex, Finished]], limit: int | None) -> list[Job]:
    """The settled jobs of these kinds that were submitted last, newest first."""
    return [job for key in newest_of(orders, limit) if (job := state.job(*key)) is not None]


def is_found(search: str, texts: Iterable[str], commit: str = "") -> bool:
    """Whether the lowercase `search` is a part of a text, or the start of the commit."""
    return any(search in text.lower() for text in texts) or commit.startswith(search)


def _matches(state: Snapshot, query: Query, job: Job, search: str) -> bool:
    """A run is also found by as much of its label as the caller may read."""
    if search in job.id.lower() or search in job.name.lower():
        return True
    if not has_upload(job):
        return False
    label = label_of(state, query, job)
    return is_found(search, (label.command,), label.commit)


def needs_every_job(query: Query) -> bool:
    """Only searches, `parent`, `mine` and the sort orders that the index lacks visit every job."""
    return query.text("sort") not in NEWEST_FIRST or query.flag("mine") or any(map(query.text, ("search", "parent")))


def _is_listed(query: Query, status: str, *, is_child: bool) -> bool:
    """Child jobs are listed under their `parent`, in searches and filters, and when they need attention."""
    is_filtered = query.flag("mine") or any(map(query.text, ("parent", "search", "status")))
    return not is_child or status in ATTENTION or is_filtered


def _children_of(state: Snapshot, namespace: str, parent: str) -> list[Job]:
    """The launches of a periodic or parameterized job, or the jobs below a run."""
    return [*state.jobs_by_parent(namespace, parent), *state.jobs_below(namespace, parent)]


def _is_child(job: Job) -> bool:
    """An unfinished child of a run is listed like any job, since it may hold GPUs long after its parent has ended."""
    return bool(job.parent_id or (job.parent_runs and job.status == DEAD))


def _all_rows(state: Snapshot, query: Query, indexes: Sequence[JobIndex], now: int) -> Steps[list[Listed]]:
    search, parent = query.text("search").lower(), query.text("parent")
    jobs = _children_of(state, query.namespace, parent) if parent else state.jobs(query.namespaces)
    if query.flag("mine"):
        jobs = (job for job in jobs if job.nomad_token_id == query.principal.accessor)
    chosen: list[Job] = []
    for batch in batches(jobs):
        chosen += [job for job in batch if _matches(state, query, job, search)]
        yield
    return (yield from with_statuses(state, indexes, chosen, now))


def _first_rows(
    state: Snapshot, query: Query, indexes: Sequence[JobIndex], now: int
) -> Steps[tuple[list[Listed], Counter[str]]]:
    """The open jobs, the settled jobs that can be on the requested page or before it, and the counts of the rest."""
    rows = [Listed(one.job, one.state) for one in (yield from open_healths(state, indexes, now))]
    rest, orders = Counter[str](), []
    for index in indexes:
        for kind, count in index.finished().items():
            if _is_listed(query, kind.status, is_child=kind.is_child):
                rest[kind.status] += count
                orders += [(index, kind)] if query.text("status") in ("", kind.status) else []
    settled = yield from with_statuses(
        state, indexes, newest_settled(state, orders, page_number(query) * PAGE_SIZE), now
    )
    return rows + settled, rest - Counter(one.status for one in settled)


def kept_workers(state: Snapshot, namespace: str | None, now: int) -> Steps[list[Job]]:
    """The running jobs with a kept worker. Only the leader knows which of these are idle."""
    indexes = yield from job_indexes(state, namespace, now)
    found = yield from with_statuses(state, indexes, filter(keeps_worker, open_jobs(state, indexes)), now)
    return [one.job for one in found if one.status == State.RUNNING]


def job_page(
    state: Snapshot, query: Query, now: int, collected: Collected | None = None, idle: Container[tuple[str, str]] = ()
) -> Steps[ListPage]:
    """A page of jobs. The row of a `collected` job has only its ID and its status. `idle` has namespaces and IDs."""
    collected = collected or Collected()
    indexes = yield from job_indexes(state, query.namespaces, now)
    if needs_every_job(query):
        rows, rest = (yield from _all_rows(state, query, indexes, now)), Counter[str]()
    else:
        rows, rest = yield from _first_rows(state, query, indexes, now)
    rows = [Listed(one.job, State.IDLE) if (one.job.namespace, one.job.id) in idle else one for one in rows]
    holders = Holders(state)

    def show(listed: Listed) -> dict[str, object]:
        job = listed.job
        if state.job(job.namespace, job.id) is None:
            return {"ID": job.id, "Namespace": job.namespace, "Status": listed.status, "IsCollected": True}
        return _row(state, query, job, now, holders) | workload(state, query, job) | {"Status": listed.status}

    current = [one for one in rows if _is_listed(query, one.status, is_child=_is_child(one.job))]
    return page_of(
        [*current, *collected.rows],
        query,
        status=lambda one: one.status,
        orders={
            "status": partial(_urgency, state),
            "name": lambda one: natural(one.job.id),
            "namespace": lambda one: (one.job.namespace, one.job.id),
            "type": lambda one: (one.job.type, one.job.id),
            "priority": lambda one: -one.job.priority,
            "submitted": lambda one: -submit_time_of(state, one.job),
        },
        show=show,
        later=rest + Counter(collected.later),
    )


def _row(state: Snapshot, query: Query, job: Job, now: int, holders: Holders) -> dict[str, object]:
    return job_row(state, query, finish(job_condition(state, job, now)), now, holders)


def job_overview(state: Snapshot, query: Query, now: int) -> Steps[dict[str, object]]:
    """Counts of jobs and allocations by status, and the jobs that need attention."""
    indexes = yield from job_indexes(state, None, now)
    jobs, allocations, troubled = Counter[str](), Counter[str](), []
    reverted = []
    for one in (yield from open_healths(state, indexes, now)):
        jobs[one.state] += 1
        allocations.update(one.tally.counts)
        allocations["unplaced"] += one.unplaced
        troubled += [Listed(one.job, one.state)] if one.state in ATTENTION else []
        if one.state not in ATTENTION and _has_failed_release(state, one.job):
            reverted.append(one.job)
    for index in indexes:
        allocations.update(index.healths)
        for kind, count in index.finished().items():
            jobs[kind.status] += count
            if kind.status in ATTENTION:
                troubled += [Listed(job, kind.status) for job in newest_settled(state, [(index, kind)], MAX_PROBLEMS)]
    shown, problems, holders = Counter[str](), [], Holders(state)
    for job, status in sorted(troubled, key=partial(_urgency, state)):
        shown[status] += 1
        if shown[status] <= MAX_PROBLEMS:
            problems.append(_row(state, query, job, now, holders))
    problems += [_row(state, query, job, now, holders) | {"HasFailedRelease": True} for job in reverted]
    return {"Jobs": jobs, "Allocations": +allocations, "Problems": problems}


def _has_failed_release(state: Snapshot, job: Job) -> bool:
    """After a revert, the endpoint's state does not show the failure."""
    return job.endpoint is not None and not job.stop and release_state(state, job).verdict is Verdict.FAILED
