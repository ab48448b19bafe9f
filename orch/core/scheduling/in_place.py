"""Whether an allocation can be updated in place to a new job version (R-244 to R-246)."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence

import numpy as np
from msgspec.structs import replace

from orch.core.scheduling.ask import Ask, Grant
from orch.core.scheduling.draw import draw_from
from orch.core.scheduling.extras import follows_host
from orch.core.scheduling.ranking.select import Placer
from orch.core.scheduling.settings import settings_for
from orch.core.scheduling.views.overlay import Overlay
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import SYSBATCH, SYSTEM, Job, TaskGroup
from orch.model.jobs.releases import releases_of
from orch.model.jobs.resources import AllocatedResources
from orch.model.scheduling.bundle import EvalBundle
from orch.model.util.glob import fits
from orch.reconcile.updates import tasks_updated
from orch.reconcile.view import NeededUpdates, VersionKey, versions_by_key


def needed_updates(
    bundle: EvalBundle, job: Job, overlay: Overlay, allocs: Iterable[Allocation], seed: str
) -> NeededUpdates:
    """Find which allocations can be updated in place, and which need a destructive update. The overlay is only read."""
    versions = versions_by_key((*bundle.versions, job))
    is_system = job.type in (SYSTEM, SYSBATCH)
    in_place: dict[str, AllocatedResources | None] = {}
    destructive: set[str] = set()
    placers: dict[str, Placer] = {}
    rescaled = _rescaled_versions(bundle, job)
    restarts: dict[tuple[int, int, str], bool] = {}
    for alloc in allocs:
        old = _version(alloc, job, versions)
        group = job.group(alloc.task_group)
        if (key := (alloc.job_version, alloc.job_create_index, alloc.task_group)) not in restarts:
            restarts[key] = tasks_updated(job, old, alloc.task_group)
        if group is None or restarts[key]:
            destructive.add(alloc.id)
        elif alloc.is_terminal:
            if is_system:
                in_place[alloc.id] = alloc.allocated_resources
        elif is_exempt(old, alloc) or (alloc.job_version, alloc.job_create_index) in rescaled:
            in_place[alloc.id] = alloc.allocated_resources
        else:
            if group.name not in placers:
                placers[group.name] = in_place_placer(overlay, job, group, seed, is_system=is_system)
            given = stay(placers[group.name], alloc)
            if given is None:
                destructive.add(alloc.id)
            else:
                in_place[alloc.id] = given
    return NeededUpdates(in_place=in_place, destructive=frozenset(destructive))


def _rescaled_versions(bundle: EvalBundle, job: Job) -> Container[VersionKey]:
    """During a deployment, the earlier versions of the current release. A new count asks nothing new of a node."""
    if bundle.deployment is None or not bundle.deployment.is_undecided:
        return ()
    return versions_by_key(releases_of(job, bundle.versions)[0].versions[1:])


def _version(alloc: Allocation, job: Job, versions: Mapping[VersionKey, Job]) -> Job:
    return versions.get((alloc.job_version, alloc.job_create_index), job)


def is_exempt(old: Job, alloc: Allocation) -> bool:
    """Whether the node is not checked again, as for batch allocations with a limited run time (R-246)."""
    group = old.group(alloc.task_group)
    return group is not None and group.max_run_duration is not None


def in_place_placer(overlay: Overlay, job: Job, group: TaskGroup, seed: str, *, is_system: bool = False) -> Placer:
    """A placer over all nodes, ready or not, since a running allocation may stay on its node."""
    view = overlay.view
    settings = settings_for(job, view.config, view.pools.get(job.node_pool))
    ask = Ask(job, group, settings.oversubscribe)
    return Placer(overlay, ask, np.ones(view.size, np.bool_), draw_from(seed), is_system=is_system)


def stay(placer: Placer, alloc: Allocation) -> AllocatedResources | None:
    """The allocation's resources on its current node under the new version; None if it cannot be updated in place."""
    view, job = placer.overlay.view, placer.ask.job
    row = view.rows.get(alloc.node_id)
    node = None if row is None else view.nodes[row]
    if row is None or node is None or job.node_pool not in ("all", "", node.node_pool):
        return None
    if not any(fits(pattern, node.datacenter) for pattern in job.datacenters):
        return None
    grant = grant_instead_of(placer, alloc) or grant_instead_of(placer, alloc, _transient(placer.overlay, row))
    if grant is None:
        return None
    grown = [task.name for task in placer.ask.group.tasks if follows_host(task)]
    return _keep_own(grant.resources, alloc.allocated_resources, grown)


def _transient(overlay: Overlay, row: int) -> list[Allocation]:
    """The row's stopping allocations, and the placeholders of reservations, which have no job.

    Both keep new work out, but overlap with the allocations that stay: a successor is placed before a stop has ended.
    """
    removed = overlay.removed.get(row, ())
    counted = (alloc for alloc in overlay.view.allocs_on(row).values() if alloc.id not in removed)
    return [alloc for alloc in counted if alloc.is_server_terminal or not alloc.job_id]


def grant_instead_of(placer: Placer, alloc: Allocation, others: Sequence[Allocation] = ()) -> Grant | None:
    """What the allocation's node can give once the allocation and `others` have left; None if that is not enough."""
    row = placer.overlay.view.rows.get(alloc.node_id)
    if row is None or placer.static_reason(row):
        return None
    for leaving in (alloc, *others):
        placer.overlay.remove(leaving)
    try:
        return placer.ask_row(row, alloc.name)
    finally:
        for leaving in (alloc, *others):
            placer.overlay.restore(leaving)


def _keep_own(new: AllocatedResources, old: AllocatedResources | None, grown: Container[str]) -> AllocatedResources:
    """The new CPU, memory and disk, with the ports, devices and cores that the allocation already has.

    The `grown` tasks keep their share of the host.
    """
    if old is None:
        return new
    tasks = {}
    for name, task in new.tasks.items():
        before = old.tasks.get(name)
        if before is not None and name in grown:
            task = before
        elif before is not None:
            cpu = replace(task.cpu, reserved_cores=before.cpu.reserved_cores)
            task = replace(task, cpu=cpu, networks=before.networks, devices=before.devices)
        tasks[name] = task
    shared = replace(new.shared, networks=old.shared.networks, ports=old.shared.ports)
    return replace(new, tasks=tasks, shared=shared)
