"""Keeps the private Ray of `orch dev` small. Each of Ray's Python daemons takes about 50 MiB and 0.5 s of CPU.

| Daemon | In `orch dev` |
|---|---|
| dashboard | not started: with the dashboard off, the process only gathers usage statistics |
| dashboard agent | a small process that waits, since the raylet exits without an agent process |
| runtime environment agent | on Linux, started when a Ray job first needs a runtime environment |
| autoscaler monitor | not started: a dev cluster has one host |
| log monitor | a thread of this process, so that drivers still receive their workers' output |

`ray.init` has no options for these, so the methods that start the daemons are replaced while Ray starts. With a Ray
that has other methods, or that is untested, the daemons start as usual.
"""

from __future__ import annotations

import logging
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext, suppress
from functools import partial
from operator import call
from pathlib import Path
from typing import Any, Final, final

import psutil

from orch.cluster.dev_ray.forked_workers import ForkServer
from orch.common.platform import LINUX
from orch.common.rpc.ray_internals import Private, find, require, with_worker_stub
from orch.common.rpc.ray_releases import is_untested
from orch.model.errors import SystemFailure
from orch.task.processes.kernel import DirectoryWatcher

log: Final = logging.getLogger("orch.cluster")

POLL_SECONDS: Final = 0.1
"""How often the log files are read while they change; Ray's own interval."""
QUIET_SECONDS: Final = 1.0
"""How often the log files are read although inotify reports no change, since it does not watch subdirectories."""
STOP_SECONDS: Final = 5.0
AGENT_FLAG: Final = "--dashboard_agent_command="
_AWAIT_PARENT: Final = "import _winapi as w, os; w.WaitForSingleObject(w.OpenProcess(0x100000, 0, os.getppid()), -1)"
PLACEHOLDER: Final = (
    '/bin/sh -c "read line" dashboard-agent'
    if os.name == "posix"
    else f'"{getattr(sys, "_base_executable", sys.executable)}" -I -S -c "{_AWAIT_PARENT}"'
)
"""Exits with the raylet, which is its parent and on POSIX holds the other end of the standard input."""
PIPE_TO_AGENTS: Final = "RAY_enable_pipe_based_agent_to_parent_health_check"
NO_PORT: Final = -1
ENV_AGENT_FLAG: Final = "--runtime_env_agent_command="
ANY_PORT: Final = "--runtime-env-agent-port=0"
ON_DEMAND: Final = Path(__file__).with_name("on_demand.py")


@final
class LogForwarder:
    """Runs Ray's log monitor in a thread."""

    def __init__(self) -> None:
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None
        self._directory = ""

    def start(self, node: Any) -> bool:
        """Start forwarding the logs of a Ray node. Returns whether this version of Ray allows that."""
        try:
            monitor = require(Private.LOG_MONITOR)(
                node_ip_address=node.node_ip_address,
                logs_dir=node.get_logs_dir_path(),
                gcs_client=node.get_gcs_client(),
                is_proc_alive_fn=psutil.pid_exists,
            )
            steps = monitor.update_log_filenames, monitor.open_closed_files, monitor.check_log_files_and_publish_updates
        except SystemFailure, AttributeError, TypeError:
            return False
        self._directory = node.get_logs_dir_path()
        self._thread = threading.Thread(target=self._run, args=steps, name="ray-logs", daemon=True)
        self._thread.start()
        return True

    def _run(self, find_files: Any, open_files: Any, publish: Any) -> None:
        try:
            with closing(DirectoryWatcher()) as changes:
                changes.watch(self._directory)
                while not self._stopped.is_set():
                    changes.take()
                    find_files()
                    open_files()
                    if not publish() and not self._stopped.wait(POLL_SECONDS):
                        changes.wait(QUIET_SECONDS)
        except Exception:  # Ray's errors have no common base class
            log.warning("Ray drivers no longer receive the output of their workers", exc_info=True)

    def stop(self) -> None:
        """Stop the thread. Call before Ray shuts down."""
        self._stopped.set()
        if self._thread is not None:
            with suppress(OSError):
                os.utime(self._directory)  # a change ends the thread's wait
            self._thread.join(STOP_SECONDS)


@contextmanager
def fewer_daemons(logs: LogForwarder, ports: ExitStack, forks: ForkServer | None = None) -> Iterator[None]:
    """A Ray head that starts within this context omits the daemons above. Close `ports` after Ray's shutdown."""
    if is_untested():
        yield
        return
    node_class = find(Private.NODE)

    def skip(original: Any, node: Any, **options: Any) -> None:
        return None

    def start_log_monitor(original: Any, node: Any) -> None:
        if not logs.start(node):
            original(node)

    with (
        _wrapped(node_class, "start_api_server", skip),
        _wrapped(node_class, "start_monitor", skip),
        _wrapped(node_class, "start_log_monitor", start_log_monitor),
        _wrapped(node_class, "start_raylet", partial(_start_raylet, ports, forks)),
    ):
        yield


def in_own_groups() -> AbstractContextManager[None]:
    """Ray's daemons that start within this context get no signal that is sent to this process's group.

    `timeout` sends such a signal, and stopping the tasks needs Ray. Only Linux ends the daemons with their parent.
    """
    if not LINUX:
        return nullcontext()
    return _wrapped(find(Private.SERVICES), "ConsolePopen", partial(call, process_group=0))


def without_ctrl_break() -> AbstractContextManager[None]:
    """On Windows, Ray terminates its daemons within this context. Its Ctrl-Break fails if there is no console."""
    if os.name == "posix":
        return nullcontext()
    popen = getattr(find(Private.SERVICES), "ConsolePopen", None)
    return _wrapped(popen, "terminate", lambda _, process: subprocess.Popen.terminate(process))


def _start_raylet(
    ports: ExitStack, forks: ForkServer | None, original: Any, node: Any, *arguments: Any, **options: Any
) -> None:
    """Start the raylet with placeholders for its agents, and with workers from the fork server."""

    def start_process(start: Any, command: list[str], *more: Any, **named: Any) -> Any:
        if any(word.startswith(AGENT_FLAG) for word in command) and _report_no_agent_ports(node):
            command = [AGENT_FLAG + PLACEHOLDER if word.startswith(AGENT_FLAG) else word for word in command]
            if os.name == "posix":
                named["env_updates"] = {**(named.get("env_updates") or {}), PIPE_TO_AGENTS: "1"}
            if LINUX:
                command = [_env_agent_on_demand(word, node, ports) for word in command]
        if forks is not None:
            command = [with_worker_stub(word, forks.stub_arguments) for word in command]
        return start(command, *more, **named)

    with _wrapped(find(Private.SERVICES), "start_ray_process", start_process):
        original(node, *arguments, **options)


def _env_agent_on_demand(word: str, node: Any, ports: ExitStack) -> str:
    """If `word` is the raylet's flag for the runtime environment agent, defer that agent until its first request.

    A bound socket that does not listen reserves the port: Linux lets only a socket with SO_REUSEADDR share the port.
    """
    raylet = find(Private.RAYLET)
    if not (word.startswith(ENV_AGENT_FLAG) and ANY_PORT in word.split()):
        return word
    try:
        reserved = ports.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind((node.node_ip_address, 0))
        host, port = reserved.getsockname()
        raylet.persist_port(node.get_session_dir_path(), node.node_id, raylet.RUNTIME_ENV_AGENT_PORT_NAME, port)
    except AttributeError, TypeError, OSError:
        return word
    waiter = subprocess.list2cmdline([sys.executable, "-I", "-S", str(ON_DEMAND), host, str(port)])
    agent = word.removeprefix(ENV_AGENT_FLAG).replace(ANY_PORT, f"{ANY_PORT.removesuffix('0')}{port}")
    return f"{ENV_AGENT_FLAG}{waiter} {agent}"


def _report_no_agent_ports(node: Any) -> bool:
    """Write the port files that the raylet waits for, as an agent without servers does. Returns whether that worked."""
    raylet = find(Private.RAYLET)
    try:
        for name in ("METRICS_AGENT_PORT_NAME", "METRICS_EXPORT_PORT_NAME", "DASHBOARD_AGENT_LISTEN_PORT_NAME"):
            raylet.persist_port(node.get_session_dir_path(), node.node_id, getattr(raylet, name), NO_PORT)
    except AttributeError, TypeError:
        return False
    return True


@contextmanager
def _wrapped(owner: Any, name: str, wrapper: Callable[..., Any]) -> Iterator[None]:
    """Calls of a function go to `wrapper`, with the function as the first argument. A missing function is ignored."""
    original = getattr(owner, name, None)
    if original is None:
        yield
        return
    setattr(owner, name, lambda *arguments, **options: wrapper(original, *arguments, **options))
    try:
        yield
    finally:
        setattr(owner, name, original)
