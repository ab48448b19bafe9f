"""One supervisor: holds a task's Job Object from the start until the exit code is on disk.

Windows cannot wait for pipes, sockets and processes together, so each output stream and each request has a thread.
"""

# ruff: noqa: E402

from __future__ import annotations

import _winapi
import contextlib
import ctypes
import msvcrt
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from ctypes.wintypes import HANDLE
from typing import Final

assert sys.platform == "win32"

from orch.common.platform.windows import api
from orch.common.platform.windows.processes import KILL, KILLED, SIGNALS, find_program
from orch.common.platform.windows.sockets import listen
from orch.node.supervisor.messages import Command, Exec, Exit, Logs, Response, Start
from orch.node.supervisor.records import REQUEST_TIMEOUT, broadcast, broadcast_exit, record, record_start
from orch.node.supervisor.rotate import RotatingFile, open_log
from orch.node.supervisor.windows.jobs import Job, Process, inheritable_copy, spawn
from orch.node.supervisor.wire import receive

PIPE_SIZE: Final = 1 << 20
READ_SIZE: Final = 1 << 18
KILL_AGAIN: Final = 0.05
"""Seconds between two attempts to kill what a task left behind."""
OUTPUT_TIMEOUT: Final = 2.0
"""Seconds to wait for the end of output after every process of the task is gone."""
CONSOLE_EVENTS: Final = {
    SIGNALS["SIGINT"]: signal.CTRL_C_EVENT,
    SIGNALS["SIGTERM"]: signal.CTRL_C_EVENT,
    SIGNALS["SIGQUIT"]: signal.CTRL_BREAK_EVENT,
    SIGNALS["SIGBREAK"]: signal.CTRL_BREAK_EVENT,
}
"""Ctrl-C stands for SIGTERM too: on Ctrl-Break a JVM prints its threads and keeps running, as on SIGQUIT."""
CONTROL_C_EXIT: Final = 0xC000013A
"""The exit code of a process that does not handle a console event."""
SHORTAGES: Final = (4, 8, 14, 1450, 1455, 1816)
"""Error codes that mean the host is temporarily out of handles or memory."""
NO_ERROR_DIALOGS: Final = 0x8003
"""Inherited by the task: a crash must end the process, not wait for a click on a desktop that nobody sees."""


class Supervisor:
    """Holds one task."""

    def __init__(self, spec: Start, starter: socket.socket) -> None:
        self._spec = spec
        self._directory = spec["folder"]
        self._watchers = [starter]
        self._job = Job(kill_on_close=True)
        self._logs: list[RotatingFile] = []
        self._threads: list[threading.Thread] = []
        """The threads that copy output or report a command's exit."""
        self._signalled = 0
        self._lock = threading.Lock()

    def run(self) -> list[socket.socket]:
        """Serve the task until it exits, and return the notified connections. The caller's exit closes all handles."""
        for number in (signal.SIGINT, signal.SIGBREAK):
            signal.signal(number, signal.SIG_IGN)  # the task's console events reach the supervisor too
        api.SetConsoleCtrlHandler(None, False)  # a task would inherit that Ctrl-C is disabled
        api.SetErrorMode(NO_ERROR_DIALOGS)
        try:
            listener = listen(f"{self._directory}/ctl.sock")
            main = self._start()
        except (OSError, ValueError) as error:
            may_pass = getattr(error, "winerror", 0) in SHORTAGES
            broadcast(self._watchers, {"error": _failure(self._spec, error), "may_pass": may_pass})
            return self._watchers
        _background(self._accept, listener)
        outcome: Exit = {**self._outcome(main.wait()), "oom_killed": False, "time": time.time_ns()}
        self._sweep()
        outcome["lost_output"] = sum(log.lost_bytes for log in self._logs)
        with contextlib.suppress(OSError):  # connected watchers still get the exit
            record(self._directory, "exit.json", outcome)
        with self._lock:
            broadcast_exit(self._watchers, outcome)
            return list(self._watchers)

    def _start(self) -> Process:
        with contextlib.ExitStack() as theirs:
            null = theirs.enter_context(open(os.devnull, "r+b"))
            ends = [msvcrt.get_osfhandle(null.fileno())] * 3
            if logs := self._spec.get("logs"):
                ends[1:] = [self._output(logs, name, theirs) for name in ("stdout", "stderr")]
            for handle in ends:
                os.set_handle_inheritable(handle, True)
            main = spawn(self._spec, [self._job], ends)
        record_start(self._directory, main.pid, self._watchers)
        return main

    def _output(self, logs: Logs, stream: str, theirs: contextlib.ExitStack) -> int:
        """Create the pipe of one output stream, and return the task's end."""
        read, write = _winapi.CreatePipe(None, PIPE_SIZE)
        theirs.callback(_winapi.CloseHandle, write)
        log = open_log(logs, stream)
        self._logs.append(log)
        self._threads.append(_background(_copy, msvcrt.open_osfhandle(read, os.O_RDONLY | os.O_NOINHERIT), log))
        return write

    def _outcome(self, code: int) -> Exit:
        """The exit code as a shell gives it: 128 + signal for a process that a signal ended."""
        if self._signalled and code == (KILLED if self._signalled == KILL else CONTROL_C_EXIT):
            return {"exit_code": 128 + self._signalled, "signal": self._signalled}
        return {"exit_code": code, "signal": 0}

    def _sweep(self) -> None:
        """Kill the task's remaining processes, and write the remaining output."""
        while not self._job.is_empty():
            self._job.kill()
            time.sleep(KILL_AGAIN)
        deadline = time.monotonic() + OUTPUT_TIMEOUT
        for thread in self._threads:
            thread.join(max(deadline - time.monotonic(), 0))

    # --- requests ------------------------------------------------------------------------------------------

    def _accept(self, listener: socket.socket) -> None:
        while True:
            with contextlib.suppress(ConnectionError):
                _background(self._serve, listener.accept()[0])

    def _serve(self, connection: socket.socket) -> None:
        connection.settimeout(REQUEST_TIMEOUT)
        try:
            received = receive(connection)
        except OSError, ValueError:
            received = None
        if received is None:
            connection.close()
            return
        message = received[0]
        match message["op"]:
            case "watch":
                with self._lock:
                    self._watchers.append(connection)
                return
            case "exec":
                self._threads.append(threading.current_thread())
                response = self._exec(message, connection)
            case "signal":
                response = self._signal(message["signal"])
            case "stop":
                response = self._signal(message["signal"])
                _background(self._kill_after, message["timeout"])
            case other:
                response = {"error": f"unknown request {other!r}"}
        broadcast([connection], response)
        connection.close()

    def _kill_after(self, seconds: float) -> None:
        time.sleep(seconds)
        self._signal(KILL)

    def _signal(self, number: int) -> Response:
        if number not in SIGNALS.values():
            return {"error": f"Windows has no such signal; use {', '.join(SIGNALS)}"}
        if self._signalled != KILL:
            self._signalled = number
        try:
            if number == KILL:
                self._job.kill()
            else:
                api.GenerateConsoleCtrlEvent(CONSOLE_EVENTS[number], 0)
        except OSError as error:
            return {"error": str(error.strerror)}
        return {}

    def _exec(self, message: Exec, connection: socket.socket) -> Response:
        """Run a command in the task's environment and job, on the pipes of the client's process."""
        spec: Start = {**self._spec, **message["spec"], "env": self._spec["env"] | message["spec"].get("env", {})}
        try:
            command = _Command(spec, self._job, message["pid"], message["handles"])
        except (OSError, ValueError) as error:
            return {"error": _failure(spec, error)}
        broadcast([connection], {"started": {}})
        _background(command.follow, connection)
        return {"exited": {"exit_code": command.wait(), "signal": 0}}


class _Command:
    """A command beside the task, with a console of its own and a job nested in the task's job."""

    def __init__(self, spec: Command, task: Job, client: int, handles: list[int]) -> None:
        self._console = HANDLE()
        self._lock = threading.Lock()
        self._has_exited = False
        self._job = Job(kill_on_close=False)
        with contextlib.ExitStack() as copies:
            source = _winapi.OpenProcess(_winapi.PROCESS_DUP_HANDLE, False, client)
            copies.callback(_winapi.CloseHandle, source)
            ends = [inheritable_copy(source, handle) for handle in handles]
            for handle in ends:
                copies.callback(_winapi.CloseHandle, handle)
            try:
                self._process = self._spawn(spec, [task, self._job], ends)
            except OSError, ValueError:
                self._release()
                raise

    def _spawn(self, spec: Command, jobs: list[Job], ends: list[int]) -> Process:
        path = {name.upper(): value for name, value in spec["env"].items()}.get("PATH", "")
        program = find_program(spec["argv"][0], [spec["cwd"]], path)
        if program is None:
            raise ValueError("no such program in the task's directory or PATH")
        spec = {**spec, "path": program}
        if not spec.get("tty"):
            return spawn(spec, jobs, ends, flags=subprocess.CREATE_NO_WINDOW)
        api.CreatePseudoConsole(api.Coord(80, 24), *ends, 0, ctypes.byref(self._console))
        return spawn(spec, jobs, console=self._console.value or 0)

    def follow(self, connection: socket.socket) -> None:
        """Apply the client's terminal sizes, and kill the command with its children when the client disconnects."""
        while True:
            try:
                received = receive(connection)
            except TimeoutError:
                continue
            except OSError, ValueError:
                received = None
            with self._lock, contextlib.suppress(OSError):
                if self._has_exited:
                    return
                if received is None:
                    self._job.kill()
                elif self._console and received[0]["op"] is None:
                    api.ResizePseudoConsole(self._console, api.Coord(received[0]["columns"], received[0]["rows"]))
            if received is None:
                return

    def wait(self) -> int:
        """Wait for the exit, and return the exit code."""
        code = self._process.wait()
        _winapi.CloseHandle(self._process.handle)
        self._release()
        return code

    def _release(self) -> None:
        with self._lock:
            self._has_exited = True
        _winapi.CloseHandle(self._job.handle)
        if self._console:
            api.ClosePseudoConsole(self._console)  # ends the client's output


def _failure(spec: Command, error: OSError | ValueError) -> str:
    reason = (error.strerror or repr(error)).rstrip(".").lower() if isinstance(error, OSError) else str(error)
    if not os.path.isdir(spec["cwd"]):  # noqa: PTH112
        return f"cannot enter directory {spec['cwd']}: no such file or directory"
    return f"cannot run {spec['path']}: {reason}"


def _copy(read: int, log: RotatingFile) -> None:
    with contextlib.suppress(OSError):
        while data := os.read(read, READ_SIZE):
            log.write(data)
    log.close()


def _background(function: Callable[..., object], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
