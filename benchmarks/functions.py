"""Python functions on orch, beside Ray and a local process pool. Each figure is one JSON line.

    python -m benchmarks.functions [latency] [--runs 20]    a warm call, beside Ray's Jobs API
    python -m benchmarks.functions kept [--runs 20]         a call of a kept worker, beside a Ray task; 50 calls a run
    python -m benchmarks.functions reuse                    trivial calls a second with reuse=True, beside ray.remote
    python -m benchmarks.functions numpy                    calls a second that import numpy, each in its own process
    python -m benchmarks.functions embedding                2,000 texts with setup=, beside a local process pool
    python -m benchmarks.functions scale                    time and memory of maps of 10,000 and 100,000 items

`--only orch` omits the other side. Each side starts its own cluster on loopback, and the first calls are not counted.
A map is timed from `map` to the last value, with two workers. Ray's Jobs API needs `pip install "ray[default]"`; a Ray
job has no return value, so its result is read from its log. `embedding` needs torch and transformers.
"""

from __future__ import annotations

import functools
import multiprocessing
import os
import shlex
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import psutil

import orch
from benchmarks.clusters import dev_cluster
from benchmarks.support import argument_parser, report, spread
from orch.cluster.dev_ray.own_ray import private_home, set_ray_environment
from tests.support.ports import free_port
from tests.support.wait import wait_until

WARM_UP: Final = 2
TIMEOUT: Final = 120.0
POLL_SECONDS: Final = 0.01
MAP_TIMEOUT: Final = 600.0
WORKERS: Final = 2
CALLS: Final = 5000
KEPT_CALLS: Final = 50
KEPT_WARM_UP: Final = 500
"""Calls of a few milliseconds would otherwise be timed while the cluster's processes are still starting."""
MODEL: Final = "sentence-transformers/all-MiniLM-L6-v2"

_model: list[Any] = []


def measure(name: str, double: Callable[[int], int], runs: int, warm_up: int = WARM_UP) -> None:
    """Time calls one after the other, and check their results."""
    seconds = []
    for number in range(warm_up + runs):
        began = time.monotonic()
        result = double(number)
        seconds.append(time.monotonic() - began)
        assert result == 2 * number, f"{name} returned {result!r} for {number}"
    spread(name, seconds[warm_up:], runs=runs)


@contextmanager
def orch_cluster() -> Iterator[None]:
    """A development cluster that has made a call."""
    with dev_cluster() as client:
        orch.connect(client.address)
        orch.function(abs).submit(0).result(TIMEOUT)
        yield


@contextmanager
def ray_cluster(**options: Any) -> Iterator[Any]:
    """A Ray of its own, without cloud probes or usage reports."""
    set_ray_environment()
    import ray

    with tempfile.TemporaryDirectory(prefix="ray-jobs-") as directory:
        os.environ.update(private_home(Path(directory)))
        try:
            options.setdefault("object_store_memory", 100 << 20)
            ray.init(address="local", log_to_driver=False, _temp_dir=directory, **options)
            yield ray
        finally:
            ray.shutdown()


def latency_on_orch(runs: int) -> None:
    """`submit` and `result` of an `orch.function`."""
    double = orch.function(lambda number: 2 * number)
    with orch_cluster():
        measure("function.orch", lambda number: double.submit(number).result(timeout=TIMEOUT), runs)


def latency_on_ray(runs: int) -> None:
    """The same computation as a Ray job that does not call `ray.init`, which is Ray's fastest case."""

    def double(number: int) -> int:
        job_id = client.submit_job(entrypoint=shlex.join((sys.executable, "-c", f"print(2 * {number})")))
        wait_until(lambda: client.get_job_status(job_id).is_terminal(), f"Ray job {job_id}", TIMEOUT, POLL_SECONDS)
        return int(client.get_job_logs(job_id).split()[-1])

    port = free_port()
    with ray_cluster(include_dashboard=True, dashboard_port=port):
        from ray.job_submission import JobSubmissionClient

        client = JobSubmissionClient(f"http://127.0.0.1:{port}")
        measure("function.ray_jobs", double, runs)


def kept_on_orch(runs: int) -> None:
    """`submit` and `result` with `keep_warm`, which includes the staleness check and two durable writes."""
    double = orch.function(lambda number: 2 * number, keep_warm="60s")
    with orch_cluster():
        measure(
            "kept.orch", lambda n: double.submit(n).result(TIMEOUT, progress=False), runs * KEPT_CALLS, KEPT_WARM_UP
        )


def kept_on_ray(runs: int) -> None:
    """The same call as a Ray task, on a worker that is already running."""
    with ray_cluster(include_dashboard=False, num_cpus=WORKERS) as ray:
        double = ray.remote(lambda number: 2 * number)
        measure("kept.ray", lambda number: ray.get(double.remote(number)), runs * KEPT_CALLS, KEPT_WARM_UP)


def rate(name: str, run: Callable[[], list[Any]], expected: list[Any]) -> None:
    """Time a map, and check its values."""
    began = time.monotonic()
    values = run()
    seconds = time.monotonic() - began
    assert values == expected, f"{name} returned wrong values"
    report(name, len(values) / seconds, "calls/s", calls=len(values), seconds=round(seconds, 2))


def mapped(function: Callable[..., Any], items: Iterable[Any], **settings: Any) -> list[Any]:
    """The values of a map."""
    remote = orch.function(function, **{"cpus": 0.25, "memory": "256MiB", **settings})
    return remote.map(items, max_parallel=WORKERS).results(MAP_TIMEOUT, progress=False)


def reuse_on_orch(_: int) -> None:
    """Trivial calls in workers that keep their process."""
    with orch_cluster():
        rate("reuse.orch", lambda: mapped(lambda n: n * n, range(CALLS), reuse=True), [n * n for n in range(CALLS)])


def reuse_on_ray(_: int) -> None:
    """The same calls as Ray tasks, on workers that are already running."""
    with ray_cluster(include_dashboard=False, num_cpus=WORKERS) as ray:
        square = ray.remote(lambda n: n * n)
        ray.get([square.remote(n) for n in range(100)])
        rate("reuse.ray", lambda: ray.get([square.remote(n) for n in range(CALLS)]), [n * n for n in range(CALLS)])


def numpy_on_orch(_: int) -> None:
    """Calls that import numpy, each in a process of its own."""

    def total(n: int) -> int:
        import numpy

        return int(numpy.arange(n).sum())

    with orch_cluster():
        rate("numpy.orch", lambda: mapped(total, range(100)), [sum(range(n)) for n in range(100)])


def scale_on_orch(_: int) -> None:
    """A small and a large map, with the growth of the memory of the caller and of the cluster's processes."""
    with orch_cluster():
        for calls in (10_000, 100_000):
            with memory_growth(calls=calls):
                run = functools.partial(mapped, lambda n: n * n, range(calls), reuse=True)
                rate("scale.orch", run, [n * n for n in range(calls)])


@contextmanager
def memory_growth(**config: Any) -> Iterator[None]:
    """Report how far the resident memory rises, sampled five times a second."""
    caller, done = psutil.Process(), threading.Event()

    def sample() -> tuple[int, int]:
        total = 0
        for process in caller.children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                total += process.memory_info().rss
        return caller.memory_info().rss, total

    def watch() -> None:
        while not done.wait(0.2):
            samples.append(sample())

    samples, thread = [sample()], threading.Thread(target=watch)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    for name, sizes in zip(("caller", "cluster"), zip(*samples, strict=True), strict=True):
        report(f"scale.memory.{name}", (max(sizes) - sizes[0]) / 2**20, "MiB", **config)


def load_model() -> None:
    """The set-up of both sides of `embedding`."""
    import torch
    from transformers import AutoModel, AutoTokenizer

    torch.set_num_threads(1)
    _model[:] = AutoTokenizer.from_pretrained(MODEL), AutoModel.from_pretrained(MODEL).eval()


def embed(texts: list[str]) -> tuple[int, ...]:
    """The shape of the texts' embeddings."""
    import torch

    tokenizer, model = _model
    with torch.no_grad():
        return tuple(model(**tokenizer(texts, padding=True, return_tensors="pt")).last_hidden_state.mean(1).shape)


def batches() -> list[list[str]]:
    """2,000 texts of 36 words."""
    return [[f"Report {at + n}: the job finished and wrote its model. " * 4 for n in range(20)] for at in range(100)]


def embedding_on_orch(_: int) -> None:
    """The workers load the model within the measured time, from the node's cache."""
    passed = {name: value for name, value in os.environ.items() if name.startswith(("HF_HUB_", "SSL_CERT_"))}
    settings = {"setup": load_model, "memory": "2GiB", "env": passed}
    with orch_cluster():
        mapped(embed, [["fill the cache"]], **settings)
        rate("embedding.orch", lambda: mapped(embed, batches(), **settings), [(20, 384)] * 100)


def embedding_in_pool(_: int) -> None:
    """The same in a pool whose processes load the model within the measured time."""

    def pooled(items: list[list[str]]) -> list[Any]:
        with ProcessPoolExecutor(WORKERS, multiprocessing.get_context("spawn"), load_model) as pool:
            return list(pool.map(embed, items))

    pooled([["fill the cache"]])
    rate("embedding.pool", lambda: pooled(batches()), [(20, 384)] * 100)


BENCHMARKS: Final = {
    "latency": (latency_on_orch, latency_on_ray),
    "kept": (kept_on_orch, kept_on_ray),
    "reuse": (reuse_on_orch, reuse_on_ray),
    "numpy": (numpy_on_orch, None),
    "embedding": (embedding_on_orch, embedding_in_pool),
    "scale": (scale_on_orch, None),
}


def main() -> None:
    """Measure both sides, or the side that the command line names."""
    parser = argument_parser(__doc__, runs=20)
    parser.add_argument("benchmark", nargs="?", choices=BENCHMARKS, default="latency")
    parser.add_argument("--only", choices=("orch", "ray", "pool"))
    options = parser.parse_args()
    if options.benchmark == "latency" and options.only != "orch" and find_spec("aiohttp_cors") is None:
        parser.error('Ray\'s Jobs API is not installed: run pip install "ray[default]", or pass --only orch')
    on_orch, other = BENCHMARKS[options.benchmark]
    if options.only in (None, "orch"):
        on_orch(options.runs)
    if other is not None and options.only != "orch":
        other(options.runs)


if __name__ == "__main__":
    main()
