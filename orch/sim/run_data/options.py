"""The parameters of a run, drawn from its seed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random
from typing import Final

FAULTS: Final = (
    "crash",
    "crash_leader",
    "pause",
    "slow_disk",
    "partition",
    "transfer",
    "add_server",
    "remove_server",
    "replace_server",
    "lose_disk",
    "flip_bits",
    "bad_reads",
    "bad_writes",
    "full_disk",
    "unmount",
    "restore",
    "lose_index_file",
    "lose_index_objects",
)
DELETION_DELAY: Final = 20
"""`run_data.deletion_delay`, in seconds."""
RETENTION: Final = 25
"""`history.output_retention`, in seconds."""
CLOCK_SKEW: Final = 5
"""How many seconds a server's clock may be ahead or behind."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunDataOptions:
    """Times are seconds of virtual time. `round_seconds` is the time between a server's rounds of maintenance."""

    seed: int
    servers: int
    has_shared_directory: bool
    gangs: int
    faults: tuple[str, ...]
    fault_every: float
    duration: float
    round_seconds: float
    latency: float
    loss: float
    has_names: bool = False
    has_releases: bool = False
    has_schedule: bool = False
    """The releases are those of a scheduled run, and not of a service."""
    has_calls: bool = False
    has_history: bool = False
    """Excludes gangs, whose workload stands in for the history keeper."""
    peers: int = 0
    """Nodes that restore generations from each other."""
    fold_rows: int = 256
    """The rows that are worth a segment."""
    skipped: frozenset[int] = frozenset()


def draw_run_data_options(seed: int) -> RunDataOptions:
    """Each run has its own mix of faults."""
    rng = Random(f"run data/{seed}")
    options = RunDataOptions(
        seed=seed,
        servers=rng.choice((1, 3, 3, 3)),
        has_shared_directory=rng.random() < 0.3,
        gangs=rng.choice((1, 2, 3)),
        faults=tuple(rng.sample(FAULTS, rng.choice((3, 6, len(FAULTS))))),
        fault_every=rng.choice((1.5, 3.0, 6.0)),
        duration=rng.choice((30.0, 60.0)),
        round_seconds=rng.choice((2.0, 2.0, 10.0)),
        latency=rng.choice((0.001, 0.005, 0.02)),
        loss=rng.choice((0.0, 0.0, 0.002, 0.02)),
        has_names=seed % 2 == 1,
        has_releases=seed % 4 == 2,
        has_schedule=seed % 8 == 6,
        has_calls=seed % 4 == 3,
        peers=rng.choice((0, 3, 6)),
        fold_rows=rng.choice((2, 4, 256)),
    )
    return replace(options, has_history=True, gangs=0, peers=0) if seed % 16 == 8 else options


def simpler_run_data_options(options: RunDataOptions) -> Iterator[RunDataOptions]:
    """The same run with one gang, no peers, a milder network or less time."""
    variants = (
        replace(options, gangs=min(options.gangs, 1)),
        replace(options, peers=0),
        replace(options, loss=0.0),
        replace(options, duration=max(options.duration / 2, 10.0)),
    )
    return (variant for variant in variants if variant != options)
