"""An in-process cluster with real tasks, and a shell that runs examples against that cluster only."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

import orch
from tests.support.cluster import LocalCluster, local_cluster
from tests.support.wait import TIMEOUT, wait_until

PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
FOREIGN = re.compile(r"\w+://(?!127\.0\.0\.1:|localhost:4649/oidc|web;)\S+|:4646\b|/etc/orch|/usr/local|/var/tmp")
"""Addresses and paths that are not the test's own. The two other URLs are never requested."""


@dataclass
class Shell:
    """`replacements` adapt each example to this cluster: its address, its directories, local stand-ins for URLs."""

    cluster: LocalCluster
    directory: Path
    replacements: dict[str, str] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    loop: asyncio.AbstractEventLoop | None = None

    def __post_init__(self) -> None:
        address = self.cluster.address.removeprefix("http://")
        self.replacements |= {"10.0.0.1:4646": address, "127.0.0.1:4646": address, "/etc/orch": str(self.directory)}
        self.environment |= {
            "PATH": PATH,
            "HOME": str(self.directory),
            "NOMAD_ADDR": self.cluster.address,
        }

    @property
    def client(self) -> orch.Client:
        return orch.Client(self.cluster.address, token=self.environment.get("NOMAD_TOKEN", ""))

    def jobs(self) -> list[dict[str, Any]]:
        return self.client.get("/v1/jobs").data

    def launcher(self, directory: Path) -> list[str]:
        """The words before a command that should run in this directory; a shell on another host needs some."""
        return []

    def adapt(self, text: str) -> str:
        for old, new in self.replacements.items():
            text = text.replace(old, new)
        foreign = FOREIGN.search(text)
        assert not foreign, f"the example names {foreign[0]}, which is not the test's own"
        return text

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(self.adapt(text))

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run a script up to its first failing command."""
        return subprocess.run(
            ["bash", "-euo", "pipefail", "-c", self.adapt(script)],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT,
            check=False,
        )

    def run(self, script: str, *, code: int = 0) -> str:
        """The script's output, after checking its exit code."""
        done = self.attempt(script)
        assert done.returncode == code, f"{script}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def eventually(self, script: str, expected: str = "") -> str:
        """Repeat a script until it succeeds and prints `expected`."""

        def succeeded() -> subprocess.CompletedProcess[str] | None:
            done = self.attempt(script)
            return done if done.returncode == 0 and expected in done.stdout else None

        return wait_until(succeeded, f"{expected!r} from {script}").stdout

    def submit(self, source: str, *, script: str = "") -> None:
        """Register a job. `script` replaces the program of every task, for images and servers that a test lacks."""
        job = self.client.put("/v1/jobs/parse", {"JobHCL": self.adapt(source)}).data
        for task in (task for group in job["TaskGroups"] for task in group["Tasks"] if script):
            task |= {"Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        self.client.put("/v1/jobs", {"Job": job})

    def allocation(self, job: str, status: str) -> str:
        """The ID of an allocation with this client status, of the job or a job that it launched."""

        def found() -> str:
            own = [one for one in self.client.get("/v1/allocations").data if one["JobID"].split("/")[0] == job]
            failed = [one["TaskStates"] for one in own if one["ClientStatus"] == "failed"]
            assert not failed, failed
            return next((one["ID"] for one in own if one["ClientStatus"] == status), "")

        return wait_until(found, f"a {status} allocation of {job}")

    def logs(self, job: str, expected: str, status: str = "complete") -> str:
        """The job's output, once it contains `expected`."""
        return self.eventually(f"orch alloc logs {self.allocation(job, status)}", expected)


@contextmanager
def cluster_shell(directory: Path, *, options: Mapping[str, str] | None = None, **settings: Any) -> Iterator[Shell]:
    """A shell whose cluster runs on another thread. `settings` are those of `local_cluster`."""
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    options = {"cpu_total_compute": "20000", **(options or {})}
    starting = stack.enter_async_context(local_cluster(directory / "cluster", http=True, options=options, **settings))
    try:
        (directory / "home").mkdir()
        yield Shell(asyncio.run_coroutine_threadsafe(starting, loop).result(), directory / "home", loop=loop)
    finally:
        asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def without(script: str, *commands: str) -> str:
    """The script less the lines that start with these commands, each of which must be there."""
    lines = script.replace("\\\n", " ").splitlines()
    assert all(any(line.startswith(command) for line in lines) for command in commands), script
    return "\n".join(line for line in lines if not line.startswith(commands))


def run_without_cluster(script: str, directory: Path) -> None:
    """Run a script that only writes files."""
    assert not FOREIGN.search(script), script
    environment = {"PATH": PATH, "NOMAD_ADDR": "http://127.0.0.1:9"}
    subprocess.run(["bash", "-ec", script], cwd=directory, env=environment, check=True, timeout=TIMEOUT)


def require_driver(shell: Shell, driver: str) -> None:
    if not shell.client.nodes()[0]["Drivers"][driver]["Healthy"]:
        pytest.skip(f"this host cannot run the {driver} driver")
