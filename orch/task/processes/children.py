"""The processes of a gang's member: they get the task's signals, and one failure ends them all."""

from __future__ import annotations

import atexit
import os
import re
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import IO

from ..exception_report import SIGNALLED, write_as_launcher
from .standard_input import finish_input, open_input
from .stopping import Stop, session_commands, stop_signals

POLL_SECONDS = 0.1
GRACE_SECONDS = 10.0
DRAIN_SECONDS = 2.0
CHUNK_BYTES = 1 << 16
_INNER_START = re.compile(rb"(?<=\n)(?=[^\r])|(?<=\r)(?=[^\r\n])")
FORWARDED = ("SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2")


def cannot_start(command: Sequence[str], error: OSError) -> int:
    """Report a program that cannot be executed, with the exit code that a shell gives."""
    print(f"cannot start {command[0]}: {error.strerror}", file=sys.stderr)
    return 126


def run_all(
    command: Sequence[str],
    environments: Sequence[Mapping[str, str]],
    check: Callable[[], str],
    *,
    is_shell: bool = False,
) -> int:
    """Run the command once in each environment. Returns the first exit code that is not 0.

    Where `WORLD_SIZE` is above 1, each line of output starts with the rank, except for a shell.
    `check` is called while the processes run; a text that it returns is printed, and fails the task.
    """
    children: list[subprocess.Popen[bytes]] = []
    signals: list[int] = []
    stops: list[Stop] = []
    copiers: list[threading.Thread] = []
    # This forks, so it comes before any thread or handler.
    inputs = [open_input(is_first=not index) for index in range(len(environments))]
    stop_numbers = stop_signals()

    def forward(number: int, _: object) -> None:
        signals.append(number)
        if number in stop_numbers:
            stops.append(Stop(number, [*_running(children), *session_commands()], stops[-1] if stops else None))
            return
        for child in children:
            child.send_signal(number)

    for name in FORWARDED:
        signal.signal(getattr(signal, name), forward)
        # An exiting interpreter drops its handlers, and a late signal would turn the program's clean exit into a kill.
        atexit.register(signal.signal, getattr(signal, name), signal.SIG_IGN)
    try:
        for variables, stdin in zip(environments, inputs):  # an image may have Python 3.9
            pipe = subprocess.PIPE if variables.get("WORLD_SIZE", "1") != "1" and not is_shell else None
            children.append(child := subprocess.Popen(command, env=variables, stdin=stdin, stdout=pipe, stderr=pipe))
            for source, target in ((child.stdout, sys.stdout), (child.stderr, sys.stderr)):
                if source is not None:
                    arguments = source.fileno(), target.buffer, f"[rank {variables['RANK']}] ".encode()
                    copiers.append(threading.Thread(target=copy_lines, args=arguments, daemon=True))
                    copiers[-1].start()
    except OSError as error:
        _end(children, None)
        return cannot_start(command, error)
    code = finish_input(_wait(children, signals, stops, check))
    for copier in copiers:
        copier.join(DRAIN_SECONDS)  # a process that was left behind may hold the pipe
    return code


def copy_lines(source: int, target: IO[bytes], prefix: bytes) -> None:
    """Copy a pipe, with a prefix after each line feed and carriage return. A line stays whole unless it stalls."""
    is_start = True
    while data := os.read(source, CHUNK_BYTES):
        while len(data) < CHUNK_BYTES and not data.endswith(b"\n") and select.select([source], [], [], 0.05)[0]:
            if not (more := os.read(source, CHUNK_BYTES)) or b"\r" in (data := data + more):
                break
        head = prefix if is_start and not data.startswith(b"\r") else b""
        target.write(head + _INNER_START.sub(prefix, data))
        target.flush()
        is_start = data.endswith((b"\n", b"\r"))


def _running(children: Sequence[subprocess.Popen[bytes]]) -> list[int]:
    return [child.pid for child in children if child.returncode is None]


def _exit_code(status: int) -> int:
    """As a shell gives it. A negative status is a signal, which the node is told of."""
    if status >= 0:
        return status
    write_as_launcher(SIGNALLED - status)
    return SIGNALLED - status


def _wait(
    children: Sequence[subprocess.Popen[bytes]], signals: Sequence[int], stops: Sequence[Stop], check: Callable[[], str]
) -> int:
    while True:
        codes = [child.poll() for child in children]
        is_stopping = bool(stops) and stops[-1].advance()
        failure = next(filter(None, codes), 0)
        if None not in codes and not is_stopping:
            return _exit_code(failure)
        if not signals:  # after a stop signal, each process has the task's kill timeout to save its work
            problem = "" if failure else check()
            if failure or problem:
                _end(children, problem)
                return _exit_code(failure) or 1
        time.sleep(POLL_SECONDS)


def _end(children: Sequence[subprocess.Popen[bytes]], problem: str | None) -> None:
    if problem:
        print(problem, file=sys.stderr, flush=True)
    stop = Stop(signal.SIGTERM, _running(children))
    deadline = time.monotonic() + GRACE_SECONDS
    while time.monotonic() < deadline and (stop.advance() or any(child.poll() is None for child in children)):
        time.sleep(POLL_SECONDS)
    for child in children:
        child.kill()
