"""The processes of a step on one node, or the process of the script."""


# ruff: noqa: PTH103, PTH118, PTH120 - paths travel as strings

from __future__ import annotations

import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import IO, TypedDict

from ..processes.children import CHUNK_BYTES, FORWARDED
from ..processes.commands import interpreter_for
from ..processes.stopping import Stop, kill_tree, stop_signals
from ..readiness import is_ready

POLL_SECONDS = 0.02
STALL_SECONDS = 0.1
LAST_CHUNKS = 32
"""What is still copied after the tasks' end. A process that they left behind may write for ever."""
SIGKILL = 9
STDOUT, STDERR = 1, 2
GPU_MASKS = ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES")

Emit = Callable[[int, int, bytes], None]
"""Takes a task's rank, `STDOUT` or `STDERR`, and whole lines unless a line has stalled."""


class Task(TypedDict):
    """`gpus` are positions among the node's GPUs; None for all of them."""

    rank: int
    variables: dict[str, str]
    gpus: list[int] | None


def on_signals(handle: Callable[[int], None]) -> None:
    """Call `handle` for each signal that is meant for the user's programs."""
    numbers = {*(getattr(signal, name) for name in FORWARDED), *stop_signals()} - {SIGKILL}
    for number in numbers:
        signal.signal(number, lambda received, _: handle(received))


def gpu_masks(environment: Mapping[str, str], gpus: Sequence[int] | None, count: int) -> dict[str, str]:
    """The variables that show a task only these of the node's `count` GPUs. A container has no mask at first."""
    if gpus is None:
        return {}
    masks = {}
    for name in GPU_MASKS:
        cards = environment.get(name, "").split(",")
        if len(cards) != count or not all(cards):
            cards = list(map(str, range(count)))
        masks[name] = ",".join(cards[position] for position in gpus)
    return masks


class Tasks:
    """Without `emit`, the processes write to this process's own streams."""

    def __init__(self, emit: Emit | None) -> None:
        self.is_stopping = False
        self._emit = emit
        self._children: list[subprocess.Popen[bytes]] = []
        self._copiers: list[threading.Thread] = []
        self._signals: list[int] = []
        self._stop: Stop | None = None
        self._has_ended = False

    def start(
        self, rank: int, command: Sequence[str], environment: Mapping[str, str], directory: str, stdin: int | None
    ) -> IO[bytes] | None:
        """Returns the process's input if `stdin` is `subprocess.PIPE`. Raises: OSError."""
        pipe = subprocess.PIPE if self._emit else None
        words = [*interpreter_for(os.path.join(directory, command[0])), *command]
        child = subprocess.Popen(
            words, bufsize=0, env=environment, cwd=directory, stdin=stdin, stdout=pipe, stderr=pipe
        )
        self._children.append(child)
        for stream, source in ((STDOUT, child.stdout), (STDERR, child.stderr)):
            if source is not None:
                self._copiers.append(threading.Thread(target=self._copy, args=(rank, stream, source), daemon=True))
                self._copiers[-1].start()
        return child.stdin

    def signal(self, number: int) -> None:
        """Have `wait` pass a signal on. Safe in a signal handler, and in any thread."""
        self._signals.append(number)

    def wait(self, check: Callable[[int], None]) -> int:
        """The highest exit code, as a shell reports it. `check` regularly gets the highest so far."""
        while True:
            while self._signals:
                self._deliver(self._signals.pop(0))
            codes = [child.poll() for child in self._children]
            highest = max((128 - code if code < 0 else code for code in codes if code), default=0)
            check(highest)
            is_busy = self._stop is not None and self._stop.advance()
            if None not in codes and not is_busy:
                break
            time.sleep(POLL_SECONDS)
        self._has_ended = True
        for copier in self._copiers:
            copier.join()
        return highest

    def _deliver(self, number: int) -> None:
        running = [child.pid for child in self._children if child.returncode is None]
        if number != SIGKILL and number in stop_signals():
            self.is_stopping = True
            self._stop = Stop(number, running, self._stop)
            return
        for pid in running:
            if number == SIGKILL:
                kill_tree(pid)
            else:
                os.kill(pid, number)

    def _copy(self, rank: int, stream: int, source: IO[bytes]) -> None:
        """If the reader is gone, the pipe closes, and the task learns of that as in a pipeline."""
        assert self._emit is not None
        rest = b""
        chunks_left = LAST_CHUNKS
        with source, suppress(OSError):
            while chunks_left:
                has_ended = self._has_ended
                is_readable = is_ready(source.fileno(), STALL_SECONDS)
                data = os.read(source.fileno(), CHUNK_BYTES) if is_readable else b""
                if not data and (is_readable or has_ended):
                    break
                chunks_left -= has_ended
                rest += data
                end = max(rest.rfind(b"\n"), rest.rfind(b"\r")) + 1 if data and len(rest) < CHUNK_BYTES else len(rest)
                if end:
                    self._emit(rank, stream, rest[:end])
                    rest = rest[end:]
            if rest:
                self._emit(rank, stream, rest)


def write_all(descriptor: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def feed(inputs: Sequence[IO[bytes]], data: bytes) -> None:
    """Give each task the next part of its input; an empty part is the end."""
    for target in inputs:
        with suppress(OSError, ValueError):  # the task reads no more
            if data:
                write_all(target.fileno(), data)
            else:
                target.close()


def open_log(name: str, *, appends: bool) -> int:
    """Slurm needs the directory to exist, but git keeps no empty directory for the upload. Raises: OSError."""
    os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
    return os.open(name, os.O_WRONLY | os.O_CREAT | os.O_APPEND | (0 if appends else os.O_TRUNC), 0o666)
