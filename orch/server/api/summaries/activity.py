"""The counts and the recent failures that `orch overview` and `orch top` show."""

from __future__ import annotations

from collections import Counter
from heapq import nlargest
from typing import Final

from orch.core.broker.order import queue_reasons
from orch.core.job_state.allocs import crash_loop
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import PENDING, RUNNING, Allocation
from orch.model.allocs.causes import describe_end
from orch.model.allocs.termination import termination_of
from orch.model.jobs.job import DEAD, Job
from orch.model.runs.kinds import keeps_worker
from orch.model.values import MINUTE
from orch.server.api.routes.multiregion import away_jobs
from orch.server.api.summaries.job_index import ENDED, FAILURES, RECENT, STARTED, has_failed, job_indexes, newest_of

MAX_LISTED: Final = 10


def activity(
    state: Snapshot, now: int, *, listable: Snapshot | None = None, into: list[Job] | None = None
) -> Steps[dict[str, object]]:
    """Jobs and allocations by the API's statuses, the last minute, the newest failures and the busiest nodes.

    Jobs are counted in `listable`, if the caller may list more jobs than it may read.
    `into` gets the jobs whose kept worker runs. Only the leader knows which of these workers are idle.
    """
    indexes = yield from job_indexes(state, None, now)
    allocations = Counter[str]()
    last_minute = {name: sum(index.count(name, now - MINUTE) for index in indexes) for name in (STARTED, ENDED)}
    failed = newest_of([(index, FAILURES) for index in indexes], MAX_LISTED)
    failures = [(alloc, _failure(alloc, now)) for _, alloc_id in failed if (alloc := state.alloc(alloc_id))]
    for index in indexes:
        allocations.update(index.client_statuses)
    busiest = Counter[str]()
    for key in [(index.namespace, job_id) for index in indexes for job_id in index.open]:
        job = state.job(*key)
        for batch in batches(state.allocs_by_job(*key)):
            live = [alloc for alloc in batch if alloc.client_status in (PENDING, RUNNING)]
            allocations.update(alloc.client_status for alloc in batch)
            if into is not None and job is not None and keeps_worker(job) and _has_running(live):
                into.append(job)
            busiest.update(alloc.node_name for alloc in live)
            last_minute[STARTED] += sum(alloc.create_time > now - MINUTE for alloc in batch)
            last_minute[ENDED] += sum(
                alloc.modify_time > now - MINUTE and alloc.client_status not in (PENDING, RUNNING) for alloc in batch
            )
            failures += [(alloc, why) for alloc in batch if (why := _failure(alloc, now))]
            yield
    newest = nlargest(MAX_LISTED, (pair for pair in failures if pair[1]), key=lambda pair: pair[0].modify_time)
    return {
        "Jobs": (yield from _count_jobs(state if listable is None else listable, now)),
        "Allocations": +allocations,
        "LastMinute": last_minute,
        "Failures": [
            {"ID": alloc.id, "Name": alloc.name, "Node": alloc.node_name, "Time": alloc.modify_time, "Why": why}
            for alloc, why in newest
        ],
        "Busiest": busiest.most_common(MAX_LISTED),
        "Queued": (yield from _count_queued(state)),
    }


def _count_jobs(state: Snapshot, now: int) -> Steps[Counter[str]]:
    jobs = Counter(job.status for job in away_jobs(state, None))
    for index in (yield from job_indexes(state, None, now)):
        jobs[DEAD] += sum(index.finished().values())
        for job_ids in batches(tuple(index.open)):
            jobs.update(job.status for job_id in job_ids if (job := state.job(index.namespace, job_id)) is not None)
            yield
    return +jobs


def _has_running(allocs: list[Allocation]) -> bool:
    return any(alloc.client_status == RUNNING and not alloc.is_server_terminal for alloc in allocs)


def _count_queued(state: Snapshot) -> Steps[int]:
    """The rows that `/v1/queue` has for the caller."""
    count = 0
    for item in queue_reasons(Snapshot(state._tables, state.index)):
        if item is not None and state.job(item[0].namespace, item[0].id) is not None:
            count += 1
        yield
    return count


def _failure(alloc: Allocation, now: int) -> str:
    """Empty unless the allocation has recently failed or is in a crash loop."""
    if has_failed(alloc) and alloc.modify_time > now - RECENT and (how := termination_of(alloc)) is not None:
        return describe_end(alloc, how)
    return crash_loop(alloc, now) if alloc.client_status in (PENDING, RUNNING) else ""
