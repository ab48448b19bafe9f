"""The work that `benchmarks.instructions` counts. It runs as a script, with the orch of its own checkout.

    PYTHONPATH=CHECKOUT python -P benchmarks/instruction_load.py [--callgrind] [--scale 10]

A server with a real disk, a broker, a scheduler and fake nodes share one event loop. Every clock is virtual and all
randomness is seeded, so a run repeats exactly. It prints each part's kind and size as JSON, in the order of the parts.
"""

from __future__ import annotations

import argparse
import gc
import importlib
import itertools
import json
import math
import os
import random
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from urllib.parse import parse_qsl

START: Final = 1_700_000_000
NODES: Final = 100
"""For each unit of the scale."""
CLIENTS: Final = 16
JOBS_WITH_COUNT: Final = 10
STEP_SECONDS: Final = 0.001
PART_SECONDS: Final = 2.0
"""Every part takes this virtual time, so that periodic work drops out of a difference."""
NAMESPACE: Final = "default"


def make_repeatable(clock: Callable[[], float]) -> None:
    """Replace the clocks and the sources of randomness, before the modules that use them are imported."""
    for name in ("time", "monotonic", "perf_counter", "process_time", "thread_time"):
        setattr(time, name, lambda: START + clock())
        setattr(time, f"{name}_ns", lambda: START * 10**9 + round(clock() * 1e9))
    os.urandom = random._urandom = random.Random(1).randbytes
    random.Random.__init__.__defaults__ = (2,)
    random.seed(3)


class Cluster:
    """Time passes only in `wait` and `run_for`."""

    def __init__(self, directory: Path, nodes: int) -> None:
        from orch.sim.loop import VirtualLoop

        self.loop = VirtualLoop(random.Random(0))
        make_repeatable(self.loop.time)
        self.wait(self._start(directory, nodes))
        while sum(node.status == "ready" for node in self.server.state().nodes()) < nodes:
            self.run_for(0.1)

    async def _start(self, directory: Path, nodes: int) -> None:
        from orch.actors.broker import Broker
        from orch.actors.server import open_server
        from orch.actors.wiring.fake_nodes import open_fake_nodes
        from orch.actors.wiring.scheduler import open_scheduler
        from orch.common.rpc.transport import LocalPeers
        from orch.config.settings.records import FakeNodeSettings, SchedulerSettings, ServerSettings
        from orch.server.api.summaries.job_index import keep_indexes

        local = LocalPeers()
        local.add("broker-1", Broker())
        peers = local.seen_from("benchmark")
        self.server = open_server(ServerSettings(id=1, voters=(1,), data_dir=str(directory)), peers)
        local.add("server-1", self.server)
        fleet = FakeNodeSettings(actor="fleet", servers=("server-1",), size=nodes, run_for=86_400 * 10**9)
        self.nodes = open_fake_nodes(fleet, peers)
        local.add("scheduler-1", open_scheduler(SchedulerSettings(name="scheduler-1", servers=("server-1",)), peers))
        self._upkeep = self.loop.create_task(keep_indexes(self.server))

    def run_for(self, seconds: float) -> None:
        self.loop.run_until(self.loop.time() + seconds)

    def wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        task = self.loop.create_task(work)
        while not task.done():
            self.run_for(STEP_SECONDS)
        return task.result()

    def place(self, jobs: list[dict[str, Any]]) -> None:
        """Submit the jobs, and check that all their allocations run."""
        from orch.core.operations.jobs import RegisterJob

        unsent = iter(jobs)

        async def submit() -> None:
            for job in unsent:
                await self.server.execute(RegisterJob(job=job, job_id=job["ID"]))

        clients = [self.loop.create_task(submit()) for _ in range(CLIENTS)]
        self.run_for(PART_SECONDS)
        for client in clients:
            client.result()
        for job in jobs:
            running = self.server.state().job_summary(NAMESPACE, job["ID"]).summary["g"].running
            assert running == job["TaskGroups"][0]["Count"], f"{job['ID']} has {running} running allocations"


class Map:
    """A map with `reuse=True`: the caller, one worker and the server. Function calls replace their sockets."""

    def __init__(self, cluster: Cluster, local: Path) -> None:
        from orch import task
        from orch.server.api.http.routes import ROUTES
        from orch.server.api.http.server import ROUTE_MODULES

        self._cluster = cluster
        self._local = local
        for module in ROUTE_MODULES:
            importlib.import_module(f"orch.server.api.routes.{module}")
        self._handlers = {
            method: route.handler for route in ROUTES if route.path == "/v1/calls" for method in route.methods
        }
        shutil.copytree(Path(task.__file__).parent, local / "lib/orch_task")
        sys.path.append(str(local / "lib"))
        importlib.import_module("orch_task.node_api").exchange = self._exchange
        self._worker = importlib.import_module("orch_task.calls.worker")
        self._worker.CallProcess = self._call_process

    def _request(self, method: str, values: dict[str, str], body: bytes | None = None) -> bytes:
        from orch.server.api.http.query import Query

        query = Query(values=values, body=body, method=method)
        return json.dumps(self._cluster.wait(self._handlers[method](self._cluster.server, query))).encode()

    def _exchange(self, method: str, target: str, body: bytes, *_: float) -> tuple[int, bytes]:
        return 200, self._request(method, dict(parse_qsl(target.partition("?")[2])), body)

    def _get(self, _: str, **values: str) -> SimpleNamespace:
        return SimpleNamespace(data=json.loads(self._request("GET", values)))

    def _call_process(self, *_: object, **__: object) -> SimpleNamespace:
        process = importlib.import_module("orch_task.calls.process")
        main = sys.modules["__main__"]
        program = importlib.import_module("orch_task.calls.program").Program()
        sys.modules["__main__"] = main
        return SimpleNamespace(stops=[], call=lambda number, _: process.attempt(program, number), close=lambda _: None)

    def run(self, job: dict[str, Any], calls: int) -> None:
        """Make the calls, and check their values."""
        from orch.sdk.function.results import OutcomeReader
        from orch.sdk.launch.functions.bundle import pickle_calls

        entries, *_ = pickle_calls(lambda number: number * number, [((number,), {}) for number in range(calls)])
        (self._local / "lib/orch_calls").mkdir(exist_ok=True)
        for name, content in entries.items():
            if name.startswith("lib/orch_calls/"):
                (self._local / name).write_bytes(content)
        self._cluster.place([{**job, "Orch": {"Run": {"Function": {"Calls": calls}, "FetchesUpload": True}}}])
        (alloc,) = self._cluster.server.state().allocs_by_job(NAMESPACE, job["ID"])
        os.environ.update(NOMAD_ALLOC_ID=alloc.id, NOMAD_JOB_ID=job["ID"], NOMAD_NAMESPACE=NAMESPACE)
        assert self._worker.Worker({"calls": calls, "retries": 0, "timeout": None, "reuse": True}, None).run() == 0
        reader = OutcomeReader(SimpleNamespace(get=self._get), NAMESPACE, job["ID"], math.inf)
        values = {}
        while len(values) < calls:
            outcomes = reader.read(0)
            assert outcomes, f"only {len(values)} of {calls} calls have an outcome"
            values.update((outcome.call, reader.value(outcome)) for outcome in outcomes)
        assert values == {number: number * number for number in range(calls)}


@contextmanager
def counted() -> Iterator[None]:
    """callgrind writes a file at each `getpgrp`. A part includes one garbage collection of what it has created."""
    gc.collect()
    gc.freeze()
    os.getpgrp()
    yield
    gc.collect()
    os.getpgrp()


def start_counting() -> None:
    """callgrind starts without instrumentation, because the imports would take most of the time."""
    command = ["vgdb", f"--pid={os.getpid()}", "--max-invoke-ms=0", "instrumentation", "on"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as vgdb:
        while vgdb.poll() is None:  # valgrind reads commands only while the program runs
            sum(range(10_000))
    assert vgdb.returncode == 0, "vgdb could not turn callgrind's instrumentation on"


def parts(cluster: Cluster, mapper: Map, seeds: Iterator[int], scale: int) -> Iterator[tuple[str, int, Callable]]:
    """Each kind of work in a small and a large size. No two mixed jobs are similar enough to share any work."""
    workload = runpy.run_path(str(Path(__file__).parents[1] / "tests/support/workload.py"))

    def mixed_jobs(jobs: int, count: int) -> list[dict[str, Any]]:
        return [workload["mixed_job"](f"job-{seed}", count, seed) for seed in itertools.islice(seeds, jobs)]

    for jobs in (2 * scale, 10 * scale):
        yield "job", jobs, partial(cluster.place, mixed_jobs(jobs, 1))
    for count in (2 * scale, 10 * scale):
        yield "allocation", JOBS_WITH_COUNT * count, partial(cluster.place, mixed_jobs(JOBS_WITH_COUNT, count))
    for calls in (100 * scale, 300 * scale):
        yield "call", calls, partial(mapper.run, workload["similar_job"](f"map-{next(seeds)}", 1, 0), calls)


def main() -> None:
    """Run all parts at the smallest scale to fill the caches, and then count them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--callgrind", action="store_true")
    parser.add_argument("--scale", type=int, default=10)
    options = parser.parse_args()
    gc.disable()
    sizes = []
    with tempfile.TemporaryDirectory(prefix="orch-instructions-") as name:
        cluster = Cluster(Path(name, "server"), NODES * options.scale)
        mapper = Map(cluster, Path(name, "local"))
        seeds = itertools.count()
        for _, _, work in parts(cluster, mapper, seeds, min(options.scale, 3)):
            work()
        if options.callgrind:
            start_counting()
        for kind, size, work in parts(cluster, mapper, seeds, options.scale):
            with counted():
                work()
            sizes.append((kind, size))
    print(json.dumps({"package": sys.modules["orch"].__file__, "sizes": sizes}), flush=True)
    os._exit(0)  # the actors are not closed


if __name__ == "__main__":
    main()
