"""The processes that belong to a supervisor's task, also those whose parent has exited."""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
from typing import Final, Protocol, final

from orch.common.platform import LINUX, processes

assert sys.platform != "win32"

if not LINUX:
    import psutil

PR_SET_CHILD_SUBREAPER: Final = 36


class Family(Protocol):
    """Every process that this supervisor started, directly or not."""

    poll_interval: float
    """Seconds between the calls of `has_members` that keep track of the processes; 0 if none are needed."""

    def has_members(self) -> bool:
        """Whether any process is left."""

    def kill(self) -> None:
        """Kill all processes."""


def own_family() -> Family:
    """Start tracking. The caller is a session leader, and has not started the task yet."""
    if sys.platform == "linux" and LINUX:
        return Subreaper()
    return Sessions()


if sys.platform == "linux":
    LIBC: Final = ctypes.CDLL(None)

    @final
    class Subreaper:
        """The kernel makes every orphaned descendant a child of this process, so none escapes."""

        poll_interval = 0.0

        def __init__(self) -> None:
            LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)

        def has_members(self) -> bool:
            try:
                os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            except ChildProcessError:
                return False
            return True

        def kill(self) -> None:
            if self.has_members():  # checking for children is cheap, but listing them is not
                processes.kill(processes.descendants(os.getpid()))


@final
class Sessions:
    """The process groups of this process's session, and of each session that a member starts.

    A new session is recognized by its leader's parent. So a process escapes if it starts a session and loses its
    parent before a poll has seen it.
    """

    poll_interval = 1.0

    def __init__(self) -> None:
        self._own = os.getpid()
        self._known: dict[int, int] = {}
        """The start time of each member, and of the last known leader of each session that has members."""
        self._foreign: set[int] = set()
        """The sessions that were examined and are not the task's."""

    def has_members(self) -> bool:
        return bool(self._members())

    def kill(self) -> None:
        """Stopped processes neither fork nor exit, so their children are found before anything is killed."""
        stopped: set[int] = set()
        while new := self._members() - stopped:
            processes.kill(new, signal.SIGSTOP)
            stopped |= new
        processes.kill(stopped)

    def _members(self) -> set[int]:
        sessions: dict[int, set[int]] = {}
        for pid in psutil.pids():
            with contextlib.suppress(OSError):
                sessions.setdefault(os.getsid(pid or self._own), set()).add(pid or self._own)
        self._foreign &= sessions.keys()
        ours = {self._own} | {one for one in sessions if self._is_known(one)}
        parents = {one: _session_of_parent(one) for one in sessions.keys() - ours - self._foreign}
        while found := {one for one, parent in parents.items() if parent in ours} - ours:
            ours |= found
        self._foreign |= parents.keys() - ours
        starts = {pid: processes.start_time(pid) for one in ours for pid in sessions.get(one, ()) if pid != self._own}
        alive = {pid: start for pid, start in starts.items() if start}
        self._known = {one: self._known.get(one, 0) for one in ours} | alive
        return set(alive)

    def _is_known(self, leader: int) -> bool:
        """A session outlives its leader, whose pid is not reused until the session is empty."""
        return leader in self._known and processes.start_time(leader) in (0, self._known[leader])


def _session_of_parent(pid: int) -> int:
    """-1 if the process or its parent has exited."""
    try:
        parent = psutil.Process(pid).ppid()
        return os.getsid(parent) if parent else -1
    except psutil.Error, OSError:
        return -1
