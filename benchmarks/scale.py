"""Cluster throughput and latency by cluster size: through the HTTP API, with durable writes, on fake nodes.

    python -m benchmarks.scale [--nodes 1000,10000] [--schedulers 1,2] [--servers 1] [--held 0,100000] [--picture a.svg]
    python -m benchmarks.scale --address auto --servers 3       # on the hosts of a running Ray cluster

Without an address the benchmark starts Ray on loopback, with one raylet for each server. A new cluster is started,
measured and stopped for every combination of sizes. Each figure is one JSON line; progress goes to stderr.

"Placed" means that the event stream has shown the job's evaluation as complete. On a machine with other load, use the
CPU time per allocation of each kind of process. `--only` takes a list of measurements: single, placements, batch, one
(jobs of one allocation), spread, affinity, status and memory.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import product
from pathlib import Path
from typing import Any, Final, NamedTuple

import psutil
import ray
from msgspec.structs import replace
from ray.exceptions import RayError

from benchmarks.clusters import CLIENTS, POOL, TIMEOUT, Placed, add_fake_nodes, dev_cluster, poll
from benchmarks.picture import Curve, draw
from benchmarks.support import add_only, argument_parser, job, progress, report, spread
from orch import cluster
from orch.actors.hosts.running import call_actor
from orch.actors.supervisor import actor_names
from orch.common.protocols.to_any import PING
from orch.config.settings.records import ClusterSettings
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client

PORT: Final = 4793
"""The API's port in a cluster of several servers, whose hosts may be other machines."""


class Size(NamedTuple):
    """The dimensions of one cluster."""

    nodes: int
    schedulers: int
    servers: int
    held: int
    """Allocations that exist before the measurement starts."""


class Run(NamedTuple):
    """The cluster under test, and the curves that collect its figures."""

    size: Size
    wanted: argparse.Namespace
    clients: tuple[Client, ...]
    actors: tuple[str, ...]
    curves: list[Curve]

    def report(self, name: str, value: float, unit: str, **config: Any) -> None:
        """Print one figure with the size of the cluster."""
        report(name, value, unit, **self.size._asdict(), **config)


# --- measurements ----------------------------------------------------------------------------------------------------


def burst(run: Run, name: str, *, kind: str = "service", jobs: int = 0, count: int = 0, **group: Any) -> None:
    """Submit many jobs at once and measure until all are placed."""
    jobs, count = jobs or run.wanted.jobs, count or run.wanted.count
    placed = Placed(run.clients[0])
    sent: dict[str, float] = {}

    def submit(number: int) -> None:
        document = job(f"{name}-{number}", count=count, kind=kind, NodePool=POOL)
        document["TaskGroups"][0] |= group
        began = time.monotonic()
        response = run.clients[number % len(run.clients)].put("/v1/jobs", {"Job": document})
        sent[response.data["EvalID"]] = began

    began, spent = time.monotonic(), processor_times()
    with ThreadPoolExecutor(CLIENTS) as workers:
        list(workers.map(submit, range(jobs)))
    placed.wait(set(sent))
    for kind, seconds in processor_times().items():
        each = (seconds - spent.get(kind, 0.0)) / jobs / count * 1e6
        run.report(f"{name}.cpu.{kind}", each, "us/allocation", jobs=jobs, count=count)
    taken = {eval_id: placed.at[eval_id] - at for eval_id, at in sent.items()}
    run.report(f"{name}.placements", jobs * count / (max(placed.at[one] for one in sent) - began), "1/s", jobs=jobs)
    run.report(f"{name}.evaluations", jobs / (max(placed.at[one] for one in sent) - began), "1/s", count=count)
    spread(f"{name}.submit_to_placed", list(taken.values()), **run.size._asdict(), jobs=jobs, count=count)
    ends = sorted((placed.at[one] - began, one) for one in sent)
    window = max(ends[-1][0] / 40, 0.05)
    steps = [step * window for step in range(int(ends[-1][0] / window) + 2)]
    rates = [(at, sum(at - window < end <= at for end, _ in ends) * count / window) for at in steps]
    label = f"{name}, {run.size.nodes} nodes, {run.size.schedulers} scheduler(s), {run.size.servers} server(s)"
    run.curves.append(Curve(f"{label}: placements/s", rates))
    run.curves.append(
        Curve(f"{label}: ms from submission to placement", [(end, taken[one] * 1e3) for end, one in ends])
    )


def processor_times() -> dict[str, float]:
    """CPU seconds used by each kind of actor on this machine."""
    times: dict[str, float] = {}
    for name in actor_names():
        with suppress(OrchError, RayError, psutil.Error):
            spent = psutil.Process(call_actor(name, PING, None)["pid"]).cpu_times()
            kind = name.partition("-")[0]
            times[kind] = times.get(kind, 0.0) + spent.user + spent.system
    return times


def single(run: Run) -> None:
    """One job at a time on an idle cluster."""
    placed, taken = Placed(run.clients[0]), []
    for number in range(run.wanted.single):
        began = time.monotonic()
        response = run.clients[0].put("/v1/jobs", {"Job": job(f"single-{number}", NodePool=POOL)})
        placed.wait({response.data["EvalID"]})
        taken.append(placed.at[response.data["EvalID"]] - began)
    spread("single.submit_to_placed", taken, **run.size._asdict())


def status(run: Run) -> None:
    """Status update throughput: the time from the placement of many allocations until all are running."""
    before = started_allocations(run)
    jobs, count = run.wanted.jobs, run.wanted.count
    began = time.monotonic()
    burst(run, "status", jobs=jobs, count=count)
    while (seen := started_allocations(run) - before) < jobs * count:
        progress(f"{seen} of {jobs * count} allocations are running")
        assert time.monotonic() < began + TIMEOUT, f"only {seen} allocations started within {TIMEOUT:g} s"
        time.sleep(0.05)
    run.report("status.submit_to_running", jobs * count / (time.monotonic() - began), "1/s", jobs=jobs, count=count)


def started_allocations(run: Run) -> int:
    """How many allocations the fake nodes have started."""
    return sum(call_actor(name, PING, None, timeout=60.0)["started"] for name in run.actors)


def memory(run: Run) -> None:
    """Report the server's resident memory, with the number of allocations per burst."""
    pid = call_actor("server-1", PING, None)["pid"]
    if psutil.pid_exists(pid):
        held = run.wanted.jobs * run.wanted.count
        run.report("server.rss", psutil.Process(pid).memory_info().rss / 2**20, "MiB", allocations_a_burst=held)


def even(attribute: str) -> dict[str, Any]:
    """Group settings for an even spread over an attribute."""
    return {"Spreads": [{"Attribute": attribute, "Weight": 100}]}


def liked(attribute: str, value: str) -> dict[str, Any]:
    """Group settings for an affinity to nodes with this attribute value."""
    return {"Affinities": [{"LTarget": attribute, "RTarget": value, "Operand": "=", "Weight": 50}]}


MEASURES: Final[Mapping[str, Callable[[Run], None]]] = {
    "single": single,
    "placements": lambda run: burst(run, "service"),
    "batch": lambda run: burst(run, "batch", kind="batch"),
    "one": lambda run: burst(run, "one", jobs=run.wanted.jobs * 4, count=1),
    "spread": lambda run: burst(run, "spread", jobs=run.wanted.jobs // 2, **even("${attr.rack}")),
    "affinity": lambda run: burst(run, "affinity", jobs=run.wanted.jobs // 2, **liked("${attr.rack}", "r7")),
    "status": status,
    "memory": memory,
}


# --- clusters --------------------------------------------------------------------------------------------------------


@contextmanager
def running(size: Size, address: str) -> Iterator[tuple[Client, ...]]:
    """A cluster of this size, removed afterwards. With an address, the cluster runs on that Ray cluster."""
    if not address and size.servers == 1:
        with dev_cluster(schedulers=size.schedulers, is_new=True) as client:
            yield (client,)
        return
    settings = ClusterSettings(http_port=PORT, schedulers=size.schedulers, servers=size.servers, is_new=True)
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        raylets = None
        if not address:
            from tests.support.ray_cluster import RayCluster

            raylets = RayCluster(Path(directory) / "ray", hosts=size.servers)
            for number in range(size.servers):
                progress(f"starting raylet {number + 1}")
                raylets.start(f"h{number + 1}")
            os.environ.update(raylets.environment)
        try:
            cluster.connect(address or raylets.address if raylets else address)
            data_dir = str(Path(directory) / "data") if raylets else settings.data_dir
            settings = replace(settings, data_dir=data_dir, http_host="0.0.0.0")  # each host has a server
            alive = cluster.up(settings, progress=progress)
            yield tuple(
                Client(f"http://{host}:{PORT + number * (len(set(alive.servers)) == 1)}")
                for number, host in enumerate(alive.servers)
            )
        finally:
            cluster.down(stop_tasks=True, progress=progress)
            ray.shutdown()
            if raylets is not None:
                raylets.kill()


def _settle(run: Run, seconds: float = 3.0) -> None:
    """Wait until the nodes have sent all their status updates."""
    index, since = 0, time.monotonic()
    while time.monotonic() < since + seconds:
        newest = run.clients[0].get("/v1/allocations", per_page=1).meta.index
        if newest != index:
            index, since = newest, time.monotonic()
        time.sleep(0.2)


def measure(size: Size, wanted: argparse.Namespace, curves: list[Curve]) -> None:
    """Start a cluster, add fake nodes, and run the selected measurements."""
    progress(f"starting a cluster: {size}")
    with running(size, wanted.address) as clients:
        poll(lambda: clients[0].put("/v1/namespace", {"Name": "benchmark"}), "the API")  # before the timed part
        began = time.monotonic()
        actors = add_fake_nodes(clients[0], size.nodes, servers=size.servers)
        run = Run(size, wanted, clients, actors, curves)
        run.report("nodes.registered", size.nodes / (time.monotonic() - began), "1/s")
        if size.held:
            burst(run, "held", jobs=-(-size.held // 1_000), count=1_000)
            _settle(run)
        for name in wanted.only:
            MEASURES[name](run)


def main() -> None:
    """Measure every combination of sizes."""
    parser = argument_parser(__doc__, jobs=100, count=100, single=50)
    parser.add_argument(
        "--address", default="", help="address of a running Ray cluster; by default a cluster starts on loopback"
    )
    for name, default in (("nodes", "1000"), ("schedulers", "1"), ("servers", "1"), ("held", "0")):
        parser.add_argument(f"--{name}", default=default, help="one number, or several with commas")
    add_only(parser, MEASURES, default="single,placements,batch,memory")
    parser.add_argument("--picture", default="", help="an SVG file for throughput and latency over time")
    wanted = parser.parse_args()
    curves: list[Curve] = []
    for sizes in product(*(map(int, getattr(wanted, name).split(",")) for name in Size._fields)):
        measure(Size(*sizes), wanted, curves)
    progress("")
    if wanted.picture:
        draw(Path(wanted.picture), "orch: placements over time", curves)


if __name__ == "__main__":
    main()
