"""What each real host costs the server and Ray's head: raylets with real node agents, all on this machine.

    python -m benchmarks.agents [--hosts 40] [--few 4] [--seconds 30] [--period 10] [--no-ledger]

The cluster is measured with `--few` hosts and with `--hosts`, and the difference is divided by the added hosts. An idle
host runs no task. A busy host runs one `/bin/true` every `--period` seconds, each as a job of its own.
Only the head runs Ray's dashboard agent and log monitor. Each figure is one JSON line.
"""

from __future__ import annotations

import argparse
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import psutil

from benchmarks.clusters import NO_METADATA, TIMEOUT, poll
from benchmarks.footprint import MIB, role_of
from benchmarks.support import argument_parser, job, progress, report
from orch.agent.own_ray import QUICK_START
from orch.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster

ROLES: Final = {"ray::OrchServer": "server", "ray::OrchScheduler": "scheduler", "gcs_server": "head"}
HOST_ROLES: Final = {"ray::OrchNode": "one_agent", "raylet": "one_raylet"}
STARTING: Final = 2
"""The most node agents that start at the same time."""
Figures = dict[tuple[str, str], float]
"""By name and unit."""


def ready_nodes(client: Client) -> list[str]:
    """The IDs of the nodes that are ready."""
    return [node["ID"] for node in client.get("/v1/nodes").data if node["Status"] == "ready"]


def run_tasks(client: Client, nodes: list[str], *, rounds: int, period: float) -> None:
    """Run one task on each node in each period, evenly spread, and wait until all have succeeded."""
    prefix, began = f"busy-{time.time_ns()}-", time.monotonic()
    for number, node in enumerate(nodes * rounds, 1):
        on_node = {"LTarget": "${node.unique.id}", "Operand": "=", "RTarget": node}
        document = job(f"{prefix}{number}", kind="batch", command="/bin/true", Constraints=[on_node])
        client.put("/v1/jobs", {"Job": document})
        time.sleep(max(0, began + number * period / len(nodes) - time.monotonic()))

    def is_complete() -> bool:
        return all(one["JobSummary"]["Summary"]["g"]["Complete"] for one in client.get("/v1/jobs", prefix=prefix).data)

    poll(is_complete, "the tasks to succeed", 0.5)


def cpu_during(name: str, work: Callable[[], None], processes: dict[str, psutil.Process]) -> Figures:
    """Each process's CPU time for each second of the work."""
    before, began = {role: sum(one.cpu_times()[:2]) for role, one in processes.items()}, time.monotonic()
    work()
    seconds = time.monotonic() - began
    return {
        (f"{name}.cpu.{role}", "ms/s"): (sum(one.cpu_times()[:2]) - before[role]) / seconds * 1e3
        for role, one in processes.items()
    }


def measure(ray: RayCluster, client: Client, hosts: int, wanted: argparse.Namespace) -> Figures:
    """Grow the cluster to this many hosts, and measure it idle and busy."""
    for number in range(len(ray.hosts), hosts):
        progress(f"starting host {number + 1} of {hosts}")
        ray.start(f"h{number + 1}", (sys.executable, "-m", "benchmarks.lean_ray"))
        poll(lambda: len(ready_nodes(client)) + STARTING >= len(ray.hosts), "the node agents to keep up", 0.5)
    poll(lambda: len(ready_nodes(client)) == hosts, f"{hosts} ready nodes", 1.0)
    progress(f"measuring {hosts} hosts\n")
    nodes = ready_nodes(client)
    processes = {ROLES[role]: one for one in ray.processes("h1") if (role := role_of(one)) in ROLES}
    processes |= {HOST_ROLES[role]: one for one in ray.processes("h2") if (role := role_of(one)) in HOST_ROLES}
    figures = cpu_during("idle", partial(time.sleep, wanted.seconds), processes)
    busy = partial(run_tasks, client, nodes, period=wanted.period)
    busy(rounds=1)  # a node's first task starts its supervisor
    figures |= cpu_during("busy", partial(busy, rounds=max(1, wanted.seconds // wanted.period)), processes)
    figures |= {(f"memory.{role}", "MiB"): one.memory_info().rss / MIB for role, one in processes.items()}
    assert len(ready_nodes(client)) == hosts, "a node went down"
    for (name, unit), value in figures.items():
        report(f"agents.{name}", value, unit, hosts=hosts)
    return figures


def main() -> None:
    """Measure both sizes, and print the cost of one more host."""
    parser = argument_parser(__doc__, hosts=40, few=4, seconds=30, period=10)
    parser.add_argument("--no-ledger", action="store_true", help="reserve nothing in Ray")
    wanted = parser.parse_args()
    if not 1 < wanted.few < wanted.hosts:
        parser.error("--few must be at least 2, and less than --hosts")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        ray, port = RayCluster(Path(directory), hosts=wanted.hosts), free_port()
        ray.environment |= QUICK_START
        try:
            ray.start("h1")
            flags = "-servers=1", f"-http-port={port}", f"-data-dir={directory}/data", NO_METADATA
            ledger = f"-option=ray.ledger={not wanted.no_ledger}".lower()
            result = ray.orch("up", *flags, "-raw-exec", ledger, timeout=TIMEOUT)
            assert not result.returncode, result.stderr
            client = Client(f"http://127.0.0.1:{port}")
            few, many = (measure(ray, client, hosts, wanted) for hosts in (wanted.few, wanted.hosts))
        finally:
            ray.kill()
    for name, unit in many:
        report(f"agents.each_host.{name}", (many[name, unit] - few[name, unit]) / (wanted.hosts - wanted.few), unit)


if __name__ == "__main__":
    main()
