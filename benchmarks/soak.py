"""Whether a real node under `ray start` and `orch up` leaks. Prints each round's gauges, and their verdicts.

    python -m benchmarks.soak [--jobs 50000] [--runs 2000] [--calls 0] [--requests 0] [--rounds 15]

Each round runs its share of the batch jobs, the Python runs, the calls and the requests to an endpoint, side by side.
One call in fifty waits for a kept worker by itself, and an executor takes the others together. The workers and the
endpoint end with the round. It collects garbage, and then samples the idle cluster: the number of processes of each
kind, the largest private memory, descriptors and threads among those processes, the tasks' cgroups and mounts, and the
bytes and files of each directory, Ray's included. History, the upload cache and orch's logs get small limits, so that
they are full after one round. History is trimmed once a minute, so a round must take longer, or a sample has an extra
round's logs.

A gauge is level if its median in the last third of the rounds exceeds its median in the middle third by no more than
the tolerance. A steady leak moves the median as far as the peak, but a sample just before a compaction moves only the
peak. The exit code is 1 if a gauge grows. A short run ends before history is evicted, the Raft log is compacted and
the thread pools are full, so only its counts of processes, descriptors, cgroups and mounts mean much. Needs Linux.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import psutil

import orch
from benchmarks import serving_program
from benchmarks.clusters import NO_METADATA, TIMEOUT, poll
from benchmarks.footprint import MIB, collect_garbage, role_of
from benchmarks.support import argument_parser, job, note, progress, report
from orch.config.settings.ray_settings import ray_variables
from orch.node.processes import cgroups
from orch.node.processes.executor import MAX_SPARE
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster

HOST: Final = "a"
JOBS_IN_FLIGHT: Final = 32
RUNS_IN_FLIGHT: Final = 4
CALLS_IN_FLIGHT: Final = 16
SINGLE_SHARE: Final = 50
"""Every fiftieth call is submitted by itself."""
FAILING_SHARE: Final = 10
"""Every tenth job fails."""
RAY_TUNING: Final = ("enable_timeline", "event_stats", "enable_metrics_collection", "task_events_report_interval_ms")
"""What the tests' Ray turns off, and a user's Ray does not."""
LOG_LIMITS: Final = "log_rotate_bytes = 65536\nlog_rotate_max_files = 2\n"
TOLERANCES: Final = {
    "memory": 8.0,
    "processes": 1,
    "descriptors": 4,
    "threads": 4,
    "cgroups": 0,
    "mounts": 0,
    "disk": 2.0,
    "files": 20,
}
"""By kind of gauge. Memory and disk are in MiB."""
DISK_SHARE: Final = 0.1
"""The tolerance of a large directory, which is cleaned in batches. A steady leak grows by half in the last third."""


class Gauge(NamedTuple):
    """`subject` is a kind of process, or a directory."""

    kind: str
    subject: str


Sample = Counter[Gauge]


class Cluster(NamedTuple):
    """The cluster under test, and the directory with all its files."""

    ray: RayCluster
    client: Client
    directory: Path


@contextmanager
def started_cluster(history_jobs: int) -> Iterator[Cluster]:
    """One host with a server and a node."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="soak", dir="/tmp") as name:
        directory = Path(name)
        directory.chmod(0o711)
        (directory / "ray").mkdir()
        (directory / "logs.hcl").write_text(LOG_LIMITS)
        ray = RayCluster(directory / "ray")
        ray.environment |= ray_variables()
        for setting in RAY_TUNING:
            del ray.environment[f"RAY_{setting}"]
        port = free_port()
        flags = (
            f"-http-port={port}",
            f"-data-dir={directory}/data",
            f"-config={directory}/logs.hcl",
            NO_METADATA,
            "-option=driver.raw_exec.enable=1",
            "-option=upload_cache_mb=1",
            f"-server-option=history.max_jobs={history_jobs}",
            "-server-option=history.output_retention=1s",
            "-server-option=run_data.deletion_delay=1s",
        )
        try:
            ray.start(HOST)
            result = ray.orch("up", *flags, timeout=TIMEOUT)
            assert not result.returncode, result.stderr
            yield Cluster(ray, Client(f"http://127.0.0.1:{port}"), directory)
        finally:
            ray.orch("down", "-stop-tasks", timeout=TIMEOUT)
            ray.kill()


def run_jobs(client: Client, numbers: range) -> None:
    """Run batch jobs that write a line and exit, and check their outcomes."""

    def run(number: int) -> None:
        spec = job(f"soak-{number}", kind="batch", command="/bin/sh")
        script = f"echo job {number}; exit {int(number % FAILING_SHARE == 0)}"
        group = spec["TaskGroups"][0]
        group["EphemeralDisk"] = {"SizeMB": 10}
        group["RestartPolicy"] = {"Attempts": 0, "Mode": "fail"}
        group["ReschedulePolicy"] = {"Attempts": 0, "Unlimited": False}
        task = group["Tasks"][0]
        task["Config"]["args"] = ["-c", script]
        task["Resources"] = {"CPU": 10, "MemoryMB": 16}
        task["LogConfig"] = {"MaxFiles": 1, "MaxFileSizeMB": 1}
        index = client.put("/v1/jobs", {"Job": spec}).data["JobModifyIndex"]
        deadline = time.monotonic() + TIMEOUT
        status = "pending"
        while status in ("pending", "running"):
            assert time.monotonic() < deadline, f"job {number} has not finished after {TIMEOUT:g} s"
            allocs, meta = client.get(f"/v1/job/soak-{number}/allocations", index=index, wait="10s")
            index = meta.index
            status = allocs[0]["ClientStatus"] if allocs else status
        assert status == ("complete" if number % FAILING_SHARE else "failed"), f"job {number} is {status}"
        if number % 100 == 0:
            progress(f"job {number:,}")

    with ThreadPoolExecutor(JOBS_IN_FLIGHT) as pool:
        list(pool.map(run, numbers, buffersize=2 * JOBS_IN_FLIGHT))


def run_functions(numbers: range) -> None:
    """Run Python functions, each with its own upload and result."""

    @orch.function(cpus=0.1, memory="128MiB")
    def square(number: int) -> int:
        print(f"run {number}")
        return number * number

    for start in range(0, len(numbers), RUNS_IN_FLIGHT):
        handles = {number: square.submit(number) for number in numbers[start : start + RUNS_IN_FLIGHT]}
        for number, handle in handles.items():
            assert handle.result(timeout=TIMEOUT) == number * number
            progress(f"Python run {number + 1:,}")


def run_calls(numbers: range) -> None:
    """Call a function whose worker is kept, and the same function through an executor."""

    def double(number: int) -> int:
        return 2 * number

    kept = orch.function(double, cpus=0.1, memory="128MiB", keep_warm="2s")
    singles = len(numbers) // SINGLE_SHARE
    with ThreadPoolExecutor(CALLS_IN_FLIGHT) as pool:
        results = list(pool.map(lambda number: kept.submit(number).result(timeout=TIMEOUT), numbers[:singles]))
    with orch.Executor(2, cpus=0.1, memory="128MiB") as executor:
        results += executor.map(double, numbers[singles:], buffersize=5000)
    assert results == [2 * number for number in numbers]


def send_requests(numbers: range) -> None:
    """Start an endpoint, send the requests through the ingress, and stop the endpoint."""
    if not numbers:
        return
    with tempfile.TemporaryDirectory() as project:
        Path(project, "server.py").write_bytes(Path(serving_program.__file__).read_bytes())
        endpoint = orch.serve(
            sys.executable, "server.py", name="soak", cpus=0.1, memory="128MiB", port=serving_program.PORT,
            working_dir=project,
        )  # fmt: skip
    url, headers = urlsplit(endpoint.url), {"Authorization": f"Bearer {endpoint.create_token(f'from-{numbers[0]}')}"}
    with closing(HTTPConnection(url.netloc, timeout=TIMEOUT)) as connection:
        for _ in numbers:
            connection.request("GET", url.path or "/", headers=headers)
            assert connection.getresponse().read() == serving_program.BODY
    endpoint.job.stop()


def is_idle(client: Client) -> bool:
    """Whether every job has ended."""
    return all(one["Status"] == "dead" for one in client.get("/v1/jobs").data)


def is_node_empty(cluster: Cluster) -> bool:
    """Whether the node has no directory of an allocation, and nothing in its spool."""
    directory = cluster.directory / f"data/node-{HOST}"
    return not any((directory / "alloc").glob("*-*")) and not any((directory / "spool").glob("*"))


def _processes(cluster: Cluster) -> Iterator[tuple[str, psutil.Process]]:
    """Ray's processes, and the supervisors, which run outside Ray's process tree."""
    for process in cluster.ray.processes():
        with suppress(psutil.Error):
            yield role_of(process), process
    for process in psutil.process_iter(["cmdline"]):
        words = process.info["cmdline"] or ()
        if "-I" in words and any(word.startswith(f"{cluster.directory}/data/") for word in words):
            yield "supervisors", process


def _files(cluster: Cluster) -> Iterator[tuple[str, os.stat_result]]:
    """Each file and directory, with its ancestor at most three levels below the cluster's directory."""
    for parent, directories, files in os.walk(cluster.directory):
        parts = Path(parent).relative_to(cluster.directory).parts[:3]
        subject = re.sub(r"session_[^/]+", "session", "/".join(parts)) or "."
        for name in (*directories, *files):
            with suppress(FileNotFoundError):
                yield subject, Path(parent, name).lstat()


def take_sample(cluster: Cluster, alloc_ids: set[str]) -> Sample:
    """Other clusters may have cgroups on this machine, so only those of `alloc_ids` count."""
    sample: Sample = Counter()
    for role, process in _processes(cluster):
        with suppress(psutil.Error):
            memory = process.memory_info()
            private = (memory.rss - memory.shared) / MIB
            usage = {"memory": private, "descriptors": process.num_fds(), "threads": process.num_threads()}
            for kind, value in usage.items():
                sample[Gauge(kind, role)] = max(sample[Gauge(kind, role)], value)
            sample[Gauge("processes", role)] += 1
    for subject, status in _files(cluster):
        sample[Gauge("disk", subject)] += status.st_blocks * 512 / MIB
        sample[Gauge("files", subject)] += 1
    groups = [*cgroups.ROOT.glob(f"{cgroups.PARENT}/*"), *cgroups.ROOT.glob(f"*/{cgroups.PARENT}/*")]
    sample[Gauge("cgroups", "tasks")] = sum(group.name.partition(".")[0] in alloc_ids for group in groups)
    sample[Gauge("mounts", "tasks")] = cgroups.MOUNTS.read_text().count(f" {cluster.directory}/")
    return sample


def soak(wanted: argparse.Namespace) -> Iterator[Sample]:
    """The sample after each round."""
    alloc_ids: set[str] = set()
    rounds = wanted.rounds

    def share(total: int, done: int) -> range:
        return range(total * (done - 1) // rounds, total * done // rounds)

    with started_cluster(history_jobs=max(1, wanted.jobs // rounds)) as cluster:
        orch.connect(cluster.client.address)
        began = time.monotonic()
        for done in range(1, rounds + 1):
            with ThreadPoolExecutor() as pool:
                loads = (
                    pool.submit(run_jobs, cluster.client, share(wanted.jobs, done)),
                    pool.submit(run_functions, share(wanted.runs, done)),
                    pool.submit(run_calls, share(wanted.calls, done)),
                    pool.submit(send_requests, share(wanted.requests, done)),
                )
            for load in loads:
                load.result()
            poll(lambda: is_idle(cluster.client), "the workers and the endpoint to end", interval=0.5)
            alloc_ids |= {alloc["ID"] for alloc in cluster.client.get("/v1/allocations").data}
            collect_garbage(cluster.client)
            poll(lambda: is_node_empty(cluster), "the node to remove the collected allocations", interval=0.5)
            sample = take_sample(cluster, alloc_ids)
            totals = ", ".join(f"{kind} {_total(sample, kind):.0f}" for kind in TOLERANCES)
            minutes = (time.monotonic() - began) / 60
            progress("")
            note(f"round {done} of {rounds} after {minutes:.1f} min: {totals}")
            yield sample


def _total(sample: Sample, kind: str) -> float:
    return sum(value for gauge, value in sample.items() if gauge.kind == kind)


def report_round(sample: Sample, percent: float) -> None:
    """Print the gauges after this share of the load."""
    for gauge, value in sorted(sample.items()):
        report(f"soak.{gauge.kind}", value, _unit(gauge), of=gauge.subject, percent=round(percent, 1))


def _unit(gauge: Gauge) -> str:
    return "MiB" if gauge.kind in ("memory", "disk") else gauge.kind


def judge(samples: list[Sample]) -> list[str]:
    """Report each gauge's growth, and return a line for each gauge that is not level."""
    third = len(samples) // 3
    growing = []
    for gauge in sorted(set().union(*samples)):
        before = median(sample[gauge] for sample in samples[-2 * third : -third])
        after = median(sample[gauge] for sample in samples[-third:])
        tolerance = TOLERANCES[gauge.kind]
        if gauge.kind in ("disk", "files"):
            tolerance = max(tolerance, DISK_SHARE * before)
        if gauge == Gauge("processes", "supervisors"):  # the idle pool and the zygote
            tolerance = MAX_SPARE + 1 - before
        is_level = after - before <= tolerance
        unit = _unit(gauge)
        verdict = "level" if is_level else "grows"
        sizes = {"median": round(after), "peak": round(max(sample[gauge] for sample in samples))}
        report(f"soak.{gauge.kind}.growth", after - before, unit, of=gauge.subject, **sizes, verdict=verdict)
        if not is_level:
            growing.append(f"{gauge.kind} of {gauge.subject}: from {before:.0f} to {after:.0f} {unit}")
    return growing


def main() -> None:
    """Run the rounds, and print the verdict."""
    parser = argument_parser(__doc__, jobs=50_000, runs=2_000, calls=0, requests=0, rounds=15)
    options = parser.parse_args()
    if options.rounds < 3:
        parser.error("--rounds must be at least 3")
    samples = []
    for sample in soak(options):
        samples.append(sample)
        report_round(sample, 100 * len(samples) / options.rounds)
    growing, gauges = judge(samples), len(set().union(*samples))
    sizes = {name: getattr(options, name) for name in ("jobs", "runs", "calls", "requests", "rounds")}
    report("soak.level", 100 * (1 - len(growing) / gauges), "%", gauges=gauges, **sizes)
    if growing:
        raise SystemExit("\n".join(("Not level:", *growing)))
    note("All gauges are level.")


if __name__ == "__main__":
    main()
