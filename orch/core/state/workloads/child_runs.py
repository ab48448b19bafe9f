"""Which jobs a run has started.

A job stores all runs above it, and not only its parent. A run therefore still reads and stops its grandchildren after
their parent has finished and was garbage-collected.
"""

from __future__ import annotations

from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import JobHistory

MAX_DEPTH: Final = 256
"""Ends a program that starts itself without end. A chain of runs that each start their successor counts too."""


def is_below(job: Job | JobHistory, run: Job) -> bool:
    """Whether the run has started the job, at any depth. A child of a purged namesake is older than the run."""
    create_index = job.create_index if isinstance(job, Job) else job.job_index
    return job.namespace == run.namespace and run.id in job.parent_runs and create_index > run.create_index


def unfinished_below(state: Snapshot, run: Job) -> list[Job]:
    """The jobs that a stop of the run stops too, oldest first."""
    named = state.jobs_below(run.namespace, run.id)
    unfinished = [job for job in named if job.status != DEAD and not job.stop and is_below(job, run)]
    return sorted(unfinished, key=lambda job: (job.create_index, job.id))


def runs_above(state: Snapshot, job: Job) -> list[Job]:
    """Those of the job's parent runs that the state still has, outermost first."""
    found = (state.job(job.namespace, run_id) for run_id in job.parent_runs)
    return [run for run in found if run is not None and is_below(job, run)]
