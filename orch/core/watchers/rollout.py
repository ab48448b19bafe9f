"""Stateless rules on a deployment's progress, used by the deployment watcher and by operators' actions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import UNKNOWN, Allocation
from orch.model.allocs.exit_rules import REQUEUE, failed_by_host, rule_of
from orch.model.command import DeploymentStatusUpdateRequest
from orch.model.errors import UserError
from orch.model.jobs.history import ScalingHistory
from orch.model.jobs.job import Job
from orch.model.jobs.policies import ReschedulePolicy
from orch.model.jobs.releases import (
    count_of,
    differ_only_in_counts,
    differ_only_in_range,
    has_same_content,
    releases_of,
    with_range_of,
)
from orch.model.scheduling import evaluation as evals
from orch.model.scheduling.deployment import (
    FAILED,
    PAUSED,
    RUNNING,
    Deployment,
    DeploymentStatusUpdate,
    GroupDeployment,
)
from orch.model.scheduling.evaluation import Evaluation
from orch.model.spec.intake.endpoints import with_count
from orch.model.spec.intake.policy import admitted

Ids = Callable[[], str]


def job_of(snapshot: Snapshot, deployment: Deployment) -> Job | None:
    """The job version that the deployment rolls out."""
    return snapshot.job_version(deployment.namespace, deployment.job_id, deployment.job_version)


def is_healthy(alloc: Allocation) -> bool:
    """Whether the allocation was found healthy."""
    return alloc.deployment_status is not None and alloc.deployment_status.healthy is True


def is_unhealthy(alloc: Allocation) -> bool:
    """Whether the allocation was found unhealthy. An allocation without a result is neither."""
    return alloc.deployment_status is not None and alloc.deployment_status.healthy is False


def ends_deployment(alloc: Allocation, group: GroupDeployment, job: Job | None, *, now: int) -> bool:
    """Whether an unhealthy allocation fails the deployment at once, without waiting for the deadline (R-766)."""
    if not is_unhealthy(alloc) or (failed_by_host(alloc) and rule_of((alloc,)) == REQUEUE):
        return False
    found = None if job is None else job.group(alloc.task_group)
    policy = None if found is None else found.reschedule_policy
    return group.progress_deadline == 0 or not has_attempt_left(alloc, policy, now=now)


def has_attempt_left(alloc: Allocation, policy: ReschedulePolicy | None, *, now: int) -> bool:
    """Whether the reschedule policy allows the allocation another attempt (R-217). An exit-code rule overrides it."""
    if rule := rule_of((alloc,)):
        return rule == REQUEUE
    if policy is None or not policy.is_enabled:
        return False
    tracker = alloc.reschedule_tracker
    events = () if tracker is None or tracker.events is None else tracker.events
    return policy.unlimited or sum(now - event.reschedule_time < policy.interval for event in events) < policy.attempts


def wants_canaries(group: GroupDeployment) -> bool:
    """Whether the group's canaries are not yet promoted."""
    return group.desired_canaries > 0 and not group.promoted


def deadlines(deployment: Deployment, allocs: Sequence[Allocation]) -> dict[str, int]:
    """The progress deadline of each group that lacks healthy allocations for its current step (R-768).

    Unlike in `GroupDeployment.healthy_allocs`, a healthy allocation that became terminal does not count: without
    capacity for its replacement, the deployment could neither succeed nor fail. A group that had completed the step and
    then fell behind gets a full deadline from then on. So does a late placement, until an allocation is unhealthy.
    """
    if deployment.status == PAUSED:
        return {}
    healthy: defaultdict[str, list[Allocation]] = defaultdict(list)
    for alloc in filter(is_healthy, allocs):
        healthy[alloc.task_group].append(alloc)
    found: dict[str, int] = {}
    for name, group in deployment.task_groups.items():
        is_trial = wants_canaries(group)
        wanted = group.desired_canaries if is_trial and group.desired_total else group.desired_total
        counting = [alloc for alloc in healthy[name] if not is_trial or alloc.id in group.placed_canaries]
        ends = [alloc.modify_time for alloc in counting if alloc.is_terminal]
        if not group.require_progress_by or len(counting) - len(ends) >= wanted:
            continue
        found[name] = group.require_progress_by
        if ends and group.healthy_allocs >= wanted:
            found[name] = max(found[name], max(ends) + group.progress_deadline)
        starts = [alloc.create_time for alloc in allocs if alloc.task_group == name and lacks_health(alloc)]
        if starts and not group.unhealthy_allocs:
            found[name] = max(found[name], min(starts) + group.progress_deadline)
    return found


def lacks_health(alloc: Allocation) -> bool:
    """Whether the allocation's node has yet to report its health, and can do so."""
    has_health = alloc.deployment_status is not None and alloc.deployment_status.healthy is not None
    return not has_health and not alloc.is_terminal and alloc.client_status != UNKNOWN


def may_promote(deployment: Deployment, allocs: Iterable[Allocation]) -> bool:
    """Whether all canaries are placed, healthy and set to auto-promote (R-767).

    Terminal canaries do not count. In Nomad they do, and one extra canary blocks the deployment forever.
    """
    trial = [group for group in deployment.task_groups.values() if group.desired_canaries > 0]
    if deployment.status != RUNNING or not any(wants_canaries(group) for group in trial):
        return False
    healthy = {alloc.id for alloc in allocs if is_healthy(alloc) and not alloc.is_terminal}
    return all(
        group.auto_promote and len(healthy.intersection(group.placed_canaries)) >= group.desired_canaries
        for group in trial
    )


def push(snapshot: Snapshot, deployment: Deployment, *, now: int, ids: Ids) -> Evaluation:
    """The evaluation that advances a deployment."""
    job = job_of(snapshot, deployment) or snapshot.job(deployment.namespace, deployment.job_id)
    return Evaluation(
        id=ids(),
        namespace=deployment.namespace,
        priority=deployment.eval_priority or (0 if job is None else job.priority),
        type="service" if job is None else job.type,
        triggered_by=evals.DEPLOYMENT_WATCHER,
        job_id=deployment.job_id,
        deployment_id=deployment.id,
        status=evals.PENDING,
        create_time=now,
        modify_time=now,
    )


def fail(
    snapshot: Snapshot,
    deployment: Deployment,
    because: str,
    *,
    revert: bool,
    now: int,
    ids: Ids,
    lacks_capacity: bool = False,
) -> DeploymentStatusUpdateRequest:
    """Fail a deployment. With `revert`, the same write restores the job's newest stable version (R-769)."""
    job = None
    if revert:
        job, because = rollback(snapshot, deployment, because)
    return DeploymentStatusUpdateRequest(
        deployment_update=DeploymentStatusUpdate(
            deployment_id=deployment.id,
            status=FAILED,
            status_description=because,
            updated_at=now,
            lacks_capacity=lacks_capacity,
        ),
        eval=push(snapshot, deployment, now=now, ids=ids),
        job=job,
    )


def rollback(snapshot: Snapshot, deployment: Deployment, because: str) -> tuple[Job | None, str]:
    """The version to revert to, if there is one, and the status description with the outcome."""
    versions = snapshot.job_versions(deployment.namespace, deployment.job_id)
    candidates = [job for job in versions if job.stable and not _retries_rejected(job, versions[0])]
    for name in deployment.task_groups:
        candidates = _without_untried(candidates, versions[0], name)
    stable = next(iter(candidates), None)
    if stable is None:
        return None, f"{because} - no stable job version to auto revert to"
    current = job_of(snapshot, deployment)
    problem = f"{because} - not rolling back to stable job version {stable.version}"
    if current is not None and not differ_only_in_counts(current, versions[0]):  # no scheduler has seen the change yet
        return None, f"{problem} as the job has changed since"
    if differ_only_in_range(stable, versions[0]):  # a range makes no replica sick, and may allow its substitute
        return None, f"{problem} as only the number of replicas differs"
    if stable.endpoint is not None:  # the count follows the load, and is never reverted
        back = with_count(_with_scaled_range(stable, versions), versions[0].task_groups[0].count)
    else:
        history = snapshot.scaling_events(deployment.namespace, deployment.job_id)
        back = _with_counts(stable, _scaled_counts(stable, versions, history))
    if versions[0].asks_same(back):
        return None, f"{problem} as current job has same specification"
    try:  # the tag stays on the old version, since a tag names at most one version
        back = admitted(back.changed(version_tag=None), snapshot.namespace(back.namespace))
    except UserError as error:
        return None, f"{problem}: {error}"
    return back, f"{because} - rolling back to job version {stable.version}"


def _retries_rejected(stable: Job, current: Job) -> bool:
    """Whether a revert to the version would bring back a group's failed content."""
    return not all(has_same_content(stable, current, name) for name in stable.rejected_groups)


def _without_untried(candidates: list[Job], current: Job, name: str) -> list[Job]:
    """The stable versions, without those that have the group's failing content only because its count was 0.

    Such a version became stable through its other groups. It stays if no earlier version has run the group.
    """
    if current.endpoint is not None or not count_of(current, name):  # a sleeping endpoint's release has been tried
        return candidates
    proven = next((job for job in candidates if count_of(job, name)), None)
    if proven is None or has_same_content(proven, current, name):
        return candidates
    return [job for job in candidates if count_of(job, name) or not has_same_content(job, current, name)]


def _with_scaled_range(stable: Job, versions: Sequence[Job]) -> Job:
    """The stable endpoint with the last range that was set since by itself, and not as part of a release."""
    for newer, older in pairwise(versions):
        if newer.version > stable.version and differ_only_in_range(newer, older):
            return with_range_of(stable, newer)
    return stable


def _scaled_counts(stable: Job, versions: Sequence[Job], history: ScalingHistory | None) -> dict[str, int]:
    """The last count that scaling has set since the stable version, by group."""
    releases = releases_of(versions[0], versions)
    if releases[0].includes(stable.version, stable.create_index):  # a job file's counts are all that there is to revert
        return {
            name: event.count
            for name, events in (history.scaling_events.items() if history else ())
            for event in reversed(events)
            if event.count is not None and event.create_index > stable.job_modify_index
        }
    return {
        group.name: group.count
        for release in reversed(releases)
        for group in release.newest.task_groups
        if release.newest.version > stable.version and release.is_scaled(group.name)
    }


def _with_counts(stable: Job, counts: Mapping[str, int]) -> Job:
    """The stable version with these counts, where its scaling policies allow them."""
    groups = []
    for group in stable.task_groups:
        count = counts.get(group.name, group.count)
        policy = group.scaling
        is_allowed = policy is None or (policy.min <= count and (policy.max < 0 or count <= policy.max))
        groups.append(group.changed(count=count) if is_allowed else group)
    return stable.changed(task_groups=tuple(groups))
