"""The metrics that a server computes from its state store, its Raft replica and autopilot."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

from orch.common.protocols.status import GroupHealth
from orch.common.telemetry import Measure
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import held_under, quota_status, usage_now
from orch.core.state.workloads.job_history import pieces_to_upload, recent_losses
from orch.model.jobs.job import DEAD
from orch.server.api.metrics.formats import Series
from orch.server.api.metrics.jobs import Shown, blocked_measures, queue_measures, status_measures, summary_measures
from orch.server.consensus.replica import Replica
from orch.server.history.uploads import FAILING
from orch.server.leader.findings import CERTIFICATE, SERVER_KINDS, TOLERANCE
from orch.server.regions.service import Regions

__all__ = ["Measure", "autopilot_measures", "cluster_measures", "federation_measures", "server_measures"]

NODE_STATUSES: Final = ("initializing", "ready", "disconnected", "down")
THOUSANDTHS: Final = 1000
"""Quotas count devices in thousandths."""


def server_measures(replica: Replica, *, connections: int, shown: Shown = None) -> Iterator[Series | None]:
    """The series of every server, without the `host` label."""
    state, status = replica.store.lasting(), replica.core.status()
    jobs = Counter(job.status for job in state.jobs())
    values: dict[str, float] = {
        **{f"nomad.job_status.{name}": jobs[name] for name in ("pending", "running", DEAD)},
        "nomad.agent.http.connections": connections,
        "orch.leader_known": int(bool(replica.leader)),
        "orch.disk_full": int(bool(replica.writes_refused)),
        "raft.appliedIndex": status.applied,
        "raft.lastIndex": status.last,
        "state.snapshotIndex": state.index,
    }
    yield from (Measure(f"nomad.{name}", value, {}) for name, value in values.items())
    if FAILING not in replica.telemetry.gauges:  # the uploader has yet to finish a round
        yield Measure(FAILING, 0, {})
    yield from replica.telemetry.measures(time.monotonic())
    yield from summary_measures(state, shown)


def cluster_measures(state: Snapshot, now: int, shown: Shown = None) -> Iterator[Series | None]:
    """The series that describe the whole cluster. Only the leader exports them, so that sums are right.

    The state may change between two items. None marks the end of a step that may have been long.
    """
    nodes = Counter((node.node_pool, node.status) for node in state.nodes())
    for pool in sorted({pool for pool, _ in nodes}):
        for status in NODE_STATUSES:
            yield Measure("nomad.orch.nodes", nodes[pool, status], {"node_pool": pool, "status": status})
    yield from status_measures(state, now, shown)
    yield from queue_measures(state, now)
    yield from blocked_measures(state, shown)
    yield from _quotas(state)
    waiting = sum(bool(pieces_to_upload(state, row)) for row in state.unarchived_histories())
    yield Measure("nomad.orch.archive.pending_jobs", waiting, {})
    yield Measure("nomad.orch.history.lost_jobs", len(recent_losses(state, now)), {})
    for namespace in list(state.namespaces()):
        rate = usage_now(state, namespace.name, now).rate
        for name, value in (("cores", rate.cpu), ("memory", rate.memory), ("gpus", rate.gpu)):
            yield Measure(f"nomad.orch.namespace.{name}", value, {"namespace": namespace.name})


def _quotas(state: Snapshot) -> Iterator[Measure]:
    for quota in list(state.quotas()):
        if (status := quota_status(state, quota)) is None:
            continue
        held, labels = held_under(state, quota.name), {"quota_name": quota.name}
        yield Measure("nomad.quota.utilization.cpu", held.get("cpu", 0), labels)
        yield Measure("nomad.quota.utilization.memory_mb", held.get("memory", 0), labels)
        for resource, limit in status.limit.items():
            unit = THOUSANDTHS if resource.startswith("device ") else 1
            yield Measure("nomad.orch.quota.limit", limit / unit, {**labels, "resource": resource})
            yield Measure("nomad.orch.quota.used", status.used[resource] / unit, {**labels, "resource": resource})


def federation_measures(regions: Regions) -> Iterator[Measure]:
    """The other regions as this server sees them; nothing without federation."""
    if (lag := regions.duties.lag()) is not None:
        yield Measure("nomad.orch.federation.replication_lag", lag, {})
    for name, peer in regions.duties.peers.items():
        yield Measure("nomad.orch.federation.region_reachable", int(not peer.error), {"region": name})


def autopilot_measures(health: GroupHealth) -> Iterator[Measure]:
    """The health of the servers, as `/v1/operator/autopilot/health` reports it."""
    is_healthy = bool(health.servers) and all(one.is_healthy for one in health.servers)
    yield Measure("nomad.nomad.autopilot.healthy", int(is_healthy), {})
    yield Measure("nomad.nomad.autopilot.failure_tolerance", health.tolerance, {})
    for one in health.servers:
        yield Measure("nomad.orch.server.healthy", int(one.is_healthy), {"server": str(one.facts.id)})
    current = {(finding.kind, finding.server) for finding in health.findings}
    possible = [(kind, one.facts.id) for one in health.servers for kind in SERVER_KINDS]
    for kind, server in (*possible, (TOLERANCE, 0), (CERTIFICATE, 0)):
        labels = {"kind": kind, "server": str(server)} if server else {"kind": kind}
        yield Measure("nomad.orch.server.finding", int((kind, server) in current), labels)
