"""Predicates and values of one allocation. `group` is always from the job version that the allocation runs.

Times are nanoseconds. `NEVER` marks an event that did not happen, and sorts before every other time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from orch.model.allocs.alloc import LOST, TASK_DEAD, UNKNOWN, Allocation, AllocState
from orch.model.allocs.index import index_in
from orch.model.jobs.job import Job, TaskGroup
from orch.model.values import SECOND

NEVER: Final = 0
MIN_STOP_TIME: Final = 5 * SECOND


def indexes_of(allocs: Sequence[Allocation]) -> list[int]:
    """The index of each allocation."""
    return [index_in(alloc.name, alloc.job_id, alloc.task_group) for alloc in allocs]


def in_order(allocs: Sequence[Allocation]) -> list[Allocation]:
    """Sort by index, then ID: the default order."""
    if len(allocs) < 2:
        return list(allocs)
    keys = zip(indexes_of(allocs), [alloc.id for alloc in allocs], range(len(allocs)), strict=True)
    return [allocs[position] for _, _, position in sorted(keys)]


def doubles_last(allocs: Sequence[Allocation]) -> list[Allocation]:
    """As `in_order`, but with duplicate names last, so that duplicates are the first to be left out."""
    if len(allocs) < 2:
        return list(allocs)
    first = {alloc.name: alloc.id for alloc in reversed(allocs)}
    return sorted(allocs, key=lambda alloc: first[alloc.name] != alloc.id)


def is_older(alloc: Allocation, job: Job) -> bool:
    """Whether the allocation runs an older job version, or one from before a purge and re-registration (R-103)."""
    return alloc.job_version < job.version or alloc.job_create_index < job.create_index


def health_of(alloc: Allocation) -> bool | None:
    """Whether the allocation was found healthy; None until that is known."""
    return alloc.deployment_status.healthy if alloc.deployment_status is not None else None


def is_asked_to_move(alloc: Allocation) -> bool:
    """Whether the allocation is marked for migration or rescheduling."""
    transition = alloc.desired_transition
    return bool(transition.migrate or transition.reschedule or transition.force_reschedule)


def ran_successfully(alloc: Allocation) -> bool:
    """Whether every task finished and none failed. Without any task state, nothing is known to have run (R-139)."""
    states = alloc.task_states.values()
    return bool(states) and all(task.state == TASK_DEAD and not task.failed for task in states)


# --- disconnected nodes -----------------------------------------------------------------------------------------------


def last_unknown(alloc: Allocation) -> int:
    """When the allocation last became unknown: the start of the newest run of such entries (R-133)."""
    since = NEVER
    for state in reversed(alloc.alloc_states):
        if not _is_status(state):
            continue
        if state.value == UNKNOWN:
            since = state.time
        elif since != NEVER:
            break
    return since


def needs_to_reconnect(alloc: Allocation) -> bool:
    """Whether the newest status in the history is unknown, so that the reconnect is not yet handled (R-133)."""
    newest = next((state.value for state in reversed(alloc.alloc_states) if _is_status(state) and state.value), "")
    return newest == UNKNOWN


def is_substituted(alloc: Allocation) -> bool:
    """Whether the allocation is unknown, and has passed its slot on to a replacement."""
    return alloc.client_status == UNKNOWN and bool(alloc.next_allocation)


def lost_after(group: TaskGroup | None) -> int:
    """How long an allocation may be disconnected before it is lost; 0 means not at all (R-120)."""
    return group.disconnect.lost_after if group is not None and group.disconnect is not None else 0


def is_replaced_on_disconnect(group: TaskGroup | None) -> bool:
    """Whether a replacement may start while the node is disconnected (R-120)."""
    return group is None or group.disconnect is None or group.disconnect.replace is not False


def is_expired(alloc: Allocation, group: TaskGroup | None, now: int) -> bool:
    """Whether the allocation has been disconnected for too long (R-141)."""
    if alloc.client_status != UNKNOWN or group is None:
        return False
    since = last_unknown(alloc)
    return since != NEVER and since + lost_after(group) <= now


def client_stop_time(alloc: Allocation, group: TaskGroup | None, now: int) -> int:
    """When an unreachable node will have stopped the allocation (`stop_on_client_after`), or NEVER (R-142)."""
    if group is None or group.disconnect is None or not group.disconnect.stop_on_client_after:
        return NEVER
    lost_at = next((state.time for state in alloc.alloc_states if _is_status(state) and state.value == LOST), now)
    slowest_task = max((task.kill_timeout for task in group.tasks), default=0)
    return lost_at + group.disconnect.stop_on_client_after + max(slowest_task, MIN_STOP_TIME)


def _is_status(state: AllocState) -> bool:
    return not state.field
