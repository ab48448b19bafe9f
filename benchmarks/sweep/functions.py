"""Python functions and the executor, beside Ray's tasks on a Ray of this process's own."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

import numpy as np

import orch
from benchmarks import executor as single
from benchmarks.clusters import TIMEOUT
from benchmarks.edit_loop import write_project
from benchmarks.functions import ray_cluster
from benchmarks.streams import MB
from benchmarks.support import seconds_of
from benchmarks.sweep.bench import Bench
from benchmarks.sweep.rows import Elapsed, Row

CALLS_STORED: Final = "orch stores each call and each result durably; Ray keeps them in memory"
STARTS_TASK: Final = "orch starts a task for the call"
NEW_TASK: Final = f"{STARTS_TASK}; {CALLS_STORED}"
NEW_PROCESSES: Final = f"orch starts tasks for the map, and a process for each call; {CALLS_STORED}"
NEW_WORKERS: Final = f"orch starts tasks for the map; {CALLS_STORED}"
READS_GLOBAL: Final = f"orch reads the whole global before each call, and Ray misses a write into it; {CALLS_STORED}"
CHECKS_FILES: Final = f"orch checks each directory before each call, and Ray's task has no files; {CALLS_STORED}"
KEEP_WARM: Final = "20s"
Call = Callable[[Any], Any]


def _connect(bench: Bench) -> Any:
    """Connect the SDK to a new cluster, and return a new Ray."""
    system = bench.orch()
    orch.connect(system.client.address, token=system.client.current_token())  # Ray's start changes the home directory
    return bench.stack.enter_context(ray_cluster(include_dashboard=False, num_cpus=2, object_store_memory=1 << 30))


def _on_orch(function: Call, **options: Any) -> Call:
    remote = orch.function(function, **options)
    return lambda item: remote.submit(item).result(timeout=TIMEOUT)


def _on_ray(ray: Any, function: Call) -> Call:
    remote = ray.remote(function)
    return lambda item: ray.get(remote.remote(item))


def _noise(size: int) -> Any:
    return np.frombuffer(bytearray(os.urandom(size)), np.uint8)  # writable, as most arrays are


def _echo() -> Call:
    """A lambda travels by value, so neither side's workers import the benchmarks."""
    return lambda item: item


def _calls(name: str, size: str, ours: Call, theirs: Call, count: int, threads: int = 1) -> Row:
    def call_all(call: Call) -> None:
        with ThreadPoolExecutor(threads) as pool:
            assert list(pool.map(call, range(count))) == list(range(count))

    sides = partial(call_all, ours), "Ray", partial(call_all, theirs)
    return Row(name, size, *sides, per=count, warms_up=True, extra_work=CALLS_STORED)


def _send_new_array(call: Call, mb: int) -> Elapsed:
    array = _noise(mb * MB)
    return Elapsed(seconds_of(lambda: call(array)))


def _put_and_get_twice(bench: Bench, mb: int) -> Elapsed:
    """The work of the store for an argument and a result: new bytes go in and come out, twice."""
    seconds = 0.0
    for _ in range(2):
        (source := bench.directory() / "bytes").write_bytes(os.urandom(mb * MB))
        seconds += seconds_of(partial(orch.data.put, "bytes", source))
        seconds += seconds_of(partial(orch.data.get, "bytes", source.with_name("copy")))
        shutil.rmtree(source.parent)
    return Elapsed(seconds)


def calls(bench: Bench) -> Iterator[Row]:
    """Single calls, mostly of a worker that is kept."""
    ray = _connect(bench)
    kept, on_ray, count = _on_orch(_echo(), keep_warm=KEEP_WARM), _on_ray(ray, _echo()), bench.size(16, 200)
    for threads in (1, 16):
        yield _calls("a kept call", f"{threads} at once", kept, on_ray, count, threads)
    for mb in bench.sizes(1, 100):
        for name, call, extra_work, beyond_store in (
            ("a kept call", kept, CALLS_STORED, ""),
            ("a call", _on_orch(_echo()), NEW_TASK, STARTS_TASK),
        ):
            sides = partial(_send_new_array, call, mb), "Ray", partial(_send_new_array, on_ray, mb)
            yield Row(f"{name}, an array in and out", f"{mb} MB", *sides, warms_up=True, extra_work=extra_work)
            sides = sides[0], "data put and get, twice", partial(_put_and_get_twice, bench, mb)
            yield Row(f"{name}, an array through the store", f"{mb} MB", *sides, warms_up=True, extra_work=beyond_store)
    for mb in bench.sizes(1, 50):
        lookup = eval("lambda item: item + 0 * int(TABLE[item])", {"TABLE": _noise(mb * MB), "__name__": "__main__"})
        ours = _on_orch(lookup, keep_warm=KEEP_WARM)
        row = _calls("a kept call with a global array", f"{mb} MB", ours, _on_ray(ray, lookup), count)
        yield row._replace(extra_work=READS_GLOBAL)
    for files in bench.sizes(10, 20_000):
        write_project(project := bench.directory(), files, size=2000, per_directory=100)
        ours = _on_orch(_echo(), keep_warm=KEEP_WARM, working_dir=str(project))
        row = _calls("a kept call with a working_dir", f"{files:,} files", ours, on_ray, count)
        yield row._replace(extra_work=CHECKS_FILES)


def maps(bench: Bench) -> Iterator[Row]:
    """Many calls at once, until the job has ended."""
    ray = _connect(bench)
    function, task = orch.function(_echo()), ray.remote(_echo())

    def tasks(items: Iterable[Any]) -> None:
        ray.get([task.remote(item) for item in items])

    def submit_each(count: int) -> None:
        submitted = [function.submit(number) for number in range(count)]
        assert [one.result(timeout=TIMEOUT) for one in submitted] == list(range(count))

    def map_all(items: list[Any], max_parallel: int | None = 2, **options: Any) -> None:
        limit: dict[str, Any] = {"max_parallel": max_parallel} if max_parallel else {}
        job = function.options(**options).map(items, **limit)
        assert len(job.results(timeout=TIMEOUT)) == len(items)
        job.wait("complete", timeout=TIMEOUT)

    tasks(range(50))
    for count in bench.sizes(2, 20):
        sides = partial(submit_each, count), "Ray", partial(tasks, range(count))
        yield Row("submit in a loop", f"{count} calls", *sides, extra_work=NEW_TASK)
    for name, small, large, options in (
        ("map on 2 workers", 20, 1000, {}),
        ("map with the defaults", 20, 1000, {"max_parallel": None}),
        ("map with reuse", 1000, 20_000, {"reuse": True}),
    ):
        for count in bench.sizes(small, large):
            sides = partial(map_all, list(range(count)), **options), "Ray", partial(tasks, range(count))
            yield Row(name, f"{count:,} items", *sides, extra_work=NEW_WORKERS if "reuse" in options else NEW_PROCESSES)
    for count in bench.sizes(10, 1000):
        arrays = [_noise(200_000) for _ in range(count)]
        sides = partial(map_all, arrays, reuse=True), "Ray", partial(tasks, arrays)
        yield Row("map with reuse, items of 200 kB", f"{count:,} items", *sides, is_single=True, extra_work=NEW_WORKERS)


def executor(bench: Bench) -> Iterator[Row]:
    """`orch.Executor` on two workers that already run."""
    ray = _connect(bench)
    pool, echo = bench.stack.enter_context(single.executor(2)), _echo()
    ours, task = single.on_orch(pool), ray.remote(echo)

    def on_orch(items: Iterable[Any]) -> list[Any]:
        return ours(echo, items)

    def on_ray(items: Iterable[Any]) -> list[Any]:
        return list(ray.get([task.remote(item) for item in items]))

    for threads in (1, single.THREADS):
        size, count = f"{threads} at once", bench.size(16, single.SINGLE_CALLS)
        yield _calls("an executor's call", size, lambda n: on_orch([n])[0], lambda n: on_ray([n])[0], count, threads)
    for count in bench.sizes(100, single.CALLS):
        sides = partial(on_orch, range(count)), "Ray", partial(on_ray, range(count))
        yield Row("an executor's calls, all at once", f"{count:,} calls", *sides, per=count, warms_up=True)
