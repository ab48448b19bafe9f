"""The last hour of an endpoint's traffic, for plots, and its totals, for metrics."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, final

from orch.model.serving.endpoint_load import LATENCY_BOUNDS, Load, LoadPoint
from orch.model.values import SECOND

STEP: Final = 10 * SECOND
STEPS: Final = 360


@dataclass(slots=True)
class Totals:
    """The sums of the fields of `Load` that have the same names."""

    requests: int = 0
    errors: int = 0
    latency_seconds: float = 0.0
    latencies: Counter[int] = field(default_factory=Counter)

    def add(self, load: Load) -> None:
        self.requests += load.requests
        self.errors += load.errors
        self.latency_seconds += load.latency_seconds
        self.latencies.update(load.latencies)


def quantile(latencies: Mapping[int, int], fraction: float) -> float:
    """Interpolated within its bucket, in seconds; 0 without any request."""
    rank = fraction * sum(latencies.values())
    bounds = (0.0, *LATENCY_BOUNDS, LATENCY_BOUNDS[-1])
    for bucket, count in sorted(latencies.items()):
        if rank <= count:
            return bounds[bucket] + (bounds[bucket + 1] - bounds[bucket]) * rank / count
        rank -= count
    return 0.0


@dataclass(slots=True)
class _Step:
    number: int
    replicas: int
    most_replicas: int
    totals: Totals = field(default_factory=Totals)


@final
class Traffic:
    """One endpoint's last hour. Only steps in which something happened are kept, so sleep takes no memory."""

    def __init__(self, *, now: int) -> None:
        self._steps = deque([_Step(now // STEP, 0, 0)], STEPS)

    def _step(self, now: int) -> _Step:
        last = self._steps[-1]
        if now // STEP > last.number:
            self._steps.append(_Step(now // STEP, last.replicas, last.replicas))
        return self._steps[-1]

    def add(self, load: Load, *, now: int) -> None:
        self._step(now).totals.add(load)

    def set_replicas(self, replicas: int, *, now: int) -> None:
        if replicas != self._steps[-1].replicas:
            step = self._step(now)
            step.replicas, step.most_replicas = replicas, max(step.most_replicas, replicas)

    def points(self, *, now: int) -> tuple[LoadPoint, ...]:
        """A point for each step of the last hour, but none from before the first observation."""
        first = max(now // STEP - STEPS + 1, self._steps[0].number)
        known = {step.number: step for step in self._steps}
        step = known[max(number for number in known if number <= first)]
        points = []
        for number in range(first, now // STEP + 1):
            step = known.get(number) or _Step(number, step.replicas, step.replicas)
            totals = step.totals
            median, p99 = quantile(totals.latencies, 0.5), quantile(totals.latencies, 0.99)
            points.append(LoadPoint(number * STEP, totals.requests, totals.errors, median, p99, step.most_replicas))
        return tuple(points)
