"""Stopped allocations whose nodes cannot report their exit, and when they count as lost (R-142, R-144)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from orch.model.allocs.alloc import RUN, Allocation
from orch.model.allocs.gang import is_on_node
from orch.model.allocs.slots import is_self_stopping, is_single_copy
from orch.model.jobs.job import TaskGroup
from orch.model.nodes.node import DOWN, is_unreachable
from orch.model.values import SECOND
from orch.reconcile import descriptions
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import Changes
from orch.reconcile.facts import NEVER, client_stop_time
from orch.reconcile.group import GroupView
from orch.reconcile.view import ClusterReconcileInput, NodeReconcileInput, version_of

AnyInput: TypeAlias = ClusterReconcileInput | NodeReconcileInput | GroupView


def lose_stopped(allocs: Iterable[Allocation], view: AnyInput, *, into: Changes) -> None:
    """Mark stopped allocations as lost if their nodes will never report their exit."""
    into.mark_lost(stopped_and_lost(allocs, view), because=descriptions.NODE_DOWN)


def stopped_and_lost(allocs: Iterable[Allocation], view: AnyInput) -> AllocSet:
    """The stopped allocations that nobody needs to wait for any longer."""
    if not view.tainted:
        return NOTHING
    return AllocSet([alloc for alloc in allocs if alloc.desired_status != RUN and _is_lost(alloc, view)])


def hold_end(alloc: Allocation, view: AnyInput) -> int:
    """When an unreachable node must have ended a stopped single copy; NEVER for any other allocation."""
    node = view.tainted.get(alloc.node_id)
    if node is None or not is_unreachable(node) or not _awaits_exit(alloc):
        return NEVER
    group = _group_of(alloc, view)
    if not (is_single_copy(alloc, group) and is_self_stopping(group)):
        return NEVER
    return client_stop_time(alloc, group, (node.status_updated_at + 1) * SECOND)  # the seconds are rounded down


def _is_lost(alloc: Allocation, view: AnyInput) -> bool:
    if alloc.node_id not in view.tainted or not _awaits_exit(alloc):
        return False
    node = view.tainted[alloc.node_id]
    if node is not None and is_unreachable(node) and is_single_copy(alloc, _group_of(alloc, view)):
        # The leader releases a delayed evaluation when it is due, even if this clock disagrees.
        return NEVER < hold_end(alloc, view) <= max(view.now, view.wait_until)
    return is_on_node(alloc) and (node is None or node.status == DOWN)


def _awaits_exit(alloc: Allocation) -> bool:
    return alloc.is_server_terminal and not alloc.is_client_terminal


def _group_of(alloc: Allocation, view: AnyInput) -> TaskGroup | None:
    job = version_of(alloc, view.job, view.versions)
    return job.group(alloc.task_group) if job is not None else None
