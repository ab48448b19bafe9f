"""The reconcilers' input: an immutable view of one job and its nodes."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeAlias

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.releases import JobRelease
from orch.model.jobs.resources import AllocatedResources
from orch.model.nodes.node import DISCONNECTED, DOWN, Node
from orch.model.record import Record
from orch.model.scheduling.bundle import SlotWindow, WorkerLimit
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation

VersionKey: TypeAlias = tuple[int, int]
"""A job's (version, create_index): versions restart at 0 when a purged job is registered again."""


class NeededUpdates(Record):
    """How allocations get to the current job version, by ID; an allocation in neither field needs no update.

    The scheduler finds this before the pass, because an update in place must still fit on the allocation's node.
    """

    in_place: Mapping[str, AllocatedResources | None] = {}
    """The resources that each allocation has after its update."""
    destructive: frozenset[str] = frozenset()


NO_UPDATES_NEEDED: Final = NeededUpdates()


class ClusterReconcileInput(Record):
    """The input of `reconcile_cluster`: one service or batch job.

    `job` is None if the job was purged; `job_id` and `namespace` still identify it. `is_batch` selects the scheduler.
    `deployment` is the job's latest deployment, in any status (None for batch jobs). `versions` holds the job versions
    that allocations run; the current job is used for a missing version. `tainted`, built by `tainted_nodes`, holds
    exactly the nodes that are draining, down, disconnected or deregistered (None).
    """

    eval: Evaluation
    job: Job | None
    job_id: str
    namespace: str
    now: int
    seed: str
    """The IDs of new records are derived from it (`new_id`)."""
    updates: NeededUpdates = NO_UPDATES_NEEDED
    """Covers at least the allocations that `candidates.update_candidates` names."""
    is_batch: bool = False
    deployment: Deployment | None = None
    allocs: tuple[Allocation, ...] = ()
    versions: Mapping[VersionKey, Job] = {}
    tainted: Mapping[str, Node | None] = {}
    windows: Mapping[str, SlotWindow] = {}
    """By group, if `allocs` lacks the settled allocations: the slots to fill."""
    releases: tuple[JobRelease, ...] = ()
    """The job's releases, newest first. If omitted, each of `versions` is a release of its own."""
    unplaced: frozenset[str] = frozenset()
    """The groups whose new release has found no node, although the release's lower count had freed capacity."""
    workers: WorkerLimit | None = None
    """Of a map or an array, whose count is only an upper limit."""

    @property
    def wait_until(self) -> int:
        """The time for which the evaluation was delayed; 0 without a delay."""
        return self.eval.wait_until


class NodeReconcileInput(Record):
    """The input of `reconcile_nodes`: one system or sysbatch job.

    `ready` holds the nodes that may run the job (pool and datacenter match), `not_ready` the IDs of the pool's nodes
    that accept no new allocations. `allocs` includes terminal allocations. `deployment` is None for sysbatch jobs.
    """

    job: Job
    now: int
    seed: str
    wait_until: int = 0
    """The time for which the evaluation was delayed; 0 without a delay."""
    ready: tuple[Node, ...] = ()
    not_ready: frozenset[str] = frozenset()
    tainted: Mapping[str, Node | None] = {}
    deployment: Deployment | None = None
    allocs: tuple[Allocation, ...] = ()
    versions: Mapping[VersionKey, Job] = {}
    releases: tuple[JobRelease, ...] = ()
    excluded: frozenset[str] = frozenset()
    """The IDs of the allocations whose node is ready, but no longer meets the constraints of their version (R-325)."""


def tainted_nodes(allocs: Iterable[Allocation], node: Callable[[str], Node | None]) -> dict[str, Node | None]:
    """The nodes of these allocations that are gone (None), down, disconnected or draining (R-202)."""
    found = {node_id: node(node_id) for node_id in {alloc.node_id for alloc in allocs}}
    return {
        node_id: seen
        for node_id, seen in sorted(found.items())
        if seen is None or seen.status in (DOWN, DISCONNECTED) or seen.drain_strategy is not None
    }


def version_of(alloc: Allocation, job: Job | None, versions: Mapping[VersionKey, Job]) -> Job | None:
    """The job version that the allocation runs; the current job if that version is no longer known."""
    return versions.get((alloc.job_version, alloc.job_create_index), job)


def is_outdated(alloc: Allocation, job: Job, versions: Mapping[VersionKey, Job]) -> bool:
    """Whether the job has changed since the allocation's version. An unknown version counts as outdated."""
    key = (alloc.job_version, alloc.job_create_index)
    if key in versions:
        return versions[key].job_modify_index != job.job_modify_index
    return key != (job.version, job.create_index)


def versions_by_key(jobs: Iterable[Job]) -> dict[VersionKey, Job]:
    """Job versions keyed as the reconcilers' inputs expect."""
    return {(job.version, job.create_index): job for job in jobs}


def new_id(seed: str, purpose: str) -> str:
    """The UUID of a new record for a named purpose. `seed` must differ for every attempt at an evaluation."""
    digest = hashlib.blake2b(purpose.encode(), key=seed.encode()[:64], digest_size=16).hexdigest()
    return "-".join((digest[:8], digest[8:12], digest[12:16], digest[16:20], digest[20:]))
