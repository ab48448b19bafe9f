"""Goodput of three servers with fixed CPU shares under an open-loop load of several times their capacity.

    python -m benchmarks.overload [--hosts 1000] [--only lists,submissions,both] [--loads 1,3,10] [--nomad BINARY]
    python -m benchmarks.overload --draw FIGURES.jsonl --picture overload.svg

Needs Linux and root. Each server's process gets `--percent` of a core. A list has 1,000 allocations, and a submission
is a service of one allocation. A kind's capacity is what clients that wait for their responses get, just before each
run. `both` sends each kind at half of its rate. Fifty clients send to all servers, and give up after 10 s.

Goodput is that of a run's second half, as a share of the capacity. Another team writes a variable and renews a lock
twice a second. With `--retries`, each load also runs with clients that retry, until the run's end. Each figure is one
JSON line.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import json
import math
import resource
import signal
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any, Final, NamedTuple

from benchmarks.clusters import poll
from benchmarks.hosts.__main__ import sizes
from benchmarks.hosts.usage import Meter
from benchmarks.overload import cpu_shares
from benchmarks.overload.flood import LISTED, LOCK, OTHER_TEAM, Flood, Outcome, small_service
from benchmarks.overload.systems import System, nomad_servers, orch_servers
from benchmarks.overload.users import GAVE_UP
from benchmarks.picture import Curve, draw
from benchmarks.support import add_only, argument_parser, percentile, progress, report

CASES: Final = {"lists": ("lists",), "submissions": ("submissions",), "both": ("lists", "submissions")}
ALLOCATIONS: Final = 1000


class Run(NamedTuple):
    """`load` is a multiple of the capacity."""

    case: str
    load: int
    retries: bool


def prepare(system: System) -> str:
    """Place the listed allocations, and take the lock. Returns the lock's ID."""
    client = system.clients[0]
    for namespace in (LISTED, OTHER_TEAM):
        client.put("/v1/namespace", {"Name": namespace})
    client.put("/v1/jobs", {"Job": small_service(LISTED, ALLOCATIONS) | {"Namespace": LISTED}}, namespace=LISTED)
    poll(lambda: len(client.get("/v1/allocations", namespace=LISTED).data) == ALLOCATIONS, "the allocations", 1.0)
    if system.runs_tasks:  # a list grows while the tasks start
        summary = partial(client.get, f"/v1/job/{LISTED}/summary", namespace=LISTED)
        poll(lambda: summary().data["Summary"]["g"]["Running"] == ALLOCATIONS, "the tasks", 1.0)
    acquired = client.put(f"{LOCK}&lock-acquire", {"Items": {"key": "value"}, "Lock": {"TTL": "10m"}})
    return str(acquired.data["Lock"]["ID"])


def term_and_nodes(system: System) -> tuple[int, dict[str, int]]:
    """Nothing but a change of status writes a node's record here."""
    client = system.clients[0]
    nodes = poll(lambda: client.get("/v1/nodes").data, "the nodes", 1.0)
    term = poll(lambda: client.get("/v1/agent/self").data, "the term", 1.0)["stats"]["raft"]["term"]
    return int(term), {node["ID"]: node["ModifyIndex"] for node in nodes}


def report_run(outcome: Outcome, capacities: dict[str, float], config: dict[str, Any]) -> None:
    """Print the figures of one run."""
    figure = partial(report, **config)
    progress("")
    figure("overload.goodput", 100 * sum(outcome.goodput[kind] / rate for kind, rate in capacities.items()), "%")
    figure("overload.rejected", outcome.statuses[429], "requests")
    figure("overload.timed_out", outcome.statuses[GAVE_UP], "requests")
    for name, seconds in (("write", outcome.writes), ("renewal", outcome.renewals)):
        figure(f"overload.{name}.failed", seconds.count(math.inf), "requests", of=len(seconds))
        if served := [one for one in seconds if one < math.inf]:
            figure(f"overload.{name}.p99", percentile(served, 99), "s")
    figure("overload.memory", outcome.memory_growth, "times")
    figure("overload.recovery", outcome.recovery, "s")
    figure("overload.backlog", outcome.backlog, "s")
    figure("overload.generator_late", outcome.lateness, "s")


def planned_runs(wanted: argparse.Namespace) -> list[Run]:
    """The selected runs, in their order."""
    runs = (Run(*values) for values in product(wanted.only, wanted.loads, (False, True)))
    return [run for run in runs if not run.retries or (wanted.retries and run.load > 1)]


def measure(system: System, runs: Iterable[Run], wanted: argparse.Namespace) -> None:
    """Make runs on one cluster."""
    addresses = [(client.url.hostname or "", client.port) for client in system.clients]
    new_flood = partial(Flood, addresses, system.processes, prepare(system))
    for run in runs:
        config = {"system": "Nomad" if wanted.nomad else "orch", "hosts": wanted.hosts, **run._asdict()}
        term, nodes = term_and_nodes(system)
        with cpu_shares.limited([process.pid for process in system.processes], wanted.percent / 100):
            capacities = {}
            for kind in CASES[run.case]:  # again for each run: the state grows, and a machine's speed varies
                capacities[kind] = asyncio.run(new_flood().run({kind: 0}, wanted.capacity_seconds)).goodput[kind]
                report("overload.capacity", capacities[kind], "1/s", kind=kind, **config)
            rates = {kind: run.load * rate / len(capacities) for kind, rate in capacities.items()}
            seconds = wanted.seconds if run.load > 1 else wanted.capacity_seconds
            meter = Meter({str(process.pid): process for process in system.processes})
            report_run(asyncio.run(new_flood().run(rates, seconds, retries=run.retries)), capacities, config)
            report("overload.busiest", max(usage.cores for usage in meter.read().values()), "cores", **config)
        later_term, later_nodes = term_and_nodes(system)
        report("overload.elections", later_term - term, "terms", **config)
        report("overload.nodes_down", len(later_nodes.items() - nodes.items()), "nodes", **config)


def draw_goodput(figures: Path, picture: Path) -> None:
    """Plot the runs without retries, from the output of earlier runs."""
    points: defaultdict[tuple[str, str], dict[float, float]] = defaultdict(lambda: {0: 0.0})
    for figure in map(json.loads, figures.read_text().splitlines()):
        run = figure["config"]
        if figure["name"] == "overload.goodput" and not run["retries"]:
            points[run["case"], run["system"]][run["load"]] = figure["value"]
    curves = [
        Curve(f"{case}: goodput in % of the system's own capacity", sorted(values.items()), system)
        for (case, system), values in points.items()
    ]
    draw(picture, "Goodput against load, in multiples of the capacity", curves, "{:g}x")


def main() -> None:
    """Measure one system, or draw."""
    parser = argument_parser(__doc__, hosts=1000, seconds=60, capacity_seconds=16, percent=30)
    parser.add_argument("--loads", type=sizes, default=[1, 3, 10], help="multiples of the capacity; default: 1,3,10")
    parser.add_argument("--retries", action="store_true", help="also run with clients that retry")
    parser.add_argument("--nomad", default="", metavar="BINARY", help="measure Nomad instead of orch")
    parser.add_argument("--draw", type=Path, metavar="FIGURES", help="only draw the output of earlier runs")
    parser.add_argument("--picture", type=Path, default=Path("overload.svg"), help="default: %(default)s")
    add_only(parser, CASES)
    wanted = parser.parse_args()
    if wanted.draw:
        draw_goodput(wanted.draw, wanted.picture)
        return
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster stops with the benchmark
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    gc.set_threshold(100_000)  # the generator must not pause
    if not wanted.nomad:
        with orch_servers(wanted.hosts) as system:
            measure(system, planned_runs(wanted), wanted)
        return
    for run in planned_runs(wanted):  # the backlog of a run would lower the next run's capacity
        with nomad_servers(wanted.nomad, wanted.hosts) as system:
            measure(system, [run], wanted)


if __name__ == "__main__":
    main()
