"""The metrics that have series for each job. With a long queue they are nearly all of a scrape.

The state may change between two items of these iterators. None marks the end of a step that may have been long.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator
from heapq import nsmallest
from operator import attrgetter
from typing import Final, TypeAlias

from orch.common.telemetry import Labels, Measure
from orch.core.broker.demand import gpus_of, missing_count
from orch.core.broker.order import queue_reasons
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import shown_outcome
from orch.model.jobs.job import DEAD, PENDING, Job
from orch.model.jobs.state import OF_OUTCOME
from orch.model.values import SECOND
from orch.server.api.metrics.formats import Gauges, Series
from orch.server.api.summaries.health import DEGRADED, health_of, may_be_degraded

SUMMARY: Final = ("queued", "complete", "failed", "running", "starting", "lost", "unknown")
_SUMMARY_NAMES: Final = tuple(f"nomad.nomad.job_summary.{name}" for name in SUMMARY)
_BLOCKED: Final = ("nomad.nomad.blocked_evals.cpu", "nomad.nomad.blocked_evals.memory")
_BLOCKED_JOB: Final = ("nomad.nomad.blocked_evals.job.cpu", "nomad.nomad.blocked_evals.job.memory")
_summary_values: Final = attrgetter(*SUMMARY)

Shown: TypeAlias = Container[tuple[str, str]] | None
"""The jobs that have series of their own; None: all. The other jobs are summed by namespace."""


def shown_jobs(jobs: Iterable[Job], limit: int | None) -> Shown:
    """Running jobs, then pending jobs, both oldest first; then the newest dead jobs. Every server chooses alike."""
    if limit is None:
        return None
    return {(job.namespace, job.id) for job in nsmallest(limit, jobs, key=_rank)}


def _rank(job: Job) -> tuple[int, int, str]:
    if job.status == DEAD:
        return 2, -job.create_index, job.id
    return int(job.status == PENDING), job.create_index, job.id


def _labels(job: Job) -> dict[str, str]:
    """For a child such as `backup/periodic-17`: `parent_id` is `backup`, and `periodic_id` is `17`."""
    labels = {"job": job.id, "namespace": job.namespace}
    if job.parent_id:
        kind, _, suffix = job.id.removeprefix(f"{job.parent_id}/").partition("-")
        if kind in ("periodic", "dispatch"):
            labels |= {"parent_id": job.parent_id, f"{kind}_id": suffix}
    return labels


def _measures(sums: Counter[tuple[str, Labels]]) -> Iterator[Measure]:
    return (Measure(name, value, dict(labels)) for (name, labels), value in sums.items())


def summary_measures(state: Snapshot, shown: Shown) -> Iterator[Series | None]:
    """The allocations of each task group by status."""
    others: Counter[tuple[str, tuple[int, ...]]] = Counter()
    for job in list(state.jobs()):
        yield None
        key = job.namespace, job.id
        summary = state.job_summary(*key)
        for group, counts in summary.summary.items() if summary else ():
            if shown is not None and key not in shown:
                others[job.namespace, _summary_values(counts)] += 1
                continue
            labels = _labels(job)
            labels["task_group"] = group
            yield Gauges(_SUMMARY_NAMES, _summary_values(counts), labels)
    sums: Counter[tuple[str, Labels]] = Counter()
    for (namespace, values), groups in others.items():
        for name, value in zip(_SUMMARY_NAMES, values, strict=True):
            sums[name, (("namespace", namespace),)] += groups * value
    yield from _measures(sums)


def status_measures(state: Snapshot, now: int, shown: Shown) -> Iterator[Series | None]:
    """The outcome of each finished job, and whether each other job is degraded."""
    sums: Counter[tuple[str, Labels]] = Counter()
    for key in list(state.rows("jobs")):
        yield None
        if (job := state.job(*key)) is None:
            continue
        details: Labels = ()
        if job.status == DEAD:
            if (outcome := shown_outcome(state, job)).reason is None:
                continue
            name, value = "nomad.orch.job.outcome", 1
            details = (("state", OF_OUTCOME[outcome.status]), ("outcome", outcome.status), ("reason", outcome.reason))
        elif job.is_template:
            continue
        else:
            name, value = "nomad.orch.job.degraded", 0
            if may_be_degraded(state, job):
                value = int((yield from health_of(state, job, now)).status == DEGRADED)
        if shown is None or key in shown:
            labels = _labels(job)
            labels.update(details)
            yield Gauges((name,), (value,), labels)
        else:
            sums[name, (("namespace", job.namespace), *details)] += value
    yield from _measures(sums)


def queue_measures(state: Snapshot, now: int) -> Iterator[Series | None]:
    """The waiting jobs by namespace and reason."""
    groups: dict[tuple[str, str], dict[str, float]] = defaultdict(lambda: defaultdict(int))
    for queued in queue_reasons(state):
        yield None
        if queued is None:
            continue
        job, evaluation, reason, since = queued
        values = groups[job.namespace, reason]
        values["jobs"] += 1
        for group in job.task_groups:
            count = missing_count(job, group, evaluation)
            values["allocations"] += count
            values["gpus"] += count * sum(map(gpus_of, group.tasks))
        values["longest_wait"] = max(values["longest_wait"], (now - since) / SECOND)
    for (namespace, reason), values in groups.items():
        for name, value in values.items():
            yield Measure(f"nomad.orch.queue.{name}", value, {"namespace": namespace, "reason": reason})


def blocked_measures(state: Snapshot, shown: Shown) -> Iterator[Series | None]:
    """The CPU and memory that blocked evaluations lack: by job, and by the kind of node that was exhausted."""
    places: dict[tuple[str, str, str], list[int]] = defaultdict(lambda: [0, 0])
    others: dict[str, list[int]] = defaultdict(lambda: [0, 0])
    for key in tuple(state.blocked_jobs()):
        yield None
        failures = [failure for one in state.blocked_evals_by_job(*key) for failure in one.failed_tg_allocs.values()]
        if not failures:
            continue
        is_shown = shown is None or key in shown
        of_job = [0, 0] if is_shown else others[key[0]]
        for failure in failures:
            totals = [of_job]
            for datacenter in failure.nodes_available:
                for node_class in failure.class_exhausted or ("",):
                    totals.append(places[datacenter, node_class, failure.node_pool])
            for task in failure.resources_exhausted.values():
                for total in totals:
                    total[0] += task.get("CPU", 0)
                    total[1] += task.get("MemoryMB", 0)
        if is_shown:
            yield Gauges(_BLOCKED_JOB, tuple(of_job), {"namespace": key[0], "job": key[1]})
    for namespace, total in others.items():
        yield Gauges(_BLOCKED_JOB, tuple(total), {"namespace": namespace})
    for (datacenter, node_class, pool), total in places.items():
        labels = {"datacenter": datacenter, "node_class": node_class, "node_pool": pool}
        yield Gauges(_BLOCKED, tuple(total), labels)
