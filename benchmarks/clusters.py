"""Starts the clusters and processes that benchmarks measure, and waits for them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import psutil

from benchmarks.support import note, progress
from orch import cluster
from orch.common.platform.derived_certificates import tls_variables
from orch.config.settings.records import ClusterSettings, FakeNodeSettings
from orch.model.errors import OrchError
from orch.model.values import MILLISECOND
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster
from tests.support.wait import wait_until

ORCH: Final = str(Path(sys.executable).with_name("orch"))
POOL: Final = "fake"
"""The node pool of `add_fake_nodes`."""
NO_METADATA: Final = "-option=cloud.metadata_url=off"
TIMEOUT: Final = 300.0
CLIENTS: Final = 16
"""Concurrent submitters in a burst."""


def poll[T](condition: Callable[[], T], what: str, interval: float = 0.05, timeout: float = TIMEOUT) -> T | None:
    """Wait until `condition` returns a truthy value. An error of the API counts as "not yet"."""

    def attempt() -> T | None:
        with suppress(OrchError):
            return condition()
        return None

    return wait_until(attempt, what, timeout, interval)


@contextmanager
def started(
    command: list[str], ready: str = "", env: Mapping[str, str] | None = None, *, grace: float = TIMEOUT
) -> Iterator[psutil.Popen]:
    """A process that has printed `ready`, and is stopped at the end. After a failure its output is shown."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the process is stopped with the benchmark
    with tempfile.NamedTemporaryFile(prefix="orch-benchmark-") as output, tempfile.TemporaryDirectory() as state:
        log = Path(output.name)
        Path(state).chmod(0o711)  # tasks of other users must reach their directories
        env = {**(os.environ if env is None else env), "XDG_STATE_HOME": state}  # earlier releases lack -temporary
        process = psutil.Popen(
            command, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
        try:
            wait_until(lambda: ready.encode() in log.read_bytes() or process.poll() is not None, ready, TIMEOUT)
            assert process.poll() is None, f"{command[0]} exited with status {process.returncode}"
            yield process
        except Exception:  # whatever failed, the process's output may say why
            note(log.read_text(errors="replace")[-3000:])
            raise
        finally:
            if process.poll() is None:
                process.terminate()
            try:
                process.wait(grace)
            except psutil.TimeoutExpired:
                process.kill()
                process.wait()


class Dev(NamedTuple):
    """A running `orch dev`, and the seconds that its start took."""

    process: psutil.Popen
    client: Client
    seconds: float


@contextmanager
def orch_dev(*flags: str, port: int = 0) -> Iterator[Dev]:
    """Run `orch dev` as a user does. Its server writes the log to disk with fsync, like any other server."""
    port, began = port or free_port(), time.monotonic()
    command = [ORCH, "dev", f"-http-port={port}", NO_METADATA, *flags]
    with started(command, "ready after") as process:
        yield Dev(process, Client(f"http://127.0.0.1:{port}"), time.monotonic() - began)


@contextmanager
def orch_up(*flags: str, servers: int, fake_nodes: int = 0, batch_seconds: int = 0) -> Iterator[range]:
    """Run `ray start` for each server, then `orch up`, and add fake nodes. Yields the ports of the servers' APIs."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        ray, port = RayCluster(Path(directory), hosts=servers), free_port()
        token = ray.environment["RAY_AUTH_TOKEN"].encode()
        ray.environment |= tls_variables(token, Path(directory), [ray.host_address])  # as `orch ray-env` does
        try:
            for number in range(servers):
                ray.start(f"h{number + 1}")
            own = f"-servers={servers}", f"-http-port={port}", f"-data-dir={directory}/data", NO_METADATA
            result = ray.orch("up", *own, *flags, timeout=TIMEOUT)
            assert not result.returncode, result.stderr
            fleet = [sys.executable, "-um", "benchmarks.fleet", f"--nodes={fake_nodes}", f"--address={ray.address}"]
            fleet.append(f"--batch-seconds={batch_seconds}")
            with started(fleet, "Ctrl-C", ray.environment) if fake_nodes else nullcontext():
                yield range(port, port + servers)
        finally:
            ray.kill()


@contextmanager
def dev_cluster(*, data_dir: str = "", **settings: Any) -> Iterator[Client]:
    """A development cluster whose Ray driver is this process, which can therefore call the actors."""
    with cluster.dev(ClusterSettings(http_port=free_port(), **settings), data_dir=data_dir, temporary=True) as running:
        yield Client(running.address)


def add_fake_nodes(client: Client, nodes: int, *, servers: int = 1, agents: int = 0) -> tuple[str, ...]:
    """Register fake nodes in `POOL`, whose tasks start at once. Returns the names of their actors."""
    poll(lambda: client.put("/v1/node/pools", {"Name": POOL}), "the API, which listens shortly after the server")
    names = tuple(f"server-{number + 1}" for number in range(servers))
    settings = FakeNodeSettings(actor="fake", servers=names, size=nodes, node_pool=POOL, start_after=MILLISECOND)
    return cluster.start_fake_nodes(settings, agents=agents, progress=progress)


@contextmanager
def server_process(module: str, *flags: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """Run `python -m MODULE --serve DIRECTORY PORT`, with pipes. The server prints a line when its API listens."""
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory:
        port = free_port()
        command = [sys.executable, "-m", module, *flags, "--serve", directory, str(port)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout is not None and process.stdout.readline(), "the server did not start"
                yield process, port
            finally:
                process.kill()


class Placed:
    """Follows the event stream on its own thread, and records when evaluations complete."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.at: dict[str, float] = {}
        self._changed = threading.Condition()
        self._is_open = threading.Event()
        threading.Thread(target=self._listen, daemon=True, name="events").start()
        self._is_open.wait(10)

    def _listen(self) -> None:
        with suppress(OrchError):
            for batch in self._client.stream("/v1/event/stream", topic="Evaluation"):
                self._is_open.set()
                now = time.monotonic()
                done = [
                    event["Key"] for event in batch.get("Events") or ()
                    if event["Payload"]["Evaluation"]["Status"] != "pending"
                ]  # fmt: skip
                with self._changed:
                    self.at.update(dict.fromkeys(done, now))
                    self._changed.notify_all()

    def wait(self, eval_ids: set[str]) -> None:
        """Wait until all these evaluations are complete."""
        deadline = time.monotonic() + TIMEOUT
        with self._changed:
            while missing := len(eval_ids - self.at.keys()):
                progress(f"{len(eval_ids) - missing} of {len(eval_ids)} jobs are placed")
                assert time.monotonic() < deadline, f"{missing} evaluations are not complete after {TIMEOUT:g} s"
                self._changed.wait(1.0)
