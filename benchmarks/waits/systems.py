"""orch and the peers that are measured, each started as its users start it."""

from __future__ import annotations

import compileall
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import psutil

import orch
from benchmarks.clusters import NO_METADATA, ORCH, TIMEOUT, started
from benchmarks.nomad_peer import Ports, dev_command
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.wait import wait_until

POLL_SECONDS: Final = 0.02


class System(NamedTuple):
    """A program with Nomad's command line, and its environment variables."""

    name: str
    program: str
    variables: Mapping[str, str]


def this_checkout() -> System:
    """The orch of this checkout, compiled as an installation would be."""
    compileall.compile_dir(Path(orch.__file__).parent, quiet=1)
    return System("orch", ORCH, {})


class Dev(NamedTuple):
    """A development cluster whose process has started at `began`. Commands run in `directory`."""

    system: System
    process: psutil.Popen
    address: str
    directory: Path
    began: float

    def request(self, path: str, body: object = None) -> Any:
        """A read, or with a body a write. Raises: OrchError."""
        return (
            Client(self.address, timeout=TIMEOUT)
            .request("GET" if body is None else "POST", f"/v1/{path}", body, {})
            .data
        )

    def wait_for(self, path: str, field: str, values: Sequence[str], body: object = None) -> None:
        """Repeat a request until it succeeds and, if `field` is given, lists an item with one of the values there."""

        def is_done() -> bool:
            assert self.process.poll() is None, f"{self.system.name} has exited"
            with suppress(OrchError):  # the API is not open yet
                response = self.request(path, body)
                return not field or any(item[field] in values for item in response)
            return False

        wait_until(is_done, path, TIMEOUT, POLL_SECONDS)

    def seconds_of(self, *words: str, output: int = subprocess.DEVNULL) -> float:
        """How long a command of the system takes."""
        variables = {**self.system.variables, "ORCH_ADDR": self.address, "NOMAD_ADDR": self.address}
        return seconds_of_command([self.system.program, *words], self.directory, variables, output)


def seconds_of_command(
    command: Sequence[str], directory: Path, variables: Mapping[str, str], output: int = subprocess.DEVNULL
) -> float:
    """How long a command takes, which must succeed."""
    streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": subprocess.PIPE}
    began = time.monotonic()
    done = subprocess.run(command, cwd=directory, env={**os.environ, **variables}, text=True, check=False, **streams)
    assert done.returncode == 0, f"{' '.join(command)} failed: {done.stderr[-3000:]}"
    return time.monotonic() - began


@contextmanager
def starting_dev(system: System, *flags: str, ready: str = "") -> Iterator[Dev]:
    """`orch dev` or `nomad agent -dev`, as soon as it has printed `ready`."""
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as name:
        port, project = free_port(), Path(name, "project")
        project.mkdir()
        if system.name == "nomad":
            command = dev_command(system.program, Path(name), Ports(port, free_port(), free_port()), free_port())
        else:
            command = [system.program, "dev", f"-http-port={port}", NO_METADATA, *flags]
        began = time.monotonic()
        with started(command, ready, {**os.environ, **system.variables}) as process:
            yield Dev(system, process, f"http://127.0.0.1:{port}", project, began)


@contextmanager
def ready_dev(system: System, *flags: str) -> Iterator[Dev]:
    """A development cluster whose node is ready."""
    with starting_dev(system, *flags, ready="" if system.name == "nomad" else "ready after") as dev:
        dev.wait_for("nodes", "Status", ["ready"])
        yield dev
