"""The generations of garbage-collected jobs whose ID a later job has taken. They stay until their own date."""

from __future__ import annotations

from operator import attrgetter

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import is_below
from orch.model.run_data.stored import Generation, JobKey
from orch.server.api.http.query import Query


def earlier_generations(state: Snapshot, job: JobKey, query: Query) -> list[Generation]:
    """Of the earlier jobs that the caller may read, newest first."""
    rows = sorted(state.job_histories(*job), key=attrgetter("job_index"), reverse=True)
    present = stored.owner_of(state, job)[2] or max((row.job_index for row in rows if not row.is_purged), default=0)
    run = query.principal.run
    generations = []
    for row in rows:
        if row.job_index < present and (run is None or is_below(row, run)):
            generations += [*stored.remains(state, row.key), *stored.generations(state, row.key)]
    return generations
