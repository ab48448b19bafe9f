"""The Raft transport: a few calls in flight per peer, while further messages are queued and batched.

Acknowledgements and votes return in the response to the call that asked for them, which halves the number of calls.
A failed call loses its messages; the core is notified and resends what matters. Snapshots are sent separately, in
chunks.

Ray queues all calls to an actor together, and a follower may have thousands from its nodes. Responses bypass that
queue. So a follower that hears too little from the leader *pulls* its messages, with calls of its own.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Final

import google_crc32c
from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import SnapshotChunk
from orch.common.rpc.transport import Peers, send
from orch.common.tasks import end_tasks
from orch.core.raft.messages import (
    LOCAL_KINDS,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
    decode_message,
    encode_message,
)
from orch.model.errors import OrchError, StorageError

log: Final = logging.getLogger("orch.links")

MAX_BATCH_BYTES: Final = 512 * 1024
MAX_IN_FLIGHT: Final = 2
"""Calls per peer. More calls would only make the batches smaller."""
LINGER_SECONDS: Final = 0.03
"""The longest wait of an append for other messages that can share its call. An append with entries waits only while a
call is in flight. No write waits for an append without entries, and the response to a read barrier takes it along."""
MAX_WAITING: Final = 10_000
CALL_SECONDS: Final = 2.0
HOLD_SECONDS: Final = 0.05
"""How long a response waits for an acknowledgement. After a slower fsync, the acknowledgement needs its own call."""
CHUNK_BYTES: Final = 512 * 1024
PULL_SECONDS: Final = 30.0
"""How long a follower pulls before it relies on the leader's calls again."""
PULL_WAIT_SECONDS: Final = 0.5
"""The longest wait of a pull, and how long after a pull the leader keeps its messages for the next."""
RECENT_SECONDS: Final = 5.0

_REQUESTS: Final = frozenset({MessageKind.APPEND, MessageKind.HEARTBEAT, MessageKind.VOTE, MessageKind.PRE_VOTE})
_REPLIES: Final = frozenset(
    {MessageKind.APPEND_REPLY, MessageKind.HEARTBEAT_REPLY, MessageKind.VOTE_REPLY, MessageKind.PRE_VOTE_REPLY}
)


@dataclass(slots=True, eq=False)
class _Held:
    """The response to a call, which waits for one reply to each of the call's requests."""

    requests: int
    replies: list[bytes] = field(default_factory=list)
    is_ready: asyncio.Event = field(default_factory=asyncio.Event)

    def add(self, reply: bytes) -> None:
        self.replies.append(reply)
        if len(self.replies) == self.requests:
            self.is_ready.set()


@dataclass(slots=True)
class _Peer:
    queue: deque[Message] = field(default_factory=deque)
    senders: int = 0
    is_due: bool = False
    """Whether the queue holds a message that is worth a call."""
    linger: asyncio.TimerHandle | None = None
    held: deque[_Held] = field(default_factory=deque)
    """The responses to this peer's calls that wait for acknowledgements, oldest first."""
    heard_at: float = -math.inf
    pulled_until: float = -math.inf
    has_news: asyncio.Event = field(default_factory=asyncio.Event)
    """Ends the peer's pull."""
    pull_at: float = -math.inf
    """When this server may next begin to pull from the peer."""
    is_source: bool = False
    """This server pulls from the peer. Either of them may be behind, so replies go in responses and in calls."""

    @property
    def is_pulling(self) -> bool:
        return asyncio.get_running_loop().time() < self.pulled_until

    def take(self) -> list[Message]:
        """The messages of the next call. Consecutive appends become one append, which gets one acknowledgement."""
        batch: list[Message] = []
        size = 0
        while self.queue:
            size += sum([len(entry.data) for entry in self.queue[0].entries])
            if batch and size > MAX_BATCH_BYTES:
                return batch
            message = self.queue.popleft()
            if batch and _continues(batch[-1], message):
                batch[-1] = replace(batch[-1], entries=batch[-1].entries + message.entries, commit=message.commit)
            else:
                batch.append(message)
        self.is_due = False
        self.stop_lingering()
        return batch

    def stop_lingering(self) -> None:
        if self.linger is not None:
            self.linger.cancel()
            self.linger = None


def _continues(first: Message, second: Message) -> bool:
    are_appends = first.kind is second.kind is MessageKind.APPEND
    return are_appends and first.term == second.term and first.index + len(first.entries) == second.index


class RaftTransport:
    """The send queues to the peers: filled by `send`, and drained by the transport's own tasks."""

    def __init__(
        self,
        peers: Peers,
        *,
        address: Callable[[int], str],
        unreachable: Callable[[int], None],
        snapshot_done: Callable[[int, bool], None],
        read_snapshot: Callable[[SnapshotMeta], bytes],
        need_snapshot: Callable[[], object],
    ) -> None:
        """`need_snapshot` is called when the snapshot to send is missing or damaged."""
        self._peers = peers
        self._address = address
        self._unreachable = unreachable
        self._snapshot_done = snapshot_done
        self._read_snapshot = read_snapshot
        self._need_snapshot = need_snapshot
        self.step: Callable[[tuple[Message, ...]], None] = lambda _: None
        """Receives the messages of other servers."""
        self._by_id: defaultdict[int, _Peer] = defaultdict(_Peer)
        self._tasks: set[asyncio.Task[None]] = set()

    def send(self, messages: Iterable[Message]) -> None:
        """Queue messages without blocking. Messages that overflow the queue are dropped, as on a network."""
        is_urgent: defaultdict[int, bool] = defaultdict(bool)
        for message in messages:
            peer = self._by_id[message.to]
            if message.kind is MessageKind.INSTALL_SNAPSHOT:
                self._run(self._send_snapshot(message))
                continue
            if message.kind in _REPLIES and peer.held:
                response = next((one for one in peer.held if not one.is_ready.is_set()), peer.held[-1])
                response.add(encode_message(message))
                if not peer.is_source:
                    continue
            if len(peer.queue) < MAX_WAITING:
                peer.queue.append(message)
                peer.is_due |= bool(message.entries)
                is_urgent[message.to] |= message.kind is not MessageKind.APPEND
        for server in is_urgent:
            peer = self._by_id[server]
            if is_urgent[server] or (peer.is_due and not peer.senders):
                self._flush(server, peer)
            elif peer.linger is None:
                peer.linger = asyncio.get_running_loop().call_later(LINGER_SECONDS, self._flush, server, peer)

    def flush(self) -> None:
        """Send the appends that wait for other messages."""
        for server, peer in self._by_id.items():
            if peer.queue:
                self._flush(server, peer)

    def _flush(self, server: int, peer: _Peer) -> None:
        peer.stop_lingering()
        peer.is_due = bool(peer.queue)
        if peer.is_pulling:
            peer.has_news.set()
        elif peer.senders < MAX_IN_FLIGHT:
            peer.senders += 1
            self._run(self._drain(server, peer))

    async def serve(self, batch: list[bytes]) -> list[bytes] | None:
        """Process the messages of a peer's call. The response carries the next acknowledgements for that peer."""
        messages = self._receive(batch)
        if not (requests := sum([message.kind in _REQUESTS for message in messages])):
            return None
        held = self._by_id[messages[0].sender].held
        held.append(response := _Held(requests))
        timer = asyncio.get_running_loop().call_later(HOLD_SECONDS, response.is_ready.set)
        try:
            await response.is_ready.wait()
            return response.replies
        finally:
            timer.cancel()
            held.remove(response)

    def _receive(self, batch: list[bytes]) -> tuple[Message, ...]:
        if messages := read_batch(batch):
            self._by_id[messages[0].sender].heard_at = asyncio.get_running_loop().time()
            self.step(messages)
        return messages

    def heard_recently(self) -> list[int]:
        """The peers that are alive and reachable."""
        since = asyncio.get_running_loop().time() - RECENT_SECONDS
        return [server for server, peer in self._by_id.items() if peer.heard_at > since]

    def silence(self, server: int) -> float:
        """Seconds since a peer's last message."""
        return asyncio.get_running_loop().time() - self._by_id[server].heard_at

    def pull_if_silent(self, own_id: int, leader: int, seconds: float) -> None:
        """Begin to pull if nothing has come from the leader for so long."""
        peer, now = self._by_id[leader], asyncio.get_running_loop().time()
        if not peer.is_source and self.silence(leader) > seconds and now >= peer.pull_at:
            peer.is_source = True
            self._run(self._pull(own_id, leader, peer))

    async def _pull(self, own_id: int, leader: int, peer: _Peer) -> None:
        clock = asyncio.get_running_loop().time
        end = clock() + PULL_SECONDS
        try:
            while clock() < end:
                call = send(self._peers, self._address(leader), to_server.PULL_RAFT, own_id, timeout=CALL_SECONDS)
                self._receive(await call)
        except OrchError:
            peer.pull_at = clock() + PULL_WAIT_SECONDS
        finally:
            peer.is_source = False

    async def serve_pull(self, server: int) -> list[bytes]:
        """The next messages for a peer."""
        peer, loop = self._by_id[server], asyncio.get_running_loop()
        peer.pulled_until = loop.time() + 2 * PULL_WAIT_SECONDS
        if not peer.is_due:
            peer.has_news.clear()
            timer = loop.call_later(PULL_WAIT_SECONDS, peer.has_news.set)
            try:
                await peer.has_news.wait()
            finally:
                timer.cancel()
        peer.pulled_until = loop.time() + PULL_WAIT_SECONDS
        return list(map(encode_message, peer.take()))

    async def close(self) -> None:
        """Stop sending."""
        for peer in self._by_id.values():
            peer.stop_lingering()
        await end_tasks(self._tasks)

    def _run(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _drain(self, server: int, peer: _Peer) -> None:
        queue = peer.queue
        while queue and peer.is_due and not peer.is_pulling:
            batch = list(map(encode_message, peer.take()))
            try:
                response = await send(self._peers, self._address(server), to_server.RAFT, batch, timeout=CALL_SECONDS)
                self._receive(response or [])
            except Exception as error:  # whatever happened to the peer, this sender must keep running
                if not isinstance(error, OrchError):
                    log.exception("the exchange of Raft messages with server %d failed", server)
                if not peer.is_pulling:
                    queue.clear()
                self._unreachable(server)
        peer.senders -= 1

    async def _send_snapshot(self, message: Message) -> None:
        assert message.snapshot is not None, "a snapshot message carries its snapshot"
        failed = True
        try:
            try:
                data = await asyncio.to_thread(self._read_snapshot, message.snapshot.meta)
            except (OSError, StorageError) as error:
                reason = "" if isinstance(error, FileNotFoundError) else f": {error}"  # a young cluster has no snapshot
                log.info("server %d needs a snapshot, and a new snapshot is being taken%s", message.to, reason)
                self._need_snapshot()
                return
            await self._send_chunks(message, data)
            failed = False
        except OrchError:
            self._unreachable(message.to)
        finally:
            self._snapshot_done(message.to, failed)

    async def _send_chunks(self, message: Message, data: bytes) -> None:
        """Send a snapshot from the receiver's offset, to resume an interrupted transfer."""
        checksum, offset = google_crc32c.value(data), 0
        while True:
            is_last = offset + CHUNK_BYTES >= len(data)
            chunk = SnapshotChunk(
                sender=message.sender,
                total=len(data),
                checksum=checksum,
                offset=offset,
                data=data[offset : offset + CHUNK_BYTES],
                message=encode_message(message) if is_last else b"",
            )
            offset = await send(self._peers, self._address(message.to), to_server.SEND_SNAPSHOT, chunk, timeout=30.0)
            if offset >= len(data):
                return


def read_batch(batch: list[bytes]) -> tuple[Message, ...]:
    """The messages of one call or response, except those that no other server may send."""
    messages = map(decode_message, batch)
    return tuple(message for message in messages if message.kind not in LOCAL_KINDS)


class IncomingSnapshots:
    """Snapshots being received in chunks, one per sender."""

    def __init__(self) -> None:
        self._parts: dict[int, tuple[tuple[int, int], bytearray]] = {}

    def add(self, chunk: SnapshotChunk) -> tuple[int, Message | None]:
        """Add a chunk. Returns the next offset, and after the last chunk the Raft message that offers the snapshot."""
        name = (chunk.total, chunk.checksum)
        known, data = self._parts.get(chunk.sender, (name, bytearray()))
        if known != name:
            data = bytearray()
        self._parts[chunk.sender] = (name, data)
        if chunk.offset == len(data):
            data += chunk.data
        if len(data) < chunk.total:
            return len(data), None
        del self._parts[chunk.sender]
        message = decode_message(chunk.message)
        assert message.snapshot is not None, "the last piece names the snapshot"
        if google_crc32c.value(bytes(data)) != chunk.checksum:
            return 0, None
        return len(data), replace(message, snapshot=Snapshot(message.snapshot.meta, bytes(data)))
