"""Turns the reports of the ingresses and the state into the leader's writes for endpoints.

Every server follows all reports, so a new leader continues where the old leader was. Only the leader executes the
writes. `now` is monotonic.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from msgspec.structs import replace

from orch.core.operations.base import Operation
from orch.core.operations.deployments import PauseDeployment, PromoteDeployment
from orch.core.operations.endpoints import InterruptTrial, YieldReplicas
from orch.core.operations.evals import StopAlloc
from orch.core.operations.scaling import ScaleJob
from orch.core.serving import trials
from orch.core.serving.autoscale import Autoscaler, Replicas, replicas_of
from orch.core.serving.releases import drain_timeout, roomless_canary, slow_drains
from orch.core.serving.yielding import QUIET, live_replicas, spare_replicas, turn_length
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.watchers.rollout import is_healthy
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import PENDING
from orch.model.scheduling.waiting import INFEASIBLE
from orch.model.serving.endpoint_load import Load, LoadReport
from orch.model.serving.endpoints import endpoint_path
from orch.model.values import SECOND

MISSING_AFTER: Final = 15 * SECOND
"""An older report says nothing about the present."""
TRIAL_INTERVAL: Final = 3 * SECOND
"""Between two searches for one endpoint's room. Each search runs the scheduler several times."""
HANDOVER_LIMIT: Final = 60 * SECOND
"""How long the room of a yielding replica is kept for the waiting endpoint."""


class Search(NamedTuple):
    """A waiting endpoint, and the replicas that might yield to it, for `yielding.choose_victims`."""

    job: Job
    bundle: EvalBundle
    spare: list[Allocation]


class _Handover(NamedTuple):
    """`replicas` is how many replicas the waiting endpoint had when the `givers` yielded."""

    givers: frozenset[str]
    replicas: int
    until: int


@dataclass(slots=True)
class _History:
    """What the reports and the state do not say of one endpoint."""

    loading_since: dict[str, int | None] = field(default_factory=dict)
    """By live replica: when the replica appeared, or None once it is healthy."""
    turn_end: int = 0
    """Until then, no replica yields."""
    requested_at: int = 0
    searched_at: int | None = None
    draining_since: dict[str, int] = field(default_factory=dict)
    loading_time: int = 0
    """How long the last replica took to become healthy."""
    trial_since: dict[str, int] = field(default_factory=dict)
    """By replica of a trial: since when that replica has been all that the endpoint has."""
    interrupted_since: int | None = None


def _note_turns(live: Sequence[Allocation], now: int, *, into: _History) -> None:
    """Each replica that becomes healthy begins a turn."""
    into.loading_since = {alloc.id: into.loading_since.get(alloc.id, now) for alloc in live}
    for alloc in filter(is_healthy, live):
        if (since := into.loading_since[alloc.id]) is not None:
            into.loading_time = now - since
            into.turn_end = max(into.turn_end, now + turn_length(into.loading_time))
            into.loading_since[alloc.id] = None


def path_of(job: Job) -> str:
    return endpoint_path(job.namespace, job.id)


@final
class Control:
    """Stateful. `reports` has the last report of each server."""

    def __init__(self) -> None:
        self.reports: dict[int, LoadReport] = {}
        self._autoscaler = Autoscaler()
        self._histories: dict[str, _History] = {}
        self._handovers: dict[str, _Handover] = {}
        """By the waiting endpoint."""

    def hear(self, report: LoadReport, *, now: int) -> None:
        self.reports[report.server] = report
        self._autoscaler.hear(report, now=now)
        for path in report.loads:
            self._history(path).requested_at = now

    def _history(self, path: str) -> _History:
        return self._histories.get(path) or self._histories.setdefault(path, _History())

    def keep_only(self, paths: Collection[str]) -> None:
        self._autoscaler.keep_only(paths)
        self._histories = {path: one for path, one in self._histories.items() if path in paths}
        self._handovers = {path: one for path, one in self._handovers.items() if path in paths}

    # --- the present -------------------------------------------------------------------------------------------------

    def is_heard(self, server: int, *, now: int) -> bool:
        return server in self.reports and now - self._autoscaler.heard_at(server) < MISSING_AFTER

    def _present(self, now: int) -> Iterator[LoadReport]:
        return (report for server, report in self.reports.items() if self.is_heard(server, now=now))

    def loads(self, path: str, *, now: int) -> list[Load]:
        return [report.loads[path] for report in self._present(now) if path in report.loads]

    def _has_waiting(self, path: str, now: int) -> bool:
        return any(load.waiting for load in self.loads(path, now=now))

    def ready(self, path: str, *, now: int) -> Mapping[int, int]:
        """By server: the replicas that take the requests of its ingress."""
        return {report.server: report.ready[path] for report in self._present(now) if path in report.ready}

    def replicas(self, state: Snapshot, job: Job, *, now: int) -> Replicas:
        return replicas_of(state, job, max(self.ready(path_of(job), now=now).values(), default=None))

    # --- one endpoint ------------------------------------------------------------------------------------------------

    def follow(
        self, state: Snapshot, job: Job, replicas: Replicas, servers: Sequence[int], *, now: int
    ) -> Operation[Any] | None:
        """The endpoint's next write. Call this every second, and when a request begins to wait."""
        assert job.endpoint is not None, "the caller has found an endpoint"
        path = path_of(job)
        _note_turns(live_replicas(state, job), now, into=self._history(path))
        if (handover := self._handovers.get(path)) and (
            now > handover.until or len(live_replicas(state, job)) > handover.replicas
        ):
            del self._handovers[path]
        count = self._autoscaler.count(path, job.endpoint, replicas, servers, now=now)
        if job.stop:
            return None
        if self._stands_back(path, replicas, now):
            count = min(count, replicas.wanted)
        if count != replicas.wanted:
            more = "more" if count > replicas.wanted else "fewer"
            return ScaleJob(**_scaling(job, count, f"the endpoint's requests need {more} replicas"))
        if alloc_id := self._overdue_drain(state, job, replicas, now):
            return StopAlloc(alloc_id=alloc_id, no_shutdown_delay=True)
        if write := self._follow_trial(state, job, replicas, now):
            return write
        deployment = roomless_canary(state, job)
        return PromoteDeployment(deployment_id=deployment.id, all=True) if deployment else None

    def _follow_trial(self, state: Snapshot, job: Job, replicas: Replicas, now: int) -> Operation[Any] | None:
        """The write that lets the stable release serve the waiting requests, or that gives the release a new trial."""
        history = self._history(path_of(job))
        is_starved = not replicas.healthy and self._has_waiting(path_of(job), now)
        if is_starved and trials.must_wake_stable(state, job):
            return ScaleJob(**_scaling(job, replicas.wanted, "the stable release serves until the new one is ready"))
        deployment = state.latest_deployment(job.namespace, job.id) if replicas.is_unproven else None
        if deployment is None or not trials.is_interrupted(deployment):
            history.interrupted_since = None
        if deployment is None:
            return None
        assert job.endpoint is not None, "the caller has found an endpoint"
        interruptions = trials.interruptions_of(state, deployment)
        length = trials.trial_length(history.loading_time, job.endpoint.start_timeout, interruptions)
        if trials.is_interrupted(deployment):
            history.interrupted_since = history.interrupted_since or now
            is_idle = now - history.requested_at >= min(QUIET, job.endpoint.idle_timeout)
            is_due = now - history.interrupted_since >= min(length, job.endpoint.start_timeout)
            return PauseDeployment(deployment_id=deployment.id, pause=False) if is_idle or is_due else None
        blocking = trials.blocking_replicas(state, job, deployment)
        history.trial_since = {alloc.id: history.trial_since.get(alloc.id, now) for alloc in blocking}
        is_last_trial = length >= job.endpoint.start_timeout
        if not blocking or not is_starved or is_last_trial or now - min(history.trial_since.values()) < length:
            return None
        return InterruptTrial(deployment_id=deployment.id, alloc_ids=tuple(history.trial_since))

    def _stands_back(self, path: str, replicas: Replicas, now: int) -> bool:
        """While room changes hands, neither its giver nor an endpoint without a waiting request asks for that room."""
        if not self._handovers or path in self._handovers or replicas.is_unproven:
            return False
        return any(path in one.givers for one in self._handovers.values()) or not self._has_waiting(path, now)

    def _overdue_drain(self, state: Snapshot, job: Job, replicas: Replicas, now: int) -> str:
        """While nothing else serves, an old replica gets only the newest release's drain timeout."""
        history = self._history(path_of(job))
        slow = slow_drains(state, job) if replicas.wanted else ()
        history.draining_since = {one.id: history.draining_since.get(one.id, now) for one in slow}
        overdue = (alloc_id for alloc_id, since in history.draining_since.items() if now - since >= drain_timeout(job))
        return "" if replicas.healthy else next(overdue, "")

    # --- between endpoints -------------------------------------------------------------------------------------------

    def next_search(self, state: Snapshot, *, now: int) -> Search | None:
        """The endpoint whose requests wait for room, and whose last search is the oldest."""
        paths = {path for report in self._present(now) for path, load in report.loads.items() if load.waiting}
        for path in sorted(
            paths - self._handovers.keys(), key=lambda path: (self._history(path).searched_at or 0, path)
        ):
            history, (_, namespace, job_id) = self._history(path), path.split("/")
            job, blocked = state.job(namespace, job_id), state.blocked_evals_by_job(namespace, job_id)
            if job is None or job.endpoint is None or job.stop or not blocked:
                continue
            is_recent = history.searched_at is not None and now - history.searched_at < TRIAL_INTERVAL
            if is_recent or all(one.waiting and one.waiting.reason == INFEASIBLE for one in blocked):
                continue
            replicas = self.replicas(state, job, now=now)
            if len(live_replicas(state, job)) > replicas.healthy + replicas.sick:  # a starting replica comes first
                continue
            if spare := self._spare_for(state, job, QUIET if replicas.healthy else 0, now):
                history.searched_at = now
                return Search(job, eval_bundle(state, replace(blocked[0], status=PENDING)), spare)
        return None

    def _spare_for(self, state: Snapshot, waiting: Job, quiet: int, now: int) -> list[Allocation]:
        """The replicas of the endpoint that has been idle longest come first."""
        spare: list[Allocation] = []
        for job in sorted(state.endpoints(), key=lambda job: (self._history(path_of(job)).requested_at, path_of(job))):
            history = self._history(path_of(job))
            if job.id == waiting.id and job.namespace == waiting.namespace:
                continue
            if job.priority <= waiting.priority and now >= max(history.turn_end, history.requested_at + quiet):
                spare += self._spare_of(state, job, now)
        return spare

    def _spare_of(self, state: Snapshot, job: Job, now: int) -> list[Allocation]:
        loads = self.loads(path_of(job), now=now)
        if job.stop or any(load.waiting or (load.open and not load.busy_replicas) for load in loads):
            return []
        loading_since = self._history(path_of(job)).loading_since
        if any(loading_since.get(alloc.id, now) is not None for alloc in live_replicas(state, job)):
            return []  # a replica is loading, or has yet to begin its turn
        spare = spare_replicas(state, job, {alloc_id for load in loads for alloc_id in load.busy_replicas})
        return [] if not spare or self.replicas(state, job, now=now).is_unproven else spare

    def hand_over(self, state: Snapshot, waiting: Job, victims: Sequence[Allocation], *, now: int) -> list[ScaleJob]:
        """The writes, in order, that give the victims' room to the endpoint; none if a victim is no longer spare."""
        chosen = {alloc.id for alloc in victims}
        givers = {path_of(job): job for alloc in victims if (job := state.job(alloc.namespace, alloc.job_id))}
        given = {
            path: tuple(one.id for one in self._spare_of(state, job, now) if one.id in chosen)
            for path, job in givers.items()
            if job.endpoint is not None
        }
        if not victims or sum(map(len, given.values())) < len(victims):
            return []
        until = now + HANDOVER_LIMIT
        self._handovers[path_of(waiting)] = _Handover(frozenset(givers), len(live_replicas(state, waiting)), until)
        writes = [*self._withdrawals(state, now, besides=givers)]
        for path, job in givers.items():
            self._autoscaler.forget_load(path)
            count = len(live_replicas(state, job)) - len(given[path])
            message = "an idle replica yields to an endpoint whose requests wait"
            writes.append(YieldReplicas(alloc_ids=given[path], **_scaling(job, count, message)))
        return writes

    def _withdrawals(self, state: Snapshot, now: int, *, besides: Collection[str]) -> Iterator[ScaleJob]:
        """An endpoint that is ahead in the queue would get the room, even if none of its requests waits."""
        for job in state.endpoints():
            if job.endpoint is None or path_of(job) in besides or not state.blocked_evals_by_job(job.namespace, job.id):
                continue
            replicas = self.replicas(state, job, now=now)
            count = job.endpoint.nearest_count(len(live_replicas(state, job)))
            if count < replicas.wanted and self._stands_back(path_of(job), replicas, now):
                yield ScaleJob(**_scaling(job, count, "the next free room goes to an endpoint whose requests wait"))


def _scaling(job: Job, count: int, message: str) -> dict[str, Any]:
    return {
        "namespace": job.namespace,
        "job_id": job.id,
        "submitter": job.nomad_token_id,
        "group": job.task_groups[0].name,
        "count": count,
        "job_modify_index": job.job_modify_index,
        "message": message,
    }
