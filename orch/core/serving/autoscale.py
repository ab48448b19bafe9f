"""Chooses each endpoint's replica count from the load that the ingresses report.

An endpoint grows at once to the count that its recent concurrency needs. It shrinks to the highest count that was
needed within its `idle_timeout`, and only by time that the reports of all ingresses cover. A replica that has stopped
responding is no capacity, so the endpoint gets a substitute. A sick replica still holds its GPU, so even then
the count stays within the endpoint's range.

For example, with a `concurrency` of 10, two ingresses with 15 and 10 open requests need three replicas. If the load
then falls to 5 requests, the count stays at three for `idle_timeout`, and then falls to one.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from orch.core.serving.yielding import live_replicas
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import is_healthy, lacks_health
from orch.model.jobs.job import Job
from orch.model.jobs.options import Endpoint
from orch.model.jobs.releases import releases_of
from orch.model.scheduling.evaluation import PENDING
from orch.model.serving.endpoint_load import LoadReport
from orch.model.values import SECOND

WINDOW: Final = 10 * SECOND
"""The time over which concurrency is averaged, so that a short burst starts no replica."""
TOLERANCE: Final = 0.1
"""The part of one request that is ignored, or a load of exactly `concurrency` could add a replica by rounding."""
SICK_AFTER: Final = 5 * SECOND
"""How long a replica must be sick before it gets a substitute.

A healthy replica is also missing from a report while an ingress restarts, or has yet to get the replica's route.
"""


class Replicas(NamedTuple):
    """An endpoint's replicas, as far as they matter for its count."""

    wanted: int
    """The job's present count."""
    healthy: int = 0
    """The replicas that take requests."""
    is_starting: bool = False
    """A placed replica may yet become ready, so a scale-down might stop the wrong replica."""
    is_unproven: bool = False
    """A new release has not yet proved healthy, and needs a replica for that even without requests."""
    sick: int = 0
    """The replicas that were healthy once, but take no ingress's requests now."""


def replicas_of(state: Snapshot, job: Job, ready: int | None, known_healthy: Collection[str] = ()) -> Replicas:
    """Count an endpoint's replicas. `ready` is what the ingresses see now, and None if no ingress reports.

    The state has only each replica's first health result, so only the ingresses know of a replica that fell sick.
    A scaling even clears that result, so `known_healthy` has the IDs of the replicas that were seen healthy before.
    """
    wanted = 0 if job.stop else job.task_groups[0].count
    live = live_replicas(state, job)
    routed = [alloc for alloc in live if not alloc.is_canary]
    if ready is None:
        healthy = sum(map(is_healthy, live))
        sick = 0
    else:
        healthy = min(ready, len(live))
        once_healthy = sum(is_healthy(alloc) or alloc.id in known_healthy for alloc in routed)
        sick = max(once_healthy - healthy, 0)
    only_some_are_ready = 0 < healthy < len(routed)  # a scale-down might then stop the ready replicas
    return Replicas(
        wanted=wanted,
        healthy=healthy,
        is_starting=only_some_are_ready or any(map(lacks_health, live)),
        is_unproven=_is_unproven(state, job, wanted),
        sick=sick,
    )


def _is_unproven(state: Snapshot, job: Job, wanted: int) -> bool:
    """Whether the endpoint's current release has yet to prove healthy in a deployment."""
    key = job.namespace, job.id
    deployment = state.latest_deployment(*key) if wanted else None
    is_rolling_out = deployment is not None and deployment.is_active
    if not is_rolling_out:
        if state.job_hold(*key) is not None:  # as for a dependency; the job has yet to get its deployment
            return True
        if not wanted or not _awaits_scheduler(state, job):
            return False
    release = releases_of(job, state.job_versions(*key))[0]
    if release.is_stable:  # waking a sleeping endpoint makes an evaluation and a deployment too
        return False
    has_deployment = deployment is not None and release.includes(deployment.job_version, deployment.job_create_index)
    return is_rolling_out or not has_deployment


def _awaits_scheduler(state: Snapshot, job: Job) -> bool:
    """Whether an evaluation of the job is due. A release has no deployment until a scheduler takes its evaluation."""
    key = job.namespace, job.id
    if not state.live_eval_count(*key):  # asked every second, so the finished evaluations are not read
        return False
    return any(evaluation.status == PENDING and not evaluation.wait_until for evaluation in state.evals_by_job(*key))


class _Sample(NamedTuple):
    """One endpoint's load in one report."""

    time: int
    """When the report arrived."""
    seconds: float
    """The time that the report covers."""
    busy_seconds: float
    """The sum of the times for which requests were open or waiting."""


@dataclass
class _Demand:
    """One endpoint's recent load, and the counts that its load has needed."""

    samples: dict[int, deque[_Sample]] = field(default_factory=dict)
    """The samples of the last `WINDOW`, by the server whose ingress has reported them."""
    needed_at: dict[int, int] = field(default_factory=dict)
    """The last time at which each count was needed."""
    previous: Replicas = field(default_factory=lambda: Replicas(0))
    """The replicas at the last decision."""
    sick_since: list[int] = field(default_factory=list)
    """Since when at least one replica has been sick, at least two, and so on."""

    def lasting_sick(self, sick: int, now: int) -> int:
        """Note how many replicas are sick, and return how many have been so for `SICK_AFTER`."""
        still_sick = self.sick_since[:sick]
        newly_sick = [now] * (sick - len(still_sick))
        self.sick_since = still_sick + newly_sick
        return sum(now - since >= SICK_AFTER for since in self.sick_since)

    def concurrency(self, window: int, now: int) -> float | None:
        """The average number of requests in progress during the window, at all ingresses; None without any request."""
        averages = []
        for samples in self.samples.values():
            recent = [sample for sample in samples if sample.time > now - window]
            if recent:
                busy_seconds = sum(sample.busy_seconds for sample in recent)
                reported_seconds = sum(sample.seconds for sample in recent)
                # A report without requests leaves no sample, so the rest of the window counts as idle.
                averages.append(busy_seconds / max(reported_seconds, window / SECOND))
        return sum(averages) if averages else None


@final
class Autoscaler:
    """Chooses the counts of all endpoints (stateful). `now` is monotonic.

    Every server follows all reports, so a new leader continues where the old leader was.
    """

    def __init__(self) -> None:
        self._demands: dict[str, _Demand] = {}
        """By the endpoint's path."""
        self._numbers: dict[int, int] = {}
        """The sequence number of each server's last report."""
        self._heard_at: dict[int, int] = {}
        self._gap_at = 0
        """When a report last showed that an earlier report is missing."""

    def hear(self, report: LoadReport, *, now: int) -> None:
        """Record the load in one ingress's report."""
        if self._numbers.get(report.server) != report.number - 1:
            self._gap_at = now
        self._numbers[report.server] = report.number
        self._heard_at[report.server] = now
        for path, load in report.loads.items():
            demand = self._demands.setdefault(path, _Demand())
            demand.needed_at[1] = now  # any request needs one replica, however short the request
            samples = demand.samples.setdefault(report.server, deque())
            samples.append(_Sample(now, report.seconds, load.busy_seconds))
            while samples[0].time <= now - WINDOW:
                samples.popleft()

    def heard_at(self, server: int) -> int:
        """The time of the server's last report; 0 without any."""
        return self._heard_at.get(server, 0)

    def forget_load(self, path: str) -> None:
        """Drop the load of an endpoint that has yielded a replica to another, so only new requests grow it again."""
        if demand := self._demands.get(path):
            demand.samples.clear()

    def keep_only(self, paths: Collection[str]) -> None:
        """Drop what is known of endpoints that no longer exist."""
        self._demands = {path: demand for path, demand in self._demands.items() if path in paths}

    def count(self, path: str, endpoint: Endpoint, replicas: Replicas, servers: Iterable[int], *, now: int) -> int:
        """The count that the endpoint should have. `servers` are all those that may have an ingress."""
        demand = self._demands.setdefault(path, _Demand())
        sick = demand.lasting_sick(replicas.sick, now)
        concurrency = demand.concurrency(min(WINDOW, endpoint.idle_timeout), now)
        needed = _needed_count(endpoint, concurrency, sick, is_unproven=replicas.is_unproven)
        demand.needed_at[needed] = now
        has_new_replica = replicas.wanted > demand.previous.wanted or replicas.healthy > demand.previous.healthy
        if has_new_replica:  # that replica gets a whole `idle_timeout`, however long it has loaded
            demand.needed_at[replicas.wanted] = now
        demand.previous = replicas
        if needed >= replicas.wanted:
            return needed

        # An ingress that does not report may have requests, so the idle time ends at the oldest of the last reports.
        reported_until = min(map(self.heard_at, servers))
        idle_since = reported_until - endpoint.idle_timeout
        if self._gap_at > idle_since:  # the missing report may have had requests
            return replicas.wanted
        recently_needed = max(count for count, time in demand.needed_at.items() if time > idle_since)
        is_idle_and_sick = sick > 0 and recently_needed == 0  # a sick replica keeps no idle endpoint awake
        if replicas.is_starting and not is_idle_and_sick:
            return replicas.wanted
        return endpoint.nearest_count(min(recently_needed, replicas.wanted))


def _needed_count(endpoint: Endpoint, concurrency: float | None, sick: int, *, is_unproven: bool) -> int:
    """The replicas that the present load needs, with substitutes for the sick. `concurrency` is None when idle."""
    for_load = 0
    if concurrency is not None:
        for_load = max(math.ceil((concurrency - TOLERANCE) / endpoint.concurrency), 1)
    for_release = 1 if is_unproven else 0
    working = endpoint.nearest_count(max(for_load, for_release))
    # Behind a closed firewall all replicas look sick, so without requests the count at most doubles.
    substitutes = min(sick, working) if concurrency is None else sick
    return endpoint.nearest_count(working + substitutes)
