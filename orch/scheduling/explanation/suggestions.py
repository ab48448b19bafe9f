"""Suggests the smallest changes that would let a group be placed.

Removing a filter reason from the nodes that have the fewest reasons is a suggestion, ranked by how many allocations
would then fit. Where only capacity is missing, the suggestion is the largest size or count that fits.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations
from typing import Final

import numpy as np

from orch.model.gang import gang_size
from orch.model.record import Record
from orch.scheduling.arrays import Ints
from orch.scheduling.explanation.filter_reasons import RUNS_ALREADY, FilterInput, is_exhaustion
from orch.scheduling.feasibility.constraint import DISTINCT_HOSTS
from orch.scheduling.feasibility.distinct import distinct_rules
from orch.scheduling.overlay import Overlay
from orch.scheduling.preemption.victims import MIN_PRIORITY_GAP
from orch.scheduling.ranking.select import MAX_ALLOCS, Placer
from orch.scheduling.settings import settings_for

MOST: Final = 5
SHOWN_NODES: Final = 5
UNITS: Final = ("MHz cpu", "MiB memory", "MiB disk")
PERCENT: Final = 100
MANY: Final = 1 << 32
"""More allocations than any node can hold."""

PORT_TAKEN: Final = "network: reserved port collision "

CHANGES: Final[Mapping[str, str]] = {
    "node is draining": "cancel the drain (orch node drain -disable)",
    "node is ineligible": "make the node eligible",
    "node is ": "bring the node back",
    "the job does not allow ": "let the job run in {}",
    "constraint ": "drop the constraint {}",
    "missing driver raw_exec": "enable driver raw_exec (orch up -raw-exec)",
    "missing driver mock_driver": "enable driver mock_driver (orch up -option driver.mock_driver.enable=1)",
    "missing driver docker": "start Docker on the node, or give its address (orch up -option docker.endpoint=URL)",
    "missing driver podman": "start podman's service, or give its address (orch up -option podman.socket=URL)",
    "missing driver exec": "run the node as root with runc installed, which driver exec needs",
    "missing driver ": "enable driver {} on the node: install it, and check the options driver.denylist and plugin_dir",
    "GPU share too large: ": "request a smaller gpu_memory ({})",
    "driver ": "repair the driver on the node: {}",
    "missing device ": "add a device {} to the node",
    "device constraint ": "drop the device constraint {}",
    "fewer than ": "request fewer than {}",
    "fewer devices ": "request fewer devices",
    "missing network": "give the node a network of that mode",
    "missing host network ": "define host network {} in a client.host_network block (orch up -config FILE)",
    "missing secrets provider": "install the secrets provider on the node",
    "missing host volume ": "create host volume {} on the node",
    "no dynamic host volume ": "create dynamic host volume {} on the node: sticky needs it",
    "read-only host volume ": "mount host volume {} read-only, or let the node write to it",
    "unavailable host volume ": "bring host volume {} back",
    "access mode not offered: ": "request an access mode that the volume offers, not {}",
    "read_only contradicts ": "make read_only agree with {}",
    "another writer of host volume ": "stop the other writer of host volume {}, or add nodes that have one",
    "the data is in another host volume ": "abandon the data (orch volume claim delete)",
    "missing property ": "give the node the property {}",
    "distinct_hosts": "drop distinct_hosts, or add nodes",
    "distinct_property": "raise the limit of distinct_property, or add nodes with other values",
    PORT_TAKEN: "use a dynamic port, or free {}",
    "devices: ": "free devices on the node ({})",
    "too few free cores": "free cores on the node, or request fewer",
    "max allocation exceeded": "raise the node's limit of allocations",
}
"""Suggestions by the prefix of a filter reason. The first match wins; `{}` is the rest of the reason."""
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


def find_suggestions(placer: Placer, alone: Overlay, sight: FilterInput, missing: int) -> tuple[Suggestion, ...]:
    """Changes that would allow placement, most useful first. `alone`: the cluster without the group's allocations."""
    usage = placer.ask.usage
    need = np.array([usage.cpu, usage.memory, usage.disk])
    open_codes = [code for code, reasons in enumerate(sight.texts) if all(map(is_exhaustion, reasons))]
    rows = sight.rows[np.isin(sight.codes, open_codes)]
    capacity, wanted = _free_capacity(placer, alone, rows), len(rows) if placer.is_system else placer.ask.group.count
    found = []
    job = placer.ask.job
    if job.orch is not None and job.orch.gang and capacity.places_for(need) >= wanted:
        # The group's own amounts fit: the gang lacks devices, capacity for its other groups, or a common value.
        within = f" with one value of {job.orch.gang_within}" if job.orch.gang_within else ""
        found.append(
            Suggestion(text=f"free or add nodes{within} for all {gang_size(job)} gang members", places=missing)
        )
    elif less := _smaller(capacity, need, wanted):
        found.append(Suggestion(text=less, places=missing))
    if not placer.is_system and 0 < (count := capacity.places_for(need)) < wanted:
        found.append(Suggestion(text=f"run {count} instead of {wanted}", places=missing))
    if victims := _worth_of_preemption(placer, rows, need):
        text = f"let {placer.ask.job.type} jobs preempt (orch operator scheduler set-config)"
        found.append(Suggestion(text=text, places=min(victims, missing)))
    closed = [
        code for code, reasons in enumerate(sight.texts) if code not in open_codes and RUNS_ALREADY not in reasons
    ]
    fewest = min((len(sight.texts[code]) for code in closed), default=0)
    for code in closed:
        reasons = sight.texts[code]
        if len(reasons) > fewest or (found and fewest > 1):
            continue
        rows = sight.rows_of(code)
        capacity = _free_capacity(placer, placer.overlay, rows, without=reasons)
        parts, places = [change_for(text) for text in reasons if not is_exhaustion(text)], capacity.places_for(need)
        if any(map(is_exhaustion, reasons)):
            places = missing
            parts.append(_smaller(capacity, need, missing) or "free capacity there")
        nodes = [placer.overlay.view.nodes[row] for row in rows[:SHOWN_NODES].tolist()]
        names = tuple(node.name or node.id for node in nodes if node is not None)
        found.append(Suggestion(text=" and ".join(parts), places=min(places, missing), nodes=names))
    enough = missing if placer.ask.job.all_at_once else 0
    useful = [item for item in _merged(found, missing) if item.places >= enough]
    return tuple(sorted(useful, key=lambda item: -item.places)[:MOST])


def _merged(found: list[Suggestion], missing: int) -> Iterator[Suggestion]:
    """Merge equal suggestions for nodes with different filter reasons."""
    by_text: dict[str, list[Suggestion]] = {}
    for suggestion in found:
        by_text.setdefault(suggestion.text, []).append(suggestion)
    for text, similar in by_text.items():
        nodes = tuple(node for suggestion in similar for node in suggestion.nodes)[:SHOWN_NODES]
        yield Suggestion(text=text, places=min(sum(suggestion.places for suggestion in similar), missing), nodes=nodes)


def change_for(obstacle: str) -> str:
    """The suggestion for one filter reason."""
    for begin, change in CHANGES.items():
        if obstacle.startswith(begin):
            return change.format(obstacle.removeprefix(begin))
    return f"resolve this: {obstacle}"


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


def _smaller(capacity: FreeCapacity, need: Ints, count: int) -> str:
    """The largest size at which `count` allocations fit, cutting as few dimensions as possible; empty if none."""
    asked = np.flatnonzero(need).tolist()
    for number in range(1, len(asked) + 1):
        for dimensions in combinations(asked, number):
            steps = int(need[dimensions[0]]) if number == 1 else PERCENT
            best = _largest_step(capacity, need, dimensions, steps, count)
            if best:
                size = _cut(need, dimensions, best, steps)
                return "ask for " + ", ".join(f"{size[i]} instead of {need[i]} {UNITS[i]}" for i in dimensions)
    return ""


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
