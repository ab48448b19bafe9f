"""Starts, watches and stops the Ray processes of one agent.

`ray_main.py` runs in a session of its own, with the agent's Ray directory as its working directory. Only
processes with both marks are ever signalled, so a Ray that something else started is safe, and so are tasks, whose
supervisors have their own sessions.
"""

from __future__ import annotations

import asyncio
import ctypes
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, final

import psutil

from orch.actors.hosts import dedicated
from orch.actors.supervisor import OrchServer
from orch.cluster.agent.election import Head
from orch.cluster.agent.settings import Address, AgentSettings
from orch.cluster.agent.tls import tls_environment
from orch.cluster.dev_ray.own_ray import QUICK_START, RAY_ENVIRONMENT, private_home
from orch.cluster.ray_tls import HTTP2_PREFACE
from orch.common.platform import LINUX
from orch.common.rpc.host_resource import HOST_RESOURCE
from orch.config.settings.ray_settings import QUIET, SILENT, ray_variables

SESSION_FILES: Final = "session*.pid"
"""Each of these files names the session of one run of Ray."""
SERVER_TITLE: Final = f"ray::{OrchServer.__name__}"
OWN_TITLES: Final = ("raylet", "gcs_server", "ray::Orch")
"""How the process names of Ray's daemons and of orch's actors start."""
START_SECONDS: Final = 180.0
KILL_SECONDS: Final = 10.0
KEPT_SESSIONS: Final = 5
"""How many of Ray's session directories, with the actors' logs, are kept."""
_PR_SET_PDEATHSIG: Final = 1


def client_environment(settings: AgentSettings, head: Head) -> dict[str, str]:
    """The variables with which a program on this host joins the agent's Ray. Raises: OSError."""
    token = {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN_PATH": str(settings.token_file)}
    return {"RAY_ADDRESS": head.address, **token, **tls_environment(settings, head)}


def ray_environment(settings: AgentSettings) -> dict[str, str]:
    """The environment of Ray's daemons, and through them of orch's actors."""
    replaced = ("RAY_ADDRESS", "RAY_AUTH_TOKEN", dedicated.VARIABLE)
    inherited = {name: value for name, value in os.environ.items() if name not in replaced}
    return {
        **inherited,
        **RAY_ENVIRONMENT,
        **ray_variables(settings.health_checks),
        **_dedicated_variables(settings),
        **private_home(settings.ray_dir),
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "1",  # listen on the host's address
        "RAY_AUTH_TOKEN_PATH": str(settings.token_file),
        "RAY_enable_worker_prestart": "0",  # otherwise Ray starts an idle worker per core
        "RAY_prestart_worker_first_driver": "0",
        "ORCH_CONFIG": ":".join(settings.config_paths),
    }


def _dedicated_variables(settings: AgentSettings) -> dict[str, str]:
    if not settings.is_dedicated:
        return {}
    return {dedicated.VARIABLE: "1", **QUICK_START, **QUIET, **({} if settings.is_server else SILENT)}


def spawn(
    command: Sequence[str], environment: Mapping[str, str], directory: Path, log: Path
) -> subprocess.Popen[bytes]:
    """Start a child in its own session. Linux terminates the child if the agent dies."""
    prctl = ctypes.CDLL(None).prctl if LINUX else None
    with log.open("wb") as output:
        return subprocess.Popen(
            command,
            env=environment,
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            preexec_fn=(lambda: prctl(_PR_SET_PDEATHSIG, int(signal.SIGTERM))) if prctl else None,
        )


def last_lines(log: Path, count: int = 3) -> str:
    """The end of a child's output, for an error message."""
    lines = [line.strip() for line in log.read_text(errors="replace").splitlines() if line.strip()]
    return " | ".join(lines[-count:])


@final
class _Inherited:
    """A child from before the agent re-executed itself, with the methods of `Popen` that `RayProcess` uses."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._process = psutil.Process(pid)

    def poll(self) -> int | None:
        try:
            return self._process.wait(0) or 0
        except psutil.TimeoutExpired:
            return None

    def terminate(self) -> None:
        with suppress(psutil.Error):
            self._process.terminate()


@final
class RayProcess:
    """One run of Ray on this host, as the head or as a member of `head`'s cluster."""

    def __init__(self, settings: AgentSettings, head: Head, *, pid: int = 0, run: str = "") -> None:
        """Starts Ray, unless `pid` and `run` name a Ray that this process has started already."""
        self.head = head
        self.is_head = head.host == settings.name
        self.run = ""
        """A unique value once Ray has started."""
        self._settings = settings
        self._log = settings.ray_dir / "ray-start.log"
        self._daemons: dict[str, psutil.Process] = {}
        self._raylet_addresses: list[Address] = []
        self._deadline = time.monotonic() + START_SECONDS
        self._process: subprocess.Popen[bytes] | _Inherited = _Inherited(pid) if pid else self._start()
        if pid:
            self._started(run)

    @property
    def pid(self) -> int:
        """The parent of Ray's daemons."""
        return self._process.pid

    def _session_file(self, pid: int) -> Path:
        return self._settings.ray_dir / SESSION_FILES.replace("*", f"-{pid}")

    def _start(self) -> subprocess.Popen[bytes]:
        settings = self._settings
        _prune(settings.ray_dir)
        (settings.ray_dir / dedicated.ORDER_FILE).unlink(missing_ok=True)  # it named an order of an earlier head
        self._log.unlink(missing_ok=True)  # an older run may still write to the file
        environment = ray_environment(settings) | tls_environment(settings, self.head)
        process = spawn(self._command(), environment, settings.ray_dir, self._log)
        try:
            self._session_file(process.pid).write_text(str(process.pid))
        except OSError:
            process.kill()
            process.wait()
            raise
        return process

    def _started(self, run: str) -> None:
        self._daemons = _daemons(self._process.pid, self._settings.ray_dir)
        self._raylet_addresses = _listening(self._daemons.get("raylet"), self._settings.ip)
        self.run = run

    def _command(self) -> list[str]:
        settings = self._settings
        labels = {**settings.labels, "orch/server": str(settings.is_server).lower()}
        role = ["--head", f"--port={settings.ray_port}", "--include-dashboard=false"]
        if settings.is_dedicated:
            labels[dedicated.LABEL] = "true"
        return [
            *(sys.executable, "-u", "-m", "orch.cluster.agent.ray_main", "--disable-usage-stats"),
            *(role if self.is_head else [f"--address={self.head.address}"]),
            f"--node-ip-address={settings.ip}",
            f"--temp-dir={settings.ray_dir}",
            f"--object-store-memory={settings.object_store_mb << 20}",
            f"--resources={json.dumps({HOST_RESOURCE + settings.name: 1})}",
            f"--labels={','.join(f'{name}={value}' for name, value in labels.items())}",
            "--include-log-monitor=false",
            *([f"--node-name={settings.name}"] if settings.is_dedicated else []),
            # Ray starts no more workers at once than a raylet has CPUs, and a server host needs several
            *(["--num-cpus=0", "--num-gpus=0"] if settings.is_dedicated and not settings.is_server else []),
        ]

    def failure(self) -> str:
        """Why this run is over; "" while Ray is starting or running. Sets `run` when the start is complete."""
        if (code := self._process.poll()) is not None:
            return f"Ray exited with code {code}: {last_lines(self._log)} (see {self._log})"
        if not self.run and b"Ray runtime started" in self._log.read_bytes():
            self._started(secrets.token_hex(8))
        if not self.run:
            is_late = time.monotonic() > self._deadline
            return f"Ray did not start within {START_SECONDS:g} s: {last_lines(self._log)}" if is_late else ""
        for name in ("raylet", "gcs_server")[: 1 + self.is_head]:
            if not _is_alive(self._daemons.get(name)):
                return f"Ray's {name} exited (see {self._settings.ray_dir}/session_latest/logs)"
        return ""

    @property
    def has_raylet(self) -> bool:
        """Whether the raylet runs. Actors work as long as their raylet does, even without a head."""
        return _is_alive(self._daemons.get("raylet"))

    def own_pids(self, titles: tuple[str, ...] = OWN_TITLES) -> list[int]:
        """The processes of this run whose names start with one of `titles`."""
        found = []
        for process in _members(self._process.pid, self._settings.ray_dir):
            with suppress(psutil.Error):
                if process.name().startswith(titles):
                    found.append(process.pid)
        return found

    async def head_responds(self, timeout: float) -> bool:
        """Whether the GCS of this run is serving; True if another host has the head."""
        return not self.is_head or await _responds((self._settings.ip, self._settings.ray_port), timeout)

    async def raylet_responds(self, timeout: float) -> bool:
        """Whether the raylet is serving; True if its ports are unknown."""
        responses = await asyncio.gather(*(_responds(address, timeout) for address in self._raylet_addresses))
        return not responses or any(responses)

    def kill_head(self) -> None:
        """Kill this run's GCS, if it has one, and leave the raylet and the actors running."""
        if (gcs := self._daemons.get("gcs_server")) is not None:
            with suppress(psutil.Error):
                gcs.kill()

    async def stop(self, grace: float = 0.0) -> None:
        """Stop Ray. With a grace period the raylet can deregister, so the head need not wait for missed heartbeats."""
        deadline = time.monotonic() + grace
        if grace:
            self._process.terminate()
        while self._process.poll() is None and time.monotonic() < deadline:
            await asyncio.sleep(0.05)
        await _kill_session(self._session_file(self.pid))
        self._process.poll()


async def _responds(address: Address, timeout: float) -> bool:
    """Whether a gRPC server is serving: the kernel accepts connections for a hung process too."""
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(*address)
            with closing(writer):
                writer.write(HTTP2_PREFACE)
                await reader.read(1)
    except OSError as error:
        return isinstance(error, ConnectionResetError)  # a server with TLS rejects the preface
    return True


def _listening(process: psutil.Process | None, ip: str) -> list[Address]:
    """The addresses at which a process of the host `ip` accepts connections."""
    try:
        sockets = process.net_connections("tcp") if process else []
    except psutil.Error:
        return []
    bound = [one.laddr for one in sockets if one.status == psutil.CONN_LISTEN and one.laddr]
    return [(ip if host in ("0.0.0.0", "::") else host, port) for host, port in bound]


async def kill_own_ray(ray_dir: Path) -> None:
    """Kill what remains of every Ray that an agent started from this directory."""
    for session_file in list(ray_dir.glob(SESSION_FILES)):
        await _kill_session(session_file)


async def _kill_session(session_file: Path) -> None:
    try:
        session, ray_dir = int(session_file.read_text()), session_file.parent
    except FileNotFoundError, ValueError:
        session_file.unlink(missing_ok=True)
        return
    deadline = time.monotonic() + KILL_SECONDS
    while (members := _members(session, ray_dir)) and time.monotonic() < deadline:
        for process in members:
            with suppress(psutil.Error):
                process.kill()
        await asyncio.sleep(0.05)
    session_file.unlink()


def _members(session: int, ray_dir: Path) -> list[psutil.Process]:
    if sys.platform == "win32":  # `run_agent` rejects Windows
        raise NotImplementedError
    found, directory = [], str(ray_dir.resolve())
    for pid in psutil.pids():
        with suppress(OSError, psutil.Error):
            if os.getsid(pid) == session and (process := psutil.Process(pid)).cwd() == directory:
                found.append(process)
    return found


def _daemons(session: int, ray_dir: Path) -> dict[str, psutil.Process]:
    found = {}
    for process in _members(session, ray_dir):
        with suppress(psutil.Error):
            if process.name() in ("raylet", "gcs_server") and process.ppid() == session:
                found[process.name()] = process
    return found


def _is_alive(process: psutil.Process | None) -> bool:
    try:
        return process is not None and process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.Error:
        return False


def _prune(ray_dir: Path) -> None:
    (ray_dir / "ray_current_cluster").unlink(missing_ok=True)  # Ray would take it for a head that still runs
    sessions = sorted(ray_dir.glob("session_[0-9]*"), key=lambda path: path.stat().st_mtime)
    for path in sessions[: -KEPT_SESSIONS + 1]:
        shutil.rmtree(path, ignore_errors=True)
