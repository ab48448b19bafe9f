"""Resets the TCP connections that a partition has stalled, once their peer is reachable again.

TCP doubles the pause between retransmissions up to two minutes, so a connection stays silent for up to the partition's
length after the network is back. gRPC replaces a connection that was reset at once. Needs Linux 5.6.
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
from typing import Final

MIN_RETRANSMISSIONS: Final = 3
"""A connection with fewer tries again within a second."""
_ESTABLISHED: Final = "01"
_SYS_PIDFD_OPEN: Final = 434
_SYS_PIDFD_GETFD: Final = 438
_ABORT_ON_CLOSE: Final = struct.pack("ii", 1, 0)


def stalled_inodes(table: str, peers: Set[str]) -> set[int]:
    """The stalled connections to these IP addresses, in the text of `/proc/net/tcp` or `/proc/net/tcp6`."""
    wanted = {ipaddress.ip_address(peer) for peer in peers}
    found = set()
    for line in table.splitlines()[1:]:
        _, _, remote, state, _, _, retransmissions, _, _, inode, *_ = line.split()
        if state == _ESTABLISHED and int(retransmissions, 16) >= MIN_RETRANSMISSIONS and _address(remote) in wanted:
            found.add(int(inode))
    return found


def _address(field: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """The kernel prints an address as 32-bit words in this machine's byte order."""
    digits = field.partition(":")[0]
    words = (int(digits[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(words))
    return address.ipv4_mapped or address if isinstance(address, ipaddress.IPv6Address) else address


def reset_stalled(pids: Iterable[int], peers: Set[str]) -> int:
    """Reset the stalled connections of these processes to these IP addresses, and return their number.

    Raises: OSError if the kernel does not let this process use the sockets of its descendants.
    """
    tables = (path for path in (Path("/proc/net/tcp"), Path("/proc/net/tcp6")) if path.exists())
    inodes = {inode for path in tables for inode in stalled_inodes(path.read_text(), peers)}
    count = 0
    for pid in pids if inodes else ():
        with suppress(FileNotFoundError, ProcessLookupError):
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(FileNotFoundError):
                    target = str(link.readlink())
                    if target.startswith("socket:[") and int(target[8:-1]) in inodes:
                        count += _reset(pid, int(link.name), inodes)
    return count


def _reset(pid: int, number: int, inodes: Set[int]) -> bool:
    if sys.platform != "linux":
        raise NotImplementedError
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    if (process := syscall(_SYS_PIDFD_OPEN, pid, 0)) < 0:  # conda's Python lacks `os.pidfd_open`
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    try:
        copy = syscall(_SYS_PIDFD_GETFD, process, number, 0)
    finally:
        os.close(process)
    if copy < 0:
        if ctypes.get_errno() == errno.EBADF:  # the process has just closed the socket
            return False
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    if os.fstat(copy).st_ino not in inodes:  # the process has just reused the descriptor
        os.close(copy)
        return False
    with socket.socket(fileno=copy) as connection, suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT_ON_CLOSE)
        connection.shutdown(socket.SHUT_RDWR)
    return True
