"""Each measurement starts one system, and reports its figures."""

from __future__ import annotations

import importlib.util
import os
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from benchmarks.clusters import NO_METADATA, TIMEOUT, started
from benchmarks.support import job, report, seconds_of
from benchmarks.waits.systems import System, ready_dev, seconds_of_command, starting_dev
from orch.cluster.dev_ray.own_ray import private_home
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster

HOSTS: Final = 3
PACKAGE: Final = "pandas"
SETTLE_SECONDS: Final = 10.0
IDLE_SECONDS: Final = 20.0
ROLLING_JOB: Final = """
job "rolling" {
  group "sleepers" {
    count = 5
    update {
      min_healthy_time = "100ms"
      health_check     = "task_states"
    }
    task "sleep" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["%d"]
      }
    }
  }
}
"""
WEB_SERVER: Final = """
import os
from http.server import HTTPServer, SimpleHTTPRequestHandler
HTTPServer(("127.0.0.1", int(os.environ["PORT"])), SimpleHTTPRequestHandler).serve_forever()
"""
BARE_RAY: Final = """
import signal, sys, ray
ray.init(address="local", include_dashboard=False, _temp_dir=sys.argv[1])
print("Ray is ready", flush=True)
signal.pause()
"""
OFFLINE_RAY: Final = {
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_USAGE_STATS_REPORT_URL": "off",
}
"""Keeps the bare Ray on loopback and silent. All else is Ray's default."""


def first_job(system: System) -> None:
    """The job is submitted as soon as the API accepts it."""
    with starting_dev(system) as dev:
        dev.wait_for("jobs", "", (), {"Job": job("first", kind="batch", command="/bin/true")})
        dev.wait_for("job/first/allocations", "ClientStatus", ["running", "complete"])
        report("waits.dev", time.monotonic() - dev.began, "s", system=system.name)


def up(system: System) -> None:
    """The start of the raylets is not timed."""
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        ray = RayCluster(Path(directory), hosts=HOSTS)
        flags = f"-servers={HOSTS}", f"-http-port={free_port()}", f"-data-dir={directory}/data", NO_METADATA
        try:
            for number in range(HOSTS):
                ray.start(f"h{number + 1}")
            seconds = seconds_of(lambda: ray.orch("up", *flags, timeout=TIMEOUT).check_returncode())
            report("waits.up", seconds, "s", system=system.name)
        finally:
            ray.kill()


def packages(system: System) -> None:
    """A run that installs a package, and the same run again."""
    assert importlib.util.find_spec(PACKAGE) is None, f"runs would inherit this Python's {PACKAGE}: uninstall it"
    with ready_dev(system) as dev:
        (dev.directory / "program.py").write_text(f"import {PACKAGE}")
        for turn in ("first", "second"):
            report(f"waits.pip.{turn}", dev.seconds_of("run", "-pip", PACKAGE, "program.py"), "s", system=system.name)


def packages_with_uv() -> None:
    """A new environment and the import, and then the import alone."""
    uv, program = str(Path(sys.executable).with_name("uv")), ["environment/bin/python", "-c", f"import {PACKAGE}"]
    install = [uv, "pip", "install", "--python", "environment", PACKAGE]
    turns = {"first": [[uv, "venv", "--python", sys.executable, "environment"], install, program], "second": [program]}
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory:
        variables = {"UV_CACHE_DIR": f"{directory}/cache", "PYTHONDONTWRITEBYTECODE": ""}
        for turn, commands in turns.items():
            seconds = sum(seconds_of_command(command, Path(directory), variables) for command in commands)
            report(f"waits.pip.{turn}", seconds, "s", system="uv")


def rollout(system: System) -> None:
    """The job's first version is not timed."""
    with ready_dev(system) as dev:
        file = dev.directory / "rolling.hcl"
        file.write_text(ROLLING_JOB % 600)
        dev.seconds_of("job", "run", file.name)
        file.write_text(ROLLING_JOB % 601)
        report("waits.rollout", dev.seconds_of("job", "run", file.name), "s", system=system.name)


def serve(system: System) -> None:
    """The cluster's first endpoint, for which the ingress starts."""
    with ready_dev(system) as dev:
        (dev.directory / "web.py").write_text(WEB_SERVER)
        report("waits.serve", dev.seconds_of("serve", "-name", "web", "web.py"), "s", system=system.name)


def idle(system: System) -> None:
    """A development cluster without jobs."""
    with ready_dev(system) as dev:
        _report_idle(dev.process, system.name)


def idle_ray() -> None:
    """A Ray without tasks."""
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        variables = {**os.environ, **OFFLINE_RAY, **private_home(Path(directory))}
        with started([sys.executable, "-c", BARE_RAY, directory], "Ray is ready", variables) as driver:
            _report_idle(driver, "ray")


def _report_idle(root: psutil.Process, system: str) -> None:
    time.sleep(SETTLE_SECONDS)
    before = _cpu_by_thread(root)
    time.sleep(IDLE_SECONDS)
    seconds = sum(used - before.get(thread, 0) for thread, used in _cpu_by_thread(root).items())
    report("waits.idle", 100 * seconds / IDLE_SECONDS, "% of a core", system=system)


def _cpu_by_thread(root: psutil.Process) -> dict[str, float]:
    """The scheduler's exact seconds. A process's CPU time is sampled at each tick, which misses short wake-ups."""
    seconds = {}
    for process in (root, *root.children(recursive=True)):
        for thread in Path(f"/proc/{process.pid}/task").glob("*"):
            with suppress(OSError):  # the thread has exited
                seconds[thread.name] = int((thread / "schedstat").read_text().split()[0]) / 1e9
    return seconds
