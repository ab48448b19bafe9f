"""One supervisor: the parent of one task, from its start until its exit code is on disk.

The loop waits for output, requests, exited children and deadlines. When the task's main process exits, the supervisor
kills the remaining processes and writes the remaining output; only then does it record and report the exit.
"""

# Plain `os` calls on purpose: pathlib would cost memory in every supervisor.
# ruff: noqa: E402, PTH106

from __future__ import annotations

import contextlib
import fcntl
import os
import selectors
import signal
import socket
import sys
import time
import traceback
from collections.abc import Callable
from typing import Final

assert sys.platform != "win32"

from orch.common.platform import LINUX, processes, sockets

from .family import own_family
from .kill import kill_cgroup, oom_kills
from .launch import SHORTAGES, LaunchError, spawn
from .messages import Exec, Exit, Logs, Request, Response, Start
from .records import REQUEST_TIMEOUT, broadcast, broadcast_exit, record, record_start
from .rotate import RotatingFile, open_log
from .wire import receive

PIPE_SIZE: Final = 1 << 20
READ_SIZE: Final = 1 << 18
KILL_AGAIN: Final = 0.05
"""Seconds between attempts to kill a task's leftover processes."""
OUTPUT_TIMEOUT: Final = 2.0
"""Seconds to wait for the end of output after every process of the task is gone."""
OOM_INTERVAL: Final = 5.0
"""Seconds between checks of an isolated task for OOM kills."""
OOM_NOTICE: Final = b"orch: the OOM killer ended a process of this task; give the task more memory\n"


def _read(path: str) -> str:
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:
        return ""


class Supervisor:
    """Holds one task."""

    def __init__(self, spec: Start, starter: socket.socket) -> None:
        self._spec = spec
        self._directory = spec["folder"]
        self._watchers = [starter]
        self._selector = selectors.DefaultSelector()
        self._streams: dict[int, RotatingFile] = {}
        self._lost_output = 0
        self._commands: dict[int, socket.socket] = {}
        self._deadlines: list[tuple[float, Callable[[], None]]] = []
        self._main = 0
        self._exit: Exit | None = None
        self._groups = spec.get("made_cgroups") or spec.get("cgroups") or []
        self._oom_before = self._oom_reported = oom_kills(self._groups)
        self._oom_log: int | None = None
        self._spares_children = bool(spec.get("spares_children"))
        self._family = own_family()

    def run(self) -> list[socket.socket]:
        """Start the task and serve it until it exits. Returns the connections that were notified of the exit."""
        os.umask(0o022)  # log files are readable by whoever can enter their directory
        wakeup, notify = os.pipe()
        for handle in (wakeup, notify):
            os.set_blocking(handle, False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(notify, warn_on_full_buffer=False)
        self._selector.register(wakeup, selectors.EVENT_READ, lambda: self._reap(wakeup))
        listener = sockets.listen(f"{self._directory}/ctl.sock")
        self._selector.register(listener, selectors.EVENT_READ, lambda: self._accept(listener))
        try:
            if not self._has_started():
                return []
            self._track()
            self._watch_memory()
            while self._exit is None or self._commands or self._children_left() or self._streams:
                self._wait()
            if self._spares_children:  # a next task's exit would kill the spared children, so accept none
                for connection in self._watchers:
                    with contextlib.suppress(OSError):
                        connection.shutdown(socket.SHUT_RD)
            listeners = self._finish()
            return [] if self._spares_children else listeners
        finally:
            signal.set_wakeup_fd(-1)
            listener.close()
            self._selector.close()
            for handle in (wakeup, notify):
                os.close(handle)

    # --- start and exit ------------------------------------------------------------------------------------

    def _has_started(self) -> bool:
        """Start the task; a failure is reported to the requester."""
        try:
            self._start()
        except (LaunchError, OSError) as error:
            self._family.kill()
            broadcast(self._watchers, {"error": str(error), "may_pass": error.errno in SHORTAGES})
            return False
        return True

    def _start(self) -> None:
        null = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
        logs = self._spec.get("logs")
        outputs = [self._output(logs, name) for name in ("stdout", "stderr")] if logs else [null, null]
        try:
            self._main = spawn(self._spec, [null, *outputs])
        finally:
            for handle in {null, *outputs}:
                os.close(handle)
        if self._spec.get("pid_file"):
            self._main = self._adopt_detached(self._main)
        record_start(self._directory, self._main, self._watchers)

    def _output(self, logs: Logs, stream: str) -> int:
        """Create the pipe of one output stream, and return the task's end."""
        read, write = os.pipe()
        if sys.platform == "linux" and LINUX:
            with contextlib.suppress(OSError):
                fcntl.fcntl(write, fcntl.F_SETPIPE_SZ, PIPE_SIZE)
        os.set_blocking(read, False)
        self._streams[read] = open_log(logs, stream)
        self._selector.register(read, selectors.EVENT_READ, lambda: self._copy(read))
        if stream == "stderr" and self._spec.get("made_cgroups"):
            self._oom_log = read
        return write

    def _adopt_detached(self, launcher: int) -> int:
        """Adopt the task that the launcher (a container runtime) detached; returns the PID from its PID file."""
        _, status = os.waitpid(launcher, 0)
        if status != 0:
            text = _read(self._spec.get("error_file", "")).strip()
            raise LaunchError(text or f"{self._spec['path']} exited with code {os.waitstatus_to_exitcode(status)}")
        return int(_read(self._spec["pid_file"]))

    def _finish(self) -> list[socket.socket]:
        """Record the exit and report it.

        The record must survive the agent but not a host crash, so it is not synced: the agent stores the exit itself.
        """
        assert self._exit is not None
        self._exit["lost_output"] = self._lost_output
        try:
            record(self._directory, "exit.json", self._exit)
        except FileNotFoundError:  # the node's data directory was removed, so no agent will clean up
            for group in self._groups:
                with contextlib.suppress(OSError):
                    os.rmdir(group)
            return []
        except OSError:  # a failing disk: connected watchers still get the exit
            traceback.print_exc()
        broadcast_exit(self._watchers, self._exit)
        return self._watchers

    # --- the loop ------------------------------------------------------------------------------------------

    def _wait(self) -> None:
        now = time.monotonic()
        due = min((when for when, _ in self._deadlines), default=now + 3600)
        for key, _ in self._selector.select(max(due - now, 0)):
            # An earlier event may have closed this connection, and a lookup by a closed socket raises an error.
            if self._selector.get_map().get(key.fd) is key:
                key.data()
        now = time.monotonic()
        ready = [action for when, action in self._deadlines if when <= now]
        self._deadlines = [(when, action) for when, action in self._deadlines if when > now]
        for action in ready:
            action()

    def _after(self, seconds: float, action: Callable[[], None]) -> None:
        self._deadlines.append((time.monotonic() + seconds, action))

    def _copy(self, read: int) -> None:
        try:
            data = os.read(read, READ_SIZE)
        except BlockingIOError:
            return
        if data:
            self._streams[read].write(data)
        else:
            self._end_stream(read)

    def _end_stream(self, read: int) -> None:
        if read == self._oom_log:
            self._report_oom_kills()
        log = self._streams.pop(read, None)
        if log is not None:
            self._selector.unregister(read)
            os.close(read)
            log.close()
            self._lost_output += log.lost_bytes

    def _end_streams(self) -> None:
        for read in list(self._streams):
            self._end_stream(read)

    def _reap(self, wakeup: int) -> None:
        with contextlib.suppress(BlockingIOError):
            os.read(wakeup, 4096)
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                break
            if pid == 0:
                break
            if pid == self._main:
                self._main_ended(status)
            elif pid in self._commands:
                connection = self._commands.pop(pid)
                if connection in self._selector.get_map():
                    self._selector.unregister(connection)
                broadcast([connection], {"exited": _outcome(status)})
                connection.close()

    def _main_ended(self, status: int) -> None:
        oom = oom_kills(self._groups) > self._oom_before
        self._exit = {**_outcome(status), "oom_killed": oom, "time": time.time_ns()}
        self._sweep()

    def _watch_memory(self) -> None:
        """A program that loses a child to the OOM killer may hang or go on without a word, as a process pool does."""
        if self._oom_log in self._streams:
            self._report_oom_kills()
            self._after(OOM_INTERVAL, self._watch_memory)

    def _report_oom_kills(self) -> None:
        kills = oom_kills(self._groups)
        if kills > self._oom_reported and self._oom_log in self._streams:
            self._streams[self._oom_log].write(OOM_NOTICE)
        self._oom_reported = kills

    def _sweep(self) -> None:
        """Kill the task's remaining processes, repeating until none is left."""
        self._kill_all()
        if self._children_left():
            self._after(KILL_AGAIN, self._sweep)
        else:
            self._after(OUTPUT_TIMEOUT, self._end_streams)

    def _kill_all(self) -> None:
        if self._spares_children:
            self._signal(signal.SIGKILL)
            return
        kill_cgroup(self._groups)
        self._family.kill()

    def _children_left(self) -> bool:
        return not self._spares_children and self._family.has_members()

    def _track(self) -> None:
        if self._family.poll_interval:
            self._children_left()
            self._after(self._family.poll_interval, self._track)

    # --- requests ------------------------------------------------------------------------------------------

    def _accept(self, listener: socket.socket) -> None:
        connection, _ = listener.accept()
        connection.settimeout(REQUEST_TIMEOUT)
        try:
            received = receive(connection)
            if received is None:
                connection.close()
                return
            message, files = received
            self._serve(message, files, connection)
        except OSError, ValueError:
            connection.close()

    def _serve(self, message: Request, files: list[int], connection: socket.socket) -> None:
        match message["op"]:
            case "watch":
                self._watchers.append(connection)
                return
            case "exec":
                self._exec(message, files, connection)
                return
            case "signal":
                response = self._signal(message["signal"])
            case "stop":
                response = self._signal(message["signal"])
                self._after(message["timeout"], self._kill_all)
            case other:
                response = {"error": f"unknown request {other!r}"}
        broadcast([connection], response)
        connection.close()

    def _signal(self, number: int) -> Response:
        if self._exit is None:
            self._children_left()  # notes the processes that the signal may orphan
            try:
                os.kill(self._main, number)
            except OSError as error:
                return {"error": os.strerror(error.errno or 0)}
        return {}

    def _exec(self, message: Exec, files: list[int], connection: socket.socket) -> None:
        """Run a command in the task's environment, with the passed descriptors as its input and output."""
        spec: Start = {**self._spec, **message["spec"], "env": self._spec["env"] | message["spec"].get("env", {})}
        try:
            pid = spawn(spec, files, is_command=True)
        except (LaunchError, OSError) as error:
            broadcast([connection], {"error": str(error)})
            connection.close()
        else:
            self._commands[pid] = connection
            self._selector.register(connection, selectors.EVENT_READ, lambda: self._abandon(pid))
        finally:
            for handle in files:
                os.close(handle)

    def _abandon(self, pid: int) -> None:
        """The command's client disconnected: kill the command and its children."""
        self._selector.unregister(self._commands[pid])
        processes.kill_tree(pid)


def _outcome(status: int) -> Exit:
    """The exit code as a shell reports it: 128 + signal for a process killed by a signal."""
    code = os.waitstatus_to_exitcode(status)
    return {"exit_code": code, "signal": 0} if code >= 0 else {"exit_code": 128 - code, "signal": -code}
