"""The TCP sockets that listen on a port of a Linux host, with their accounts."""

from __future__ import annotations

import os
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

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


class Listener(NamedTuple):
    address: str
    uid: int
    link: str
    """The target of a descriptor of this socket in /proc."""


def covering(address: str) -> tuple[str, ...]:
    """The bound addresses that accept a connection to `address`, in the kernel's order of precedence."""
    return (address, "::") if ":" in address else (address, "0.0.0.0", "::")


def listeners_on(port: int) -> list[Listener]:
    try:
        return [listener for family in TABLES.values() for listener in _ask_kernel(family, port)]
    except OSError:  # a kernel or a sandbox without `sock_diag`
        return list(_read_tables(port))


def _listener(family: int, packed: bytes, uid: int, inode: int) -> Listener:
    return Listener(socket.inet_ntop(family, packed).removeprefix("::ffff:"), uid, f"socket:[{inode}]")


def _ask_kernel(family: int, port: int) -> Iterator[Listener]:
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


def _read_tables(port: int) -> Iterator[Listener]:
    for table, family in TABLES.items():
        with suppress(FileNotFoundError), Path("/proc/net", table).open() as lines:  # IPv6 may be disabled
            for fields in (line.split() for line in lines if f":{port:04X} " in line):
                words, _, local_port = fields[1].partition(":")
                if int(fields[3], 16) == LISTEN and int(local_port, 16) == port:
                    packed = b"".join(struct.pack("=I", int(words[at : at + 8], 16)) for at in range(0, len(words), 8))
                    yield _listener(family, packed, int(fields[7]), int(fields[9]))
