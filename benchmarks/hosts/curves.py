"""What the figures of several fleet sizes show together: the growth of the cost for each host, and the curves."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from benchmarks.hosts.fleet import Figures
from benchmarks.picture import Curve

PANELS: Final = (
    ("idle.cpu.leader", "Idle: the leader's CPU, ms a second", 1000),
    ("idle.memory.leader", "Idle: the leader's memory, MiB", 1),
    ("idle.cpu.central", "Idle: CPU of all servers, schedulers, heads and discovery, ms a second", 1000),
    ("busy.cpu.leader", "Short tasks with logs: the leader's CPU, ms a second", 1000),
    ("system.seconds", "Seconds until a system job runs on all hosts", 1),
    ("failover.seconds", "Seconds until all hosts are served after the leader is killed", 1),
)
"""The name of a figure, the title of its panel, and the factor to the title's unit."""


class Growth(NamedTuple):
    """The factor by which a figure grows from the smallest fleet to the largest."""

    name: str
    hosts: tuple[int, int]
    factor: float


def _points(figures: Figures, regions: int, name: str) -> list[tuple[int, float]]:
    """A figure by the number of hosts, for the fleets that have the figure."""
    return sorted((size.hosts, own[name]) for size, own in figures.items() if size.regions == regions and name in own)


def growths(figures: Figures, regions: int) -> Iterator[Growth]:
    """The growth of the idle CPU for each host. A cost that vanishes in the noise of the smallest fleet has none."""
    for name in ("idle.each_host.leader", "idle.each_host.central"):
        points = _points(figures, regions, name)
        if len(points) < 2:
            continue
        fewest, first = points[0]
        most, last = points[-1]
        if first > 0:
            yield Growth(name, (fewest, most), last / first)


def curves(figures: Figures) -> list[Curve]:
    """For each panel with figures, one curve over the hosts for each number of regions."""
    drawn = []
    for name, title, factor in PANELS:
        for regions in sorted({size.regions for size in figures}):
            label = "one region" if regions == 1 else f"{regions} regions"
            if points := _points(figures, regions, name):
                drawn.append(Curve(title, [(hosts, value * factor) for hosts, value in points], label))
    return drawn
