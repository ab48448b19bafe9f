"""Decides when an endpoint's stable release serves in place of a new release that is not ready.

A *trial* is the time in which a new release has a replica, but no healthy one. Requests do not notice a trial while
stable replicas run beside it. Otherwise two rules bring the stable release back:

- A sleeping endpoint tries its release as a canary (`reconcile/history.py`), and a request wakes the stable release.
- If that canary holds the only room, and a request waits, the trial is *interrupted* once it has lasted
  `trial_length`. The deployment pauses, the canary stops, and the stable release serves. A bad release cannot be told
  from a slow release, so the deployment resumes later. Only `start_timeout` fails a release.

A release that has replaced a running replica for lack of room is never interrupted. The command has announced that
pause, and a slow model would otherwise need several times its loading time.

For example, an endpoint sleeps on one GPU, its stable release loads in 5 s, and a new release needs 100 s. Under steady
requests, the canary stops after 30 s, the stable release serves for 120 s, and the new release then replaces it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from orch.core.serving.yielding import QUIET, live_replicas
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import is_healthy, lacks_health
from orch.model.allocs.alloc import Allocation
from orch.model.errors import UserError
from orch.model.jobs.job import Job
from orch.model.jobs.options import Endpoint
from orch.model.jobs.releases import releases_of
from orch.model.scheduling.deployment import PAUSED, RUNNING, TRIAL_INTERRUPTED, Deployment
from orch.model.spec.intake.policy import admitted
from orch.model.values import SECOND
from orch.reconcile.history import GroupHistory, history_of

SHORTEST_TRIAL: Final = 30 * SECOND
"""Half of the minute after which many HTTP clients give up, which leaves the other half for the stable release."""
GROWTH: Final = 4
"""Each trial is this many times as long as the last, so all interrupted trials waste at most a third of the next."""


def recorded_loading_time(allocs: Iterable[Allocation]) -> int | None:
    """How long the newest healthy allocation took to become so, by the state; None without such an allocation.

    A scaling has the health reported again, so the result can be too long, which only spares a trial.
    """
    newest = max(filter(is_healthy, allocs), key=lambda alloc: alloc.create_index, default=None)
    if newest is None or newest.deployment_status is None:
        return None
    return max(newest.deployment_status.timestamp - newest.create_time, 0)


def trial_length(stable_loading_time: int | None, start_timeout: int, interruptions: int) -> int:
    """How long a trial may keep requests waiting. A release that loads like the stable release is never interrupted."""
    if stable_loading_time is None:  # the stable release might keep the requests waiting for even longer
        return start_timeout
    shortest = min(SHORTEST_TRIAL, start_timeout // 2)  # a waiting request must outlast the first trial
    first = max(shortest, 2 * stable_loading_time)
    factor: int = GROWTH**interruptions
    return first * factor


class Trial(NamedTuple):
    """One trial of a release: when the trial may begin, and when it must give its room back."""

    length: int
    endpoint: Endpoint

    def is_over(self, lasted: int) -> bool:
        """Whether a waiting request interrupts the trial. A trial that reaches `start_timeout` gives the verdict."""
        return self.length < self.endpoint.start_timeout and lasted >= self.length

    def may_begin(self, *, paused_for: int, idle_for: int, is_served: bool) -> bool:
        """Whether the stable release has served for as long as this trial may last, or has nothing to serve.

        The stable release may be the broken release, so it gets only the last trial's length to become ready.
        """
        turn = self.length if is_served else self.length // GROWTH
        has_had_its_turn = paused_for >= min(turn, self.endpoint.start_timeout)
        return has_had_its_turn or idle_for >= min(QUIET, self.endpoint.idle_timeout)


def interruptions_of(state: Snapshot, deployment: Deployment) -> int:
    """How many replicas of the deployment were stopped before they became healthy."""
    allocs = state.allocs_by_deployment(deployment.id)
    return sum(alloc.is_server_terminal and not is_healthy(alloc) for alloc in allocs)


def is_interrupted(deployment: Deployment) -> bool:
    """Whether the pause is an interruption. A pause by a user lasts until a user ends it."""
    return deployment.status == PAUSED and deployment.status_description == TRIAL_INTERRUPTED


def must_wake_stable(state: Snapshot, job: Job) -> bool:
    """Whether the stable release has no slot, because the endpoint slept when its new release was submitted."""
    history = _history_with_stable(state, job)
    return history is not None and history.earlier_count == 0


def blocking_replicas(state: Snapshot, job: Job, deployment: Deployment) -> list[Allocation]:
    """The canaries of a trial, if their stop would let the stable release serve."""
    if deployment.status != RUNNING or state.stopping(job.namespace, job.id):
        return []
    if any(group.healthy_allocs for group in deployment.task_groups.values()):
        return []
    live = live_replicas(state, job)
    if not all(alloc.is_canary and alloc.deployment_id == deployment.id and lacks_health(alloc) for alloc in live):
        return []
    if not state.blocked_evals_by_job(job.namespace, job.id):
        return []  # a canary holds no slot, so it is in the way only if the stable release lacks room
    return live if _history_with_stable(state, job) else []


def superseded_replicas(state: Snapshot, job: Job, loading: Collection[str]) -> list[Allocation]:
    """The `loading` replicas of releases between the stable and the current release. Nothing else ends their trials.

    Such a replica keeps its slot while the current release is tried as a canary, and so keeps the stable release out.
    """
    older = [alloc for alloc in live_replicas(state, job) if alloc.id in loading and alloc.job_version < job.version]
    history = _history_with_stable(state, job) if older else None
    if history is None or history.stable is None:
        return []
    return [alloc for alloc in older if alloc.job_version > history.stable.version and not history.is_current(alloc)]


def _history_with_stable(state: Snapshot, job: Job) -> GroupHistory | None:
    """The group's history, if a stable release with other tasks exists, and its namespace still allows that release."""
    key = job.namespace, job.id
    releases = releases_of(job, state.job_versions(*key))
    history = history_of(job, job.task_groups[0], None, (), {}, releases)
    if history.stable is None or not history.restarts_stable:
        return None
    try:
        admitted(history.stable, state.namespace(job.namespace))
    except UserError:
        return None
    return history
