"""Captures the packets between the hosts of a test's own network."""

from __future__ import annotations

import socket
import struct
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from orch.node.networking.network import in_namespace
from tests.support.network import Network

IPV4, ALL_PROTOCOLS = 0x800, 3
SOL_PACKET, PACKET_STATISTICS, SO_RCVBUFFORCE = 263, 6, 33


class Capture:
    """The payloads of each direction of each connection, joined, so that a text may span packets."""

    def __init__(self, net: Network) -> None:
        self.streams: dict[tuple[str, int, str, int], bytearray] = defaultdict(bytearray)
        self.is_over = False
        self._hosts = set(map(net.address, net.hosts))
        in_namespace(net.path("switch"), self._open)

    def _open(self) -> None:
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ALL_PROTOCOLS))
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 << 20)
        self.socket.settimeout(0.01)

    def read(self) -> None:
        while True:
            try:
                packet, (_, protocol, kind, *_) = self.socket.recvfrom(1 << 17)
            except TimeoutError:
                if self.is_over:
                    return
                continue
            if protocol != IPV4 or kind != socket.PACKET_OUTGOING:  # each packet enters the switch, and leaves it
                continue
            source, target = socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20])
            segment = packet[(packet[0] & 15) * 4 :]
            if {source, target} <= self._hosts:
                first, second = struct.unpack("!HH", segment[:4])
                start = (segment[12] >> 4) * 4 if packet[9] == socket.IPPROTO_TCP else 0
                self.streams[source, first, target, second] += segment[start:]

    def showing(self, text: str) -> list[tuple[str, int, str, int]]:
        """The connections that have carried the text."""
        return [ends for ends, data in self.streams.items() if text.encode() in data]


@contextmanager
def capture(net: Network) -> Iterator[Capture]:
    """Read the result after the context. Fails if the kernel has dropped a packet."""
    made = Capture(net)
    reader = threading.Thread(target=made.read, daemon=True)
    reader.start()
    with made.socket:
        try:
            yield made
        finally:
            made.is_over = True
            reader.join()
        _, dropped = struct.unpack("II", made.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        assert not dropped
