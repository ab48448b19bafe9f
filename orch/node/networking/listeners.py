"""Whether the TCP listeners on a port of the host's network belong to given tasks."""

from __future__ import annotations

import os
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import psutil

from orch.common.platform import LINUX
from orch.node.processes.task_processes import TaskProcesses

LISTEN: Final = 10
TABLES: Final = {"tcp": socket.AF_INET, "tcp6": socket.AF_INET6}
NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY: Final = 20
DUMP_REQUEST: Final = 0x301
NLMSG_ERROR: Final = 2
NLMSG_DONE: Final = 3
HEADER: Final = struct.Struct("=IHH8x")
"""`nlmsghdr`: the length, the type and the flags."""
REQUEST: Final = struct.Struct("=BB2xI2s46x")
"""`inet_diag_req_v2`: the family, the protocol, the states and the local port."""
RESPONSE: Final = struct.Struct("=4x2s2x16s40xII")
"""`inet_diag_msg`: the local port, the local address, the user and the inode."""


class _Listener(NamedTuple):
    address: str
    uid: int
    link: str
    """The target of a descriptor of this socket in /proc."""


def owns_listener(tasks: Sequence[TaskProcesses], address: str, port: int) -> bool:
    """Whether a connection to the address reaches a socket of these tasks, and cannot reach any other socket."""
    if not LINUX:  # tasks are not isolated there, and other users' sockets cannot be listed
        return any(_listens(pid, address, port) for task in tasks for pid in task.tree())
    listeners = _listeners(port)
    by_precedence = ({listener for listener in listeners if listener.address == bound} for bound in _covering(address))
    unowned = next(filter(None, by_precedence), None)
    if unowned is None:
        return False
    for pid in _members(tasks):
        unowned -= _held_by(pid, unowned)
        if not unowned:
            return True
    return False


def _covering(address: str) -> tuple[str, ...]:
    """The bound addresses that accept a connection to `address`, in the kernel's order of precedence."""
    return (address, "::") if ":" in address else (address, "0.0.0.0", "::")


def _members(tasks: Sequence[TaskProcesses]) -> Iterator[int]:
    """The process trees come first: they usually have the listener, which saves a scan of the host."""
    for task in tasks:
        yield from task.tree()
    yield from (pid for pid in psutil.pids() if any(task.has(pid) for task in tasks))


def _listeners(port: int) -> list[_Listener]:
    try:
        return [listener for family in TABLES.values() for listener in _ask_kernel(family, port)]
    except OSError:  # a kernel or a sandbox without `sock_diag`
        return list(_read_tables(port))


def _listener(family: int, packed: bytes, uid: int, inode: int) -> _Listener:
    return _Listener(socket.inet_ntop(family, packed).removeprefix("::ffff:"), uid, f"socket:[{inode}]")


def _ask_kernel(family: int, port: int) -> Iterator[_Listener]:
    """`sock_diag` visits only listening sockets, while /proc/net/tcp walks the table of all connections."""
    if sys.platform != "linux":
        raise NotImplementedError
    request = REQUEST.pack(family, socket.IPPROTO_TCP, 1 << LISTEN, port.to_bytes(2))
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, DUMP_REQUEST) + request)
        for message in _dump(kernel):
            local_port, address, uid, inode = RESPONSE.unpack_from(message)
            if int.from_bytes(local_port) == port:
                yield _listener(family, address[:4] if family == socket.AF_INET else address, uid, inode)


def _dump(kernel: socket.socket) -> Iterator[bytes]:
    """The messages of a netlink response. Raises: OSError."""
    while True:
        rest = kernel.recv(1 << 16)
        while rest:
            length, kind, _ = HEADER.unpack_from(rest)
            message, rest = rest[HEADER.size : length], rest[(length + 3) & ~3 :]
            if kind in (NLMSG_ERROR, NLMSG_DONE):
                if code := -int.from_bytes(message[:4], sys.byteorder, signed=True):
                    raise OSError(code, os.strerror(code))
                return
            yield message


def _read_tables(port: int) -> Iterator[_Listener]:
    for table, family in TABLES.items():
        with suppress(FileNotFoundError), Path("/proc/net", table).open() as lines:  # IPv6 may be disabled
            for fields in (line.split() for line in lines if f":{port:04X} " in line):
                words, _, local_port = fields[1].partition(":")
                if int(fields[3], 16) == LISTEN and int(local_port, 16) == port:
                    packed = b"".join(struct.pack("=I", int(words[at : at + 8], 16)) for at in range(0, len(words), 8))
                    yield _listener(family, packed, int(fields[7]), int(fields[9]))


def _held_by(pid: int, listeners: set[_Listener]) -> set[_Listener]:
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
    return any((covering, port) in bound for covering in _covering(address))
