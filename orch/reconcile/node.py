"""Reconciles system and sysbatch jobs: one allocation of each name on every eligible node (R-301 to R-315).

Nomad goes node by node. Here each step covers all nodes at once: the outcome of each live allocation (`node_rules.py`),
the nodes that lack an allocation, and whether a deployment is needed (`system_rollout.py`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from orch.model.allocs import alloc as status
from orch.model.allocs.alloc import CLIENT_TERMINAL, RUN, Allocation, alloc_name
from orch.model.jobs.job import SYSBATCH, Job, TaskGroup, is_stopped
from orch.model.record import Record
from orch.reconcile import descriptions
from orch.reconcile.admission import Admission
from orch.reconcile.alloc_status import disconnecting_updates
from orch.reconcile.allocs import NOTHING, AllocSet, by_group
from orch.reconcile.changes import Changes, GroupResult, Placement, Reason, ReconcileResult, Replacement, merged
from orch.reconcile.node_rules import (
    DISCONNECT,
    IGNORE,
    LOST,
    MIGRATE,
    RECONNECT,
    STOP,
    UPDATE,
    SystemAllocs,
    judge,
    rule_for,
)
from orch.reconcile.reconnect import with_status_noted
from orch.reconcile.stopped import lose_stopped, stopped_and_lost
from orch.reconcile.system_rollout import (
    join_rollout,
    open_system_rollout,
    system_admission,
    without_false_start,
)
from orch.reconcile.view import NodeReconcileInput, is_outdated


class Gaps(Record):
    """The required names without a live allocation, on the job's nodes."""

    places: tuple[Placement, ...] = ()
    outdated: AllocSet = NOTHING
    """Terminal sysbatch allocations of an older job version, which run again."""
    done: AllocSet = NOTHING
    """Terminal sysbatch allocations of the current job version."""


def reconcile_nodes(view: NodeReconcileInput, *, explain: bool = False) -> ReconcileResult:
    """Compute the changes that a system or sysbatch job needs. Does not modify `view`.

    `explain` also fills `reasons` with the rule that matched each allocation.
    """
    system = survey(view)
    concerned = system.ready | {alloc.node_id for alloc in system.live}
    rollout = open_system_rollout(view.job, view.deployment, len(concerned))

    judged = judge(system)
    gaps = find_gaps(system, concerned)
    outdated = judged[UPDATE].joined(gaps.outdated)
    members_of = by_group(view.allocs)
    admissions = {
        group.name: system_admission(group, view, rollout, members_of.get(group.name, NOTHING), outdated)
        for group in view.job.task_groups
    }
    tried = {name for name, admission in admissions.items() if admission.is_canarying}
    rollout = join_rollout(system, gaps.places, outdated, rollout)
    rollout = without_false_start(rollout, view, judged[IGNORE] | (system.live & view.excluded))
    judged = {**judged, UPDATE: outdated, IGNORE: judged[IGNORE].joined(gaps.done)}
    split = {outcome: by_group(allocs) for outcome, allocs in judged.items()}
    left_over = by_group(stopped_and_lost(system.ended, view))
    results: dict[str, GroupResult] = {}
    names = [place.group.name for place in gaps.places] + sorted(set[str]().union(left_over, *split.values()))
    for name in dict.fromkeys(names):
        changes = Changes()
        lose_stopped(left_over.get(name, NOTHING), view, into=changes)
        fill_gaps(gaps, name, admissions, into=changes)
        for outcome, members in split.items():
            record_outcome(outcome, members.get(name, NOTHING), system, is_canary=name in tried, into=changes)
        results[name] = changes.freeze()
    return replace(
        merged(results),
        current_deployment=rollout.current,
        deployment_updates=rollout.updates,
        admissions=admissions,
        reasons=_reasons(system) if explain else (),
    )


def fill_gaps(gaps: Gaps, group: str, admissions: Mapping[str, Admission], *, into: Changes) -> None:
    """Place one group's allocations on the nodes that lack them."""
    into.place([with_target(place, admissions[group]) for place in gaps.places if place.group.name == group])


def with_target(place: Placement, admission: Admission) -> Placement:
    """The placement for an empty slot, with the version that the rollout gives the slot."""
    if admission.admits_all:
        return place
    is_admitted = admission.admits((place.name, place.node_id), place.previous)
    return replace(place, is_downgrade=not is_admitted, is_canary=is_admitted and admission.is_canarying)


def without_needless_trial(place: Placement, admission: Admission) -> Placement:
    """The placement in a group whose updates all turn out to be in place, and so need no canary."""
    if not admission.is_canarying or admission.state.desired_canaries:
        return place
    holder = place.previous or admission.holders.get((place.name, place.node_id))
    return replace(place, is_downgrade=not admission.admits_without_canaries(holder), is_canary=False)


def record_outcome(outcome: str, allocs: AllocSet, system: SystemAllocs, *, is_canary: bool, into: Changes) -> None:
    """Write the change for allocations of one group that have this outcome.

    `system_updates.py` later makes those replacements in place that need no restart (R-323).
    """
    now = system.view.now
    if outcome == STOP:
        into.stop(allocs, because=descriptions.NOT_NEEDED)
    elif outcome == MIGRATE:
        into.migrate(allocs, (), because=descriptions.NODE_TAINTED)
    elif outcome == LOST:
        into.give_up(allocs, because=descriptions.NODE_DOWN, client_status=status.LOST)
    elif outcome == DISCONNECT:
        into.mark_unknown(disconnecting_updates(allocs, {}, now))
    elif outcome == RECONNECT:
        into.mark_returned(AllocSet([with_status_noted(alloc, alloc.client_status, now) for alloc in allocs]))
    elif outcome == UPDATE:
        because = descriptions.UPDATING
        into.replace(
            [
                Replacement(
                    name=one.name, group=system.wanted[one.name], stop=one, because=because, is_canary=is_canary
                )
                for one in allocs
            ]
        )
    else:
        into.ignore(allocs, because="it needs no change")


def survey(view: NodeReconcileInput) -> SystemAllocs:
    """Split the allocations into live and terminal (R-301)."""
    ended = [alloc for alloc in view.allocs if alloc.desired_status != RUN or alloc.client_status in CLIENT_TERMINAL]
    return SystemAllocs(
        view=view,
        wanted=wanted_names(view.job),
        live=AllocSet(view.allocs) - ended,
        ended=AllocSet(ended),
        ready=frozenset([node.id for node in view.ready]),
    )


def wanted_names(job: Job) -> Mapping[str, TaskGroup]:
    """The names that every node should have, with their groups (R-302). They start with the job's name, not its ID."""
    if is_stopped(job):
        return {}
    return {alloc_name(job.name, group.name, index): group for group in job.task_groups for index in range(group.count)}


def find_gaps(system: SystemAllocs, concerned: frozenset[str]) -> Gaps:
    """Find the nodes that lack a required name, and decide what to do there (R-312).

    A sysbatch allocation that finished on a node counts as done until the job changes. Everything else is placed again
    if the node is eligible.
    """
    view = system.view
    ended = newest_ended(system.ended)
    open_nodes = system.open_nodes
    places: list[Placement] = []
    finished: list[Allocation] = []
    for name, group in system.wanted.items():
        occupied = {alloc.node_id for alloc in system.live if alloc.name == name}
        for node_id in sorted(concerned - occupied):
            previous = ended.get((node_id, name))
            if previous is not None and view.job.type == SYSBATCH:
                finished.append(previous)
            elif node_id in open_nodes:
                places.append(Placement(name=name, group=group, node_id=node_id, previous=previous))
    results = AllocSet(finished)
    outdated = results.where(lambda alloc: is_outdated(alloc, view.job, view.versions))
    return Gaps(places=tuple(places), outdated=outdated, done=results - outdated)


def newest_ended(ended: Iterable[Allocation]) -> Mapping[tuple[str, str], Allocation]:
    """The most recent terminal allocation, by node and name (R-301)."""
    in_order = sorted(ended, key=lambda alloc: (alloc.create_index, alloc.id))
    return {(alloc.node_id, alloc.name): alloc for alloc in in_order}


def _reasons(system: SystemAllocs) -> tuple[Reason, ...]:
    rules = [(alloc, rule_for(alloc, system)) for alloc in system.live]
    living = (
        Reason(alloc_id=alloc.id, group=alloc.task_group, rule=rule.because, decisions=(rule.outcome,))
        for alloc, rule in rules
    )
    ended = (Reason(alloc_id=alloc.id, group=alloc.task_group, rule="it ended") for alloc in system.ended)
    return (*living, *ended)
