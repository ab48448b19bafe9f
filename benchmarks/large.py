"""Request latency in a very large cluster, and how long each operation delays other requests.

    python -m benchmarks.large --nodes 100000 --allocs 1000000 [--data-dir DIR] [--only lists,commands,server]

The benchmark starts a cluster of fake nodes on this machine, fills it, and runs the steps in turn. Meanwhile a thread
repeatedly reads a single job: `.others` is the longest such request. With `--data-dir` the filled cluster is kept, and
the next run starts from it.

`--only` gives the steps and their order.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import psutil

from benchmarks.clusters import ORCH, POOL, TIMEOUT, Placed, add_fake_nodes, dev_cluster, poll
from benchmarks.scale import Run, Size, burst, processor_times, single, started_allocations
from benchmarks.support import add_only, argument_parser, job, progress, report
from orch.actors.hosts.running import call_actor
from orch.actors.supervisor import actor_names
from orch.common.protocols.to_any import PING
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client

COUNT: Final = 1_000
"""Allocations of each filler job."""
PROBE: Final = "probe"
ANY: Final = "held-0"
IDLE: Final = 0.3
"""The most CPU, in cores, that a server uses when it serves only `Others`."""
IDLE_SECONDS: Final = 3.0
"""How long the server must stay idle."""
LISTS: Final = {
    "allocations.page": ("/v1/allocations", {"per_page": 100}),
    "allocations.prefix": ("/v1/allocations", {"prefix": "abcd"}),
    "allocations.job": (f"/v1/job/{ANY}/allocations", {}),
    "allocations.filter": ("/v1/allocations", {"filter": 'ClientStatus == "lost"'}),
    "allocations.all": ("/v1/allocations", {}),
    "nodes.all": ("/v1/nodes", {}),
    "jobs.all": ("/v1/jobs", {}),
    "evaluations.all": ("/v1/evaluations", {}),
    "metrics": ("/v1/metrics", {}),
}


class Others:
    """Repeatedly reads one job on its own thread, as any user might."""

    def __init__(self, address: str) -> None:
        self._client = Client(address)
        self.longest = 0.0
        self._since = time.monotonic()
        threading.Thread(target=self._ask, daemon=True, name="others").start()

    def _ask(self) -> None:
        while True:
            self._since = time.monotonic()
            try:
                self._client.get(f"/v1/job/{PROBE}")
            except OrchError:
                time.sleep(0.05)
                continue
            self.longest = max(self.longest, time.monotonic() - self._since)
            time.sleep(0.005)

    @contextmanager
    def during(self, name: str, **config: Any) -> Iterator[None]:
        """Report an operation's duration, and the longest wait of other requests."""
        progress(name)
        time.sleep(0.5)
        self.longest, began = 0.0, time.monotonic()
        try:
            yield
        except OrchError as error:
            report(f"{name}.failed", 1, str(error)[:200], **config)
        report(name, time.monotonic() - began, "s", **config)
        time.sleep(0.1)
        report(f"{name}.others", max(self.longest, time.monotonic() - self._since) * 1e3, "ms", **config)


def memory(when: str) -> None:
    """Resident memory of each kind of actor, and the peak of the server so far."""
    total: dict[str, float] = {}
    for name in actor_names():
        with suppress(Exception):
            pid = call_actor(name, PING, None, timeout=60.0)["pid"]
            kind = name.partition("-")[0]
            total[kind] = total.get(kind, 0.0) + psutil.Process(pid).memory_info().rss / 2**20
            if kind == "server":
                status = Path(f"/proc/{pid}/status").read_text()
                total["server.peak"] = int(status.partition("VmHWM:")[2].split()[0]) / 2**10
    for kind, size in total.items():
        report(f"memory.{kind}", size, "MiB", when=when)


def fill(run: Run, others: Others, allocs: int, kind: str) -> None:
    """Add this many allocations to the cluster, in jobs of 1000, a hundred jobs at a time."""
    there = len(run.clients[0].get("/v1/jobs", prefix="held-").data)
    for first in range(there, allocs // COUNT, 100):
        with others.during("fill", first=first * COUNT):
            placed = Placed(run.clients[0])
            sent = {
                run.clients[0].put("/v1/jobs", {"Job": _held(number, kind)}).data["EvalID"]
                for number in range(first, min(first + 100, allocs // COUNT))
            }
            placed.wait(sent)
        with others.during("fill.reported", first=first * COUNT):
            goal = (first + len(sent) - there) * COUNT
            _wait(lambda goal=goal: started_allocations(run) >= goal)


def _held(number: int, kind: str) -> dict[str, Any]:
    document = job(f"held-{number}", count=COUNT, kind=kind, NodePool=POOL)
    (group,) = document["TaskGroups"]
    group["EphemeralDisk"] = {"SizeMB": 10}  # small enough for over 100 allocations on a node
    group["Tasks"][0] |= {"Resources": {"CPU": 10, "MemoryMB": 16}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
    if kind == "batch":
        group["Tasks"][0] |= {"Driver": "mock_driver", "Config": {"run_for": "1000h"}}
    return document


def rest(run: Run, others: Others) -> None:
    """Wait until the server has no background work, such as resending allocations to nodes or taking a snapshot."""
    with others.during("rest"):
        _wait(_is_idle)


def _is_idle() -> bool:
    before = processor_times()["server"]
    time.sleep(IDLE_SECONDS)
    return processor_times()["server"] - before < IDLE_SECONDS * IDLE


# --- steps -----------------------------------------------------------------------------------------------------------


def lists(run: Run, others: Others) -> None:
    """The list requests of users and dashboards."""
    for name, (path, params) in LISTS.items():
        with others.during(name):  # as bytes: `others` would wait while this process decodes a gigabyte
            deque(run.clients[0].read(path, **params), maxlen=0)
    with others.during("search"):
        run.clients[0].put("/v1/search/fuzzy", {"Text": "held", "Context": "all"})


def commands(run: Run, others: Others) -> None:
    """Time CLI commands as whole processes."""
    environment = {**os.environ, "ORCH_ADDR": run.clients[0].address}
    for words in (["status"], ["job", "status"], ["job", "status", ANY], ["node", "status"]):
        with others.during("orch " + " ".join(words)):
            done = subprocess.run([ORCH, *words], env=environment, capture_output=True, check=False)
        if done.returncode:
            report("failed", done.returncode, done.stderr.decode()[-300:])


def save(run: Run, others: Others) -> None:
    """Time a snapshot save through the API."""
    with others.during("save"):
        size = sum(map(len, run.clients[0].read("/v1/operator/snapshot")))
    report("save.size", size / 2**20, "MiB")


def snapshot(run: Run, others: Others) -> None:
    """Send enough small writes to trigger an automatic snapshot."""
    with others.during("snapshot.writes", writes=20_000):
        for number in range(20_000):
            run.clients[0].put("/v1/namespace", {"Name": "snapshots", "Description": str(number)})


def _next_job(run: Run, name: str) -> None:
    """Submit a job and wait until it is placed, retrying on errors."""
    poll(lambda: run.clients[0].put("/v1/jobs", {"Job": job(name, NodePool=POOL)}), "the job to be accepted")
    poll(lambda: run.clients[0].get(f"/v1/job/{name}/allocations").data, "the job to be placed")


def scheduler(run: Run, others: Others) -> None:
    """Measure the time from kill -9 of a scheduler until the next job is placed."""
    name = next(one for one in actor_names() if one.startswith("scheduler"))
    os.kill(call_actor(name, PING, None, timeout=60.0)["pid"], 9)
    with others.during("scheduler.killed"):
        _next_job(run, f"after-scheduler-{time.time_ns()}")


def server(run: Run, others: Others) -> None:
    """Time from kill -9 of the server until it serves reads, accepts writes, and places the next job."""
    os.kill(call_actor("server-1", PING, None, timeout=60.0)["pid"], 9)
    began = time.monotonic()
    poll(lambda: run.clients[0].get(f"/v1/job/{PROBE}"), "the server to serve reads")
    report("server.answers", time.monotonic() - began, "s")
    with others.during("server.places"):
        _next_job(run, f"after-server-{time.time_ns()}")
    report("server.all", time.monotonic() - began, "s")
    time.sleep(30)
    report("server.longest_wait", others.longest * 1e3, "ms")


def collect(run: Run, others: Others) -> None:
    """Stop all filler jobs, a hundred at a time, and garbage-collect them."""
    rows = run.clients[0].get("/v1/jobs", prefix="held-").data
    while rows:
        batch, rows = rows[:100], rows[100:]
        with others.during("stop", left=len(rows) * COUNT):
            for row in batch:
                run.clients[0].delete(f"/v1/job/{row['ID']}")
            _wait(lambda rows=rows: _running(run) <= len(rows) * COUNT)
    memory("stopped")
    with others.during("collect"):
        run.clients[0].put("/v1/system/gc", {})
        _wait(lambda: not run.clients[0].get("/v1/jobs", prefix="held-").data)
    time.sleep(15)  # the server compacts its log, and returns free pages
    memory("collected")


def _running(run: Run) -> int:
    running = 0
    for row in run.clients[0].get("/v1/jobs", prefix="held-").data:
        for group in row["JobSummary"]["Summary"].values():
            running += group["Running"] + group["Starting"]
    return running


def _wait(is_done: Callable[[], bool]) -> None:
    end = time.monotonic() + 3 * TIMEOUT
    while time.monotonic() < end:
        with suppress(OrchError):
            if is_done():
                return
        time.sleep(0.5)
    report("gave up", 1, "")


STEPS: Final[Mapping[str, Callable[[Run, Others], None]]] = {
    "rest": rest,
    "single": lambda run, others: single(run),
    "burst": lambda run, others: burst(run, f"burst-{time.time_ns()}"),
    "lists": lists,
    "commands": commands,
    "save": save,
    "snapshot": snapshot,
    "scheduler": scheduler,
    "server": server,
    "collect": collect,
}


def measure(wanted: argparse.Namespace) -> None:
    """Start a cluster, fill it, and run the selected steps."""
    began = time.monotonic()
    with dev_cluster(data_dir=wanted.data_dir, schedulers=wanted.schedulers) as client:
        report("cluster.started", time.monotonic() - began, "s")
        poll(lambda: client.put("/v1/jobs", {"Job": job(PROBE, count=0)}), "the API")
        others = Others(client.address)
        with others.during("nodes.registered"):
            actors = add_fake_nodes(client, wanted.nodes, agents=wanted.agents)
        size = Size(wanted.nodes, wanted.schedulers, 1, wanted.allocs)
        run = Run(size, wanted, (client,), actors, [])
        memory("start")
        fill(run, others, wanted.allocs, wanted.kind)
        memory("filled")
        for name in wanted.only:
            STEPS[name](run, others)
        memory("end")


def main() -> None:
    """Measure one cluster."""
    parser = argument_parser(__doc__, nodes=100_000, allocs=1_000_000, schedulers=1, agents=4)
    parser.add_argument("--kind", default="service", choices=("service", "batch"))
    parser.add_argument("--data-dir", default="", help="keep the cluster there, for the next run")
    add_only(parser, STEPS)
    parser.set_defaults(jobs=50, count=100, single=20)
    measure(parser.parse_args())


if __name__ == "__main__":
    main()
