"""Whether the TCP listeners on a port of the host's network belong to given tasks."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from orch.common.platform import LINUX
from orch.common.platform.tcp_listeners import Listener, covering, listeners_on
from orch.node.processes.task_processes import TaskProcesses


def owns_listener(tasks: Sequence[TaskProcesses], address: str, port: int, *, into: set[Listener]) -> bool:
    """Whether a connection to the address reaches a socket of these tasks, and cannot reach any other socket.

    `into` collects the tasks' sockets, so that a second check does not search the processes for them again.
    """
    if not LINUX:  # tasks are not isolated there, and other users' sockets cannot be listed
        return any(_listens(pid, address, port) for task in tasks for pid in task.tree())
    listeners = listeners_on(port)
    by_precedence = ({listener for listener in listeners if listener.address == bound} for bound in covering(address))
    unowned = next(filter(None, by_precedence), None)
    if unowned is None:
        return False
    members = _members(tasks)
    while unowned := unowned - into:
        if (pid := next(members, None)) is None:
            return False
        into |= _held_by(pid, unowned)
    return True


def _members(tasks: Sequence[TaskProcesses]) -> Iterator[int]:
    """The process trees come first: they usually have the listener, which saves a scan of the host."""
    for task in tasks:
        yield from task.tree()
    yield from (pid for pid in psutil.pids() if any(task.has(pid) for task in tasks))


def _held_by(pid: int, listeners: set[Listener]) -> set[Listener]:
    links = set()
    try:
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                links.add(str(descriptor.readlink()))
    except PermissionError:  # an agent without CAP_SYS_PTRACE can only compare the users
        if sys.platform != "win32":
            with suppress(psutil.Error):
                uid = psutil.Process(pid).uids().effective
                return {listener for listener in listeners if listener.uid == uid}
    except OSError:  # the process has exited
        pass
    return {listener for listener in listeners if listener.link in links}


def _listens(pid: int, address: str, port: int) -> bool:
    try:
        sockets = psutil.Process(pid).net_connections("tcp")
    except psutil.Error:
        return False
    bound = {tuple(entry.laddr) for entry in sockets if entry.status == psutil.CONN_LISTEN}
    return any((one, port) in bound for one in covering(address))
