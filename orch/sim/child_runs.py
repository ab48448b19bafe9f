"""Runs that start runs in the simulator: a workload, and the invariants that it exercises.

The checks follow each job's direct parent, so that they cannot share a bug with the state store's index.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.model.command import Event
from orch.model.jobs.job import DEAD, Job
from orch.model.values import Json
from orch.sim.checkers import Violation
from orch.sim.gangs import Request

PREFIX: Final = "family-"
MAX_UNFINISHED: Final = 8


def family_requests(state: Snapshot, serial: int, rng: Random) -> list[Request]:
    """Requests to send at once, so that a run's stop races with the start of its children. `serial` must be new."""
    runs = [job for job in state.jobs("default") if job.id.startswith(PREFIX)]
    allocs = [alloc for run in runs for alloc in state.allocs_by_job("default", run.id) if not alloc.is_terminal]
    if not allocs:
        return [_register(f"{PREFIX}{serial}", rng, caller=None)]
    parent = rng.choice(allocs)
    caller = {"AllocID": parent.id, "ActsForOwner": True}
    requests = []
    is_crowded = sum(run.status != DEAD for run in runs) >= MAX_UNFINISHED
    for number in range(0 if is_crowded else 2):
        requests.append(_register(f"{PREFIX}{serial}-{number}", rng, caller=caller))
    if is_crowded or rng.random() < 0.4:
        stopped = rng.choice((parent, rng.choice(allocs)))
        stop = {"Namespace": "default", "JobID": stopped.job_id, "Purge": rng.random() < 0.3}
        requests.insert(rng.randrange(len(requests) + 1), ("job.deregister", stop))
    return requests


def _register(job_id: str, rng: Random, *, caller: Json | None) -> Request:
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "x", "seconds": rng.choice((5, 40))},
        "Resources": {"CPU": 20, "MemoryMB": 16},
    }
    groups = [{"Name": "g", "Tasks": [task], "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}]
    job = {"ID": job_id, "Type": "batch", "Orch": {"Run": {"Script": {}, "FetchesUpload": True}}, "TaskGroups": groups}
    return "job.register", {"Job": job, "JobID": job_id, "Namespace": "default", "Submitter": "owner", "Caller": caller}


def check_families(events: Iterable[Event], state: Snapshot) -> None:
    """A stopped run has no unfinished child, at any depth, and no version of a job has other parents."""
    for event in events:
        job = event.payload
        if not (isinstance(job, Job) and job.id.startswith(PREFIX)):
            continue
        before = event.previous
        if before is not None and before.parent_runs != job.parent_runs:
            raise Violation("parents are final", f"the parents of {job.id} have changed to {job.parent_runs}")
        if before is None and not event.deleted and job.parent_run and _is_stopped(state, job.parent_run):
            raise Violation("a stop reaches all children", f"{job.id} was started by a stopped run")
        was_unfinished = job.status != DEAD and not job.stop
        is_stop = was_unfinished if event.deleted else job.stop and before is not None and not before.stop
        if is_stop and (survivor := _unfinished_below(state, job.id)):
            raise Violation("a stop reaches all children", f"{survivor} has survived the stop of {job.id}")


def _is_stopped(state: Snapshot, job_id: str) -> bool:
    job = state.job("default", job_id)
    return job is None or job.stop


def _unfinished_below(state: Snapshot, parent_id: str) -> str:
    for job in state.jobs("default"):
        if job.parent_run != parent_id:
            continue
        if job.status != DEAD and not job.stop:
            return job.id
        if survivor := _unfinished_below(state, job.id):
            return survivor
    return ""
