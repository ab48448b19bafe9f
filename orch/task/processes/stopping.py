"""Takes a stop signal to the programs of a run, past the shells and launchers that started them.

The first process alone is too few: a shell passes nothing on. All processes are too many: a program needs its
DataLoader workers, and the `tee` behind it, until it has saved. So the signal goes down the process tree, and ends at
each process that handles it. Without `/proc`, only the first process gets the signal.

A node stops a run with SIGINT. Unless the run names its signal, each process that handles SIGTERM gets SIGTERM instead:
training frameworks save on SIGTERM, while a plain Python program can only save on `KeyboardInterrupt`.

A function's worker imports this module when the user's modules can shadow the standard library. So the module imports
only what such a worker has loaded already.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable
from contextlib import suppress

from ..environment import AUTO_SIGNAL, KILL_SIGNAL

SIGQUIT = 3
SIGKILL = 9
SIGVTALRM = 26
"""No script traps this signal, but bash catches all fatal signals as soon as a script has a trap for EXIT."""
JOINED = ".orch-commands"
"""In the secrets directory: an empty file for each process of `join_stops`, named by its ID and its start time."""
SHELLS = frozenset({"sh", "ash", "bash", "busybox", "csh", "dash", "fish", "ksh", "tcsh", "zsh"})
LAUNCHERS = frozenset({
    "accelerate", "conda", "make", "mamba", "micromamba", "pixi", "timeout", "torch.distributed.launch",
    "torch.distributed.run", "torchrun", "uv", "uvx",
})  # fmt: skip
"""These would signal only a shell, or a whole process group, or would not wait. They get the signal last."""


class Process:
    """What `/proc` says about a process. Raises: OSError or IndexError if the process has ended."""

    def __init__(self, pid: int) -> None:
        fields = _stat(pid)
        self.pid = pid
        self.parent = int(fields[1])
        self.started = fields[19]
        self.words = _read(pid, "cmdline").split("\0")
        self.ignored = int(fields[30])
        """A bit for each signal."""
        self.caught = int(fields[31])
        self.pipes_in = _pipes(pid, 0)
        """The pipes among its standard streams."""
        self.pipes_out = _pipes(pid, 1, 2)

    @property
    def name(self) -> str:
        """Of an interpreter, the name of its script or module."""
        names = [word.rpartition("/")[2] for word in self.words if not word.startswith("-")] or [""]
        return names[1] if names[0].startswith("python") and len(names) > 1 else names[0]

    def catches(self, number: int) -> bool:
        return bool(self.caught >> (number - 1) & 1)

    def ignores(self, number: int) -> bool:
        return bool(self.ignored >> (number - 1) & 1)

    @property
    def is_call_worker(self) -> bool:
        """Whether this is orch's own worker, which chooses the signal for its calls, and no fork of that worker."""
        with suppress(OSError, IndexError):
            return self.name == "entry.py" and "calls" in self.words and Process(self.parent).words != self.words
        return False

    def waits_for_child(self) -> bool:
        """Whether the main thread is blocked until a child exits, as in `subprocess.run` or `os.system`."""
        with suppress(OSError):
            return _read(self.pid, "wchan") == "do_wait"
        return False

    def is_alive(self) -> bool:
        with suppress(OSError, IndexError):
            fields = _stat(self.pid)
            return fields[0] not in "ZX" and fields[19] == self.started
        return False


def stop_signals() -> set[int]:
    """The signals that ask this task to stop."""
    name = "SIG" + os.environ.get(KILL_SIGNAL, "").upper().removeprefix("SIG")
    return {signal.SIGINT, signal.SIGTERM, getattr(signal, name, signal.SIGTERM)}


def _read(pid: int, name: str) -> str:
    with open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read().decode(errors="replace")


def _stat(pid: int) -> list[str]:
    return _read(pid, "stat").rpartition(")")[2].split()


def _open_files(pid: int, descriptors: Iterable[int | str]) -> set[str]:
    targets = set()
    for descriptor in descriptors:
        with suppress(OSError):
            targets.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))  # noqa: PTH115
    return targets


def _pipes(pid: int, *descriptors: int) -> set[str]:
    return {target for target in _open_files(pid, descriptors) if target.startswith("pipe:")}


def _children_by_parent() -> dict[int, list[int]]:
    children: dict[int, list[int]] = {}
    with suppress(OSError):
        for name in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            with suppress(OSError, IndexError):
                children.setdefault(int(_stat(int(name))[1]), []).append(int(name))
    return children


def _trees(roots: Iterable[int]) -> dict[int, Process]:
    """These processes and their descendants."""
    children = _children_by_parent()
    processes = {}
    waiting = list(roots)
    while waiting:
        pid = waiting.pop()
        with suppress(OSError, IndexError):
            processes[pid] = Process(pid)
        waiting += children.pop(pid, ())
    return processes


def descendants(pid: int) -> list[int]:
    """Parents come before their children."""
    return [member for member in _trees([pid]) if member != pid]


def join_stops() -> None:
    """Let a stop of the task reach this process, which is no descendant of the task's first process."""
    directory = f"{os.environ['NOMAD_SECRETS_DIR']}/{JOINED}"
    with suppress(OSError):  # the system has no /proc
        os.makedirs(directory, exist_ok=True)  # noqa: PTH103
        _joined()
        os.close(os.open(f"{directory}/{os.getpid()}.{Process(os.getpid()).started}", os.O_WRONLY | os.O_CREAT, 0o600))


def _joined() -> list[Process]:
    """The processes of `join_stops` that still run. The files of the others are deleted."""
    directory = f"{os.environ.get('NOMAD_SECRETS_DIR')}/{JOINED}"
    running = []
    with suppress(OSError):
        for name in os.listdir(directory):  # noqa: PTH208
            pid, _, started = name.partition(".")
            with suppress(OSError, IndexError, ValueError):
                if (process := Process(int(pid))).started == started:
                    running.append(process)
                    continue
            with suppress(OSError):
                os.unlink(f"{directory}/{name}")  # noqa: PTH108
    return running


def session_commands() -> list[int]:
    """The commands of `orch run -in`, and those that are typed into a shell, which no stop signal would end itself."""
    commands = []
    for process in _joined():
        is_interactive = process.name in SHELLS and not any(process.words[1:])
        commands += _children_by_parent().get(process.pid, []) if is_interactive else [process.pid]
    return commands


def kill_tree(pid: int) -> None:
    """Kill a process and its descendants. Parents come first, or a shell could start its next command."""
    for member in _trees([pid]) or [pid]:
        with suppress(OSError):
            os.kill(member, SIGKILL)


class Stop:
    """One stop on its way. Call `advance` regularly, and let the task end only when it returns False."""

    def __init__(self, number: int, roots: Iterable[int], earlier: Stop | None = None) -> None:
        self._number = number
        self._chooses = number == signal.SIGINT and os.environ.get(KILL_SIGNAL) == AUTO_SIGNAL
        self._paused: set[int] = earlier._paused if earlier else set()
        pids = {*roots, *(process.pid for process in (earlier._awaited if earlier else ()) if process.is_alive())}
        self._processes = _trees(pids)
        self._written = {pipe for process in self._processes.values() for pipe in process.pipes_out}
        self._reached: set[int] = set()
        self._awaited: list[Process] = []
        self._launchers: list[tuple[Process, int, list[Process]]] = []
        """Each with its signal, and with the processes that must end before the launcher gets that signal."""
        for pid in pids:
            if pid not in self._processes:
                self._send(pid, number)
            elif self._processes[pid].parent not in self._processes:
                self._reach(self._processes[pid])

    def advance(self) -> bool:
        """Signal the processes whose turn has come. Returns whether a process is still stopping."""
        for launcher, number, programs in tuple(self._launchers):
            if not any(program.is_alive() for program in programs):
                self._launchers.remove((launcher, number, programs))
                if launcher.is_alive():
                    self._send(launcher.pid, number)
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
            listed = _read(shell.pid, f"task/{shell.pid}/children").split()
            for pid in set(map(int, listed)) - self._processes.keys():
                with suppress(OSError, IndexError):
                    self._processes[pid] = Process(pid)
                    self._written |= self._processes[pid].pipes_out

    def _signal_for(self, process: Process) -> int:
        if not self._chooses or process.is_call_worker:
            return self._number
        if process.catches(signal.SIGTERM):
            return signal.SIGTERM
        if process.name in SHELLS:
            # After SIGINT, bash continues its script unless the command has died of SIGINT too.
            commands = [child for child in self._children(process) if not _is_in_background(child)]
            if any(map(self._leads_to_sigterm, commands)):
                return signal.SIGTERM
        return self._number

    def _leads_to_sigterm(self, process: Process) -> bool:
        return self._signal_for(process) == signal.SIGTERM or self._is_wrapper(process)

    def _is_wrapper(self, process: Process) -> bool:
        """Whether the process only waits for a program that handles SIGTERM, and would kill that program on SIGINT."""
        if not self._chooses or process.name in SHELLS or process.catches(signal.SIGTERM):
            return False
        is_waiting = process.name in LAUNCHERS or process.waits_for_child()
        return is_waiting and any(map(self._leads_to_sigterm, self._children(process)))

    def _is_filter(self, process: Process) -> bool:
        """Whether the process reads the output of another process, and ends with that input."""
        is_reader = bool(process.pipes_in & self._written)
        return is_reader and (process.name in SHELLS or not process.catches(self._signal_for(process)))

    def _reach(self, process: Process, *, is_launched: bool = False) -> None:
        """`is_launched`: a launcher above would take the death of a shell for the end of the program."""
        self._reached.add(process.pid)
        is_shell = process.name in SHELLS
        if is_shell:
            self._add_new_children(process)
        children = self._children(process)
        number = self._signal_for(process)
        catches = process.catches(number)
        is_filter = self._is_filter(process)
        launches = process.name in LAUNCHERS or (is_shell and is_launched) or self._is_wrapper(process)
        is_launcher = bool(children) and launches
        commands = [child for child in children if is_shell and not _is_in_background(child)]
        # At SIGTERM, bash runs a trap for EXIT at once, and the trap may delete what the command is saving.
        has_exit_trap = self._chooses and bool(commands) and process.catches(SIGVTALRM)
        if not (is_launcher or is_filter):
            # Before its children, or a shell could start its next command.
            if has_exit_trap:
                self._pause(process, number, [command for command in commands if not self._is_filter(command)])
            else:
                self._send(process.pid, number)
        first = len(self._awaited)
        for child in children:
            if is_launcher or not catches or child in commands:
                self._reach(child, is_launched=is_launcher)
        programs = self._awaited[first:]
        if is_launcher and not is_filter:
            self._launchers.append((process, number, programs))
        if programs or not process.ignores(number):
            self._awaited.append(process)

    def _pause(self, shell: Process, number: int, commands: list[Process]) -> None:
        """Hold a shell still until its commands have ended. The shell then gets the signal."""
        if sys.platform == "linux":
            with suppress(OSError):
                os.kill(shell.pid, signal.SIGSTOP)
        self._paused.add(shell.pid)
        self._launchers.append((shell, number, commands))

    def _send(self, pid: int, number: int) -> None:
        with suppress(OSError):
            os.kill(pid, number)
            if sys.platform == "linux" and pid in self._paused:
                os.kill(pid, signal.SIGCONT)


def _is_in_background(child: Process) -> bool:
    """A script's `&` makes a command ignore SIGQUIT. A `trap` usually passes the signal to such a command."""
    is_waiting_bash = child.name in SHELLS and not child.ignores(signal.SIGINT)  # bash always ignores SIGQUIT
    return child.ignores(SIGQUIT) and not is_waiting_bash
