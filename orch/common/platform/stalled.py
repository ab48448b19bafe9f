"""Resets the TCP connections that a partition has stalled, once their peer is reachable again.

TCP doubles the pause between retransmissions up to two minutes, so a connection stays silent for up to the partition's
length after the network is back. gRPC replaces a connection that was reset at once. Resetting the connections of
another process needs Linux 5.6.
"""

from __future__ import annotations

import ctypes
import errno
import ipaddress
import os
import socket
import struct
import sys
from collections.abc import Iterable, Set
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from orch.common.platform.pidfd import open_process

MIN_RETRANSMISSIONS: Final = 3
"""A connection with fewer tries again within a second."""
_ESTABLISHED: Final = "01"
_LISTENING: Final = "0A"
_NO_RETRANSMISSION: Final = " 00000000 "
"""No other column has this form. A server host has a row for each node, and splitting all rows takes long."""
_SYS_PIDFD_GETFD: Final = 438
_ABORT_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class Connection(NamedTuple):
    """A stalled connection, with its peer's address."""

    inode: int
    ip: str
    port: int
    is_outgoing: bool


def stalled_in(table: str) -> list[Connection]:
    """The stalled connections in the text of `/proc/net/tcp` or `/proc/net/tcp6`."""
    lines = table.splitlines()[1:]
    rows = [line.split() for line in lines if _NO_RETRANSMISSION not in line or f" {_LISTENING} " in line]
    listening = {_port(local) for _, local, _, state, *_ in rows if state == _LISTENING}
    return [
        Connection(int(inode), str(_address(remote)), _port(remote), is_outgoing=_port(local) not in listening)
        for _, local, remote, state, _, _, retransmissions, _, _, inode, *_ in rows
        if state == _ESTABLISHED and int(retransmissions, 16) >= MIN_RETRANSMISSIONS
    ]


def _port(field: str) -> int:
    return int(field.partition(":")[2], 16)


def _address(field: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """The kernel prints an address as 32-bit words in this machine's byte order."""
    digits = field.partition(":")[0]
    words = (int(digits[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(words))
    return address.ipv4_mapped or address if isinstance(address, ipaddress.IPv6Address) else address


def _stalled() -> list[Connection]:
    tables = (path for path in (Path("/proc/net/tcp"), Path("/proc/net/tcp6")) if path.exists())
    return [one for path in tables for one in stalled_in(path.read_text())]


def _descriptors(pid: int, inodes: Set[int]) -> dict[int, int]:
    """The inode for each descriptor that a process has of these sockets."""
    found = {}
    with suppress(FileNotFoundError, ProcessLookupError):
        for link in Path(f"/proc/{pid}/fd").iterdir() if inodes else ():
            with suppress(FileNotFoundError):
                target = str(link.readlink())
                if target.startswith("socket:[") and int(target[8:-1]) in inodes:
                    found[int(link.name)] = int(target[8:-1])
    return found


def stalled_targets(pid: int) -> dict[str, int]:
    """The IP addresses to which a process has opened a connection that is now stalled, each with one of the ports."""
    outgoing = {one.inode: one for one in _stalled() if one.is_outgoing}
    return {outgoing[inode].ip: outgoing[inode].port for inode in _descriptors(pid, outgoing.keys()).values()}


def reset_stalled(pids: Iterable[int], peers: Set[str]) -> int:
    """Reset the stalled connections of these processes to these IP addresses, and return their number.

    Raises: OSError if the kernel does not let this process use the sockets of its descendants.
    """
    wanted = {str(ipaddress.ip_address(peer)) for peer in peers}
    inodes = {one.inode for one in _stalled() if one.ip in wanted}
    return sum(_reset(pid, number, inodes) for pid in pids for number in _descriptors(pid, inodes))


def _copy_descriptor(pid: int, number: int) -> int:
    if sys.platform != "linux":
        raise NotImplementedError
    if pid == os.getpid():
        return os.dup(number)
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    process = open_process(pid)
    try:
        if (copy := int(syscall(_SYS_PIDFD_GETFD, process, number, 0))) < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return copy
    finally:
        os.close(process)


def _reset(pid: int, number: int, inodes: Set[int]) -> bool:
    try:
        copy = _copy_descriptor(pid, number)
    except OSError as error:
        if error.errno in (errno.EBADF, errno.ESRCH):  # the process has just closed the socket, or has exited
            return False
        raise
    if os.fstat(copy).st_ino not in inodes:  # the process has just reused the descriptor
        os.close(copy)
        return False
    with socket.socket(fileno=copy) as connection, suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT_ON_CLOSE)
        connection.shutdown(socket.SHUT_RDWR)
    return True
