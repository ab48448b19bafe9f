"""Writes a job together with its versions, summary, scaling policies and submission."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from itertools import pairwise, takewhile
from typing import Final

from msgspec.structs import replace

from orch.core.state.rows.tables import Tables, scaling_target
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.rejections import rejected_groups
from orch.core.state.workloads.status import count_child, job_status
from orch.core.state.workloads.supersession import end_wait
from orch.formats import run_meta
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.history import GroupSummary, JobSubmission, JobSummary, StoredSubmission
from orch.model.jobs.job import BATCH, SYSBATCH, Job, TaskGroup
from orch.model.jobs.policies import ScalingPolicy
from orch.model.jobs.releases import (
    JobRelease,
    differ_only_in_counts,
    group_releases,
    is_same_release,
    releases_of,
    repair_candidates,
)
from orch.model.run_data.names import release_of, variable_path
from orch.model.runs.kinds import owns_secrets
from orch.model.values import NIL, FrozenMap

TRACKED_VERSIONS: Final = 6
"""Number of job versions kept, and of releases, not counting tagged versions (R-105)."""


def write_job(
    job: Job,
    view: Snapshot,
    *,
    submission: JobSubmission | None = None,
    keep_version: bool = False,
    into: Tables,
) -> None:
    """Store a job and its dependent records (R-104).

    `keep_version` means that only a server-managed field such as `stable` changed. Raises: Conflict if the job's
    namespace or node pool does not exist.
    """
    _check_place(job, view)
    if view.level >= run_meta.BLOCK_LEVEL:  # the write may have been decided before the level rose
        job = run_meta.converted(job)
    existing = view.job(job.namespace, job.id)
    if existing is None:
        written = _first_version(job, view, into=into)
    else:
        source = job.version
        if submission is None and existing.stop and not job.stop and existing.asks_same(job.changed(stop=True)):
            job, source = _started_again(job, view), existing.version
        written = _next_version(job, existing, view, keep_version=keep_version)  # while a lack of capacity still shows
        if not keep_version and (proven := end_wait(job, existing, view, into=into)):
            _write_version(proven.changed(stable=True, modify_index=view.index), view, into=into)
        if submission is None and written.version != source:
            submission = view.job_submission(job.namespace, job.id, source)
    _extend_summary(written, view, into=into)
    _write_version(written, view, into=into)
    _write_policies(written, view, into=into)
    into.csi_plugins.touch()
    if submission is not None:
        into.job_submission.put(
            StoredSubmission(
                namespace=written.namespace,
                job_id=written.id,
                version=written.version,
                submission=submission,
                job_modify_index=written.job_modify_index,
            )
        )
    into.jobs.put(written)


def with_scaling(job: Job, enabled: Container[str]) -> Job:
    """The job with the scaling policies of exactly these groups enabled."""
    groups = (
        group.changed(scaling=group.scaling.changed(enabled=group.name in enabled)) if group.scaling else group
        for group in job.task_groups
    )
    return job.changed(task_groups=tuple(groups)) if any(group.scaling for group in job.task_groups) else job


def _started_again(job: Job, view: Snapshot) -> Job:
    """A stopped job that is sent back to run gets the policies that its stop disabled."""
    before = next((version for version in view.job_versions(job.namespace, job.id) if not version.stop), job)
    groups = (*before.task_groups, *job.task_groups)
    enabled = {group.name for group in groups if group.scaling and group.scaling.enabled}
    return with_scaling(job, enabled)


def set_stable(namespace: str, job_id: str, version: int, stable: bool, view: Snapshot, *, into: Tables) -> None:
    """Mark a job version as stable or not; a pruned version is skipped."""
    found = view.job_version(namespace, job_id, version)
    current = view.job(namespace, job_id)
    if found is None or found.stable == stable:
        return
    if current is not None and current.version == version:
        write_job(current.changed(stable=stable), view, keep_version=True, into=into)
    else:
        _write_version(found.changed(stable=stable, modify_index=view.index), view, into=into)


def _check_place(job: Job, view: Snapshot) -> None:
    if view.namespace(job.namespace) is None:
        raise Conflict(f'the namespace "{job.namespace}" of job "{job.id}" does not exist')
    if job.node_pool and view.node_pool(job.node_pool) is None:
        raise Conflict(f'the node pool "{job.node_pool}" of job "{job.id}" does not exist')


def _first_version(job: Job, view: Snapshot, *, into: Tables) -> Job:
    index = view.index
    new = job.changed(create_index=index, modify_index=index, job_modify_index=index)
    status = job_status(new, view)
    # A child job is submitted with an empty status, so that its parent starts counting it here.
    count_child(new, job.status, status, view, into=into)
    return new.changed(status=status)


def _next_version(job: Job, existing: Job, view: Snapshot, *, keep_version: bool) -> Job:
    rejected = existing.rejected_groups if keep_version else view.rule(rejected_groups)(job, existing, view) or NIL
    new = job.changed(
        create_index=existing.create_index,
        modify_index=view.index,
        job_modify_index=existing.job_modify_index if keep_version else view.index,
        version=job.version if keep_version else max(job.version, existing.version + 1),
        rejected_groups=rejected,
    )
    return new.changed(status=job_status(new, view))


def _extend_summary(job: Job, view: Snapshot, *, into: Tables) -> None:
    # Groups removed from the job stay in the summary: their allocations still exist.
    summary = view.job_summary(job.namespace, job.id)
    missing = [group.name for group in job.task_groups if summary is None or group.name not in summary.summary]
    if summary is None:
        summary = JobSummary(job_id=job.id, namespace=job.namespace, create_index=view.index)
    elif not missing:
        return
    groups = {**summary.summary, **{name: GroupSummary() for name in missing}}
    into.job_summary.put(replace(summary, summary=groups, modify_index=view.index))


def _write_version(job: Job, view: Snapshot, *, into: Tables) -> None:
    others = [found for found in view.job_versions(job.namespace, job.id) if found.version != job.version]
    versions = sorted([job, *others], key=lambda version: -version.version)
    surplus = view.rule(surplus_versions)(versions, view)
    into.job_version.put(tuple(version for version in versions if version.version not in surplus))
    for version in versions if surplus else ():
        if version.version in surplus:
            into.job_submission.delete((job.namespace, job.id, version.version))
            if _is_carried(version, view):
                into.kept_version.put(version)


def _is_carried(version: Job, view: Snapshot) -> bool:
    allocs = view.allocs_by_job(version.namespace, version.id)
    return any(alloc.job_version == version.version for alloc in allocs)


def drop_kept_versions(namespace: str, job_id: str, view: Snapshot, *, into: Tables) -> None:
    """Delete retained versions that no allocation refers to any more."""
    for version in view.kept_versions(namespace, job_id):
        if not _is_carried(version, view):
            into.kept_version.delete((namespace, job_id, version.version))


def surplus_versions(versions: list[Job], view: Snapshot) -> set[int]:
    """The versions to prune: the oldest untagged versions, except the newest stable version (R-105)."""
    untagged = [version for version in versions if version.version_tag is None]
    if len(untagged) <= TRACKED_VERSIONS:
        return set()
    stable = next((version for version in untagged if version.stable), None)
    stable_first = sorted(untagged, key=lambda version: version is not stable)
    surplus = {version.version for version in stable_first[TRACKED_VERSIONS:]} - _release_versions(untagged, view)
    surplus -= set(view.rule(repair_limits)(versions, surplus))
    return surplus - set(_separators(versions, surplus))


def repair_limits(versions: Sequence[Job], surplus: Container[int]) -> Iterator[int]:
    """The versions without which repair would find a stable version from before a stop, or before an empty group.

    For example, version 0 was stable, version 1 stopped the job, and every later release has failed. The history keeps
    version 0 for a revert, and so must keep version 1 too.
    """
    job = versions[0]
    stable = [version.version for version in versions if version.stable and version.version not in surplus]
    if not stable or job.stable:
        return
    job_releases = releases_of(job, versions)
    for group in job.task_groups:
        releases = group_releases(job_releases, group.name)
        reach = 1 + len(repair_candidates(releases, group.name))
        if reach == len(releases) or any(release.is_stable for release in releases[:reach]):
            continue
        limit = releases[reach].newest.version
        if min(stable) < limit:
            yield limit


def _separators(versions: Sequence[Job], surplus: Container[int]) -> Iterator[int]:
    """The surplus versions without which two releases of equal content would look like one scaled release."""
    staying = [position for position, version in enumerate(versions) if version.version not in surplus]
    for newer, older in pairwise(staying):
        others = [one for one in versions[newer + 1 : older] if not is_same_release(versions[newer], one)]
        if others and is_same_release(versions[newer], versions[older]):
            yield others[0].version


def _release_versions(versions: list[Job], view: Snapshot) -> set[int]:
    """What scaling must not prune: the last releases, and the versions by which a rollout is continued."""
    job = versions[0]
    if job.type in (BATCH, SYSBATCH):
        earlier = [older.version for newer, older in pairwise(versions) if not differ_only_in_counts(newer, older)]
        return set(earlier[: TRACKED_VERSIONS - 1])
    releases = releases_of(job, versions)
    stable = next((release for release in releases if release.is_stable), None)
    stable_first = sorted(releases, key=lambda release: release is not stable)
    kept = {release.newest.version for release in stable_first[:TRACKED_VERSIONS]}
    current = releases[0]
    for group in job.task_groups if len(releases) > 1 else ():
        kept.update(version.version for version in _repair_versions(group_releases(releases, group.name), group.name))
    if job.rollout_time:  # the rollout knows the release by its first version
        kept.add(current.versions[-1].version)
    if (len(releases) > 1 or job.rollout_time) and not current.is_stable:
        deployment = view.latest_deployment(job.namespace, job.id)
        if deployment is not None and current.includes(deployment.job_version, deployment.job_create_index):
            kept.add(deployment.job_version)
    return kept


def _repair_versions(releases: Sequence[JobRelease], name: str) -> Iterator[Job]:
    """The versions that give a group its stable content, and its count while its current content is unproven."""
    unproven = list(takewhile(lambda release: not release.is_stable, releases))
    if scaled := next((release for release in unproven if release.is_scaled(name)), None):
        yield from (scaled.newest, scaled.versions[-1])  # its two ends show that the count was set by scaling
    if name in releases[0].newest.rejected_groups:
        yield releases[0].versions[-1]
    for stable in releases[len(unproven) :][:1]:
        yield from (stable.newest, next(version for version in stable.versions if version.is_stable_for(name)))


def _write_policies(job: Job, view: Snapshot, *, into: Tables) -> None:
    existing = {scaling_target(policy): policy for policy in view.scaling_policies_by_job(job.namespace, job.id)}
    wanted = {scaling_target(policy): policy for policy in _policies(job)}
    for target in existing:
        if target not in wanted:
            into.scaling_policy.delete(target)
    for target, policy in wanted.items():
        old = existing.get(target)
        if old is None:
            into.scaling_policy.put(policy.changed(create_index=view.index, modify_index=view.index))
            continue
        kept = policy.changed(id=old.id, create_index=old.create_index, modify_index=old.modify_index)
        if kept != old:
            into.scaling_policy.put(kept.changed(modify_index=view.index))


def _policies(job: Job) -> list[ScalingPolicy]:
    """The job's scaling policies with their targets; a stopped job's policies are disabled (R-107)."""
    found = []
    for group in job.task_groups:
        places = {"Namespace": job.namespace, "Job": job.id, "Group": group.name}
        if group.scaling is not None:
            found.append(_aimed(group.scaling, places, job))
        for task in group.tasks:
            found.extend(_aimed(policy, {**places, "Task": task.name}, job) for policy in task.scaling_policies)
    return found


def _aimed(policy: ScalingPolicy, places: Mapping[str, str], job: Job) -> ScalingPolicy:
    return policy.changed(target=FrozenMap(places), enabled=policy.enabled and not job.stop)


def preserve(job: Job, existing: Job, *, counts: bool, resources: bool) -> Job:
    """The new job with the existing job's group counts or task resources, for groups and tasks that both have."""
    groups = tuple(
        group if old is None else _preserve_group(group, old, counts=counts, resources=resources)
        for group in job.task_groups
        for old in (existing.group(group.name),)
    )
    return job.changed(task_groups=groups)


def _preserve_group(group: TaskGroup, old: TaskGroup, *, counts: bool, resources: bool) -> TaskGroup:
    tasks = group.tasks
    if resources:
        tasks = tuple(
            task if known is None else task.changed(resources=known.resources)
            for task in group.tasks
            for known in (old.task(task.name),)
        )
    return group.changed(count=old.count if counts else group.count, tasks=tasks)


def remove_job(namespace: str, job_id: str, view: Snapshot, *, into: Tables) -> None:
    """Delete a job with its versions, allocations, deployments and other dependent records (R-107).

    Its evaluations stay, and pending evaluations become complete. Raises: NotFound if the job does not exist.
    """
    key = (namespace, job_id)
    job = view.job(*key)
    if job is None:
        raise NotFound("job not found")
    if job.status != "dead":
        count_child(job, job.status, "dead", view, into=into)
    for alloc in view.allocs_by_job(*key):
        into.allocs.delete(alloc.id)
    for deployment in view.deployments_by_job(*key):
        into.deployment.delete(deployment.id)
    for evaluation in view.evals_by_job(*key):
        if evaluation.status == "pending":
            into.evals.put(replace(evaluation, status="complete", status_description=f"job {job_id} deleted"))
    for policy in view.scaling_policies_by_job(*key):
        into.scaling_policy.delete(scaling_target(policy))
    for version in view.job_versions(*key):
        into.job_submission.delete((namespace, job_id, version.version))
    for token in view.endpoint_tokens(*key):
        into.endpoint_tokens.delete((*key, token.name))
    for claim in view.host_volume_claims(*key):
        into.task_volume.delete(claim.id)
    if owns_secrets(job):
        into.variables.delete((namespace, variable_path(job_id, release_of(job))))
    drop_kept_versions(namespace, job_id, view, into=into)
    into.jobs.delete(key)
    into.job_version.delete(key)
    into.job_summary.delete(key)
    into.scaling_event.delete(key)
    into.periodic_launch.delete(key)
    into.allocs.touch()
    into.scaling_event.touch()
