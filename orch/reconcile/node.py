"""Reconciles system and sysbatch jobs: one allocation of each name on every eligible node (R-301 to R-315).

Nomad goes node by node. Here each step covers all nodes at once: the outcome of each live allocation (`node_rules.py`),
the nodes that lack an allocation, and whether a deployment is needed (`system_rollout.py`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Final

from orch.model.alloc import CLIENT_TERMINAL, RUN, Allocation, alloc_name
from orch.model.evaluation import DesiredUpdates
from orch.model.job import SYSBATCH, Job, TaskGroup, is_stopped
from orch.model.record import Record
from orch.reconcile.alloc_status import disconnecting_updates
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.changes import NodePlacement, NodeReconcileResult, NodeUpdate, Reason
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
from orch.reconcile.system_rollout import join_rollout, open_system_rollout, tries_canaries, without_false_start
from orch.reconcile.view import NodeReconcileInput, is_outdated

COUNTERS: Final = {
    IGNORE: "ignore",
    STOP: "stop",
    MIGRATE: "migrate",
    DISCONNECT: "disconnect",
    RECONNECT: "reconnect",
    UPDATE: "destructive_update",
}
"""The counter of each outcome in the plan's annotations. Lost allocations are not counted."""


class Gaps(Record):
    """The required names without a live allocation, on the job's nodes."""

    places: tuple[NodePlacement, ...] = ()
    outdated: AllocSet = NOTHING
    """Terminal sysbatch allocations of an older job version, which run again."""
    done: AllocSet = NOTHING
    """Terminal sysbatch allocations of the current job version."""


def reconcile_nodes(view: NodeReconcileInput, *, explain: bool = False) -> NodeReconcileResult:
    """Compute the changes that a system or sysbatch job needs. Does not modify `view`.

    `explain` also fills `reasons` with the rule that matched each allocation.
    """
    system = survey(view)
    concerned = system.ready | {alloc.node_id for alloc in system.live}
    rollout = open_system_rollout(view.job, view.deployment, len(concerned))

    judged = judge(system)
    gaps = find_gaps(system, concerned)
    outdated = judged[UPDATE].joined(gaps.outdated)
    tried = {group.name for group in view.job.task_groups if tries_canaries(group, rollout)}
    updates = tuple(
        NodeUpdate(alloc=alloc, group=system.wanted[alloc.name], is_canary=system.wanted[alloc.name].name in tried)
        for alloc in outdated
    )
    rollout = join_rollout(system, gaps.places, outdated, rollout)
    rollout = without_false_start(rollout, view, judged[IGNORE])
    results = {**judged, UPDATE: outdated, IGNORE: judged[IGNORE].joined(gaps.done)}
    return NodeReconcileResult(
        places=gaps.places,
        updates=updates,
        migrates=results.get(MIGRATE, NOTHING),
        stops=results.get(STOP, NOTHING),
        ignores=results[IGNORE],
        lost=results.get(LOST, NOTHING),
        disconnecting=disconnecting_updates(results.get(DISCONNECT, NOTHING), {}, view.now),
        reconnecting=AllocSet(
            [with_status_noted(alloc, alloc.client_status, view.now) for alloc in results.get(RECONNECT, NOTHING)]
        ),
        current_deployment=rollout.current,
        old_deployment=rollout.old,
        deployment_updates=rollout.updates,
        desired_updates=count(results, gaps.places),
        reasons=_reasons(system) if explain else (),
    )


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


def find_gaps(fleet: SystemAllocs, concerned: frozenset[str]) -> Gaps:
    """Find the nodes that lack a required name, and decide what to do there (R-312).

    A sysbatch allocation that finished on a node counts as done until the job changes. Everything else is placed again
    if the node is eligible.
    """
    view = fleet.view
    ended = newest_ended(fleet.ended)
    open_nodes = fleet.open_nodes
    places: list[NodePlacement] = []
    finished: list[Allocation] = []
    for name, group in fleet.wanted.items():
        holders = {alloc.node_id for alloc in fleet.live if alloc.name == name}
        for node_id in sorted(concerned - holders):
            previous = ended.get((node_id, name))
            if previous is not None and view.job.type == SYSBATCH:
                finished.append(previous)
            elif node_id in open_nodes:
                places.append(NodePlacement(name=name, group=group, node_id=node_id, previous=previous))
    results = AllocSet(finished)
    outdated = results.where(lambda alloc: is_outdated(alloc, view.job, view.versions))
    return Gaps(places=tuple(places), outdated=outdated, done=results - outdated)


def newest_ended(ended: Iterable[Allocation]) -> Mapping[tuple[str, str], Allocation]:
    """The most recent terminal allocation, by node and name (R-301)."""
    in_order = sorted(ended, key=lambda alloc: (alloc.create_index, alloc.id))
    return {(alloc.node_id, alloc.name): alloc for alloc in in_order}


def count(verdicts: Mapping[str, AllocSet], places: Iterable[NodePlacement]) -> Mapping[str, DesiredUpdates]:
    """Count the decisions per task group (R-322)."""
    decided = chain.from_iterable(
        [(alloc.task_group, counter) for alloc in verdicts.get(outcome, NOTHING)]
        for outcome, counter in COUNTERS.items()
    )
    numbers = Counter(decided) + Counter([(place.group.name, "place") for place in places])
    groups = sorted({group for group, _ in numbers})
    return {
        group: DesiredUpdates(**{counter: number for (name, counter), number in numbers.items() if name == group})
        for group in groups
    }


def _reasons(system: SystemAllocs) -> tuple[Reason, ...]:
    rules = [(alloc, rule_for(alloc, system)) for alloc in system.live]
    living = (
        Reason(alloc_id=alloc.id, group=alloc.task_group, rule=rule.because, decisions=(rule.outcome,))
        for alloc, rule in rules
    )
    ended = (Reason(alloc_id=alloc.id, group=alloc.task_group, rule="it ended") for alloc in system.ended)
    return (*living, *ended)
