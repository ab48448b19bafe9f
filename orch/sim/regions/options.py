"""The parameters of a run, drawn from its seed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random


@dataclass(frozen=True, slots=True)
class RegionsOptions:
    """The parameters of one simulated run of several regions.

    `loss`, `duplicates` and `stragglers` are probabilities for each message. A straggler takes up to 30 s.
    """

    seed: int
    seconds: int = 40
    requests: int = 10
    faults: int = 6
    loss: float = 0.0
    duplicates: float = 0.0
    stragglers: float = 0.0
    skew_seconds: int = 0
    skipped: frozenset[int] = frozenset()


def draw_regions_options(seed: int) -> RegionsOptions:
    """Each run has its own mix of faults."""
    rng = Random(f"regions {seed}")
    return RegionsOptions(
        seed=seed,
        seconds=rng.choice((10, 30, 60)),
        requests=rng.choice((4, 10, 20)),
        faults=rng.choice((0, 4, 12)),
        loss=rng.choice((0.0, 0.05, 0.2)),
        duplicates=rng.choice((0.0, 0.3)),
        stragglers=rng.choice((0.0, 0.05, 0.2)),
        skew_seconds=rng.choice((0, 0, 20)),
    )


def simpler_regions_options(options: RegionsOptions) -> Iterator[RegionsOptions]:
    """The same run with one kind of fault less, or with fewer requests."""
    variants = (
        replace(options, loss=0.0),
        replace(options, duplicates=0.0),
        replace(options, stragglers=0.0),
        replace(options, skew_seconds=0),
        replace(options, requests=max(options.requests - 1, 1)),
    )
    return (variant for variant in variants if variant != options)
