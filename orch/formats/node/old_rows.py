"""Rows of the node database that earlier releases wrote."""

from __future__ import annotations

from collections.abc import Mapping

from orch.common.interfaces import TaskHandle
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job


def job_of(alloc: Allocation, jobs: Mapping[str, Job]) -> Job | None:
    """The job under its key of releases up to 0.2.0. That key has no create index, so the row may be a namesake."""
    job = jobs.get(f"{alloc.namespace}/{alloc.job_id}/{alloc.job_version}")
    return job if job is not None and alloc.job_create_index in (0, job.create_index) else None


def boot_id_in(handle: TaskHandle | None) -> str:
    """Releases up to 0.4.0 have a task's boot ID only in its handle, and only for a supervised task. Else empty."""
    return str(handle.state.get("boot_id", "")) if handle else ""
