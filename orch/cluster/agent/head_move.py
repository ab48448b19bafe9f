"""Decides how a host's runs of Ray follow the elected head. Pure: a state, an event and the time go in.

`transition` returns the next state of `host_state.py`, and the actions that `daemon.py` performs in order.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from msgspec.structs import replace

from orch.cluster.agent import host_events as on
from orch.cluster.agent.host_events import (
    Action,
    EndStandby,
    KillHead,
    Publish,
    Release,
    ReportHang,
    ReportMove,
    Resign,
    ReturnTo,
    StartRay,
    StopOldRay,
    StopRay,
)
from orch.cluster.agent.host_state import HostState, NoRay, OldRayOnly, OneRay, Ray, TwoRays
from orch.model.util.backoff import delay_after

STANDBY_SECONDS: Final = 180.0
"""How long a standby waits for `orch up` to end, and for unreachable server hosts."""
NO_QUORUM_SECONDS: Final = 5.0
"""How long a head stays a standby while the old Ray lacks a quorum of servers."""
HUNG_RAYLET_SECONDS: Final = 30.0
FIRST_RETRY: Final = 1.0
LAST_RETRY: Final = 30.0

Outcome: TypeAlias = tuple[HostState, tuple[Action, ...]]


def transition(state: HostState, event: on.Event, *, now: float) -> Outcome:
    """The state after this event, and what the agent must do."""
    match event:
        case on.Resumed():
            return _resume(state, event, now), ()
        case on.Spawned():
            return replace(_with_ray(state, Ray(head=event.head)), spawned_at=now, old_quorum_at=now), ()
        case on.Returned():
            return _return_to_old_ray(state), ()
        case on.Started():
            return _note_start(state, event), ()
        case on.Probed():
            return _count_misses(state, event)
        case on.Failed():
            return _give_up(state, event, now)
        case on.Polled():
            return _note_poll(state, event, now), ()
        case on.Elected():
            return _leave_other_head(_note_link(state, event, now), event)
        case on.HeadChecked():
            return _join(state, event, now)
        case on.StandbyChecked():
            return _end_standby(state, event, now)
        case on.OldRayChecked():
            return _leave_old_ray(state, event)


def _resume(state: HostState, event: on.Resumed, now: float) -> HostState:
    rays = OneRay(ray=Ray(head=event.head, run=event.run))
    server_heads = (event.head,) if event.has_server else ()
    return replace(state, rays=rays, server_heads=server_heads, quorum_at=now, linked_at=now)


def _return_to_old_ray(state: HostState) -> HostState:
    assert isinstance(state.rays, OldRayOnly)
    return replace(state, rays=OneRay(ray=state.rays.old))


def _note_start(state: HostState, event: on.Started) -> HostState:
    assert state.ray is not None
    return _with_ray(state, replace(state.ray, run=event.run))


def _count_misses(state: HostState, event: on.Probed) -> Outcome:
    """Counts probes, and reads no clock: the whole host may have been suspended."""
    assert state.ray is not None
    head_misses = 0 if event.head_responds else state.ray.head_misses + 1
    raylet_misses = 0 if event.raylet_responds else state.ray.raylet_misses + 1
    state = _with_ray(state, replace(state.ray, head_misses=head_misses, raylet_misses=raylet_misses))
    if raylet_misses * event.seconds > HUNG_RAYLET_SECONDS:
        return state, (ReportHang(reason="the raylet does not respond"),)
    if head_misses * event.seconds > state.host.head_timeout:
        return state, (ReportHang(reason="the Ray head does not respond"),)
    return state, ()


def _give_up(state: HostState, event: on.Failed, now: float) -> Outcome:
    """Retire the newest Ray, and wait before the next. The actors outlive only the failure of this host's own GCS."""
    ray, name = state.ray, state.host.name
    was_stable = ray is not None and bool(ray.run) and now - state.spawned_at > LAST_RETRY
    retries = 0 if was_stable else state.retries + 1
    state = replace(state, retries=retries, retry_at=now + delay_after(retries, FIRST_RETRY, LAST_RETRY))
    has_lost_only_gcs = ray is not None and ray.head.host == name and event.has_raylet and not ray.raylet_misses
    state, actions = _retire(state, keeps_actors=has_lost_only_gcs)
    if event.elected is not None and event.elected.host == name:
        return state, (Resign(), *actions)
    return state, actions


def _note_poll(state: HostState, event: on.Polled, now: float) -> HostState:
    reached = {state.host.name, *(status.vote.host for status in event.others)}
    has_quorum = state.host.is_quorum(len(reached))
    quorum_at = now if has_quorum else state.quorum_at
    return replace(state, server_heads=event.server_heads, has_quorum=has_quorum, quorum_at=quorum_at)


def _note_link(state: HostState, event: on.Elected, now: float) -> HostState:
    if not state.all_rays or state.all_rays[0].head != event.head:
        return state
    if event.head.host == state.host.name:
        is_linked = state.has_quorum
    else:
        is_linked = any(status.vote.host == event.head.host for status in event.others)
    return replace(state, linked_at=now) if is_linked else state


def _leave_other_head(state: HostState, event: on.Elected) -> Outcome:
    """The failures with one head do not delay the start with the next."""
    ray = state.ray
    if ray is None or ray.head == event.head:
        return state, ()
    state, actions = _retire(state, keeps_actors=event.has_raylet)
    return replace(state, retry_at=0.0), (ReportMove(old=ray.head, new=event.head), *actions)


def _join(state: HostState, event: on.HeadChecked, now: float) -> Outcome:
    """Make this host part of the elected head's cluster."""
    head = event.head
    actions: tuple[Action, ...] = ()
    if state.old is not None and state.old.head == head:
        return state, (ReturnTo(head=head),)
    if state.old is not None and state.old.head.address == head.address:  # the new head would reject its raylet
        state, actions = _stop_old_ray(state)
    if state.ray is None:
        if head.host == state.host.name or (event.may_join and now >= state.retry_at):
            return state, (*actions, StartRay(head=head))
    elif not event.is_published:  # in an upgrade, the previous release's agent removes the file when it stops
        return state, (*actions, Publish(head=head))
    return state, actions


def _end_standby(state: HostState, event: on.StandbyChecked, now: float) -> Outcome:
    """Take over once the new actors have started, or once the old Ray cannot accept writes anyway.

    The old Ray keeps serving while `orch up` cannot start a quorum of servers, or many hosts have yet to join.
    """
    is_late = now > max(state.spawned_at, event.hosts_settled_at) + STANDBY_SECONDS
    is_cut_off = not state.has_quorum and event.head.term > 0
    may_serve_elsewhere = is_cut_off and not is_late  # unreachable hosts may still serve on the old Ray
    old_servers = sum(status.server_head not in (None, event.head) for status in event.hosts)
    if may_serve_elsewhere or state.host.is_quorum(old_servers):
        state = replace(state, old_quorum_at=now)
    has_actors = state.has_new_quorum(event.head, event.hosts) and (event.has_up_ended or is_late)
    is_ready = has_actors and not event.awaits_hosts
    if is_ready or now > state.old_quorum_at + NO_QUORUM_SECONDS:
        return state, (EndStandby(),)
    return state, ()


def _leave_old_ray(state: HostState, event: on.OldRayChecked) -> Outcome:
    """All hosts leave together: a leader on the old Ray would mark the nodes that have moved as down."""
    of_head = (status.vote for status in event.hosts if status.runs_head and status.vote.head == event.elected)
    has_taken_over = any(not vote.is_standby for vote in of_head)
    if has_taken_over or not event.has_raylet:
        return _stop_old_ray(state)
    return state, ()


def _retire(state: HostState, *, keeps_actors: bool) -> Outcome:
    """Give up the newest Ray. With `keeps_actors` it becomes the old Ray, unless the actors run on an older."""
    match state.rays:
        case OneRay(ray=ray) if keeps_actors:
            old = Ray(head=ray.head, run=ray.run)
            return replace(state, rays=OldRayOnly(old=old)), (Release(), KillHead(head=ray.head))
        case OneRay(ray=ray):
            return replace(state, rays=NoRay()), (Release(), StopRay(head=ray.head))
        case TwoRays(old=old, ray=ray):
            return replace(state, rays=OldRayOnly(old=old)), (Release(), StopRay(head=ray.head))
        case NoRay() | OldRayOnly():
            return state, (Release(),)


def _stop_old_ray(state: HostState) -> Outcome:
    assert state.old is not None
    rays = NoRay() if state.ray is None else OneRay(ray=state.ray)
    return replace(state, rays=rays), (StopOldRay(head=state.old.head),)


def _with_ray(state: HostState, ray: Ray) -> HostState:
    """The state with this newest Ray."""
    rays = OneRay(ray=ray) if state.old is None else TwoRays(old=state.old, ray=ray)
    return replace(state, rays=rays)
