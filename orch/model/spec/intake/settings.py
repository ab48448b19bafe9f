"""The cluster settings that job validation depends on."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from orch.model.jobs.service import Identity
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import NodePool
from orch.model.options.server import (
    JOB_DEFAULT_PRIORITY,
    JOB_MAX_COUNT,
    JOB_MAX_CRON_LENGTH,
    JOB_MAX_PLACEMENT_STEPS,
    JOB_MAX_PRIORITY,
)
from orch.model.scheduling.evaluation import SchedulerConfig
from orch.model.tenants.security import Namespace
from orch.model.values import ALL_NODE_POOLS, DEFAULT_NAMESPACE, DEFAULT_NODE_POOL, DEFAULT_REGION


def _default_namespaces() -> Mapping[str, Namespace]:
    return {DEFAULT_NAMESPACE: Namespace(name=DEFAULT_NAMESPACE)}


def _built_in_pools() -> Mapping[str, NodePool]:
    return {name: NodePool(name=name) for name in (DEFAULT_NODE_POOL, ALL_NODE_POOLS)}


class ServerSettings(Struct, frozen=True, kw_only=True):
    """The cluster state and configuration that determine whether a job is accepted.

    The identity fields are the default workload identities of tasks and services; None if no default is configured.
    """

    region: str = DEFAULT_REGION
    namespaces: Mapping[str, Namespace] = field(default_factory=_default_namespaces)
    node_pools: Mapping[str, NodePool] = field(default_factory=_built_in_pools)
    scheduler: SchedulerConfig | None = None
    job_max_priority: int = JOB_MAX_PRIORITY.default
    job_default_priority: int = JOB_DEFAULT_PRIORITY.default
    job_max_count: int = JOB_MAX_COUNT.default
    job_max_cron_length: int = JOB_MAX_CRON_LENGTH.default
    job_max_placement_steps: int = JOB_MAX_PLACEMENT_STEPS.default
    vault_clusters: frozenset[str] | None = frozenset()
    """The Vault clusters that jobs may name; None if only the nodes know which clusters exist."""
    consul_service_identity: Identity | None = None
    consul_task_identity: Identity | None = None
    vault_identity: Identity | None = None
    level: int = FORMAT_VERSION
    """The cluster's feature level."""
    is_known: bool = True
    """Whether the settings come from a real cluster. If not, everything that a job names is assumed to exist."""

    def __hash__(self) -> int:
        return hash(self.region)  # equal settings have equal regions, and the maps are not hashable

    def count_problem(self, total: int) -> str:
        """Why a job may not have this many allocations; empty if it may."""
        if total <= self.job_max_count:
            return ""
        return f"the job's groups have {total} allocations together, but job_max_count is {self.job_max_count}"

    def allows_memory_oversubscription(self, pool: str) -> bool:
        """Whether `memory_max` has an effect in this node pool; the pool's own setting wins."""
        found = self.node_pools.get(pool)
        own = found.scheduler_configuration if found is not None else None
        if own is not None and own.memory_oversubscription_enabled is not None:
            return own.memory_oversubscription_enabled
        return self.scheduler is not None and self.scheduler.memory_oversubscription_enabled


ANY_CLUSTER: Final = ServerSettings(is_known=False)
"""For validating a file without a cluster."""
