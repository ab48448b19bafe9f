"""Parents and children in the list of `orch ls`, and in a job's state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from orch.core.job_state.state import JobState
from orch.core.scheduling.explanation.parent_holds import deadlock
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import is_below, runs_above
from orch.model.jobs.job import DEAD, Job
from orch.server.api.http.auth import calling_task
from orch.server.api.http.query import Query
from orch.server.api.runs.selection import Selection, Wanted
from orch.server.api.summaries.job_lists import Listed, with_statuses
from orch.server.server import Server


def select_below(state: Snapshot, wanted: Wanted, run: Job, now: int) -> Steps[Selection]:
    """As `select`, for a run: its list has only the jobs below it."""
    jobs = [job for job in state.jobs_below(run.namespace, run.id) if is_below(job, run) and wanted.accepts(job)]
    jobs.sort(key=lambda job: -job.create_index)
    rows = yield from with_statuses(state, (), jobs, now)
    unfinished = [row for row in rows if row.job.status != DEAD][: wanted.unfinished]
    finished = [row for row in rows if row.job.status == DEAD][: wanted.finished]
    return Selection(unfinished, finished, Counter(row.status for row in rows), [], 0)


def missing_parents(state: Snapshot, listed: Sequence[Listed], now: int) -> Steps[list[Listed]]:
    """The runs above the listed jobs that are not listed themselves. Many children would crowd out their parent."""
    known = {(row.job.namespace, row.job.id) for row in listed}
    above = {(run.namespace, run.id): run for row in listed for run in runs_above(state, row.job)}
    return with_statuses(state, (), [run for key, run in above.items() if key not in known], now)


def deadlock_fields(server: Server, query: Query, job: Job, record: JobState) -> dict[str, object]:
    """Reads the whole state, because a run's view lacks the runs above that run."""
    if not (job.parent_runs and record.is_waiting and record.unplaced_eval_id):
        return {}
    state, caller = server.state(), calling_task(server, query)
    alloc = None if caller is None else state.alloc(caller.alloc_id)
    if alloc is None or alloc.namespace != job.namespace:
        return {}
    return {"Deadlock": deadlock(state, job, alloc.job_id)}
