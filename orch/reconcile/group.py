"""One task group of a service or batch job, as input to the reconciler's steps."""

from __future__ import annotations

from collections.abc import Mapping

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, Job, TaskGroup
from orch.model.jobs.releases import JobRelease
from orch.model.nodes.node import Node
from orch.model.record import Record
from orch.model.scheduling.bundle import SlotWindow, WorkerLimit
from orch.model.scheduling.deployment import Deployment
from orch.reconcile.allocs import AllocSet
from orch.reconcile.view import NO_UPDATES_NEEDED, NeededUpdates, VersionKey, version_of


class GroupView(Record):
    """The input of the steps. `group` is None when the current job version no longer has the group.

    `deployment` is the job's active deployment (R-207). Allocations may run older job versions: `group_of` returns the
    task group of an allocation's version, whose policies apply to that allocation.
    """

    name: str
    group: TaskGroup | None
    job: Job | None
    allocs: AllocSet
    now: int
    seed: str
    updates: NeededUpdates = NO_UPDATES_NEEDED
    eval_id: str = ""
    eval_priority: int = 0
    wait_until: int = 0
    is_batch: bool = False
    deployment: Deployment | None = None
    versions: Mapping[VersionKey, Job] = {}
    tainted: Mapping[str, Node | None] = {}
    window: SlotWindow | None = None
    releases: tuple[JobRelease, ...] = ()
    is_unplaced: bool = False
    workers: WorkerLimit | None = None

    @property
    def job_id(self) -> str:
        """The job ID used in allocation names."""
        return self.job.id if self.job is not None else ""

    def job_of(self, alloc: Allocation) -> Job | None:
        """The job version that the allocation runs; the current job if that version is no longer known."""
        return version_of(alloc, self.job, self.versions)

    def group_of(self, alloc: Allocation) -> TaskGroup | None:
        """The allocation's task group, in the job version that the allocation runs."""
        job = self.job_of(alloc)
        return job.group(alloc.task_group) if job is not None else None

    def is_of_batch_job(self, alloc: Allocation) -> bool:
        """Whether the allocation's job version is a batch job (a purged ID may be reused with another type)."""
        job = self.job_of(alloc)
        return job is not None and job.type == BATCH
