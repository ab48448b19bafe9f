"""Start, find, watch and stop supervised processes: the node's side of `node/supervisor/`."""

from __future__ import annotations

import contextlib
import os
import queue
import selectors
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, final

import psutil

from orch.common.limits.prepare_lock import give_way
from orch.common.platform import LINUX, WINDOWS, disk, processes, sockets, users
from orch.common.workers import containing, guarded
from orch.core.lifecycle.restart import ExitResult
from orch.model.errors import DriverError, SystemFailure
from orch.node.processes import cgroups
from orch.node.processes.run_directory import exit_result, has_supervisor, is_alive, kill_orphan, read_exit, read_state
from orch.node.supervisor import wire
from orch.node.supervisor.messages import Container, Follow, Launch, Request, Response, Start, State
from orch.node.supervisor.wire import PROTOCOL

RECONNECT_SECONDS: Final = 1.0
"""The pause after a fault while reconnecting to a supervisor."""
START_TIMEOUT: Final = 60.0
MAX_STARTING: Final = 16
"""Maximum concurrent task starts; more would only contend with each other."""
MAX_WINDOWS_TASKS: Final = 400
"""`select` on Windows takes 512 sockets, and every supervisor needs a socket."""
MAX_SPARE: Final = 16
"""Maximum idle supervisors kept for reuse."""
RESPONSE_TIMEOUT: Final = 10.0
ASK_AGAIN: Final = 0.1
"""Seconds before reconnecting to a supervisor that closed its connection."""
LAST_WORDS: Final = 5.0
"""Seconds that a supervisor has to record the exit of a killed task."""
ZYGOTE_TIMEOUT: Final = 15.0
SYSTEM_PATH: Final = processes.SYSTEM_PATH

RUN_FILES: Final = ("ctl.sock", "state.json", "exit.json")
"""The usual contents of an exited task's run directory."""

OnExit = Callable[[ExitResult], None]


@final
class Supervisors:
    """All supervised processes of one node. `folder` holds the zygote's socket and each process's run directory."""

    def __init__(self, folder: Path) -> None:
        self._directory = folder
        self._tasks = folder / "tasks"
        self._tasks.mkdir(parents=True, exist_ok=True, mode=0o700)
        users.make_private(folder)
        self._spares = _Spares()
        self._watcher = _Watcher(self._spares)
        self._has_checked_zygote = False
        self._starting = threading.BoundedSemaphore(MAX_STARTING)

    def ensure_zygote(self) -> int:
        """Start the zygote unless it is running, and return its pid.

        The zygote starts outside the caller's process tree and session, with a clean environment.
        """
        with open(self._directory / "zygote.lock", "w") as lock:
            disk.lock(lock.fileno(), wait=True)
            pid = self._ping()
            if pid is not None:
                return pid
            program = Path(wire.__file__).parent
            command = [sys.executable, "-I", "-S", str(program), str(self._directory)]
            if not LINUX:
                command.append(str(Path(psutil.__file__).parents[1]))
            subprocess.run(
                command,
                env=processes.clean_environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                check=True,
                cwd="/",
            )
            deadline = time.monotonic() + ZYGOTE_TIMEOUT
            while time.monotonic() < deadline:
                pid = self._ping()
                if pid is not None:
                    cgroups.leave_service(pid)
                    return pid
                time.sleep(0.005)
        log = self._directory / "zygote.log"
        raise SystemFailure(f"the zygote process, which starts tasks, did not start; see {log}")

    def _ping(self) -> int | None:
        try:
            with sockets.connect(str(self._zygote_socket), RESPONSE_TIMEOUT) as connection:
                wire.send(connection, {"op": "ping"})
                response = wire.receive_response(connection)
        except OSError:
            return None
        if response is None:
            return None
        if response["protocol"] != PROTOCOL:
            self._retire_zygote()
            return None
        return response["pid"]

    def _retire_zygote(self) -> None:
        """Stop the zygote; its supervisors keep running."""
        with contextlib.suppress(OSError), sockets.connect(str(self._zygote_socket), RESPONSE_TIMEOUT) as connection:
            wire.send(connection, {"op": "quit"})
            wire.receive_response(connection)

    @property
    def _zygote_socket(self) -> Path:
        return self._directory / "zygote.sock"

    def run_folder(self, task_id: str) -> Path:
        """The run directory of one supervised process."""
        return Path(self._run_directory(task_id))

    def pin_directory(self, task_id: str) -> Path:
        """Directory for the mounts that pin a task's bind sources while the task starts."""
        return self._directory / "pins" / task_id

    def pipe_directory(self, task_id: str) -> Path:
        """Directory for the FIFOs that carry the output of a plugin's task. No task can reach it."""
        return self._directory / "pipes" / task_id

    def _run_directory(self, task_id: str) -> str:
        return f"{self._tasks}{os.sep}{task_id}"

    def follow(self, task_id: str, spec: Container) -> None:
        """Start a supervisor for a running container. Raises: DriverError."""
        message: Follow = {"op": "follow", **spec, "folder": self._run_directory(task_id)}
        self._supervise(message)

    def start(self, task_id: str, spec: Launch) -> State:
        """Start a process, and return its recorded state. Raises: DriverError with the reason, after cleaning up."""
        message: Start = {"op": "start", **spec, "folder": self._run_directory(task_id)}
        return self._supervise(message)

    def _supervise(self, message: Start | Follow) -> State:
        if WINDOWS and len(self._watcher) >= MAX_WINDOWS_TASKS:
            raise DriverError(f"a Windows node runs at most {MAX_WINDOWS_TASKS} tasks at a time", recoverable=True)
        directory = message["folder"]
        try:
            os.mkdir(directory, 0o700)  # noqa: PTH102  # on every task's start path
        except FileExistsError:
            _remove_run_directory(directory)
            os.mkdir(directory, 0o700)  # noqa: PTH102
        try:
            with self._starting:
                connection, response = self._spares.ask(message) or self._ask_zygote(message)
        except OSError as error:
            _remove_run_directory(directory)
            raise DriverError(
                f"cannot reach the zygote process, which starts tasks: {error}", recoverable=True
            ) from error
        if "started" not in response:
            connection.close()
            _remove_run_directory(directory)
            raise DriverError(str(response.get("error")), recoverable=bool(response.get("may_pass")))
        self._watcher.add(directory, connection)
        return response["started"]

    def _ask_zygote(self, message: Request) -> tuple[socket.socket, Response]:
        """Request a new supervisor. A connection that breaks without a response started nothing, so retry once."""
        if not self._has_checked_zygote:  # an older release may have left its own
            self.ensure_zygote()
            self._has_checked_zygote = True
        for last in (False, True):
            connection = None
            try:
                connection = sockets.connect(str(self._zygote_socket), START_TIMEOUT)
                wire.send(connection, message)
                give_way()
                return connection, _read_response(connection)
            except ConnectionError, FileNotFoundError:
                if connection is not None:
                    connection.close()
                if last:
                    raise
                self.ensure_zygote()
        raise AssertionError("unreachable")

    def watch(self, task_id: str, on_exit: OnExit) -> None:
        """Call `on_exit` once when the process has exited, for whatever reason."""
        self._watcher.on_exit(self._run_directory(task_id), on_exit)

    def wait(self, task_id: str, timeout: float | None = None) -> ExitResult | None:
        """The process's exit; None if it still runs after `timeout` seconds."""
        results: queue.SimpleQueue[ExitResult] = queue.SimpleQueue()
        self.watch(task_id, results.put)
        try:
            return results.get(timeout=timeout)
        except queue.Empty:
            return None

    def recover(self, task_id: str) -> bool:
        """Reattach to a process that an earlier agent started; False if the process is unknown."""
        directory = self.run_folder(task_id)
        if not (directory / "state.json").exists():
            return False
        connection = listen_to(directory)
        if connection is None:
            return (directory / "exit.json").exists() or is_alive(read_state(directory))
        self._watcher.add(str(directory), connection)
        return True

    def ask(self, task_id: str, message: Request, files: Sequence[int] = ()) -> socket.socket:
        """Send a request to the supervisor, and return the connection for its response."""
        try:
            connection = sockets.connect(str(self.run_folder(task_id) / "ctl.sock"), RESPONSE_TIMEOUT)
            wire.send(connection, message, files)
        except OSError as error:
            raise DriverError("the task is not running") from error
        return connection

    def signal(self, task_id: str, number: int) -> None:
        """Send a signal to the main process."""
        self._request(task_id, {"op": "signal", "signal": number})

    def stop(self, task_id: str, number: int, timeout: float) -> None:
        """Send a signal, and kill all of the task's processes after `timeout` seconds. Returns at once."""
        with contextlib.suppress(DriverError):  # the task has already exited
            self._request(task_id, {"op": "stop", "signal": number, "timeout": timeout})

    def _request(self, task_id: str, message: Request) -> None:
        with self.ask(task_id, message) as connection:
            try:
                response = wire.receive_response(connection)
            except OSError:  # the task has just exited
                return
        if response and "error" in response:
            raise DriverError(response["error"])

    def destroy(self, task_id: str, cgroups: Sequence[str] = ()) -> None:
        """Kill whatever is left of the process, and remove its run directory."""
        directory = self._run_directory(task_id)
        if not os.path.exists(directory):  # noqa: PTH110
            return
        if not os.path.exists(f"{directory}/exit.json"):  # noqa: PTH110
            self.stop(task_id, processes.KILL, 0)
            kill_orphan(Path(directory), cgroups)
            self.wait(task_id, LAST_WORDS)  # the supervisor still writes to the directory
        self._watcher.forget(directory)
        _remove_run_directory(directory)

    def known(self) -> tuple[str, ...]:
        """Ids of all processes that have a run directory."""
        return tuple(sorted(path.name for path in self._tasks.iterdir()))

    def start_times(self) -> dict[str, int]:
        """When each supervised process started, by id, whether or not the process still runs."""
        times = {}
        for task_id in self.known():
            with contextlib.suppress(OSError):  # the process never started
                times[task_id] = (self.run_folder(task_id) / "state.json").stat().st_mtime_ns
        return times

    def close(self) -> None:
        """Stop watching; the processes keep running."""
        self._watcher.close()
        self._spares.close()

    def quit_zygote(self) -> None:
        """Stop the zygote and the idle supervisors; running tasks keep running."""
        self._retire_zygote()
        self._spares.close()


def _remove_run_directory(directory: str) -> None:
    for name in RUN_FILES:
        with contextlib.suppress(OSError):
            os.unlink(f"{directory}/{name}")  # noqa: PTH108
    try:
        os.rmdir(directory)  # noqa: PTH106
    except OSError:  # not empty: it has files of an incomplete start, or of a driver
        shutil.rmtree(directory, ignore_errors=True)


def listen_to(directory: Path) -> socket.socket | None:
    """A connection on which a supervisor will report its task's exit; None if it is gone or has recorded the exit.

    On a busy host either side can time out. That says nothing about the task, so retry while the supervisor lives.
    """
    while not (directory / "exit.json").exists():
        try:
            connection = sockets.connect(str(directory / "ctl.sock"), RESPONSE_TIMEOUT)
            wire.send(connection, {"op": "watch"})
        except OSError:
            if not has_supervisor(read_state(directory)):
                break
            time.sleep(ASK_AGAIN)
        else:
            connection.settimeout(START_TIMEOUT)  # the connection may be reused for the next task
            return connection
    return None


@final
class _Spares:
    """Connections to idle supervisors, which can take the next tasks."""

    def __init__(self) -> None:
        self._free: deque[socket.socket] = deque()
        self._is_closed = False

    def add(self, connection: socket.socket) -> None:
        """Keep an idle supervisor, or release it if the pool is full or closed."""
        if self._is_closed or len(self._free) >= MAX_SPARE:
            connection.close()
        else:
            self._free.append(connection)

    def ask(self, message: Request) -> tuple[socket.socket, Response] | None:
        """Give a task to the most recently used supervisor; None if no supervisor takes it."""
        while True:
            try:
                connection = self._free.pop()
            except IndexError:
                return None
            try:
                wire.send(connection, message)
            except OSError:  # the idle supervisor has exited
                connection.close()
                continue
            give_way()
            return connection, _read_response(connection)

    def close(self) -> None:
        """Release all idle supervisors."""
        self._is_closed = True
        while self._free:
            self._free.pop().close()


def _read_response(connection: socket.socket) -> Response:
    """A supervisor's response to a start request."""
    response = wire.receive_response(connection)
    return response or {"error": "the task's supervisor exited during the start", "may_pass": True}


@final
class _Watcher:
    """One thread that listens to the supervisors of all tasks."""

    def __init__(self, spares: _Spares) -> None:
        self._spares = spares
        self._selector = selectors.DefaultSelector()
        self._lock = threading.Lock()
        self._results: dict[str, ExitResult] = {}
        self._callbacks: dict[str, list[OnExit]] = {}
        self._watched: set[str] = set()
        self._is_closed = False
        self._wake_read, self._wake_write = socket.socketpair()
        self._selector.register(self._wake_read, selectors.EVENT_READ, None)
        self._thread = threading.Thread(target=self._run, name="supervisors", daemon=True)
        self._thread.start()

    def __len__(self) -> int:
        return len(self._watched)

    def add(self, directory: str, connection: socket.socket) -> None:
        with self._lock:
            self._watched.add(directory)
            self._results.pop(directory, None)
        self._register(connection, directory)

    def _register(self, connection: socket.socket, directory: str) -> None:
        self._selector.register(connection, selectors.EVENT_READ, directory)
        if WINDOWS:  # unlike epoll and kqueue, a running `select` does not see a new socket
            self._wake_write.send(b"x")

    def on_exit(self, directory: str, callback: OnExit) -> None:
        with self._lock:
            result = self._results.get(directory)
            if result is None and directory in self._watched:
                self._callbacks.setdefault(directory, []).append(callback)
                return
        callback(result or read_exit(Path(directory)))

    def forget(self, directory: str) -> None:
        with self._lock:
            self._results.pop(directory, None)

    def close(self) -> None:
        self._is_closed = True
        self._wake_write.send(b"x")
        self._thread.join()
        for key in list(self._selector.get_map().values()):
            if isinstance(key.fileobj, socket.socket):
                key.fileobj.close()
        self._selector.close()
        self._wake_write.close()

    def _run(self) -> None:
        while not self._is_closed:
            for key, _ in self._selector.select():
                if key.data is None:
                    self._wake_read.recv(4096)
                    continue
                assert isinstance(key.fileobj, socket.socket)
                self._selector.unregister(key.fileobj)
                result = None
                with containing("supervisors"):
                    result = self._take_result(key.fileobj)
                if result is not None:
                    self._ended(key.data, result)
                else:  # reconnecting may be slow, and must not delay other tasks' exits
                    threading.Thread(target=self._check_supervisor, args=(key.data,), daemon=True).start()

    def _check_supervisor(self, directory: str) -> None:
        """A connection closed without a message: the supervisor has died, or is only overloaded."""
        while not self._is_closed:
            with containing("supervisors"):
                return self._reconnect(directory)
            time.sleep(RECONNECT_SECONDS)  # nothing else would report this task's exit

    def _reconnect(self, directory: str) -> None:
        connection = listen_to(Path(directory))
        if connection is None:
            self._ended(directory, read_exit(Path(directory)))
            return
        try:
            self._register(connection, directory)
        except OSError, ValueError:  # the watcher was closed meanwhile
            connection.close()

    def _take_result(self, connection: socket.socket) -> ExitResult | None:
        """Read a task's exit, which frees its supervisor for another task; None if the connection closed first."""
        try:
            response = wire.receive_response(connection)
        except OSError, ValueError:
            response = None
        if response is None:
            connection.close()
            return None
        if response.get("protocol") == PROTOCOL:
            self._spares.add(connection)
        else:
            connection.close()
        return exit_result(response["exited"])

    def _ended(self, directory: str, result: ExitResult) -> None:
        with self._lock:
            self._watched.discard(directory)
            callbacks = self._callbacks.pop(directory, [])
            self._results[directory] = result
        for callback in callbacks:
            guarded(callback, result)
