"""Counts and orders of finished jobs, kept up to date, so that a list costs the same however many jobs have finished.

A job is *settled* once it is dead or gone, and its nodes have reported the end of all its allocations. Nothing about
such a job changes without a write, so the job is classified once. All other jobs are *open*, and are read each time.
"""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping
from heapq import merge, nlargest
from typing import Final, NamedTuple, final
from weakref import WeakKeyDictionary

from orch.core.job_state.allocs import health
from orch.core.job_state.condition import Condition
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_changes import ChangedJobs
from orch.core.state.workloads.job_history import collected_job
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.state import OF_OUTCOME, State
from orch.model.runs.kinds import has_result
from orch.model.values import MINUTE
from orch.server.api.summaries.jobs import forget_health, job_condition
from orch.server.api.summaries.workload import submit_time_of
from orch.server.server import Server

RECENT: Final = 10 * MINUTE
"""The orders of allocations have only those that had changed this recently when their job settled."""
INTENDED: Final = (
    Reason.SUCCESS, Reason.STOPPED, Reason.SUPERSEDED, Reason.DRAINED, Reason.PREEMPTED, Reason.DISPLACED, Reason.GANG,
)  # fmt: skip
"""The termination reasons that are no failure of the allocation."""
PAUSE_SECONDS: Final = 0.5
SLICE_SECONDS: Final = 0.002
IDLE_SECONDS: Final = 60.0

Position = tuple[int, str]
"""A time or a log index, and the ID of a job or an allocation."""

STARTED: Final = "started"
ENDED: Final = "ended"
FAILURES: Final = "failures"
"""Orders of the recent allocations of settled jobs, by time."""
COLLECTED: Final = "collected"
"""The order of the garbage-collected batch jobs that history has, by create index."""
ALLOCS: Final = "allocs"
EVALS: Final = "evals"


class Finished(NamedTuple):
    """Names the order of the settled jobs with one status, by submit time."""

    status: str
    is_child: bool


class CollectedAs(NamedTuple):
    """Names the part of the order `COLLECTED` with one status. `kind` tells the tuple from other orders' names."""

    status: str
    kind: str = COLLECTED


class EndedRunsOf(NamedTuple):
    """Names the order of one user's settled runs, by the log index of their end. `kind` is as for `CollectedAs`."""

    user: str
    kind: str = ENDED


class RunsOf(NamedTuple):
    """Names the order of the runs that one user has started directly, open or settled, by create index."""

    user: str


class Holding(NamedTuple):
    """Names the order of the settled jobs that have records of one status, by the create index of their newest.

    `table` is `ALLOCS`, whose status is an allocation's health, or `EVALS`.
    """

    table: str
    status: str


class _Entry(NamedTuple):
    """What one job adds to the index."""

    positions: tuple[tuple[Hashable, Position], ...] = ()
    status: str = ""
    healths: tuple[tuple[str, int], ...] = ()
    client_statuses: tuple[tuple[str, int], ...] = ()
    listed_healths: tuple[tuple[str, int], ...] = ()


def user_of(job: Job) -> str:
    """A team member's name, which outlasts the member's tokens, or else the accessor ID of the submitting token."""
    return job.owner or job.nomad_token_id


@final
class JobIndex:
    """The jobs of one namespace.

    Three counters have the allocations of the settled jobs: `healths` those that count towards their job's health,
    `client_statuses` and `listed_healths` all of them.
    """

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.open: dict[str, None] = {}
        self.healths = Counter[str]()
        self.client_statuses = Counter[str]()
        self.listed_healths = Counter[str]()
        self._orders: dict[Hashable, list[Position]] = {}
        self._entries: dict[str, _Entry] = {}

    def finished(self) -> Mapping[Finished, int]:
        """The number of settled jobs of each kind."""
        return {name: len(order) for name, order in self._orders.items() if isinstance(name, Finished)}

    def collected(self) -> Mapping[CollectedAs, int]:
        """The number of collected jobs of each status."""
        return {name: len(order) for name, order in self._orders.items() if isinstance(name, CollectedAs)}

    def holding(self, table: str, status: str) -> list[Holding]:
        """The orders of a table's records with this status; without a status, all orders of the table."""
        names = (name for name in self._orders if isinstance(name, Holding))
        return [name for name in names if name.table == table and status in ("", name.status)]

    def settled_status(self, job_id: str) -> str:
        """The status of a settled job's `Condition`; empty for any other job."""
        entry = self._entries.get(job_id)
        return entry.status if entry else ""

    def newest(self, name: Hashable, limit: int | None = None) -> list[Position]:
        """The end of an order, newest first."""
        order = self._orders.get(name, [])
        return order[::-1] if limit is None else order[: -limit - 1 : -1]

    def count(self, name: Hashable, after: int = -1) -> int:
        """The number of positions in an order that are later than `after`."""
        order = self._orders.get(name, [])
        return len(order) - bisect_left(order, (after + 1, ""))

    def update(self, state: Snapshot, changes: ChangedJobs, now: int) -> Steps[None]:
        """Classify the jobs that have changed. Several requests may do this side by side."""
        for job_id in tuple(changes.pending):
            if (change := changes.pending.get(job_id)) is None:
                continue
            is_open, entry = yield from self._classify(state, job_id, now)
            if job_id in changes.pending:  # or else another request has stored a newer entry
                self._put(job_id, entry, is_open=is_open)
                changes.acknowledge(job_id, change)
            yield

    def _classify(self, state: Snapshot, job_id: str, now: int) -> Steps[tuple[bool, _Entry]]:
        job = state.job(self.namespace, job_id)
        if job is None:
            forget_health(self.namespace, job_id)
        positions: list[tuple[Hashable, Position]] = []
        if job is not None and has_result(job) and not job.parent_runs:
            positions.append((RunsOf(user_of(job)), (job.create_index, job_id)))
        if job is not None and job.status != DEAD:
            return True, _Entry(tuple(positions))
        allocs = state.allocs_by_job(self.namespace, job_id)
        if not all(alloc.is_client_terminal for alloc in allocs):
            return True, _Entry(tuple(positions))
        newest: dict[Holding, int] = {}
        listed = Counter[str]()
        for batch in batches(allocs):
            positions += _recent_positions(batch, now)
            for alloc in batch:
                name = Holding(ALLOCS, health(alloc, now))
                newest[name] = max(newest.get(name, 0), alloc.create_index)
                listed[name.status] += 1
            yield
        for evaluation in state.evals_by_job(self.namespace, job_id):
            name = Holding(EVALS, evaluation.status)
            newest[name] = max(newest.get(name, 0), evaluation.create_index)
        positions += [(name, (create_index, job_id)) for name, create_index in newest.items()]
        status, healths = "", Counter[str]()
        if job is not None:
            of_job = yield from job_condition(state, job, now)
            status, healths = of_job.state, of_job.tally.counts
            kind = Finished(status, bool(job.parent_id or job.parent_runs))
            positions.append((kind, (submit_time_of(state, job), job_id)))
            if has_result(job):
                positions.append((EndedRunsOf(user_of(job)), (job.modify_index, job_id)))
        elif (row := collected_job(state, self.namespace, job_id)) and row.outcome and row.record:
            names = (COLLECTED, CollectedAs(OF_OUTCOME.get(row.outcome, State.UNKNOWN)))
            positions += [(name, (row.job_index, job_id)) for name in names if row.record.is_readable]
        client_statuses = Counter(alloc.client_status for alloc in allocs)
        counts = (tuple(counter.items()) for counter in (healths, client_statuses, listed))
        return False, _Entry(tuple(positions), status, *counts)

    def _put(self, job_id: str, entry: _Entry, *, is_open: bool) -> None:
        earlier = self._entries.pop(job_id, _Entry())
        for name, position in earlier.positions:
            order = self._orders[name]
            del order[bisect_left(order, position)]
            if not order:
                del self._orders[name]
        for name, position in entry.positions:
            insort(self._orders.setdefault(name, []), position)
        for counted, sign in ((earlier, -1), (entry, 1)):
            for status, count in counted.healths:
                self.healths[status] += sign * count
            for status, count in counted.client_statuses:
                self.client_statuses[status] += sign * count
            for status, count in counted.listed_healths:
                self.listed_healths[status] += sign * count
        if any(entry):
            self._entries[job_id] = entry
        if is_open:
            self.open[job_id] = None
        else:
            self.open.pop(job_id, None)


def has_failed(alloc: Allocation) -> bool:
    """Whether the allocation has terminated for a reason that nobody intended."""
    return reason_of(alloc) not in (None, *INTENDED)


def _recent_positions(allocs: Iterable[Allocation], now: int) -> Iterator[tuple[str, Position]]:
    for alloc in allocs:
        if alloc.modify_time > now - RECENT:
            yield STARTED, (alloc.create_time, alloc.id)
            yield ENDED, (alloc.modify_time, alloc.id)
            if has_failed(alloc):
                yield FAILURES, (alloc.modify_time, alloc.id)


_indexes: Final[WeakKeyDictionary[ChangedJobs, JobIndex]] = WeakKeyDictionary()
"""An index lasts as long as the state that it describes."""


def job_indexes(state: Snapshot, namespace: str | None, now: int) -> Steps[list[JobIndex]]:
    """The up-to-date index of one namespace, or of each namespace that the caller may read."""
    found = []
    for changes in state.changed_jobs():
        if namespace in (None, changes.namespace):
            if changes not in _indexes:
                _indexes[changes] = JobIndex(changes.namespace)
            found.append(_indexes[changes])
            yield from found[-1].update(state, changes, now)
    return found


def open_jobs(state: Snapshot, indexes: Iterable[JobIndex]) -> list[Job]:
    """The jobs that have not settled, oldest first."""
    found = (state.job(index.namespace, job_id) for index in indexes for job_id in index.open)
    return sorted((job for job in found if job is not None), key=lambda job: job.create_index)


def open_healths(state: Snapshot, indexes: Iterable[JobIndex], now: int) -> Steps[list[Condition]]:
    """The health of the jobs that have not settled."""
    found = []
    for job in open_jobs(state, indexes):
        found.append((yield from job_condition(state, job, now)))
        yield
    return found


def newest_of(orders: Iterable[tuple[JobIndex, Hashable]], limit: int | None) -> list[tuple[str, str]]:
    """The namespaces and IDs at the end of several orders together, newest first."""
    ends = [[(at, index.namespace, id) for at, id in index.newest(name, limit)] for index, name in orders]
    return [(namespace, id) for _, namespace, id in merge(*ends, reverse=True)][:limit]


def jobs_with_newest(indexes: Iterable[JobIndex], table: str, status: str, limit: int) -> list[tuple[str, str]]:
    """The namespaces and IDs of jobs that include the newest `limit` records of a table, with `status` if it is given.

    These are all open jobs and few settled jobs. Records with the same create index are included together.
    """
    jobs, orders = [], []
    for index in indexes:
        jobs += [(index.namespace, job_id) for job_id in index.open]
        orders += [(index, name) for name in index.holding(table, status)]
    ends = (create_index for index, name in orders for create_index, _ in index.newest(name, limit))
    oldest = min(nlargest(limit, ends), default=0)
    for index, name in orders:
        jobs += [(index.namespace, job_id) for _, job_id in index.newest(name, index.count(name, after=oldest - 1))]
    return list(dict.fromkeys(jobs))


async def keep_indexes(server: Server) -> None:
    """Classify jobs soon after they change, so that the first list after a burst does not wait for all of them."""
    while True:
        state, due = server.replica.store.lasting(), time.perf_counter() + SLICE_SECONDS
        for _ in job_indexes(state, None, time.time_ns()):
            if time.perf_counter() > due:
                await asyncio.sleep(0)
                due = time.perf_counter() + SLICE_SECONDS
        if server.state().index == state.index:
            await server.replica.changed(IDLE_SECONDS)
        await asyncio.sleep(PAUSE_SECONDS)
