"""Takes a stop signal to the programs of a run, past the shells and launchers that started them.

The first process alone is too few: a shell passes nothing on. All processes are too many: a program needs its
DataLoader workers, and the `tee` behind it, until it has saved. So the signal goes down the process tree, and ends at
each process that handles it. Without `/proc`, only the first process gets the signal.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

KILL_SIGNAL = "ORCH_KILL_SIGNAL"
"""The variable with the run's `kill_signal`, if the run sets a signal."""
SIGQUIT = 3
SIGKILL = 9
SHELLS = frozenset({"sh", "ash", "bash", "busybox", "csh", "dash", "fish", "ksh", "tcsh", "zsh"})
LAUNCHERS = frozenset({
    "accelerate", "conda", "make", "mamba", "micromamba", "pixi", "timeout", "torch.distributed.launch",
    "torch.distributed.run", "torchrun", "uv", "uvx",
})  # fmt: skip
"""These would signal only a shell, or a whole process group, or would not wait. They get the signal last."""


class Process(NamedTuple):
    """`caught` and `ignored` have a bit for each signal. `pipes_in` and `pipes_out` name its standard streams."""

    pid: int
    parent: int
    started: str
    words: list[str]
    caught: int
    ignored: int
    pipes_in: set[str]
    pipes_out: set[str]

    @property
    def name(self) -> str:
        """Of an interpreter, the name of its script or module."""
        names = [Path(word).name for word in self.words if not word.startswith("-")] or [""]
        return names[1] if names[0].startswith("python") and len(names) > 1 else names[0]

    def catches(self, number: int) -> bool:
        return bool(self.caught >> (number - 1) & 1)

    def ignores(self, number: int) -> bool:
        return bool(self.ignored >> (number - 1) & 1)

    def is_alive(self) -> bool:
        with suppress(OSError, IndexError):
            fields = _stat(self.pid)
            return fields[0] not in "ZX" and fields[19] == self.started
        return False


def stop_signals() -> set[int]:
    """The signals that ask this task to stop."""
    name = "SIG" + os.environ.get(KILL_SIGNAL, "").upper().removeprefix("SIG")
    return {signal.SIGINT, signal.SIGTERM, getattr(signal, name, signal.SIGTERM)}


def _stat(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()


def _pipes(pid: int, *descriptors: int) -> set[str]:
    targets = set()
    for descriptor in descriptors:
        with suppress(OSError):
            targets.add(str(Path(f"/proc/{pid}/fd/{descriptor}").readlink()))
    return {target for target in targets if target.startswith("pipe:")}


def _describe(pid: int) -> Process:
    fields = _stat(pid)
    words = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
    return Process(
        pid, int(fields[1]), fields[19], words, int(fields[31]), int(fields[30]), _pipes(pid, 0), _pipes(pid, 1, 2)
    )


def _trees(roots: Iterable[int]) -> dict[int, Process]:
    """These processes and their descendants."""
    children: dict[int, list[int]] = {}
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, IndexError):
            children.setdefault(int(_stat(int(path.name))[1]), []).append(int(path.name))
    processes = {}
    waiting = list(roots)
    while waiting:
        pid = waiting.pop()
        with suppress(OSError, IndexError):
            processes[pid] = _describe(pid)
        waiting += children.pop(pid, ())
    return processes


def descendants(pid: int) -> list[int]:
    """Parents come before their children."""
    return [member for member in _trees([pid]) if member != pid]


def kill_tree(pid: int) -> None:
    """Kill a process and its descendants. Parents come first, or a shell could start its next command."""
    for member in _trees([pid]) or [pid]:
        with suppress(OSError):
            os.kill(member, SIGKILL)


class Stop:
    """One stop signal on its way. Call `advance` regularly, and let the task end only when it returns False."""

    def __init__(self, number: int, roots: Iterable[int], earlier: Stop | None = None) -> None:
        self._number = number
        pids = {*roots, *(process.pid for process in (earlier._awaited if earlier else ()) if process.is_alive())}
        self._processes = _trees(pids)
        self._written = {pipe for process in self._processes.values() for pipe in process.pipes_out}
        self._reached: set[int] = set()
        self._awaited: list[Process] = []
        self._launchers: list[tuple[Process, list[Process]]] = []
        """Each with the processes that must end before the launcher gets the signal."""
        for pid in pids:
            if pid not in self._processes:
                self._send(pid)
            elif self._processes[pid].parent not in self._processes:
                self._reach(self._processes[pid])

    def advance(self) -> bool:
        """Signal the processes whose turn has come. Returns whether a process is still stopping."""
        for launcher, programs in tuple(self._launchers):
            if not any(program.is_alive() for program in programs):
                self._launchers.remove((launcher, programs))
                if launcher.is_alive():
                    self._send(launcher.pid)
        is_stopping = False
        for process in self._awaited:  # grows meanwhile
            if process.is_alive():
                is_stopping = True
                continue
            for orphan in self._children(process):
                if orphan.pid not in self._reached and orphan.is_alive():
                    self._reach(orphan)
        return is_stopping

    def _children(self, parent: Process) -> list[Process]:
        """Without the workers of `multiprocessing`, which their parent ends."""
        children = [process for process in self._processes.values() if process.parent == parent.pid]
        if parent.name in SHELLS:
            return children
        return [
            child
            for child in children
            if child.words != parent.words and not any(word.startswith("from multiprocessing.") for word in child.words)
        ]

    def _add_new_children(self, shell: Process) -> None:
        """A shell may have started its next command during the scan of all processes, and would wait for its end."""
        with suppress(OSError):
            listed = Path(f"/proc/{shell.pid}/task/{shell.pid}/children").read_text().split()
            for pid in set(map(int, listed)) - self._processes.keys():
                with suppress(OSError, IndexError):
                    self._processes[pid] = _describe(pid)
                    self._written |= self._processes[pid].pipes_out

    def _reach(self, process: Process, *, is_launched: bool = False) -> None:
        """`is_launched`: a launcher above would take the death of a shell for the end of the program."""
        self._reached.add(process.pid)
        is_shell = process.name in SHELLS
        if is_shell:
            self._add_new_children(process)
        children = self._children(process)
        is_launcher = bool(children) and (process.name in LAUNCHERS or (is_shell and is_launched))
        catches = process.catches(self._number)
        is_filter = bool(process.pipes_in & self._written) and (is_shell or not catches)
        if not (is_launcher or is_filter):  # a filter ends with its input
            self._send(process.pid)  # before its children, or a shell could start its next command
        first = len(self._awaited)
        for child in children:
            if is_launcher or not catches or (is_shell and not _is_in_background(child)):
                self._reach(child, is_launched=is_launcher)
        programs = self._awaited[first:]
        if is_launcher and not is_filter:
            self._launchers.append((process, programs))
        if programs or not process.ignores(self._number):
            self._awaited.append(process)

    def _send(self, pid: int) -> None:
        with suppress(OSError):
            os.kill(pid, self._number)


def _is_in_background(child: Process) -> bool:
    """A script's `&` makes a command ignore SIGQUIT. A `trap` usually passes the signal to such a command."""
    is_waiting_bash = child.name in SHELLS and not child.ignores(signal.SIGINT)  # bash always ignores SIGQUIT
    return child.ignores(SIGQUIT) and not is_waiting_bash
