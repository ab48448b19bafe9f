"""The metrics that a server computes from its state store, its Raft replica and autopilot."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Final

from orch.actors.consensus.replica import Replica
from orch.actors.history.uploads import FAILING
from orch.actors.leadership.findings import SERVER_KINDS, TOLERANCE
from orch.actors.regions.service import Regions
from orch.actors.status import GroupHealth
from orch.actors.telemetry import Labels, Measure
from orch.api.summaries.health import DEGRADED, health_of
from orch.broker.demand import demand_of
from orch.broker.order import queue_in_steps
from orch.model.job import DEAD, Job
from orch.model.values import SECOND
from orch.state.job_history import histories, pieces_to_upload, recent_losses
from orch.state.outcome import job_outcome
from orch.state.quotas import held_under, quota_status, usage_now
from orch.state.snapshot import Snapshot

__all__ = ["Measure", "autopilot_measures", "cluster_measures", "federation_measures", "server_measures"]

SUMMARY: Final = ("queued", "complete", "failed", "running", "starting", "lost", "unknown")
NODE_STATUSES: Final = ("initializing", "ready", "disconnected", "down")
THOUSANDTHS: Final = 1000
"""Quotas count devices in thousandths."""


def server_measures(replica: Replica, *, connections: int) -> Iterator[Measure]:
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
    for job in list(state.jobs()):  # the caller may serve other requests between two series
        summary = state.job_summary(job.namespace, job.id)
        for group, counts in (summary.summary if summary else {}).items():
            labels = {"job": job.id, "namespace": job.namespace, "task_group": group, **_parent_labels(job)}
            for name in SUMMARY:
                yield Measure(f"nomad.nomad.job_summary.{name}", getattr(counts, name), labels)


def _parent_labels(job: Job) -> dict[str, str]:
    """For a child such as `backup/periodic-17`: `parent_id` is `backup`, and `periodic_id` is `17`."""
    kind, _, suffix = job.id.removeprefix(f"{job.parent_id}/").partition("-")
    is_child = job.parent_id and kind in ("periodic", "dispatch")
    return {"parent_id": job.parent_id, f"{kind}_id": suffix} if is_child else {}


def cluster_measures(state: Snapshot, now: int) -> Iterator[Measure | None]:
    """The series that describe the whole cluster. Only the leader exports them, so that sums are right.

    The state may change between two items. None marks the end of a step that may have been long.
    """
    nodes = Counter((node.node_pool, node.status) for node in state.nodes())
    for pool in sorted({pool for pool, _ in nodes}):
        for status in NODE_STATUSES:
            yield Measure("nomad.orch.nodes", nodes[pool, status], {"node_pool": pool, "status": status})
    for key in list(state.rows("jobs")):
        yield None
        if (job := state.job(*key)) is not None:
            yield from _outcome_or_health(state, job, now)
    yield from _queue(state, now)
    yield from _blocked_resources(state)
    yield from _quotas(state)
    waiting = sum(bool(pieces_to_upload(state, row)) for row in histories(state).values() if row.awaits_archive)
    yield Measure("nomad.orch.archive.pending_jobs", waiting, {})
    yield Measure("nomad.orch.history.lost_jobs", len(recent_losses(state, now)), {})
    for namespace in list(state.namespaces()):
        rate = usage_now(state, namespace.name, now).rate
        for name, value in (("cores", rate.cpu), ("memory", rate.memory), ("gpus", rate.gpu)):
            yield Measure(f"nomad.orch.namespace.{name}", value, {"namespace": namespace.name})


def _outcome_or_health(state: Snapshot, job: Job, now: int) -> Iterator[Measure | None]:
    labels = {"job": job.id, "namespace": job.namespace, **_parent_labels(job)}
    if job.status == DEAD:
        if (outcome := job_outcome(state, job)).reason is not None:
            yield Measure("nomad.orch.job.outcome", 1, {**labels, "outcome": outcome.status, "reason": outcome.reason})
    elif not job.is_template:
        health = yield from health_of(state, job, now)
        yield Measure("nomad.orch.job.degraded", int(health.status == DEGRADED), labels)


def _queue(state: Snapshot, now: int) -> Iterator[Measure | None]:
    """The waiting jobs by namespace and reason."""
    groups: dict[tuple[str, str], dict[str, float]] = defaultdict(lambda: defaultdict(int))
    for one in (yield from queue_in_steps(state, now=now)):
        demand, values = demand_of(one.job, one.evaluation), groups[one.job.namespace, one.reason]
        values["jobs"] += 1
        values["allocations"] += demand.allocations
        values["gpus"] += demand.gpus
        values["longest_wait"] = max(values["longest_wait"], (now - one.since) / SECOND)
        yield None
    for (namespace, reason), values in groups.items():
        for name, value in values.items():
            yield Measure(f"nomad.orch.queue.{name}", value, {"namespace": namespace, "reason": reason})


def _blocked_resources(state: Snapshot) -> Iterator[Measure | None]:
    """The CPU and memory that blocked evaluations lack: by job, and by the kind of node that was exhausted."""
    totals: Counter[tuple[str, Labels]] = Counter()
    for evaluation in (one for key in tuple(state.blocked_jobs()) for one in state.blocked_evals_by_job(*key)):
        yield None
        job = (("namespace", evaluation.namespace), ("job", evaluation.job_id))
        for failure in evaluation.failed_tg_allocs.values():
            places = [
                (("datacenter", datacenter), ("node_class", node_class), ("node_pool", failure.node_pool))
                for datacenter in failure.nodes_available
                for node_class in failure.class_exhausted or ("",)
            ]
            for resource, key in (("cpu", "CPU"), ("memory", "MemoryMB")):
                amount = sum(task.get(key, 0) for task in failure.resources_exhausted.values())
                totals[f"job.{resource}", job] += amount
                for place in places:
                    totals[resource, place] += amount
    for (name, labels), amount in totals.items():
        yield Measure(f"nomad.nomad.blocked_evals.{name}", amount, dict(labels))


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
    for kind, server in (*possible, (TOLERANCE, 0)):
        labels = {"kind": kind, "server": str(server)} if server else {"kind": kind}
        yield Measure("nomad.orch.server.finding", int((kind, server) in current), labels)
