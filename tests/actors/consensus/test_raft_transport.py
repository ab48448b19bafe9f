"""Raft messages between servers: acknowledgements share calls, and snapshots resume where they were interrupted."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from types import SimpleNamespace

import pytest

from orch.actors.consensus import raft_transport
from orch.actors.consensus.raft_transport import CHUNK_BYTES, IncomingSnapshots, RaftTransport, SnapshotChunk
from orch.actors.rpc.transport import LocalPeers
from orch.model.codec import pack, unpack
from orch.model.errors import Timeout
from orch.raft.messages import Message, MessageKind, Snapshot, SnapshotMeta
from tests.support.cluster import until

DATA = bytes(range(256)) * (CHUNK_BYTES // 64)


class Receiver:
    """The receiving server. Calls fail from chunk number `fails_at` on."""

    def __init__(self) -> None:
        self.incoming = IncomingSnapshots()
        self.fails_at = 10**9
        self.offsets: list[int] = []
        self.arrived: list[Message] = []

    async def call(self, target: str, method: str, payload: bytes = b"", *, timeout: float = 10.0) -> bytes:
        if len(self.offsets) >= self.fails_at:
            raise Timeout("the network is cut")
        chunk = unpack(payload, SnapshotChunk)
        self.offsets.append(chunk.offset)
        offset, message = self.incoming.add(chunk)
        if message is not None:
            self.arrived.append(message)
        return pack(offset)

    def meet(self, targets: Iterable[str]) -> None:
        pass

    async def servers(self) -> tuple[str, ...]:
        return ()

    async def is_reachable(self, target: str) -> bool:
        return True

    async def restart(self, target: str) -> None:
        pass


async def send(receiver: Receiver, data: bytes, index: int = 7) -> bool:
    """Send a snapshot; return whether the sender reports success."""
    done: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    links = RaftTransport(
        receiver,
        address=str,
        unreachable=lambda _: None,
        snapshot_done=lambda _, failed: done.set_result(not failed),
        read_snapshot=lambda _: data,
        need_snapshot=lambda: None,
    )
    links.send([Message(MessageKind.INSTALL_SNAPSHOT, to=2, sender=1, snapshot=Snapshot(SnapshotMeta(index)))])
    return await done


def test_an_interrupted_snapshot_transfer_resumes_at_its_offset() -> None:
    async def story() -> None:
        receiver = Receiver()
        receiver.fails_at = 2
        assert not await send(receiver, DATA)
        receiver.fails_at = 10**9
        assert await send(receiver, DATA)
        assert receiver.offsets == [0, CHUNK_BYTES, 0, 2 * CHUNK_BYTES, 3 * CHUNK_BYTES]
        assert [message.snapshot for message in receiver.arrived] == [Snapshot(SnapshotMeta(7), DATA)]

    asyncio.run(story())


def test_a_new_snapshot_is_never_mixed_with_chunks_of_an_interrupted_transfer() -> None:
    async def story() -> None:
        receiver = Receiver()
        receiver.fails_at = 2
        assert not await send(receiver, DATA)
        receiver.fails_at = 10**9
        assert await send(receiver, DATA[::-1], index=8)
        assert [message.snapshot for message in receiver.arrived] == [Snapshot(SnapshotMeta(8), DATA[::-1])]

    asyncio.run(story())


class Pair:
    """The transports of servers 1 and 2."""

    def __init__(self) -> None:
        self.peers = LocalPeers()
        self.calls: list[int] = []
        self.received: dict[int, list[Message]] = {1: [], 2: []}
        self.transports = {server: self._open(server) for server in (1, 2)}

    def _open(self, server: int) -> RaftTransport:
        transport = RaftTransport(
            self.peers.seen_from(str(server)),
            address=str,
            unreachable=lambda _: None,
            snapshot_done=lambda _, failed: None,
            read_snapshot=lambda _: b"",
            need_snapshot=lambda: None,
        )
        transport.step = self.received[server].extend

        async def handle(method: str, payload: bytes) -> bytes:
            self.calls.append(server)
            return await transport.serve(payload)

        self.peers.add(str(server), SimpleNamespace(handle=handle))
        return transport


APPEND = Message(MessageKind.APPEND, to=2, sender=1)
ACKNOWLEDGEMENT = Message(MessageKind.APPEND_REPLY, to=1, sender=2)


async def test_an_acknowledgement_returns_in_the_response(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(raft_transport, "HOLD_SECONDS", 60.0)
    monkeypatch.setattr(raft_transport, "CALL_SECONDS", 60.0)
    pair = Pair()
    pair.transports[1].send([APPEND, APPEND, Message(MessageKind.UNREACHABLE, to=2, sender=1)])
    await until(lambda: pair.received[2])
    pair.transports[2].send([ACKNOWLEDGEMENT, ACKNOWLEDGEMENT])
    await until(lambda: pair.received[1])
    assert pair.received == {1: [ACKNOWLEDGEMENT] * 2, 2: [APPEND] * 2}
    assert pair.calls == [2]


async def test_a_slow_disk_blocks_no_heartbeat_and_loses_no_acknowledgement(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(raft_transport, "HOLD_SECONDS", 0.001)
    monkeypatch.setattr(raft_transport, "CALL_SECONDS", 60.0)
    pair = Pair()
    for number in range(1, 2 * raft_transport.MAX_IN_FLIGHT + 1):
        pair.transports[1].send([APPEND])
        await until(lambda number=number: len(pair.received[2]) == number)
    pair.transports[2].send([ACKNOWLEDGEMENT])
    await until(lambda: pair.received[1] == [ACKNOWLEDGEMENT])
