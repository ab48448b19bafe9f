"""The parameters of one simulated run, derived from its seed.

Each run draws which faults occur, how often, and every limit of the core. Generous limits hide bugs: a large append
carries the leader's own entry along with older entries, so committing an old entry by counting replicas looks correct.
Limits are therefore drawn from both ends of their range.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from random import Random

FAULTS = (
    "crash",
    "crash_leader",
    "ambush",
    "crash_all",
    "partition",
    "isolate_leader",
    "one_way",
    "some_links",
    "succession",
    "pause",
    "slow_disk",
    "crash_saving",
    "crash_committing",
    "desert_leader",
    "repeat_snapshot",
)
CHANGES = ("transfer", "membership", "replace", "retire")


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The parameters of one run. Times are in milliseconds of virtual time."""

    seed: int
    servers: int
    faults: tuple[str, ...]
    """Names from FAULTS and CHANGES that may happen in this run."""
    skipped: frozenset[int] = frozenset()
    """The numbers of the faults to skip, to find out which faults matter."""
    fault_every_ms: int
    duration_ms: int
    tick_ms: int
    election_ticks: int
    pre_vote: bool
    check_quorum: bool
    max_append_bytes: int
    max_inflight: int
    max_inflight_bytes: int
    max_apply_bytes: int
    max_uncommitted_bytes: int
    snapshot_every: int
    """Entries applied between two snapshots."""
    keep_entries: int
    """Trailing log entries kept after a snapshot."""
    write_every_ms: int
    read_every_ms: int
    batch: int
    latency_ms: int
    sync_ms: int
    loss: float
    duplicate: float
    late: float
    """Share of messages that take thirty times as long."""
    truncates: bool = False
    """Whether a follower's log is truncated after the other faults."""

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in asdict(self).items() if name != "skipped")


def draw_options(seed: int) -> Options:
    """Draw the options for the run with this seed."""
    rng = Random(f"options/{seed}")
    possible = (*FAULTS, *CHANGES)
    faults = tuple(name for name in possible if rng.random() < 0.5)
    options = Options(
        seed=seed,
        servers=rng.choice((1, 2, 3, 3, 3, 3, 4, 5, 5)),
        faults=faults or (rng.choice(possible),),
        fault_every_ms=rng.choice((300, 1000, 3000)),
        duration_ms=rng.choice((8_000, 20_000)),
        tick_ms=150,
        election_ticks=rng.choice((4, 10)),
        pre_vote=rng.random() < 0.7,
        check_quorum=rng.random() < 0.8,
        max_append_bytes=rng.choice((1, 1, 60, 2**20)),
        max_inflight=rng.choice((1, 3, 20)),
        max_inflight_bytes=rng.choice((1, 100, 2**20)),
        max_apply_bytes=rng.choice((1, 100, 2**20)),
        max_uncommitted_bytes=rng.choice((200, 2**20)),
        snapshot_every=rng.choice((3, 10, 50, 10_000)),
        keep_entries=rng.choice((0, 2, 20)),
        write_every_ms=rng.choice((60, 200, 600)),
        read_every_ms=rng.choice((100, 500)),
        batch=rng.choice((1, 1, 3)),
        latency_ms=rng.choice((2, 20, 80)),
        sync_ms=rng.choice((0, 2, 30)),
        loss=rng.choice((0.0, 0.0, 0.02, 0.2)),
        duplicate=rng.choice((0.0, 0.0, 0.1)),
        late=rng.choice((0.001, 0.02, 0.1)),
    )
    if rng.random() < 0.1:
        return _slow(options, rng)
    is_usual = options.pre_vote and options.check_quorum  # as on every real server
    return replace(options, truncates=is_usual and rng.random() < 0.5)


def _slow(options: Options, rng: Random) -> Options:
    """Latency above the election timeout, at which only the default settings can elect a leader."""
    usual = replace(options, pre_vote=True, check_quorum=True, election_ticks=10)
    return replace(usual, sync_ms=2_000) if rng.random() < 0.5 else replace(usual, latency_ms=2_000)


def simpler_options(options: Options) -> Iterator[Options]:
    """Simplified variants of the options: fewer fault types, a shorter run, a milder network."""
    for fault in options.faults:
        if len(options.faults) > 1:
            yield replace(options, faults=tuple(name for name in options.faults if name != fault))
    if options.duration_ms > 1_000:
        yield replace(options, duration_ms=options.duration_ms // 2)
    simplest_values: dict[str, object] = {
        "truncates": False,
        "loss": 0.0,
        "duplicate": 0.0,
        "late": 0.0,
        "batch": 1,
        "snapshot_every": 10_000,
        "max_apply_bytes": 2**20,
        "max_uncommitted_bytes": 2**20,
        "max_inflight": 20,
        "max_inflight_bytes": 2**20,
        "servers": 3,
    }
    for name, value in simplest_values.items():
        if getattr(options, name) != value:
            yield replace(options, **{name: value})  # type: ignore[arg-type]  # values of the table above
