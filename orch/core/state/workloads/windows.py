"""The part of a large batch job that an evaluation needs: its open allocations, and the slots that are not settled.

The plan is the same as with all allocations. Where the other allocations could matter, there are no windows.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.progress import JobProgress, SettledSlots, is_current
from orch.model.allocs.alloc import COMPLETE, Allocation
from orch.model.allocs.slots import is_self_stopping, slots_differ
from orch.model.jobs.holds import array_limit
from orch.model.jobs.job import BATCH, PENDING, RUNNING, Job, TaskGroup
from orch.model.nodes.node import is_unreachable
from orch.model.runs.kinds import has_items
from orch.model.scheduling.bundle import SlotWindow
from orch.model.scheduling.evaluation import JOB_REGISTER, Evaluation

MIN_COUNT: Final = 32
"""Of a job without `max_parallel`. A smaller job is cheaper to read whole than to follow."""


def slot_windows(view: Snapshot, job: Job, evaluation: Evaluation) -> dict[str, SlotWindow]:
    """A window for each group; empty if the scheduler needs all of the job's allocations."""
    if job.type != BATCH or not _is_worthwhile(job, evaluation):
        return {}
    if job.stop or job.is_gang or has_items(job) or any(map(is_self_stopping, job.task_groups)):
        return {}
    if any(map(slots_differ, job.task_groups)):  # a later slot may fit where the first slots do not
        return {}
    progress = view.job_progress(job.namespace, job.id)
    open_allocs = progress.open()
    if _is_changing_version(progress, open_allocs, job, view) or any(map(_may_reconnect, open_allocs)):
        return {}
    if any(is_unreachable(view.node(node_id)) for node_id in progress.running_on):
        return {}
    if not progress.ignored.keys() <= {group.name for group in job.task_groups if group.count}:
        return {}
    windows = {}
    for group in job.task_groups:
        settled = progress.settled.get(group.name, SettledSlots())
        holders = [alloc for alloc in open_allocs if alloc.task_group == group.name and _may_hold_slot(alloc, job)]
        if _has_surplus(holders, settled, group):
            return {}
        windows[group.name] = SlotWindow(
            indexes=tuple(sorted(settled.gaps)),
            beyond=group.count - settled.end,
            ignored=progress.ignored[group.name],
            running=settled.running,
        )
    return windows


def _is_worthwhile(job: Job, evaluation: Evaluation) -> bool:
    """Without `max_parallel`, a registration is about all of the job's slots anyway."""
    if array_limit(job):
        return True
    return evaluation.triggered_by != JOB_REGISTER and sum([group.count for group in job.task_groups]) >= MIN_COUNT


def claim_holders(view: Snapshot, job: Job) -> Iterator[Allocation]:
    """The job's allocations that hold a sticky volume, or the right to write to a CSI volume."""
    ids = [claim.alloc_id for claim in view.host_volume_claims(job.namespace, job.id)]
    if any(request.type == "csi" for group in job.task_groups for request in group.volumes.values()):
        volumes = (volume for volume in view.csi_volumes() if volume.namespace == job.namespace)
        ids += (alloc_id for volume in volumes for alloc_id in volume.write_allocs)
    allocs = filter(None, map(view.alloc, dict.fromkeys(ids)))
    return (alloc for alloc in allocs if (alloc.namespace, alloc.job_id) == (job.namespace, job.id))


def _may_reconnect(alloc: Allocation) -> bool:
    """Whether the allocation's node was disconnected, so that the allocation is compared with its replacements."""
    return bool(alloc.alloc_states) and alloc.client_status != COMPLETE


def _is_changing_version(progress: JobProgress, open_allocs: Sequence[Allocation], job: Job, view: Snapshot) -> bool:
    """Whether an allocation of another version still runs, or has a result that this version may take over (R-212)."""
    older = [alloc for alloc in open_allocs if not is_current(alloc, job)]
    if any(alloc.client_status == COMPLETE or not alloc.is_client_terminal for alloc in older):
        return True
    newest = max(progress.finished_before, default=None)
    if newest is None:
        return False
    since = [version for version in view.job_versions(job.namespace, job.id) if newest <= version.version < job.version]
    return job.stable or not any(version.stop or version.status not in (PENDING, RUNNING) for version in since)


def _may_hold_slot(alloc: Allocation, job: Job) -> bool:
    is_drained = bool(alloc.desired_transition.migrate_disable_placement)
    return is_current(alloc, job) and (is_drained or not alloc.is_server_terminal)


def _has_surplus(holders: Sequence[Allocation], settled: SettledSlots, group: TaskGroup) -> bool:
    """Whether two allocations share a slot, or a slot lies beyond the group's count."""
    indexes = {alloc.index for alloc in holders}
    if len(indexes) < len(holders) or settled.duplicates or settled.end > group.count:
        return True
    return any(index in settled or index >= group.count for index in indexes)
