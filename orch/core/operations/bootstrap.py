"""The records that every cluster starts with. A new leader writes those that the state lacks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from orch.core.operations.acl import with_hash
from orch.core.state.snapshot import Snapshot
from orch.model.command import (
    AutopilotConfigUpdate,
    ClusterMetadata,
    NamespaceUpsert,
    NodePoolUpsert,
    SchedulerConfigUpdate,
)
from orch.model.command_base import Command
from orch.model.jobs.history import AutopilotConfig
from orch.model.levels import Release, this_release
from orch.model.scheduling.evaluation import PreemptionConfig, SchedulerConfig
from orch.model.values import DEFAULT_NAMESPACE

FIRST_CONFIG: Final = SchedulerConfig(
    scheduler_algorithm="binpack", preemption_config=PreemptionConfig(system_scheduler_enabled=True)
)
"""The scheduler configuration of a new cluster."""


def bootstrap(
    snapshot: Snapshot, *, now: int, ids: Callable[[], str], release: Release | None = None
) -> Iterator[Command]:
    """Commands for the missing records. Built-in objects go through the log so that they have an index.

    A new cluster starts at the newest level of the leader's release. Any other cluster keeps its level here.
    """
    release = release or this_release("")
    level = snapshot.level if snapshot.cluster_id else release.newest
    if not snapshot.cluster_id or snapshot.namespace_usage(DEFAULT_NAMESPACE) is None:
        cluster_id = snapshot.cluster_id or ids()
        yield ClusterMetadata(cluster_id=cluster_id, create_time=now, accounting_start=now, level=level)
    if snapshot.scheduler_config() is None:
        yield SchedulerConfigUpdate(config=FIRST_CONFIG, cas=True)
    default = snapshot.namespace(DEFAULT_NAMESPACE)
    if default is not None and not default.hash:
        yield NamespaceUpsert(namespaces=(with_hash(default),))
    if pools := tuple(pool for pool in snapshot.node_pools() if not pool.create_index):
        yield NodePoolUpsert(node_pools=pools)
    if snapshot.autopilot_config() is None:
        yield AutopilotConfigUpdate(config=AutopilotConfig(), cas=True)
