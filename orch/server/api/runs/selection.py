"""Chooses the jobs of a short list: all unfinished jobs that fit the request, and the newest finished jobs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from orch.core.acl.members import member_name
from orch.core.state.rows.steps import Steps, batches, in_steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import BadRequest
from orch.model.jobs.job import DEAD, PENDING, Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.state import State
from orch.model.runs.kinds import has_result
from orch.model.runs.listing import ListedJob, is_named, may_be_named
from orch.server.api.http.query import Query
from orch.server.api.routes.multiregion import away_jobs
from orch.server.api.summaries.job_index import (
    COLLECTED,
    EndedRunsOf,
    JobIndex,
    RunsOf,
    job_indexes,
    newest_of,
    open_healths,
    open_jobs,
    user_of,
)
from orch.server.api.summaries.job_lists import Listed, newest_settled, with_statuses
from orch.server.api.summaries.workload import submit_time_of

MAX_SEARCHED: Final = 100
"""The collected jobs among which a short list with a filter looks. A lookup must not wait for all of history."""


class Wanted(NamedTuple):
    """The request for a list. `unfinished` and `finished` limit the rows; None is no limit."""

    query: Query
    word: str
    is_mine: bool
    is_runs: bool
    unfinished: int | None
    finished: int | None
    before: int | None = None
    """A later page of a list has only the collected jobs below this create index."""

    @classmethod
    def of(cls, query: Query) -> Wanted:
        """Raises: BadRequest."""
        limits = query.number("unfinished"), query.number("finished")
        if any(limit is not None and not 0 <= limit < 2**31 for limit in limits):
            raise BadRequest("the parameters unfinished and finished take a number of jobs")
        return cls(query, query.text("match"), query.flag("mine"), query.flag("runs"), *limits, query.number("before"))

    @property
    def is_by_activity(self) -> bool:
        """Runs that have nodes come before those that wait, and finished runs come by the time of their end."""
        return self.query.flag("by_activity")

    @property
    def is_filtered(self) -> bool:
        return bool(self.word or self.is_mine or self.is_runs)

    def users(self, namespace: str) -> set[str]:
        """The values of `user_of` that stand for the caller. Without ACLs, all callers are the same user."""
        principal = self.query.principal
        return {principal.accessor, member_name(principal.token, namespace) or principal.accessor}

    def accepts(self, job: Job) -> bool:
        if self.word and not is_named(job.id, job.name, self.word):
            return False
        if self.is_mine and user_of(job) not in self.users(job.namespace):
            return False
        return not self.is_runs or has_result(job)

    def accepts_row(self, row: ListedJob, user: str) -> bool:
        """As `accepts`, for a job of which only the row and the user are left."""
        is_match = not self.word or is_named(row.id, row.name, self.word)
        is_own = not self.is_mine or user in self.users(row.namespace)
        return is_match and is_own and (row.is_run or not self.is_runs)


class Selection(NamedTuple):
    """Newest first. `collected` are candidates: only their final records tell whether they fit a filter."""

    unfinished: list[Listed]
    finished: list[Listed]
    counts: Counter[str]
    collected: list[JobHistory]
    collected_count: int


def select(state: Snapshot, wanted: Wanted, now: int) -> Steps[Selection]:
    """A list without a filter, and the list of the caller's runs, do not visit the other finished jobs."""
    indexes = yield from job_indexes(state, wanted.query.namespaces, now)
    if wanted.before is not None:
        return Selection([], [], Counter(), (yield from _collected(state, wanted, indexes)), 0)
    if wanted.word or wanted.is_mine != wanted.is_runs:
        rows = yield from _matching(state, wanted, indexes, now)
        counts = Counter(one.status for one in rows)
    elif wanted.is_mine:
        rows = yield from _own_runs(state, wanted, indexes, now)
        counts = Counter(one.status for one in rows)
    else:
        rows, counts = yield from _newest(state, wanted, indexes, now)
    away = [Listed(job, _away_status(job)) for job in away_jobs(state, wanted.query.namespaces) if wanted.accepts(job)]
    counts.update(one.status for one in away)
    elsewhere = {(one.job.namespace, one.job.id) for one in away}
    rows = [one for one in rows if (one.job.namespace, one.job.id) not in elsewhere]
    rows = sorted((*rows, *away), key=lambda one: -_age_key(state, one.job, wanted))
    if wanted.is_by_activity:
        rows.sort(key=lambda one: one.status in (State.QUEUED, State.CANNOT_FIT))
    finished = [one for one in rows if one.job.status == DEAD][: wanted.finished]
    has_room = wanted.finished is None or len(finished) < wanted.finished
    collected = (yield from _collected(state, wanted, indexes)) if has_room else []
    unfinished = [one for one in rows if one.job.status != DEAD][: wanted.unfinished]
    return Selection(unfinished, finished, counts, collected, sum(index.count(COLLECTED) for index in indexes))


def _age_key(state: Snapshot, job: Job, wanted: Wanted) -> int:
    """The latest run, and the newest job of a name, are those that were created last, whatever the clocks say."""
    if wanted.is_by_activity and job.status == DEAD:
        return job.modify_index
    return job.create_index if wanted.word or wanted.is_runs else submit_time_of(state, job)


def _away_status(job: Job) -> str:
    if job.stop:
        return State.STOPPED
    return {PENDING: State.QUEUED, DEAD: State.UNKNOWN}.get(job.status, State.RUNNING)


def _newest(
    state: Snapshot, wanted: Wanted, indexes: Sequence[JobIndex], now: int
) -> Steps[tuple[list[Listed], Counter[str]]]:
    rows = [Listed(one.job, one.state) for one in (yield from open_healths(state, indexes, now))]
    counts = Counter(one.status for one in rows)
    for index in indexes:
        for kind, count in index.finished().items():
            counts[kind.status] += count
    orders = [(index, kind) for index in indexes for kind in index.finished()]
    rows += yield from with_statuses(state, indexes, newest_settled(state, orders, wanted.finished), now)
    return rows, counts


def _own_runs(state: Snapshot, wanted: Wanted, indexes: Sequence[JobIndex], now: int) -> Steps[list[Listed]]:
    """The caller's open runs, and enough of the runs that were created or ended last. Only these are counted."""
    candidates = (job for job in open_jobs(state, indexes) if not (job.parent_runs and job.status == DEAD))
    jobs = {(job.namespace, job.id): job for job in candidates if wanted.accepts(job)}
    order_of = EndedRunsOf if wanted.is_by_activity else RunsOf
    orders = [(index, order_of(user)) for index in indexes for user in wanted.users(index.namespace)]
    newest = newest_of(orders, None if wanted.finished is None else wanted.finished + len(jobs))
    jobs |= {key: job for key in newest if (job := state.job(*key)) is not None}
    return (yield from with_statuses(state, indexes, jobs.values(), now))


def _matching(state: Snapshot, wanted: Wanted, indexes: Sequence[JobIndex], now: int) -> Steps[list[Listed]]:
    found: list[Job] = []
    for batch in batches(state.jobs(wanted.query.namespaces)):
        found += filter(wanted.accepts, batch)
        yield
    return (yield from with_statuses(state, indexes, [job for job in found if job.id == wanted.word] or found, now))


def _collected(state: Snapshot, wanted: Wanted, indexes: Sequence[JobIndex]) -> Steps[list[JobHistory]]:
    most = MAX_SEARCHED if wanted.is_filtered and wanted.finished is not None else wanted.finished
    is_lookup = bool(wanted.word) and most is not None  # a whole list reads the name of every job
    keys: list[tuple[str, str]] = []
    for batch in batches(newest_of([(index, COLLECTED) for index in indexes], None if wanted.word else most)):
        keys += [key for key in batch if not is_lookup or may_be_named(key[1], wanted.word)]
        yield
    keys = [key for key in keys if key[1] == wanted.word] or keys
    rows = yield from in_steps(keys[:most], lambda key: collected_job(state, *key))
    return [row for row in rows if row is not None and (wanted.before is None or row.job_index < wanted.before)]
