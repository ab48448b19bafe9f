"""Places all members of a gang, or none.

Each trial places the whole gang on a plan of its own, which is discarded if one member finds no node. With
`gang_within` there is a trial for each value of the attribute, and on mixed hardware for each model and vendor of GPUs.
Preemption is tried only after every trial has failed without it. A gang that restarts first tries its previous nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeAlias

import numpy as np
from msgspec.structs import replace

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.assignment.cards import Pin
from orch.core.scheduling.feasibility.feasible import ready_nodes
from orch.core.scheduling.feasibility.targets import resolve
from orch.core.scheduling.gpu_choice import GangCards
from orch.core.scheduling.placing import Placing
from orch.core.scheduling.views.arrays import Bools, Ints
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import AllocMetric
from orch.model.allocs.gang import PORT_LABEL
from orch.model.jobs.job import Job, TaskGroup
from orch.model.scheduling.evaluation import Plan
from orch.reconcile.changes import Placement
from orch.reconcile.gang import NextAttempt

NewPlacing: TypeAlias = Callable[[Bools | None, bool, Pin, frozenset[str]], Placing]
"""Makes a `Placing` with an empty plan from its rows (None: all), whether it may preempt, its GPUs, and the names of
the members that prefer their previous nodes."""


def place_gang(
    job: Job,
    places: Sequence[Placement],
    upcoming: NextAttempt,
    cards: Sequence[GangCards],
    view: ClusterView,
    new: NewPlacing,
) -> Placing:
    """The trial that placed every member; otherwise the trial that came closest, whose plan must not be used."""
    closest: Placing | None = None
    homes = _homes(places, upcoming, view)
    returning = frozenset(homes)
    if homes:  # a member that must move goes last, so that it takes no other member's node
        can_return = new(None, False, (), returning).can_return
        places = sorted(places, key=lambda one: not can_return(one))
    for rows, pin in _trials_at_home(job, list(homes.values()), cards, view):
        placing = new(rows, False, pin, returning)
        placing.place_all((), places, {})
        if not placing.failed:
            return placing
    if len(job.task_groups) > 1:  # a member may have to leave its node to a member of another group
        returning = frozenset()
    for rows, may_preempt, pin in _with_cards(_trials(job, upcoming, view), cards):
        order = sorted((group for group in job.task_groups if group.count), key=lambda g: _size(job, g), reverse=True)
        for _ in order:
            placing = new(rows, may_preempt, pin, returning)
            placing.place_all((), [one for group in order for one in places if one.group.name == group.name], {})
            if not placing.failed:
                return placing
            if closest is None or len(placing.draft.new_ids) > len(closest.draft.new_ids):
                closest = placing
            if order[0].name in placing.failed:
                break
            # An earlier group may have taken the only nodes that suit the failed group.
            order = sorted(order, key=lambda group: group.name not in placing.failed)
    assert closest is not None, "a gang with members has at least one trial"
    return closest


def _homes(places: Sequence[Placement], upcoming: NextAttempt, view: ClusterView) -> dict[str, int]:
    """The row of each member that can return to its node, by name."""
    previous = (one.previous for one in places if one.previous is not None and one.name in upcoming.returning)
    rows = {one.name: view.rows[one.node_id] for one in previous if one.node_id in view.rows}
    return {name: row for name, row in rows.items() if view.ready[row]}


def _trials_at_home(
    job: Job, homes: Sequence[int], cards: Sequence[GangCards], view: ClusterView
) -> Iterator[tuple[Bools | None, Pin]]:
    """The rows and GPUs of the trials that include the previous nodes."""
    if not homes:
        return
    rows = None
    if job.orch is not None and job.orch.gang_within:
        rows = np.zeros(view.size, np.bool_)
        for domain in _domains(job, job.orch.gang_within, view):
            rows[domain] = homes[0] in domain
    yield from ((rows, choice.pin) for choice in cards if choice.rows is None or choice.rows[homes].all())


def failures(job: Job, closest: Placing, view: ClusterView) -> dict[str, AllocMetric]:
    """The placement metrics of a gang that does not fit. All members count as unplaced."""
    ready = ready_nodes(view, job).count
    reason = f"{job.orch.gang_within} is the same for the whole gang" if job.orch else ""
    metrics = {}
    for group in job.task_groups:
        if (metric := closest.failed.get(group.name)) is None:
            continue
        metric = replace(metric, coalesced_failures=group.count - 1)
        if job.orch and job.orch.gang_within and (outside := ready - metric.nodes_evaluated) > 0:
            filtered = {**metric.constraint_filtered, reason: outside}
            metric = replace(
                metric,
                nodes_evaluated=ready,
                nodes_filtered=metric.nodes_filtered + outside,
                constraint_filtered=filtered,
            )
        metrics[group.name] = metric
    return metrics


def _size(job: Job, group: TaskGroup) -> tuple[int, ...]:
    ask = Ask(job, group)
    return sum(device.count or 1 for device in ask.devices), ask.cores, ask.usage.memory, ask.usage.cpu


def _with_cards(
    trials: Iterable[tuple[Bools | None, bool]], cards: Sequence[GangCards]
) -> Iterator[tuple[Bools | None, bool, Pin]]:
    """Each trial with each choice of GPUs that its rows have."""
    if len(cards) == 1:
        yield from ((rows, may_preempt, cards[0].pin) for rows, may_preempt in trials)
        return
    trials = list(trials)
    idle = [rows for rows, may_preempt in trials if rows is None or not may_preempt]
    preemptible = [rows for rows, may_preempt in trials if may_preempt]
    possible = [
        (rows, may_preempt, choice.pin)
        for may_preempt, domains in ((False, idle), (True, preemptible))
        for choice in cards
        for rows in domains
        if rows is None or choice.rows is None or (rows & choice.rows).any()
    ]
    yield from possible or [(trials[0][0], False, cards[0].pin)]


def _trials(job: Job, upcoming: NextAttempt, view: ClusterView) -> Iterator[tuple[Bools | None, bool]]:
    """The rows and the preemption setting of each trial, best first."""
    attribute = job.orch.gang_within if job.orch is not None else ""
    if not attribute:
        yield None, True
        return
    domains = _domains(job, attribute, view)
    if not domains:
        yield np.zeros(view.size, np.bool_), False
        return
    usages = [(Ask(job, group).usage, group.count) for group in job.task_groups]
    need = np.sum([[one.cpu * count, one.memory * count, one.disk * count] for one, count in usages], axis=0)
    free = [(view.capacity[:, rows] - view.used[:, rows]).sum(axis=1) for rows in domains]
    events = (upcoming.tracker.events or ()) if upcoming.tracker is not None else ()
    failed_on = [view.rows[event.prev_node_id] for event in events if event.prev_node_id in view.rows]
    # The fullest value first, which keeps empty racks for larger gangs; those where the gang failed come last.
    order = sorted(
        range(len(domains)), key=lambda at: (bool(failed_on and np.isin(failed_on, domains[at]).any()), free[at][1])
    )
    roomy = [at for at in order if (free[at] >= need).all()]
    large = [at for at in reversed(order) if (view.capacity[:, domains[at]].sum(axis=1) >= need).all()]
    preemptible = [at for at in large if view.used[:, domains[at]].any()]  # any priority may have borrowed
    trials = [(at, False) for at in roomy] + [(at, True) for at in preemptible]
    for at, may_preempt in trials or [((large or order[::-1])[0], False)]:
        rows = np.zeros(view.size, np.bool_)
        rows[domains[at]] = True
        yield rows, may_preempt


def _domains(job: Job, attribute: str, view: ClusterView) -> list[Ints]:
    """The rows of the ready nodes for each value of the attribute. Nodes without a value are left out."""
    key = ("gang_within", attribute, job.node_pool, job.datacenters)
    return view.while_nodes_stay(key, lambda: _find_domains(job, attribute, view))


def _find_domains(job: Job, attribute: str, view: ClusterView) -> list[Ints]:
    found: dict[str, list[int]] = {}
    for row in np.flatnonzero(ready_nodes(view, job).rows).tolist():
        node = view.nodes[row]
        if node is not None and (value := resolve(attribute, node)):
            found.setdefault(value, []).append(row)
    return [np.array(found[value], np.int64) for value in sorted(found)]


def as_gang(plan: Plan, places: Sequence[Placement], upcoming: NextAttempt | None) -> Plan:
    """The plan as all-or-nothing. New members get their attempt, with the address and the port of rank 0."""
    if not places or not plan.node_allocation or upcoming is None:
        return replace(plan, all_at_once=True)
    allocs = (alloc for here in plan.node_allocation.values() for alloc in here)
    held = next(alloc.allocated_resources for alloc in allocs if alloc.name == places[0].name)
    port = next((port for port in (held.shared.ports if held else ()) if port.label == PORT_LABEL), None)
    assert port is not None, "registration gives every group of a gang this port"
    attempt = replace(upcoming.attempt, master_addr=port.host_ip, master_port=port.value)
    members = {
        node_id: tuple(
            replace(alloc, gang=attempt, reschedule_tracker=upcoming.tracker, requeues=upcoming.requeues)
            for alloc in here
        )
        for node_id, here in plan.node_allocation.items()
    }
    return replace(plan, all_at_once=True, node_allocation=members)
