"""Suggests the smallest changes that would let a group be placed.

Removing a filter reason from the nodes that have the fewest reasons is a proposal, ranked by how many allocations would
then fit. Where only capacity is missing, the proposal is the largest size or count that fits. A proposal becomes a
suggestion only if the real scheduler places allocations after the change (`trial.py`). For a job that a quota or a
reservation holds back, `searches.py` finds the changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import combinations
from typing import Final

import numpy as np
from msgspec import structs

from orch.core.scheduling.explanation import searches
from orch.core.scheduling.explanation.changes import PORT_TAKEN, Place, change_for, free_nodes
from orch.core.scheduling.explanation.filter_reasons import RUNS_ALREADY, FilterInput, is_exhaustion
from orch.core.scheduling.explanation.searches import Sizes, resized, size_text, with_count
from orch.core.scheduling.explanation.trial import Scenario, Trials
from orch.core.scheduling.feasibility.constraint import DISTINCT_HOSTS
from orch.core.scheduling.feasibility.distinct import distinct_rules
from orch.core.scheduling.preemption.victims import MIN_PRIORITY_GAP
from orch.core.scheduling.ranking.select import MAX_ALLOCS, Placer
from orch.core.scheduling.settings import settings_for
from orch.core.scheduling.views.arrays import Ints
from orch.core.scheduling.views.overlay import Overlay
from orch.model.allocs.gang import gang_size
from orch.model.record import Record
from orch.model.scheduling.evaluation import PreemptionConfig

MOST: Final = 5
SHOWN_NODES: Final = 5
MOST_TRIED: Final = 12
PERCENT: Final = 100
MANY: Final = 1 << 32
"""More allocations than any node can hold."""
OF_PROPERTIES: Final = ("distinct_property", "missing property ")
"""The filter reasons of a distinct_property constraint."""


class Suggestion(Record):
    """A suggestion. `places`: how many of the unplaced allocations would then be placed.

    `nodes` names some of the nodes that would become feasible.
    """

    text: str
    places: int
    nodes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FreeCapacity:
    """Free capacity per row: CPU, memory, disk and allocation slots.

    `quotas`: for each `distinct_property` constraint, each row's value and each value's remaining uses.
    """

    free: Ints
    slots: Ints
    quotas: tuple[tuple[Ints, Ints], ...] = ()

    def places_for(self, need: Ints) -> int:
        """How many allocations of that size fit."""
        wanted = need > 0
        by_size = (self.free[wanted] // need[wanted, None]).min(axis=0) if wanted.any() else self.slots
        by_row = np.maximum(np.minimum(by_size, self.slots), 0)
        found = int(by_row.sum())
        for values, left in self.quotas:
            by_value = np.zeros_like(left)
            np.add.at(by_value, values, by_row)
            found = min(found, int(np.minimum(by_value, left).sum()))
        return found


Step = Callable[[Scenario], Scenario]


@dataclass(frozen=True, slots=True)
class Proposal:
    """An unverified suggestion. `is_whole`: it counts only if it places the whole group."""

    text: str
    steps: tuple[Step, ...]
    places: int
    nodes: tuple[str, ...] = ()
    is_whole: bool = False
    reasons: int = 0
    """How many filter reasons it removes."""


def find_suggestions(
    placer: Placer, alone: Overlay, sight: FilterInput, missing: int, start_trials: Callable[[], Trials]
) -> tuple[Suggestion, ...]:
    """Verified changes, most useful first. `alone`: the cluster without the group's allocations.

    Trials may add rows to the view, so the placer and the overlays must not be used afterwards.
    """
    usage = placer.ask.usage
    need = np.array([usage.cpu, usage.memory, usage.disk])
    open_codes = [code for code, reasons in enumerate(sight.texts) if all(map(is_exhaustion, reasons))]
    rows = sight.rows[np.isin(sight.codes, open_codes)]
    proposals = [
        *_for_capacity(placer, alone, rows, need, missing),
        *_for_filters(placer, sight, open_codes, need, missing),
    ]
    trials = start_trials()
    verified = _verified(trials, proposals, missing)
    if any(one.quota_exhausted for one in trials.before.failed.values()) or trials.before.waiting:
        verified = _searched(trials, tuple(need.tolist()), missing) + verified
    if not verified and trials.present.quota is not None:  # the nodes and the quota both stand in the way
        verified = _verified(trials, proposals, missing, raises_quota=True)
    enough = missing if placer.ask.job.all_at_once else 1
    useful = {one.text: one for one in verified if one.places >= enough}
    return tuple(sorted(useful.values(), key=lambda one: -one.places)[:MOST])


def _verified(
    trials: Trials, proposals: Sequence[Proposal], missing: int, *, raises_quota: bool = False
) -> list[Suggestion]:
    found: list[Suggestion] = []
    is_capacity_enough = False
    for proposal in sorted(proposals, key=lambda one: (one.reasons > 1, -one.places))[:MOST_TRIED]:
        if len(found) == MOST or (is_capacity_enough and proposal.reasons > 1):
            break
        text, scenario = proposal.text, trials.present
        for step in proposal.steps:
            scenario = step(scenario)
        if raises_quota and (raised := searches.higher_quota(trials, scenario)):
            text, scenario = f"{text} and, {raised[0]}", raised[1]
        if not proposal.is_whole:
            places = trials.places(scenario)
        elif trials.places_all(scenario):
            places = missing
        else:
            places = 0
        if places := min(places, proposal.places):
            found.append(Suggestion(text=text, places=places, nodes=proposal.nodes))
            is_capacity_enough = is_capacity_enough or not proposal.reasons
    return found


def _searched(trials: Trials, need: tuple[int, ...], missing: int) -> list[Suggestion]:
    texts = (*searches.smaller_requests(trials, need), searches.time_limit(trials), searches.jobs_to_stop(trials))
    found = [Suggestion(text=text, places=missing) for text in texts if text][: MOST - 1]
    if (raised := searches.higher_quota(trials, trials.present)) and (places := trials.places(raised[1])):
        found.append(Suggestion(text=raised[0], places=min(places, missing)))
    return found


def _for_capacity(placer: Placer, alone: Overlay, rows: Ints, need: Ints, missing: int) -> Iterator[Proposal]:
    """The proposals for the nodes that lack nothing but capacity."""
    job, view = placer.ask.job, placer.overlay.view
    capacity, wanted = _free_capacity(placer, alone, rows), len(rows) if placer.is_system else placer.ask.group.count
    if capacity.places_for(need) < wanted:
        if sizes := _smaller(capacity, need, wanted):
            yield Proposal(size_text(sizes), (partial(resized, sizes=sizes),), missing, is_whole=True)
    elif job.orch is not None and job.orch.gang:
        # The group's own amounts fit: the gang lacks devices, capacity for its other groups, or a common value.
        within = f" with one value of {job.orch.gang_within}" if job.orch.gang_within else ""
        step = partial(_more_nodes, place=Place(view, _ids(placer, rows)))
        yield Proposal(f"free or add nodes{within} for all {gang_size(job)} gang members", (step,), missing)
    if not placer.is_system and 0 < (count := capacity.places_for(need)) < wanted:
        yield Proposal(f"run {count} instead of {wanted}", (partial(with_count, count=count),), missing, is_whole=True)
    if victims := _worth_of_preemption(placer, rows, need):
        text = f"let {job.type} jobs preempt (orch operator scheduler set-config)"
        yield Proposal(text, (_preempting,), min(victims, missing))


def _for_filters(
    placer: Placer, sight: FilterInput, open_codes: Sequence[int], need: Ints, missing: int
) -> Iterator[Proposal]:
    """The proposals for the nodes with the fewest filter reasons. Equal proposals for different nodes are merged."""
    view = placer.overlay.view
    closed = [
        code for code, reasons in enumerate(sight.texts) if code not in open_codes and RUNS_ALREADY not in reasons
    ]
    fewest = min((len(sight.texts[code]) for code in closed), default=0)
    merged: dict[str, Proposal] = {}
    for code in closed:
        reasons = sight.texts[code]
        changes = [change_for(text) for text in reasons if not is_exhaustion(text)]
        if len(reasons) > fewest or None in changes:
            continue
        rows = sight.rows_of(code)
        capacity, ids = _free_capacity(placer, placer.overlay, rows, without=reasons), _ids(placer, rows)
        parts, places = [text for text, _, _ in filter(None, changes)], capacity.places_for(need)
        steps = [_step(apply, Place(view, ids, detail)) for _, apply, detail in filter(None, changes)]
        sizes: Sizes = {}
        if any(map(is_exhaustion, reasons)):
            places, sizes = missing, _smaller(capacity, need, missing)
            parts.append(size_text(sizes) if sizes else "free capacity there")
            if not sizes:
                steps.append(_step(free_nodes, Place(view, ids)))
        names = tuple(node.name or node.id for node in filter(None, map(view.node, ids[:SHOWN_NODES])))
        text = " and ".join(parts)
        earlier = merged.get(text) or Proposal(
            text, (partial(resized, sizes=sizes),) if sizes else (), 0, reasons=fewest
        )
        merged[text] = replace(
            earlier,
            steps=(*earlier.steps, *steps),
            places=min(earlier.places + places, missing),
            nodes=(*earlier.nodes, *names)[:SHOWN_NODES],
        )
    return iter(merged.values())


def _step(apply: Callable[[Scenario, Place], Scenario], place: Place) -> Step:
    return lambda scenario: apply(scenario, place)


def _ids(placer: Placer, rows: Ints) -> list[str]:
    nodes = placer.overlay.view.nodes
    return [node.id for row in rows.tolist() if (node := nodes[row]) is not None]


def _preempting(scenario: Scenario) -> Scenario:
    allowed = PreemptionConfig(**dict.fromkeys(PreemptionConfig.__struct_fields__, True))
    return replace(scenario, config=scenario.config and structs.replace(scenario.config, preemption_config=allowed))


def _more_nodes(scenario: Scenario, place: Place) -> Scenario:
    """An empty copy of a suitable node for each gang member. The copies have one value of every attribute."""
    job = scenario.job
    model = max(filter(None, map(place.view.node, place.node_ids)), key=lambda one: one.node_resources.memory.memory_mb)
    copies = (structs.replace(model, id=f"new-{number}") for number in range(gang_size(job)))
    job = job.changed(orch=job.orch and job.orch.changed(gang_within=""))
    return free_nodes(replace(scenario, job=job, nodes={node.id: node for node in copies}), place)


def _worth_of_preemption(placer: Placer, rows: Ints, need: Ints) -> int:
    """How many more allocations would fit if preemption were enabled for the job."""
    view, job = placer.overlay.view, placer.ask.job
    if settings_for(job, view.config, view.pools.get(job.node_pool)).preempts:
        return 0
    capacity = _free_capacity(placer, placer.overlay, rows)
    lower = view.used_below(job.priority - MIN_PRIORITY_GAP + 1)[:, rows]
    return replace(capacity, free=capacity.free + lower).places_for(need) - capacity.places_for(need)


def _free_capacity(placer: Placer, overlay: Overlay, rows: Ints, *, without: tuple[str, ...] = ()) -> FreeCapacity:
    """The free capacity of these rows, once the filter reasons in `without` no longer apply."""
    view, ask = overlay.view, placer.ask
    slots = view.max_allocs[rows] - overlay.counts_in(rows)
    if MAX_ALLOCS in without:
        slots = np.full_like(slots, MANY)
    shares_host = placer.hosts is None or DISTINCT_HOSTS in without
    shares_port = not ask.has_static_ports or any(text.startswith(PORT_TAKEN) for text in without)
    is_alone = placer.is_system or not (shares_host and shares_port)
    _, properties = distinct_rules(overlay, ask, is_system=placer.is_system)
    if any(text.startswith(OF_PROPERTIES) for text in without):
        properties = ()
    return FreeCapacity(
        free=view.capacity[:, rows] - overlay.used_in(rows),
        slots=np.minimum(slots, 1) if is_alone else slots,
        quotas=tuple((rule.uses.codes[rows], rule.left()) for rule in properties),
    )


def _smaller(capacity: FreeCapacity, need: Ints, count: int) -> Sizes:
    """The largest valid size at which `count` allocations fit, cutting the fewest dimensions; empty if none."""
    asked = np.flatnonzero(need).tolist()
    for number in range(1, len(asked) + 1):
        for dimensions in combinations(asked, number):
            steps = int(need[dimensions[0]]) if number == 1 else PERCENT
            best = _largest_step(capacity, need, dimensions, steps, count)
            size = _cut(need, dimensions, best, steps)
            if all(size[index] >= searches.LEAST[index] for index in dimensions):
                return {index: (int(size[index]), int(need[index])) for index in dimensions}
    return {}


def _cut(need: Ints, dimensions: tuple[int, ...], step: int, steps: int) -> Ints:
    """`need` with these dimensions scaled by `step / steps`."""
    size = need.copy()
    for dimension in dimensions:
        size[dimension] = need[dimension] * step // steps
    return size


def _largest_step(capacity: FreeCapacity, need: Ints, dimensions: tuple[int, ...], steps: int, count: int) -> int:
    """The largest step below the full size at which `count` allocations fit; 0 if none."""
    low, high = 0, steps
    while high - low > 1:
        middle = (low + high) // 2
        fits = capacity.places_for(_cut(need, dimensions, middle, steps)) >= count
        low, high = (middle, high) if fits else (low, middle)
    return low
