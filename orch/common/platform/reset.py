"""Resets a TCP connection."""

from __future__ import annotations

import socket
import struct
from asyncio import StreamWriter, Transport
from contextlib import suppress

from orch.common.platform import WINDOWS


def reset(connection: StreamWriter | Transport) -> None:
    """Close with an RST, so that the peer does not take a broken stream for a complete stream."""
    transport = connection.transport if isinstance(connection, StreamWriter) else connection
    if not transport.is_closing():
        with suppress(OSError):
            linger = struct.pack("HH" if WINDOWS else "ii", 1, 0)
            transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
    transport.abort()
