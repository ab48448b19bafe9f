"""The cluster of `run_data.py`, which records what each `orch run` costs."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, final

import psutil

from benchmarks import run_data_task
from benchmarks.clusters import NO_METADATA, ORCH
from benchmarks.run_data_task import MIB
from benchmarks.support import percentile, report, seconds_of
from orch.sdk.client.sync_client import Client
from tests.support.one_server import Cluster, one_server
from tests.support.wait import wait_until

ACTORS: Final = ("OrchServer", "OrchBroker", "OrchScheduler", "OrchNode")
SAMPLE_SECONDS: Final = 0.05


@dataclass
class Run:
    """One `orch run`. The times `started` and `exited` are the program's; the mappings by name are for processes."""

    submitted: float
    started: float = 0.0
    exited: float = 0.0
    returned: float = 0.0
    loopback_bytes: int = 0
    peak_rss: dict[str, int] = field(default_factory=dict)
    cpu_seconds: dict[str, float] = field(default_factory=dict)
    latencies: dict[float, float] = field(default_factory=dict)

    @property
    def seconds_before(self) -> float:
        """From the start of the CLI to the start of the program."""
        return self.started - self.submitted

    @property
    def seconds_after(self) -> float:
        """From the end of the program to the end of the CLI."""
        return self.returned - self.exited


def loopback_bytes() -> int:
    """All traffic on loopback so far, of any process."""
    return int(psutil.net_io_counters(pernic=True)["lo"].bytes_sent)


def _cpu_seconds(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _actor(cluster: Cluster, name: str) -> Any:
    with suppress(psutil.NoSuchProcess):
        return next((process for process in cluster.ray.processes() if name in process.name()), None)
    return None


@final
class MeasuredCluster:
    """Runs `run_data_task.py` from the directory `project`. A first run without data gives the memory baseline."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        address = f"http://127.0.0.1:{cluster.port}"
        self.client = Client(address)
        self.project = directory / "project"
        self.project.mkdir()
        shutil.copy(run_data_task.__file__, self.project / "task.py")
        self.environment = {**os.environ, "ORCH_ADDR": address, "XDG_CACHE_HOME": str(directory / "cache")}
        self.actors = {name: wait_until(partial(_actor, cluster, name), name, interval=0.2) for name in ACTORS}
        self._baseline = self.run("task.py").peak_rss

    def run(self, *arguments: str, sample_seconds: float = SAMPLE_SECONDS) -> Run:
        """Sample the processes and the API until `orch run` returns."""
        os.sync()
        cpu_before = {name: _cpu_seconds(process) for name, process in self.actors.items()}
        bytes_before = loopback_bytes()
        run = Run(time.time())
        with tempfile.TemporaryFile("w+") as stderr:
            command = [ORCH, "run", "-memory=12GiB", *arguments]  # the limit includes the task's page cache
            cli = psutil.Popen(command, cwd=self.project, env=self.environment, stdout=subprocess.PIPE, stderr=stderr)
            while cli.poll() is None:
                for name, process in {**self.actors, "cli": cli}.items():
                    run.peak_rss[name] = max(run.peak_rss.get(name, 0), process.memory_info().rss)
                    run.cpu_seconds[name] = _cpu_seconds(process) - cpu_before.get(name, 0)
                run.latencies[time.time()] = seconds_of(lambda: self.client.get("/v1/jobs"))
                time.sleep(sample_seconds)
            run.returned = time.time()
            stderr.seek(0)
            assert cli.returncode == 0, stderr.read()
        run.loopback_bytes = loopback_bytes() - bytes_before
        run.started, run.exited = map(float, cli.communicate()[0].split())
        return run

    def newest_job(self) -> str:
        """The job ID of the last run."""
        return str(max(self.client.get("/v1/jobs").data, key=lambda job: job["CreateIndex"])["ID"])

    def report_costs(self, name: str, run: Run, **config: Any) -> None:
        """Report everything but the duration. Requests during the program's own work are not counted."""
        growth = {process: round((rss - self._baseline[process]) / MIB) for process, rss in run.peak_rss.items()}
        cpu = {process: round(seconds, 1) for process, seconds in run.cpu_seconds.items()}
        latencies = [seconds for moment, seconds in run.latencies.items() if not run.started < moment < run.exited]
        report(f"{name}.memory_growth", max(growth.values()), "MiB", **config, **growth)
        report(f"{name}.cpu", sum(run.cpu_seconds.values()), "s", **config, **cpu)
        report(f"{name}.api.p99", percentile(latencies, 99) * 1e3, "ms", **config, requests=len(latencies))
        report(f"{name}.sent", run.loopback_bytes / MIB, "MiB", **config)


@contextmanager
def measured_cluster(scratch: Path, *flags: str) -> Iterator[MeasuredCluster]:
    """One host of `ray start` and `orch up`, with an empty store. Its files are deleted at the end."""
    flags = (NO_METADATA, "-option=network_interface=lo", "-option=gc_disk_usage_threshold=99", *flags)
    with tempfile.TemporaryDirectory(dir=scratch) as name, one_server(Path(name, "data"), "a", flags=flags) as cluster:
        yield MeasuredCluster(cluster, Path(name))
