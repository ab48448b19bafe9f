"""Decides the leader's writes for endpoints: scalings, promotions, ends of drains and trials, and handovers of room.

In a *handover*, idle replicas stop so that a waiting endpoint can start a replica. For example, `chat` idles on the
only GPU, and a request waits for `embed`. `next_search` offers the replica of `chat`, the scheduler confirms that
`embed` would then fit (`yielding.py`), and `hand_over` scales `chat` to 0. Until `embed` has its replica, `chat` may
not grow, or else `chat` could take the GPU back.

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
from orch.core.serving.releases import drain_timeout, is_infeasible, roomless_canary, slow_drains
from orch.core.serving.yielding import QUIET, live_replicas, spare_replicas, turn_length
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.watchers.rollout import is_healthy
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import PENDING
from orch.model.serving.endpoint_load import Load, LoadReport
from orch.model.serving.endpoints import endpoint_path
from orch.model.values import SECOND

MISSING_AFTER: Final = 15 * SECOND
"""An older report says nothing about the present. An idle ingress reports five times in this span."""
SEARCH_INTERVAL: Final = 3 * SECOND
"""Between two searches for one endpoint's room. Each search runs the scheduler several times."""
HANDOVER_LIMIT: Final = 60 * SECOND
"""How long the room of a yielding replica is kept for the waiting endpoint, in case another job takes that room."""


class Search(NamedTuple):
    """A waiting endpoint, and the replicas that might yield to it, for `yielding.choose_victims`."""

    job: Job
    bundle: EvalBundle
    spare: list[Allocation]


class _Handover(NamedTuple):
    """Room on its way to a waiting endpoint, which had `replicas` replicas when the `givers` yielded."""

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
    """When a report last had a request."""
    searched_at: int | None = None
    draining_since: dict[str, int] = field(default_factory=dict)
    """By stopped replica whose own drain timeout is longer than the newest release's."""
    loading_time: int | None = None
    """How long the last replica took to become healthy; None if this server has seen no healthy replica."""
    trial_since: dict[str, int] = field(default_factory=dict)
    """By replica of a trial: since when that replica has been all that the endpoint has."""
    interrupted_since: int | None = None


def _note_turns(live: Sequence[Allocation], now: int, *, into: _History) -> None:
    """Begin a turn for each replica that has become healthy. During a turn, the endpoint yields nothing."""
    into.loading_since = {alloc.id: into.loading_since.get(alloc.id, now) for alloc in live}
    for alloc in filter(is_healthy, live):
        since = into.loading_since[alloc.id]
        if since is not None:
            # A server that has restarted did not see the whole loading.
            into.loading_time = max(now - since, trials.recorded_loading_time([alloc]) or 0)
            into.turn_end = max(into.turn_end, now + turn_length(now - since))
            into.loading_since[alloc.id] = None


def path_of(job: Job) -> str:
    """The path of the endpoint's URL, by which the ingresses know the endpoint."""
    return endpoint_path(job.namespace, job.id)


@final
class Control:
    """Follows all endpoints, and says what the leader must write (stateful). `reports` has each server's last."""

    def __init__(self) -> None:
        self.reports: dict[int, LoadReport] = {}
        self._autoscaler = Autoscaler()
        self._histories: dict[str, _History] = {}
        self._handovers: dict[str, _Handover] = {}
        """By the waiting endpoint."""

    def hear(self, report: LoadReport, *, now: int) -> None:
        """Take one ingress's report."""
        self.reports[report.server] = report
        self._autoscaler.hear(report, now=now)
        for path in report.loads:
            self._history(path).requested_at = now

    def _history(self, path: str) -> _History:
        return self._histories.get(path) or self._histories.setdefault(path, _History())

    def keep_only(self, paths: Collection[str]) -> None:
        """Drop what is known of endpoints that no longer exist."""
        self._autoscaler.keep_only(paths)
        self._histories = {path: history for path, history in self._histories.items() if path in paths}
        self._handovers = {path: handover for path, handover in self._handovers.items() if path in paths}

    # --- the present -------------------------------------------------------------------------------------------------

    def is_heard(self, server: int, *, now: int) -> bool:
        """Whether the server's ingress has reported recently."""
        return server in self.reports and now - self._autoscaler.heard_at(server) < MISSING_AFTER

    def _present(self, now: int) -> Iterator[LoadReport]:
        return (report for server, report in self.reports.items() if self.is_heard(server, now=now))

    def loads(self, path: str, *, now: int) -> list[Load]:
        """The endpoint's present load at each ingress that has any."""
        return [report.loads[path] for report in self._present(now) if path in report.loads]

    def _has_waiting(self, path: str, now: int) -> bool:
        return any(load.waiting for load in self.loads(path, now=now))

    def ready(self, path: str, *, now: int) -> Mapping[int, int]:
        """By server: the replicas that take the requests of its ingress."""
        return {report.server: report.ready[path] for report in self._present(now) if path in report.ready}

    def replicas(self, state: Snapshot, job: Job, *, now: int) -> Replicas:
        """The endpoint's replicas. A replica is sick only if the best-placed ingress cannot use it either."""
        ready = max(self.ready(path_of(job), now=now).values(), default=None)
        loading_since = self._history(path_of(job)).loading_since
        known_healthy = {alloc_id for alloc_id, since in loading_since.items() if since is None}
        return replicas_of(state, job, ready, known_healthy)

    # --- one endpoint ------------------------------------------------------------------------------------------------

    def follow(
        self, state: Snapshot, job: Job, replicas: Replicas, servers: Sequence[int], *, now: int
    ) -> Operation[Any] | None:
        """The endpoint's next write. Call this every second, and when a request begins to wait."""
        assert job.endpoint is not None, "the caller has found an endpoint"
        path = path_of(job)
        live = live_replicas(state, job)
        _note_turns(live, now, into=self._history(path))
        handover = self._handovers.get(path)
        if handover is not None and (now > handover.until or len(live) > handover.replicas):
            del self._handovers[path]
        count = self._autoscaler.count(path, job.endpoint, replicas, servers, now=now)
        if job.stop:
            return None
        if self._stands_back(path, replicas, now):
            count = min(count, replicas.wanted)
        if count != replicas.wanted:
            more = "more" if count > replicas.wanted else "fewer"
            return ScaleJob(**_scaling(job, count, f"the endpoint's requests need {more} replicas"))
        return self._end_drain(state, job, replicas, now) or self._follow_release(state, job, replicas, now)

    def _stands_back(self, path: str, replicas: Replicas, now: int) -> bool:
        """Whether the endpoint must not grow, because it could take room that is on its way to another endpoint."""
        if not self._handovers or path in self._handovers or replicas.is_unproven:
            return False
        has_yielded = any(path in handover.givers for handover in self._handovers.values())
        return has_yielded or not self._has_waiting(path, now)

    def _end_drain(self, state: Snapshot, job: Job, replicas: Replicas, now: int) -> StopAlloc | None:
        """Cut an old replica's drain at the newest release's drain timeout, if nothing else serves."""
        history = self._history(path_of(job))
        slow = slow_drains(state, job) if replicas.wanted else ()
        history.draining_since = {alloc.id: history.draining_since.get(alloc.id, now) for alloc in slow}
        if replicas.healthy:
            return None
        for alloc_id, since in history.draining_since.items():
            if now - since >= drain_timeout(job):
                return StopAlloc(alloc_id=alloc_id, no_shutdown_delay=True)
        return None

    def _follow_release(self, state: Snapshot, job: Job, replicas: Replicas, now: int) -> Operation[Any] | None:
        """The write that lets the stable release serve the waiting requests, or that lets a new release go ahead."""
        history = self._history(path_of(job))
        is_starved = not replicas.healthy and self._has_waiting(path_of(job), now)
        if is_starved and trials.must_wake_stable(state, job):
            # A count that scaling has set applies to the stable release at once, even if the number is the same.
            return ScaleJob(**_scaling(job, replicas.wanted, "the stable release serves until the new one is ready"))
        stop = self._end_superseded_trial(state, job, now) if is_starved else None
        if stop is not None:
            return stop
        deployment = state.latest_deployment(job.namespace, job.id) if replicas.is_unproven else None
        if deployment is not None and trials.is_interrupted(deployment):
            return self._resume_trial(state, job, deployment, replicas, now)
        history.interrupted_since = None
        blocking = trials.blocking_replicas(state, job, deployment) if deployment else []
        history.trial_since = {alloc.id: history.trial_since.get(alloc.id, now) for alloc in blocking}
        if deployment is not None and blocking and is_starved:
            lasted = now - min(history.trial_since.values())
            if self._trial(state, job, deployment).is_over(lasted):
                return InterruptTrial(deployment_id=deployment.id, alloc_ids=tuple(history.trial_since))
        stuck = roomless_canary(state, job)
        return PromoteDeployment(deployment_id=stuck.id, all=True) if stuck else None

    def _end_superseded_trial(self, state: Snapshot, job: Job, now: int) -> StopAlloc | None:
        """Stop a superseded release's replica that has loaded for as long as a first trial."""
        loading_since = self._history(path_of(job)).loading_since
        loading = {alloc_id: now - since for alloc_id, since in loading_since.items() if since is not None}
        for alloc in trials.superseded_replicas(state, job, loading):
            if loading[alloc.id] >= self._trial(state, job, None).length:
                return StopAlloc(alloc_id=alloc.id, no_shutdown_delay=True)
        return None

    def _resume_trial(
        self, state: Snapshot, job: Job, deployment: Deployment, replicas: Replicas, now: int
    ) -> PauseDeployment | None:
        history = self._history(path_of(job))
        if history.interrupted_since is None:
            history.interrupted_since = now
        paused_for, idle_for = now - history.interrupted_since, now - history.requested_at
        trial = self._trial(state, job, deployment)
        if trial.may_begin(paused_for=paused_for, idle_for=idle_for, is_served=replicas.healthy > 0):
            return PauseDeployment(deployment_id=deployment.id, pause=False)
        return None

    def _trial(self, state: Snapshot, job: Job, deployment: Deployment | None) -> trials.Trial:
        """The deployment's present trial, or its next trial during an interruption. Without one, a first trial."""
        assert job.endpoint is not None, "the caller has found an endpoint"
        loading_time = self._history(path_of(job)).loading_time
        if loading_time is None:
            allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
            loading_time = trials.recorded_loading_time(allocs)
        interruptions = trials.interruptions_of(state, deployment) if deployment else 0
        return trials.Trial(trials.trial_length(loading_time, job.endpoint.start_timeout, interruptions), job.endpoint)

    # --- between endpoints -------------------------------------------------------------------------------------------

    def next_search(self, state: Snapshot, *, now: int) -> Search | None:
        """The next endpoint to find room for: of those whose requests wait, the one with the oldest last search."""
        waiting = {path for report in self._present(now) for path, load in report.loads.items() if load.waiting}
        candidates = waiting - self._handovers.keys()
        for path in sorted(candidates, key=lambda path: (self._history(path).searched_at or 0, path)):
            _, namespace, job_id = path.split("/")
            job = state.job(namespace, job_id)
            if job is None or not self._needs_search(state, job, now):
                continue
            # An endpoint that serves, if slowly, takes no room from an endpoint that may soon need the room again.
            quiet = QUIET if self.replicas(state, job, now=now).healthy else 0
            spare = self._spare_for(state, job, quiet, now)
            if spare:
                self._history(path).searched_at = now
                blocked = state.blocked_evals_by_job(namespace, job_id)[0]
                return Search(job, eval_bundle(state, replace(blocked, status=PENDING)), spare)
        return None

    def _needs_search(self, state: Snapshot, job: Job, now: int) -> bool:
        """Whether more room would give the endpoint a replica, and no search or starting replica is ahead of that."""
        if job.endpoint is None or job.stop:
            return False
        blocked = state.blocked_evals_by_job(job.namespace, job.id)
        if all(map(is_infeasible, blocked)):  # also without any blocked evaluation
            return False
        searched_at = self._history(path_of(job)).searched_at
        if searched_at is not None and now - searched_at < SEARCH_INTERVAL:
            return False
        replicas = self.replicas(state, job, now=now)
        has_starting_replica = len(live_replicas(state, job)) > replicas.healthy + replicas.sick
        return not has_starting_replica

    def _spare_for(self, state: Snapshot, waiting: Job, quiet: int, now: int) -> list[Allocation]:
        """The replicas that may yield to the endpoint, those of the endpoint that has been idle longest first."""
        spare: list[Allocation] = []
        for job in sorted(state.endpoints(), key=lambda job: (self._history(path_of(job)).requested_at, path_of(job))):
            if path_of(job) == path_of(waiting) or job.priority > waiting.priority:
                continue
            history = self._history(path_of(job))
            if now >= history.turn_end and now >= history.requested_at + quiet:
                spare += self._spare_of(state, job, now)
        return spare

    def _spare_of(self, state: Snapshot, job: Job, now: int) -> list[Allocation]:
        """The replicas that this endpoint can do without now."""
        loads = self.loads(path_of(job), now=now)
        has_waiting = any(load.waiting for load in loads)
        if job.stop or has_waiting:
            return []
        loading_since = self._history(path_of(job)).loading_since
        if any(loading_since.get(alloc.id, now) is not None for alloc in live_replicas(state, job)):
            return []  # a replica is loading, or has yet to begin its turn
        busy = {alloc_id for load in loads for alloc_id in load.busy_replicas}
        spare = spare_replicas(state, job, busy)
        if spare and self.replicas(state, job, now=now).is_unproven:
            return []
        return spare

    def hand_over(self, state: Snapshot, waiting: Job, victims: Sequence[Allocation], *, now: int) -> list[ScaleJob]:
        """The writes, in order, that give the victims' room to the endpoint; none if a victim is no longer spare."""
        chosen = {alloc.id for alloc in victims}
        jobs = [state.job(alloc.namespace, alloc.job_id) for alloc in victims]
        givers = {path_of(job): job for job in jobs if job is not None and job.endpoint is not None}
        given: dict[str, tuple[str, ...]] = {}
        for path, job in givers.items():  # a request may have come while the scheduler was searching
            given[path] = tuple(alloc.id for alloc in self._spare_of(state, job, now) if alloc.id in chosen)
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
        """Scale down the endpoints that ask for room without a waiting request: they may be ahead in the job queue."""
        for job in state.endpoints():
            if job.endpoint is None or path_of(job) in besides or not state.blocked_evals_by_job(job.namespace, job.id):
                continue
            replicas = self.replicas(state, job, now=now)
            count = job.endpoint.nearest_count(len(live_replicas(state, job)))
            if count < replicas.wanted and self._stands_back(path_of(job), replicas, now):
                yield ScaleJob(**_scaling(job, count, "the next free room goes to an endpoint whose requests wait"))


def _scaling(job: Job, count: int, message: str) -> dict[str, Any]:
    """The fields of a scaling. The index makes the write fail if a user has changed the job meanwhile."""
    return {
        "namespace": job.namespace,
        "job_id": job.id,
        "submitter": job.nomad_token_id,
        "group": job.task_groups[0].name,
        "count": count,
        "job_modify_index": job.job_modify_index,
        "message": message,
    }
