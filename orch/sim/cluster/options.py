"""The parameters of one simulated cluster, derived from its seed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from random import Random
from typing import Final

FAULTS: Final = (
    "crash_server",
    "crash_leader",
    "crash_scheduler",
    "crash_agent",
    "power_cut",
    "pause",
    "partition",
    "isolate_leader",
    "isolate_node",
    "slow_disk",
)
BROKER_FAULTS: Final = ("crash_broker", "hang_broker")
OVERLOAD_FAULTS: Final = ("flood", "long_queue")


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterOptions:
    """The parameters of one run. Times are in seconds of virtual time."""

    seed: int
    servers: int = 3
    schedulers: int = 2
    nodes: int = 20
    is_sharded: bool
    """Whether each scheduler prefers its own nodes, so that plans seldom conflict."""
    faults: tuple[str, ...]
    skipped: frozenset[int] = frozenset()
    """The numbers of the faults to skip, to find out which faults matter."""
    fault_every: float
    """Mean time between two faults."""
    duration: float
    """How long faults are injected; the healing phase follows."""
    request_every: float
    """Mean time between two user requests."""
    thinking: float
    """The maximum time that a scheduler takes to compute a plan."""
    disk_seconds: float
    """Disk write latency."""
    latency: float
    loss: float
    """Share of calls whose request or response is lost."""
    clock_skew: float
    """The maximum wall-clock skew of a process."""
    upgrades: bool = False
    """Whether an operator upgrades hosts, rolls them back and finalizes meanwhile."""
    heartbeat_ttl: int = 10
    """The servers' `min_heartbeat_ttl`."""
    relays: bool = False
    """Whether followers hold polls, as in a large fleet."""

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in asdict(self).items() if name != "skipped")


def draw_cluster_options(seed: int) -> ClusterOptions:
    """Draw the options for the run with this seed."""
    rng = Random(f"cluster/{seed}")
    faults = tuple(name for name in FAULTS if rng.random() < 0.5)
    broker_rng = Random(f"broker/{seed}")
    faults += tuple(name for name in BROKER_FAULTS if broker_rng.random() < 0.4)
    if Random(f"clock/{seed}").random() < 0.3:
        faults += ("wrong_clock",)
    overload_rng = Random(f"overload/{seed}")
    faults += tuple(name for name in OVERLOAD_FAULTS if overload_rng.random() < 0.2)
    return ClusterOptions(
        seed=seed,
        nodes=rng.choice((4, 8, 20, 20)),
        is_sharded=rng.random() < 0.5,
        faults=faults or (rng.choice(FAULTS),),
        fault_every=rng.choice((3.0, 10.0, 30.0)),
        duration=rng.choice((30.0, 90.0)),
        request_every=rng.choice((1.0, 3.0, 6.0)),
        thinking=rng.choice((0.01, 0.2, 2.0)),
        disk_seconds=rng.choice((0.001, 0.001, 0.03)),
        latency=rng.choice((0.0005, 0.003, 0.02)),
        loss=rng.choice((0.0, 0.0, 0.001, 0.01)),
        clock_skew=rng.choice((0.0, 0.2, 5.0)),
        upgrades=Random(f"upgrade/{seed}").random() < 0.3,
        heartbeat_ttl=Random(f"heartbeat/{seed}").choice((1, 10, 10, 10, 60)),
        relays=Random(f"relays/{seed}").random() < 0.5,
    )


def simpler_cluster_options(options: ClusterOptions) -> Iterator[ClusterOptions]:
    """Simplified variants of the options: fewer fault types, a shorter run, a milder network."""
    for fault in options.faults:
        if len(options.faults) > 1:
            yield replace(options, faults=tuple(name for name in options.faults if name != fault))
    if options.duration > 10:
        yield replace(options, duration=options.duration / 2)
    simplest_values = {
        "loss": 0.0,
        "clock_skew": 0.0,
        "latency": 0.0005,
        "schedulers": 1,
        "nodes": 5,
        "upgrades": False,
        "relays": False,
    }
    for name, value in simplest_values.items():
        if getattr(options, name) != value:
            yield replace(options, **{name: value})  # type: ignore[arg-type]  # values of the table above
