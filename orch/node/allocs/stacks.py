"""Reads the Python stacks of a task's processes with py-spy.

py-spy runs on the host, so a task needs nothing installed, and runs with `--nonblocking`: it then never pauses the
program, and also reads a process that is stopped.
"""

from __future__ import annotations

import mmap
import os
import re
import shutil
import subprocess
import sysconfig
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import PurePath
from typing import Final

import msgspec
import psutil

from orch.common.limits.deadlines import PathHangs, within_deadline
from orch.model.errors import DriverError, Forbidden, NotFound
from orch.model.options.drivers import NO_REMOTE_EXEC
from orch.model.runs.stacks import MAIN_THREAD, AllocStacks, ThreadStack
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.processes.task_processes import TaskProcesses

SECONDS: Final = 20.0
"""The time for one allocation, which is less than a server waits for a node."""
TRIES: Final = 3
"""A read fails if the program changes its stack meanwhile."""
MAX_THREADS: Final = 512
MAX_FRAMES: Final = 64
MAX_TEXT: Final = 200
NOT_INSTALLED: Final = "py-spy is not installed on the node: run `pip install py-spy` in the environment of its orch"
NOT_PERMITTED: Final = (
    "the node agent may not read the memory of the task's processes: it needs root or CAP_SYS_PTRACE, and "
    "kernel.yama.ptrace_scope below 3"
)
TOO_SLOW: Final = f"py-spy has not read all processes within {SECONDS:g} s"
_PYTHON: Final = re.compile(r"(?:^|[/\\])(?:lib)?python[^/\\]*$", re.IGNORECASE)


class _Frame(msgspec.Struct):
    name: str
    filename: str
    line: int
    short_filename: str | None = None


class _Thread(msgspec.Struct):
    frames: list[_Frame]
    thread_name: str | None = None


class _Unreadable(Exception):
    """Says why a process has no stacks."""


def read_stacks(runner: AllocRunner, task: str = "") -> AllocStacks:
    """The stacks of one running task, or of all. Raises: NotFound, Forbidden."""
    if task and task not in runner.tasks:
        raise NotFound(f'the allocation has no task "{task}"')
    if NO_REMOTE_EXEC.of(runner.context.shared.config.options):
        raise Forbidden("the node option disable_remote_exec forbids reading the stacks of this node's tasks")
    names = [name for name in runner.running_tasks() if task in ("", name)]
    threads: list[ThreadStack] = []
    problems = [] if names else ["no task is running"]
    deadline = time.monotonic() + SECONDS
    for name in names:
        for found in _of_task(runner, name, deadline):
            if isinstance(found, str):
                problems.append(runner.context.redactor.text(found))
            else:
                threads.append(found)
    if len(threads) > MAX_THREADS:
        problems.append(f"only the first {MAX_THREADS} threads are shown")
    return AllocStacks(threads=tuple(threads[:MAX_THREADS]), problems=tuple(dict.fromkeys(problems)))


def _of_task(runner: AllocRunner, task: str, deadline: float) -> Iterator[ThreadStack | str]:
    """The task's threads, and the problems."""
    try:
        pids = TaskProcesses.of(*runner.running(task)).tree()
    except DriverError as error:
        yield str(error)
        return
    if not pids:
        yield f'the driver of task "{task}" names no process on the host'
        return
    has_python = False
    for pid in dict.fromkeys(pids):
        if time.monotonic() >= deadline:
            yield TOO_SLOW
            return
        with suppress(psutil.NoSuchProcess):
            process = psutil.Process(pid)
            try:
                is_python, is_stopped, name = _read(pid, partial(_inspect, process))
                if not is_python:
                    yield from [f"process {name} is stopped, and is not Python"] if is_stopped else []
                    continue
                has_python = True
                for thread in _read(pid, partial(_dump, pid, deadline), max(deadline - time.monotonic(), 0) + 1):
                    yield _thread_stack(task, pid, thread, is_stopped=is_stopped)
            except _Unreadable as problem:
                has_python = True
                if process.is_running():
                    yield str(problem)
    if not has_python:
        yield f'task "{task}" has no Python process, and py-spy reads only Python'


def _read[T](pid: int, work: Callable[[], T], seconds: float = 0.0) -> T:
    """A process that is stuck in the kernel can block its readers, and a stall's restart waits for the stacks.

    Raises: _Unreadable, psutil.NoSuchProcess.
    """
    path = f"/proc/{pid}/mem" if seconds else f"/proc/{pid}"  # a short deadline must not apply to another caller's dump
    try:
        return within_deadline(path, work, seconds=seconds)
    except PathHangs:
        raise _Unreadable(f"host PID {pid} does not respond, and may be stuck in a driver or on a mount") from None
    except psutil.AccessDenied:
        raise _Unreadable(NOT_PERMITTED) from None
    except OSError as error:
        raise _Unreadable(f"cannot read host PID {pid}: {error.strerror}") from None


def _inspect(process: psutil.Process) -> tuple[bool, bool, str]:
    """Whether the process is Python, whether it is stopped, and its name."""
    is_stopped = process.status() in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP)
    return _is_python(process), is_stopped, _text(process.name())


def _is_python(process: psutil.Process) -> bool:
    """Whether the process is an interpreter, or embeds an interpreter."""
    if _PYTHON.search(process.exe().removesuffix(" (deleted)")):
        return True
    return hasattr(process, "memory_maps") and any(_PYTHON.search(one.path) for one in process.memory_maps())


def _dump(pid: int, deadline: float) -> list[_Thread]:
    """Raises: _Unreadable."""
    program = shutil.which("py-spy", path=sysconfig.get_path("scripts")) or shutil.which("py-spy")
    if program is None:
        raise _Unreadable(NOT_INSTALLED)
    command = [program, "dump", "--nonblocking", "--json", "--pid", str(pid)]
    for _ in range(TRIES):
        try:
            threads, said = _run(command, deadline - time.monotonic())
        except subprocess.TimeoutExpired:
            raise _Unreadable(TOO_SLOW) from None
        except OSError as error:
            raise _Unreadable(f"cannot run {program}: {error}") from None
        if threads is not None:
            return _with_main(threads)
    if re.search("permission denied|not permitted|requires root", said, re.IGNORECASE):
        raise _Unreadable(NOT_PERMITTED)
    raise _Unreadable("py-spy cannot read a Python process: " + _text(said.partition("\n")[0].removeprefix("Error: ")))


def _run(command: list[str], seconds: float) -> tuple[list[_Thread] | None, str]:
    """py-spy's threads, or None if its output is no dump, and its stderr. Raises: OSError, TimeoutExpired.

    The output has every frame of every thread, which can be hundreds of MiB. So the output stays in a file.
    """
    with tempfile.TemporaryFile() as output:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.PIPE, timeout=seconds, check=False
        )
        said = done.stderr.decode(errors="replace").strip()
        if not os.fstat(output.fileno()).st_size:
            return None, said
        with mmap.mmap(output.fileno(), 0, access=mmap.ACCESS_READ) as dump:
            return _shortened_threads(dump), said


def _shortened_threads(dump: mmap.mmap) -> list[_Thread] | None:
    """Decodes one thread at a time. A frame beyond `MAX_FRAMES` stays, to show that frames are left out."""
    threads = []
    try:
        for text in msgspec.json.decode(dump, type=list[msgspec.Raw]):
            thread = msgspec.json.decode(text, type=_Thread)
            threads.append(_Thread(thread.frames[: MAX_FRAMES + 1], thread.thread_name))
    except msgspec.MsgspecError:
        return None
    return threads


def _with_main(threads: list[_Thread]) -> list[_Thread]:
    """The threads that have frames. Without `threading` no thread has a name, and py-spy lists the oldest last."""
    if threads and not any(one.thread_name for one in threads):
        threads = [*threads[:-1], _Thread(threads[-1].frames, MAIN_THREAD)]
    return [one for one in threads if one.frames]


def _thread_stack(task: str, pid: int, thread: _Thread, *, is_stopped: bool) -> ThreadStack:
    """Paths are short, because a full path may contain the allocation's ID, which differs between ranks."""
    frames = [
        _text(f"{one.name} ({one.short_filename or PurePath(one.filename).name}:{one.line})")
        for one in thread.frames[:MAX_FRAMES]
    ]
    frames += ["..."] if len(thread.frames) > MAX_FRAMES else []
    name = thread.thread_name or "without a name"
    return ThreadStack(task=task, pid=pid, thread=_text(name), frames=tuple(reversed(frames)), is_stopped=is_stopped)


def _text(text: str) -> str:
    """A name from the task's memory, which may have any length and terminal escapes."""
    return "".join(char if char.isprintable() else "?" for char in text[:MAX_TEXT])
