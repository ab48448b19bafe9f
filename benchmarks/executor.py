"""`orch.Executor` beside Ray's tasks. Each figure is one JSON line.

    python -m benchmarks.executor [speed] [--runs 3]      the rate of 20,000 trivial calls on two workers, the time of
                                                          one call at a time, from one thread and from 16, and eight
                                                          calls of 1 s on eight workers
    python -m benchmarks.executor million [--calls N]     memory and stored bytes, after each tenth of the calls

`speed` starts both clusters on loopback, and measures them in turns on workers that already run. orch stores each call
and each result durably, and Ray keeps them in memory. `fsync` is one write of the log with its sync, of which a call
has two. Each figure is the median of the runs. `million` has at most 10,000 calls in flight, through `map` with
`buffersize`.
"""

from __future__ import annotations

import functools
import multiprocessing
import os
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import psutil

import orch
from benchmarks.clusters import dev_cluster
from benchmarks.functions import ray_cluster
from benchmarks.support import argument_parser, report, seconds_of
from orch.common.storage.wal import WriteAheadLog
from orch.core.raft.messages import Entry
from orch.sdk.client.sync_client import Client

CALLS: Final = 20_000
SINGLE_CALLS: Final = 300
THREADS: Final = 16
SLEEPERS: Final = 8
IN_FLIGHT: Final = 10_000
MIB: Final = 1 << 20
_RAY: Final = ExitStack()

RunAll = Callable[[Callable[[Any], Any], Iterable[Any]], list[Any]]
"""Submits a call for each item, and then waits for all values."""


def double(number: int) -> int:
    """The trivial call."""
    return 2 * number


def executor(workers: int) -> orch.Executor:
    """Its workers all fit on the benchmark's node."""
    return orch.Executor(workers, cpu=100, memory="128MiB", keep_warm="10m")


def on_orch(pool: orch.Executor) -> RunAll:
    """Through `submit`."""
    return lambda function, items: [future.result() for future in [pool.submit(function, item) for item in items]]


def on_ray() -> RunAll:
    """Through `remote`, on a Ray of this process's own."""
    ray = _RAY.enter_context(ray_cluster(include_dashboard=False, num_cpus=2))
    # Ray's workers could not import a function of this module by name.
    remotes = {
        double: ray.remote(lambda number: 2 * number),
        time.sleep: ray.remote(lambda seconds: time.sleep(seconds)),
    }
    return lambda function, items: list(ray.get([remotes[function].remote(item) for item in items]))


def warm(run_all: RunAll) -> RunAll:
    """Start both workers."""
    run_all(time.sleep, [1, 1])
    run_all(double, range(1000))
    return run_all


@functools.cache
def warm_ray() -> RunAll:
    """In the peer's process."""
    return warm(on_ray())


def turn(run_all: RunAll) -> dict[tuple[str, str], float]:
    """The figures that both sides have, by name and unit."""
    return {
        ("rate", "calls/s"): rate(run_all),
        ("single", "ms"): single_call_ms(run_all),
        ("threads", "ms"): threaded_call_ms(run_all),
    }


def ray_turn() -> dict[tuple[str, str], float]:
    """In the peer's process."""
    return turn(warm_ray())


def stop_ray() -> None:
    """In the peer's process."""
    _RAY.close()


def rate(run_all: RunAll) -> float:
    """Calls a second."""
    began = time.perf_counter()
    values = run_all(double, range(CALLS))
    seconds = time.perf_counter() - began
    assert values == [2 * number for number in range(CALLS)]
    return CALLS / seconds


def single_call_ms(run_all: RunAll) -> float:
    """The median time of a call that is submitted after the last call has returned."""
    return 1e3 * statistics.median(seconds_of(lambda: run_all(double, [1])) for _ in range(SINGLE_CALLS))


def threaded_call_ms(run_all: RunAll) -> float:
    """The time for each call, while several threads each make one call at a time."""
    with ThreadPoolExecutor(THREADS) as threads:
        numbers = range(THREADS * 50)
        seconds = seconds_of(lambda: list(threads.map(lambda number: run_all(double, [number]), numbers)))
    return 1e3 * seconds / len(numbers)


def fsync_ms() -> float:
    """The median time of a log's write, on the file system that has the cluster's data."""
    with tempfile.TemporaryDirectory() as directory, WriteAheadLog(Path(directory)) as wal:

        def write(index: int) -> None:
            wal.append(None, [Entry(index=index, term=1, data=bytes(400))])
            wal.sync()

        return 1e3 * statistics.median(seconds_of(functools.partial(write, index)) for index in range(1, SINGLE_CALLS))


def speed(runs: int) -> None:
    """All rows but the last."""
    figures: dict[tuple[str, str], list[float]] = defaultdict(list)
    with executor(2) as pool, ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as peer:
        run_all = warm(on_orch(pool))
        try:
            for _ in range(runs):
                for side, found in {"orch": turn(run_all), "ray": peer.submit(ray_turn).result()}.items():
                    for (name, unit), value in found.items():
                        figures[f"{name}.{side}", unit].append(value)
                figures["fsync", "ms"].append(fsync_ms())
        finally:
            peer.submit(stop_ray).result()
    with executor(SLEEPERS) as pool:
        run_all = on_orch(pool)
        while len(set(run_all(lambda seconds: time.sleep(seconds) or worker_id(), [1] * SLEEPERS))) < SLEEPERS:
            pass  # until all workers run
        for _ in range(runs):
            run_all(double, range(1000))  # so that the workers would claim large batches
            figures["sleepers.orch", "s"].append(seconds_of(lambda: run_all(time.sleep, [1] * SLEEPERS)))
    for (name, unit), values in figures.items():
        report(f"executor.{name}", statistics.median(values), unit, runs=[round(value, 3) for value in values])


def worker_id() -> str:
    """In a call."""
    return os.environ["NOMAD_ALLOC_ID"]


def million(client: Client, calls: int) -> None:
    """The last row."""
    caller = psutil.Process()
    listeners = (
        child
        for child in caller.children(recursive=True)
        for socket in child.net_connections()
        if socket.status == psutil.CONN_LISTEN and socket.laddr.port == client.port
    )
    server = next(listeners)
    began = time.perf_counter()
    with executor(2) as pool:
        for number, value in enumerate(pool.map(double, range(calls), buffersize=IN_FLIGHT)):
            assert value == 2 * number
            if (number + 1) % (calls // 10) == 0:
                sizes = {"caller": caller.memory_info().rss, "server": server.memory_info().rss}
                sizes["stored"] = sum(client.get("/v1/usage/storage").data.values())
                for name, size in sizes.items():
                    report(f"executor.memory.{name}", size / MIB, "MiB", calls=number + 1)
    report("executor.million", calls / (time.perf_counter() - began), "calls/s", calls=calls)


def main() -> None:
    """Run the benchmark that the command line names."""
    parser = argument_parser(__doc__, runs=3, calls=1_000_000)
    parser.add_argument("benchmark", nargs="?", choices=("speed", "million"), default="speed")
    options = parser.parse_args()
    with dev_cluster() as client:
        orch.connect(client.address)
        if options.benchmark == "speed":
            speed(options.runs)
        else:
            million(client, options.calls)


if __name__ == "__main__":
    main()
