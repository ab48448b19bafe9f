"""The state as one token sees it, without the records that the token may not read.

Responses are built from this view, so no handler can reveal another namespace's objects in a list, a search or a read.
Each method that returns records is in one of the tables below, and a test fails if a method is missing.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from typing import Any, Final

from orch.core.acl.acl import ACL
from orch.core.acl.principals import Principal
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import is_below
from orch.core.state.workloads.progress import JobProgress
from orch.model.allocs.alloc import Allocation
from orch.model.command import Event
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.policies import ScalingPolicy
from orch.model.jobs.service import ServiceRegistration
from orch.model.nodes.node import Node, NodePool
from orch.model.run_data.segments import Layout, Segment
from orch.model.run_data.stored import Chunk, namespace_of
from orch.model.tenants.quota import QuotaSpec
from orch.model.tenants.security import Namespace, StoredVariable
from orch.model.volumes.volume import CSIPlugin, CSIVolume, HostVolume, HostVolumeClaim

ONE: Final = (
    "job", "dispatched_job", "job_version", "job_of", "latest_deployment", "eval", "alloc", "deployment", "service",
    "host_volume", "csi_volume", "csi_plugin", "namespace", "variable", "node_pool", "quota", "namespace_usage",
)  # fmt: skip
"""Methods that return one record, or None."""
MANY: Final = (
    "job_histories",
    "jobs", "jobs_by_parent", "job_versions", "kept_versions", "scaling_policies", "scaling_policies_by_job", "evals",
    "evals_by_job", "blocked_evals_by_job", "allocs", "allocs_by_job", "allocs_by_node", "allocs_by_eval",
    "allocs_by_deployment", "deployments", "deployments_by_job", "services", "services_by_name", "services_by_alloc",
    "services_by_node", "host_volumes", "host_volumes_by_node", "host_volume_claims", "csi_volumes", "csi_plugins",
    "namespaces", "variables", "node_pools", "nodes", "nodes_by_pool", "quotas", "daily_usage", "stopping_allocs",
    "data_records", "system_jobs", "present_allocs", "changed_allocs", "kept_histories", "unfinished_chunks",
    "data_segments", "restored_segments", "endpoints", "endpoint_tokens", "changed_jobs", "versions_published_by",
    "versions_made_from", "data_names", "lost_histories", "unarchived_histories", "results_until", "described_jobs",
    "jobs_below", "owned_runs",
)  # fmt: skip
"""Methods that return several records."""
OF_JOB: Final[Mapping[str, Any]] = {
    "job_summary": None, "job_submission": None, "periodic_launch": None, "scaling_events": None, "eval_count": 0,
    "live_eval_count": 0, "live_alloc_count": 0, "job_hold": None, "dependants": (), "slot_queue": (),
    "slot_queue_length": 0, "admitted_count": 0, "has_stopping_allocs": False, "job_progress": JobProgress(None, ()),
}  # fmt: skip
"""Methods about a job whose results do not show its namespace, each with its result for a hidden job."""
JOB_KEYS: Final = ("blocked_jobs", "reserving_jobs")
"""Methods that return the namespace and ID of several jobs."""

Shows = Callable[[ACL, Any], bool]

OTHERWISE: Final[Mapping[type, Shows]] = {
    ServiceRegistration: lambda acl, one: acl.allows_services(one.namespace),
    HostVolume: lambda acl, one: acl.allows(one.namespace, "host-volume-read"),
    HostVolumeClaim: lambda acl, one: acl.allows(one.namespace, "host-volume-read"),
    CSIVolume: lambda acl, one: acl.allows(one.namespace, "csi-list-volume", "csi-read-volume"),
    CSIPlugin: lambda acl, one: acl.allows_level("plugin", "list"),
    StoredVariable: lambda acl, one: acl.allows_variable(one.namespace, one.path, "list"),
    Namespace: lambda acl, one: acl.knows(one.name),
    NodePool: lambda acl, one: acl.allows_pool(one.name, "read"),
    Node: lambda acl, one: acl.allows_level("node", "read"),
}
"""Records with a permission of their own. All others need read access to the jobs of their namespace."""


EVENTS: Final[Mapping[str, Callable[[ACL, Event], bool]]] = {
    **dict.fromkeys(
        ("Job", "Evaluation", "Allocation", "Deployment"),
        lambda acl, event: acl.allows(event.namespace, "read-job"),
    ),
    "Service": lambda acl, event: acl.allows_services(event.namespace),
    "Node": lambda acl, event: acl.allows_level("node", "read"),
    "NodePool": lambda acl, event: acl.allows_pool(event.key, "read"),
    "HostVolume": lambda acl, event: acl.allows(event.namespace, "host-volume-read"),
    "CSIVolume": lambda acl, event: acl.allows(event.namespace, "csi-read-volume"),
    "CSIPlugin": lambda acl, event: acl.allows_level("plugin", "read"),
}
"""The permission for each event topic. All other topics require a management token."""


def hears(acl: ACL, event: Event) -> bool:
    """Whether a caller with these privileges may receive an event."""
    allows = EVENTS.get(event.topic)
    return acl.is_management or (allows is not None and allows(acl, event))


class VisibleState(Snapshot):
    """A snapshot with only the records that a caller with these privileges may see."""

    __slots__ = ("_acl", "_capabilities", "_spaces")

    def __init__(self, state: Snapshot, acl: ACL, capabilities: tuple[str, ...]) -> None:
        """Any one of `capabilities` makes a namespace's jobs and their related records visible."""
        super().__init__(state._tables, state.index)
        self._acl = acl
        self._capabilities = capabilities
        self._spaces: dict[str, bool] = {}

    def sees(self, namespace: str) -> bool:
        """Whether the namespace's jobs are visible."""
        result = self._spaces.get(namespace)
        if result is None:
            result = self._spaces[namespace] = self._acl.allows(namespace, *self._capabilities)
        return result

    def shows(self, record: Any) -> bool:
        """Whether a record is visible."""
        if isinstance(record, QuotaSpec):
            users = (namespace.name for namespace in self.namespaces_by_quota(record.name))
            return self._acl.allows_level("quota", "read") or any(map(self._acl.knows, users))
        special = OTHERWISE.get(type(record))
        if special is not None:
            return special(self._acl, record)
        if isinstance(record, ScalingPolicy):
            return self.sees(record.target.get("Namespace", ""))
        if isinstance(record, Chunk | Segment | Layout):
            return self.sees(namespace_of(record.space))
        namespace = getattr(record, "namespace", None)
        return namespace is not None and self.sees(namespace)

    def rows(self, table: str) -> Mapping[Any, Any]:
        """A whole table by its Nomad name."""
        return _VisibleRows(super().rows(table), self.shows)


class _RunsState(VisibleState):
    """What a run sees with its owner's rights: of all jobs, only itself and the jobs below it."""

    __slots__ = ("_run", "_whole")

    def __init__(self, state: Snapshot, acl: ACL, capabilities: tuple[str, ...], run: Job) -> None:
        super().__init__(state, acl, capabilities)
        self._run = run
        self._whole = state

    def shows(self, record: Any) -> bool:
        if not super().shows(record):
            return False
        if isinstance(record, QuotaSpec | Namespace | Node | NodePool | HostVolume | CSIVolume | CSIPlugin):
            return True
        if isinstance(record, Job | JobHistory):
            job: Job | JobHistory | None = record
        elif isinstance(record, Allocation):
            job = self._whole.job_of(record)
        else:
            job = self._whole.job(self._run.namespace, getattr(record, "job_id", ""))
        return job is not None and ((isinstance(job, Job) and job.id == self._run.id) or is_below(job, self._run))


def state_for(state: Snapshot, principal: Principal, capabilities: tuple[str, ...]) -> Snapshot:
    """The state as this caller sees it. `capabilities` as for `VisibleState`."""
    if principal.run is not None:
        return _RunsState(state, principal.acl, capabilities, principal.run)
    return state if principal.acl.is_management else VisibleState(state, principal.acl, capabilities)


class _VisibleRows(Mapping[Any, Any]):
    """A lookup checks one record. An iteration runs over a copy, which later writes leave as it is."""

    def __init__(self, rows: Mapping[Any, Any], shows: Callable[[Any], bool]) -> None:
        self._rows = rows
        self._shows = shows

    def __getitem__(self, key: Any) -> Any:
        record = self._rows[key]
        if not self._shows(record):
            raise KeyError(key)
        return record

    def _copy(self) -> dict[Any, Any]:
        return {key: record for key, record in self._rows.items() if self._shows(record)}

    def __iter__(self) -> Iterator[Any]:
        return iter(self._copy())

    def __len__(self) -> int:
        return len(self._copy())

    def items(self) -> ItemsView[Any, Any]:
        return self._copy().items()

    def values(self) -> ValuesView[Any]:
        return self._copy().values()


def _one(name: str) -> Callable[..., Any]:
    plain = getattr(Snapshot, name)

    def visible(self: VisibleState, *arguments: Any, **options: Any) -> Any:
        found = plain(self, *arguments, **options)
        return found if found is not None and self.shows(found) else None

    return visible


def _many(name: str) -> Callable[..., Any]:
    plain = getattr(Snapshot, name)

    def visible(self: VisibleState, *arguments: Any, **options: Any) -> Any:
        found = plain(self, *arguments, **options)
        shown = filter(self.shows, found)
        return tuple(shown) if isinstance(found, tuple) else shown

    return visible


def _of_job(name: str, hidden: Any) -> Callable[..., Any]:
    plain = getattr(Snapshot, name)

    def visible(self: VisibleState, namespace: str, *arguments: Any) -> Any:
        return plain(self, namespace, *arguments) if self.sees(namespace) else hidden

    return visible


def _job_keys(name: str) -> Callable[..., Any]:
    plain = getattr(Snapshot, name)

    def visible(self: VisibleState) -> Iterator[tuple[str, str]]:
        return (key for key in plain(self) if self.sees(key[0]))

    return visible


for _name in JOB_KEYS:
    setattr(VisibleState, _name, _job_keys(_name))
for _name in ONE:
    setattr(VisibleState, _name, _one(_name))
for _name in MANY:
    setattr(VisibleState, _name, _many(_name))
for _name, _hidden in OF_JOB.items():
    setattr(VisibleState, _name, _of_job(_name, _hidden))
