"""Stops a whole gang in the log entry in which one member fails or is preempted.

All members get their kill signal at the same time, without waiting for a scheduler. `reconcile/gang.py` decides what
follows. If the member has failed into a hold, the others are asked to join that hold instead.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import LOST, STOP, Allocation
from orch.model.allocs.gang import reported_break, stop_description
from orch.model.allocs.termination import Reason, reason_for_hold


def stopped_with(reported: Iterable[Allocation], view: Snapshot) -> list[Allocation]:
    """The members that must stop because of these stored client updates, in their new form."""
    stops: dict[tuple[str, str, int], list[Allocation]] = {}
    for alloc in reported:
        if alloc.gang is None or alloc.is_server_terminal or (attempt := _attempt(alloc)) in stops:
            continue
        if what := reported_break(alloc):
            stops[attempt] = [
                replace(
                    member,
                    desired_status=STOP,
                    desired_description=stop_description(alloc, what),
                    termination_reason=(reason_for_hold(member) or Reason.GANG).value,
                    modify_time=alloc.modify_time,
                    modify_index=view.index,
                    alloc_modify_index=view.index,
                )
                for member in _live_members(alloc, view)
            ]
    return [member for members in stops.values() for member in members]


def held_with(reported: Iterable[Allocation], view: Snapshot) -> list[Allocation]:
    """The members that must join a hold because of these stored client updates, in their new form."""
    failed = {
        alloc.id: alloc
        for alloc in reported
        if alloc.gang is not None and not alloc.desired_transition.hold and not alloc.is_terminal and alloc.held_since
    }
    return [
        replace(
            member,
            desired_transition=replace(member.desired_transition, hold=True),
            modify_index=view.index,
            alloc_modify_index=view.index,
        )
        for alloc in {_attempt(alloc): alloc for alloc in failed.values()}.values()
        for member in _live_members(alloc, view)
        if not (member.desired_transition.hold or member.held_since)
    ]


def evicted_with(evicted: Iterable[Allocation], view: Snapshot) -> list[Allocation]:
    """The members that are preempted along with these allocations, in their new form."""
    victims = {alloc.id: alloc for alloc in evicted if alloc.gang is not None}
    return [
        replace(
            member,
            desired_status=victim.desired_status,
            desired_description=victim.desired_description,
            preempted_by_allocation=victim.preempted_by_allocation,
            modify_time=victim.modify_time,
        )
        for victim in {_attempt(alloc): alloc for alloc in victims.values()}.values()
        for member in _live_members(victim, view)
        if member.id not in victims
    ]


def with_loss(alloc: Allocation) -> Allocation:
    """The allocation with the reason `lost` if it is a member that never reported its exit after its gang's stop."""
    if alloc.client_status == LOST and alloc.termination_reason == Reason.GANG and not alloc.held_since:
        return replace(alloc, termination_reason=Reason.LOST.value)
    return alloc


def _attempt(alloc: Allocation) -> tuple[str, str, int]:
    return alloc.namespace, alloc.job_id, alloc.create_index


def _live_members(alloc: Allocation, view: Snapshot) -> list[Allocation]:
    allocs = view.allocs_by_job(alloc.namespace, alloc.job_id)
    return [one for one in allocs if one.create_index == alloc.create_index and not one.is_terminal]
