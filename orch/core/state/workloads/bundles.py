"""Builds the bundle that a scheduler receives with an evaluation."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import borrowers, job_quota
from orch.core.state.workloads.job_nodes import allocs_on
from orch.core.state.workloads.progress import is_finished
from orch.core.state.workloads.windows import claim_holders, slot_windows
from orch.core.state.workloads.workers import worker_limit
from orch.model.allocs.alloc import COMPLETE, FAILED, LOST, RUN, UNKNOWN, Allocation
from orch.model.jobs.holds import array_limit
from orch.model.jobs.job import SERVICE, Job
from orch.model.jobs.releases import count_of
from orch.model.scheduling.bundle import EvalBundle, NodeScope
from orch.model.scheduling.evaluation import Evaluation
from orch.model.tenants.security import policy_of
from orch.model.volumes.volume import HostVolume


def eval_bundle(
    view: Snapshot,
    evaluation: Evaluation,
    *,
    token: str = "",
    job: Job | None = None,
    may_omit: bool = False,
    scope: NodeScope | None = None,
    delivered_at: int = 0,
) -> EvalBundle:
    """Gather the evaluation's job as of this index: versions, allocations, deployments, volumes.

    `job`: an unstored job version to use instead, for a dry run. `may_omit`: only the plan is wanted, and no
    explanation, so allocations that cannot change the plan may be left out. `delivered_at`: the leader's time
    when a scheduler got the evaluation.
    """
    key = (evaluation.namespace, evaluation.job_id)
    is_stored = job is None
    job = job or _current(view, key)
    windows = slot_windows(view, job, evaluation) if may_omit and job is not None else {}
    stored: Iterable[Allocation]
    if scope is not None:
        stored = allocs_on(view, key, scope.node_ids)
    else:
        stored = view.job_progress(*key).open() if windows else view.allocs_by_job(*key)
    allocs = tuple(
        [_with_live_followup(view, one, evaluation, delivered_at) if one.followup_eval_id else one for one in stored]
    )
    versions = _older_versions(view, key, job, allocs)
    return EvalBundle(
        eval=evaluation,
        token=token,
        index=view.index,
        job=job,
        versions=versions,
        pruned=tuple(version.version for version in view.kept_versions(*key)) if versions else (),
        allocs=_completed_as_stubs(allocs, job) if job is not None and array_limit(job) and not job.is_gang else allocs,
        windows=windows,
        workers=view.rule(worker_limit)(view, job) if is_stored and job is not None else None,
        scope=scope,
        claim_holders=tuple(claim_holders(view, job)) if windows and job is not None else (),
        deployment=view.latest_deployment(*key),
        quota=job_quota(view, *key),
        borrowers=borrowers(view),
        policy=policy_of(view.namespace(evaluation.namespace)),
        host_volumes=_volumes(view, job, versions),
        host_volume_claims=view.host_volume_claims(*key),
        csi_volumes=tuple(
            replace(volume, secrets={}) for volume in view.csi_volumes() if volume.namespace == evaluation.namespace
        ),
    )


def _with_live_followup(view: Snapshot, alloc: Allocation, evaluation: Evaluation, delivered_at: int) -> Allocation:
    """A failed, lost or unknown allocation without a follow-up that has ended, or that may never run.

    The scheduler then replaces the allocation or plans a new follow-up, instead of counting on the old follow-up.
    """
    is_failed = alloc.client_status == FAILED and alloc.desired_status == RUN
    awaits_replacement = (is_failed or alloc.client_status == UNKNOWN) and not alloc.next_allocation
    # A lost allocation with a follow-up counts as the occupant of a slot, even after its replacement.
    if not awaits_replacement and alloc.client_status != LOST:
        return alloc
    followup = view.eval(alloc.followup_eval_id)
    if followup is None:
        return alloc
    # The broker may have superseded a due follow-up, which stays pending until its cancellation is applied.
    may_be_superseded = followup.id != evaluation.id and 0 < followup.wait_until <= delivered_at
    return replace(alloc, followup_eval_id="") if followup.is_terminal or may_be_superseded else alloc


def _completed_as_stubs(allocs: tuple[Allocation, ...], job: Job) -> tuple[Allocation, ...]:
    """Reduce completed work to its identity. A job with `max_parallel` is evaluated after every exit.

    A scheduler only counts such an allocation, unless the allocation is part of a replacement or is marked for one.
    """
    return tuple([_stub(alloc) if _is_only_counted(alloc, job) else alloc for alloc in allocs])


def _is_only_counted(alloc: Allocation, job: Job) -> bool:
    return is_finished(alloc) and alloc.job_version == job.version and not alloc.previous_allocation


def _stub(alloc: Allocation) -> Allocation:
    return Allocation(
        id=alloc.id,
        namespace=alloc.namespace,
        name=alloc.name,
        node_id=alloc.node_id,
        job_id=alloc.job_id,
        job_version=alloc.job_version,
        job_create_index=alloc.job_create_index,
        task_group=alloc.task_group,
        desired_status=RUN,
        client_status=COMPLETE,
        create_index=alloc.create_index,
    )


def _current(view: Snapshot, key: tuple[str, str]) -> Job | None:
    """The stored job. A scheduler sees a held job as stopped, and so places nothing and stops older versions."""
    job = view.job(*key)
    is_held = job is not None and job.orch is not None and view.job_hold(*key) is not None
    return job.changed(stop=True) if job is not None and is_held else job


def _older_versions(
    view: Snapshot, key: tuple[str, str], job: Job | None, allocs: Sequence[Allocation]
) -> tuple[Job, ...]:
    """The versions that allocations run. Until a version is stable, its history also decides (R-212, R-269)."""
    running = {alloc.job_version for alloc in allocs}
    known = (*view.job_versions(*key), *view.kept_versions(*key))
    if job is None:
        return tuple(version for version in known if version.version in running)
    older = [version for version in known if version.version != job.version]
    needs_history = not job.is_wholly_stable or _has_outdated_stray(job, allocs)
    return tuple([version for version in older if needs_history or version.version in running])


def _has_outdated_stray(job: Job, allocs: Sequence[Allocation]) -> bool:
    """Whether a service has a live allocation of an older version beyond its count.

    An automatic revert moves that allocation, and a new count does not (R-2381). Both are stable versions with the
    allocation's content, so only the history tells them apart.
    """
    if job.type != SERVICE:
        return False
    outdated = [alloc for alloc in allocs if alloc.job_version != job.version and not alloc.is_terminal]
    return any(alloc.index >= count_of(job, alloc.task_group) for alloc in outdated)


def _volumes(view: Snapshot, job: Job | None, versions: tuple[Job, ...]) -> tuple[HostVolume, ...]:
    """The dynamic host volumes that any group of the job, or of an older version, requests by name."""
    if job is None:
        return ()
    sources = {
        request.source
        for version in (job, *versions)
        for group in version.task_groups
        for request in group.volumes.values()
        if request.type == "host"
    }
    if not sources:
        return ()
    return tuple(
        volume
        for volume in view.host_volumes()
        if volume.namespace == job.namespace and _is_asked(volume.name, sources)
    )


def _is_asked(name: str, sources: set[str]) -> bool:
    # With `per_alloc` the index follows the source's name: data[0].
    return name in sources or name.partition("[")[0] in sources
