"""Messages between the leader and the schedulers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from zlib import crc32

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.node import Node, NodePool
from orch.model.record import Record
from orch.model.runs.kinds import has_items
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation, SchedulerConfig
from orch.model.scheduling.waiting import QueueTerms
from orch.model.tenants.quota import QuotaStatus
from orch.model.tenants.security import NO_POLICY, NamespacePolicy
from orch.model.volumes.volume import CSIVolume, HostVolume, HostVolumeClaim

ANY_INDEX: Final = "[*]"


class SlotWindow(Record):
    """The slots of a group that no omitted allocation fills: the lowest indexes, and how many more lie beyond them.

    As the leader sends a window, the slots beyond are the last slots of the group.
    """

    indexes: tuple[int, ...]
    beyond: int
    ignored: int
    """How many of the allocations that are left out count as ignored in the plan's annotations."""
    running: int = 0
    """How many of the allocations that are left out are on nodes."""


class NodeScope(Record):
    """The nodes on which a system job is reconciled (`core/broker/system_scopes.py`).

    `omitted` counts each group's allocations on all other nodes, which need no change and are not in the bundle.
    """

    node_ids: tuple[str, ...] = ()
    omitted: Mapping[str, int] = {}


class WorkerLimit(Record, gc=False):
    """How many slots of a map or an array get a worker. A slot that has had a worker is refilled in any case."""

    slots: int = 0
    is_provisional: bool = False
    """Nothing is known of the calls yet. If these slots do not fit, the job waits for all of its slots."""
    is_finished: bool = False
    """All items have succeeded, so no slot is filled or refilled."""


class EvalBundle(Record):
    """An evaluation with everything that a scheduler needs about its job, at one state index.

    `token` identifies the delivery. `job` is the current version (None if purged). `versions` are the older versions
    that allocations run, or all older versions during an update. `allocs` includes those of earlier jobs with the same
    ID. `deployment` is the latest.
    In a job with `max_parallel`, most completed allocations have only their identity and status. With `windows`,
    the allocations that need no decision are left out, and `claim_holders` has those with a claim on a volume.
    """

    eval: Evaluation
    token: str = ""
    index: int = 0
    job: Job | None = None
    versions: tuple[Job, ...] = ()
    allocs: tuple[Allocation, ...] = ()
    deployment: Deployment | None = None
    host_volumes: tuple[HostVolume, ...] = ()
    host_volume_claims: tuple[HostVolumeClaim, ...] = ()
    csi_volumes: tuple[CSIVolume, ...] = ()
    quota: QuotaStatus | None = None
    borrowers: tuple[QuotaStatus, ...] = ()
    terms: QueueTerms = QueueTerms()
    policy: NamespacePolicy = NO_POLICY
    windows: Mapping[str, SlotWindow] = {}
    claim_holders: tuple[Allocation, ...] = ()
    scope: NodeScope | None = None
    pruned: tuple[int, ...] = ()
    """The numbers of the versions that have left the job's history."""
    workers: WorkerLimit | None = None


class JobFacts(Record, gc=False):
    """What schedulers need about other jobs: their priority, migration limits and `max_run_duration` by group.

    `volume_writes` holds (group, source) for the host volumes that the job writes to; a `per_alloc` source ends with
    `ANY_INDEX`. Built by `facts_of`.
    """

    namespace: str = ""
    id: str = ""
    version: int = 0
    type: str = ""
    priority: int = 0
    migrate_max_parallel: tuple[tuple[str, int], ...] = ()
    volume_writes: tuple[tuple[str, str], ...] = ()
    time_limits: tuple[tuple[str, int], ...] = ()
    min_run_duration: int = 0
    has_items: bool = False
    yields: bool = False
    is_endpoint: bool = False


class ViewDelta(Record):
    """The changes between two indexes, for the schedulers' views.

    `full` means that the delta replaces the whole view. Allocations omit task states and metrics. `checksum` is the sum
    of `mark` over all nodes and all allocations that are not client-terminal, at `index`; a view with a different sum
    has missed a change. 0 means that no checksum is sent.
    """

    from_index: int = 0
    index: int = 0
    full: bool = False
    nodes: tuple[Node, ...] = ()
    nodes_deleted: tuple[str, ...] = ()
    allocs: tuple[Allocation, ...] = ()
    allocs_deleted: tuple[str, ...] = ()
    """Also those that became client-terminal, which views do not keep."""
    jobs: tuple[JobFacts, ...] = ()
    pools: tuple[NodePool, ...] = ()
    config: SchedulerConfig | None = None
    checksum: int = 0
    jobs_deleted: tuple[tuple[str, str], ...] = ()
    """Namespace and ID of deleted jobs. A job is listed again whenever one of its allocations becomes terminal."""


def mark(record: Node | Allocation) -> int:
    """A record's contribution to a view's checksum; 0 for a record that is not stored yet.

    Only server-side changes to an allocation count, because schedulers do not receive client updates.
    """
    index = record.alloc_modify_index if isinstance(record, Allocation) else record.modify_index
    return crc32(record.id.encode()) * (2 * index + 1) if index else 0


def as_checksum(marks: int) -> int:
    """Truncate a sum of marks to the 64 bits that a message holds; the sum grows with the cluster's size and age."""
    return marks & (1 << 64) - 1


class NodeAllocs(Record):
    """One node's allocations with their jobs, at one index.

    `full` means that the list is complete: the node stops and removes any other allocation.
    """

    index: int = 0
    full: bool = False
    allocs: tuple[Allocation, ...] = ()
    jobs: tuple[Job, ...] = ()
    removed: tuple[str, ...] = ()


def facts_of(job: Job) -> JobFacts:
    """What schedulers need about another job. Each version with running allocations has its own facts."""
    options = job.orch
    return JobFacts(
        namespace=job.namespace,
        id=job.id,
        version=job.version,
        type=job.type,
        priority=job.priority,
        migrate_max_parallel=tuple(
            (group.name, group.migrate.max_parallel) for group in job.task_groups if group.migrate
        ),
        time_limits=tuple((group.name, group.max_run_duration) for group in job.task_groups if group.max_run_duration),
        min_run_duration=options.min_run_duration if options is not None else 0,
        yields=options is not None and options.yield_to_endpoints,
        is_endpoint=options is not None and options.endpoint is not None,
        has_items=has_items(job),
        volume_writes=tuple(
            (group.name, request.source_for(ANY_INDEX))
            for group in job.task_groups
            for request in group.volumes.values()
            if request.type == "host" and not request.read_only
        ),
    )
