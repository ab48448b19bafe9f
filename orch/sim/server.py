"""One simulated server: the Raft core, a shell that does its disk and network I/O, and a checksum state machine.

The state is a checksum of all applied entries in order, so two servers agree only if they applied the same entries
exactly once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random
from typing import Protocol
from zlib import crc32

from orch.core.raft.config import RaftConfig
from orch.core.raft.core import RaftCore
from orch.core.raft.messages import (
    PROMISES,
    Accepted,
    Entry,
    Message,
    MessageKind,
    ReadState,
    Ready,
    Rejection,
    Snapshot,
    SnapshotMeta,
)
from orch.server.consensus.lost_entries import LostEntries
from orch.sim.checkers import Checkers, Violation
from orch.sim.disk import Disk
from orch.sim.options import Options

_MASK = 2**64 - 1


class Surroundings(Protocol):
    """What a server needs from the simulation."""

    checkers: Checkers
    disks: dict[int, Disk]
    is_healing: bool

    def after_in(self, server: Server, delay_ms: int, action: Callable[..., None], *args: object) -> None: ...

    def send(self, message: Message) -> None: ...

    def on_new_leader(self, server: Server) -> None: ...

    def on_saving(self, server: Server) -> None: ...

    def on_commit(self, leader: Server) -> None: ...


class Server:
    """A running server. After a crash, a new instance starts from the same disk."""

    def __init__(self, server: int, options: Options, world: Surroundings, rng: Random) -> None:
        self.id = server
        self.is_up = True
        self.is_stalled = False
        """Whether the disk is unresponsive."""
        self.ticked_at = 0
        """The time of the server's last tick."""
        self.disk = world.disks[server]
        self._options = options
        self._world = world
        saved = self.disk.load()
        self.core = RaftCore(_config(server, options), saved, rng.randrange)
        self.lost_entries = LostEntries(self.core.member.log)
        self.index = saved.snapshot.meta.index
        self._state = int.from_bytes(saved.snapshot.data, "big")
        self._seen_commit = 0
        self._led_term = 0
        self._is_saving = False
        self._waiting_writes: dict[int, int] = {}
        self._waiting_reads: dict[bytes, int] = {}
        self._reads = rng.getrandbits(48)
        """ID of the latest read. A response from before a restart must not match a new read."""
        self._last_snapshot = self.index

    # Events. Each is a call from the world, and none reaches a server that has crashed.

    def tick(self) -> None:
        self.core.tick()
        self._send(self.core.urgent())
        self.drain()

    def receive(self, message: Message) -> None:
        if self.lost_entries.admits(message):
            self.core.step(message)
        elif not self.disk.was_truncated:
            raise Violation("lost entries", f"server {self.id}: {self.lost_entries.trouble}")
        self.drain()

    def write(self, data: Iterable[bytes]) -> Accepted | Rejection:
        """A client's write; it counts as acknowledged once this server has applied it."""
        response = self.core.propose(*data)
        if isinstance(response, Accepted):
            self._waiting_writes[response.index] = response.term
        self.drain()
        return response

    def read(self) -> None:
        """A client's read, which must observe everything that any client has observed before."""
        self._reads += 1
        name = b"%d" % self._reads
        if self.core.read_index(name) is None:
            self._waiting_reads[name] = self._world.checkers.acknowledged
        self.drain()

    def crash(self, rng: Random) -> None:
        self.is_up = False
        self.disk.crash(rng)

    def settle(self) -> None:
        """Run the checkers after an event."""
        member, seen = self.core.member, self._seen_commit
        self._world.checkers.on_event(self.core, seen, self._world.disks)
        self._seen_commit = member.log.commit
        if member.leadership is None:
            return
        if member.term != self._led_term:
            self._led_term = member.term
            self._world.on_new_leader(self)
        if self._seen_commit > seen:
            self._world.on_commit(self)

    # The loop of the shell.

    def drain(self) -> None:
        """Process the core's pending output until there is none or the disk is busy."""
        self.settle()
        while self.is_up and not self._is_saving:
            ready = self.core.ready()
            if ready is None:
                break
            self._serve_reads(ready.read_states)
            if ready.must_sync or ready.snapshot is not None:
                self._is_saving = True
                self._begin_save(ready)
            else:
                self._send(ready.messages)
                self.disk.write(ready)
                self._finish(ready)

    def _begin_save(self, ready: Ready) -> None:
        self._send(tuple(message for message in ready.messages if message.kind not in PROMISES))
        self._write(ready)
        if ready.entries:
            self._world.on_saving(self)
        self._world.after_in(self, self._options.sync_ms, self._saved, ready)

    def _saved(self, ready: Ready) -> None:
        if self.is_stalled:
            self._world.after_in(self, 100, self._saved, ready)
            return
        self._sync()
        self._is_saving = False
        self._send(tuple(message for message in ready.messages if message.kind in PROMISES))
        self._finish(ready)
        self.drain()

    def _finish(self, ready: Ready) -> None:
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        self._world.checkers.on_committed(self.id, ready.committed, self.disk)
        self._apply(ready.committed)
        self.core.advance(ready)
        self.settle()
        self._take_snapshot()

    # Disk, network, state.

    def _write(self, ready: Ready) -> None:
        self._world.checkers.on_write(self.core, ready.entries)
        self.disk.write(ready)

    def _sync(self) -> None:
        before = self.disk.hard_state
        self.disk.sync()
        self._world.checkers.on_hard_state(self.id, before, self.disk.hard_state)

    def _send(self, messages: tuple[Message, ...]) -> None:
        for message in messages:
            self._world.checkers.on_send(message)
            if message.kind in (MessageKind.VOTE, MessageKind.PRE_VOTE):
                self._world.checkers.on_campaign(self.core)
            self._world.send(message)
            if message.kind is MessageKind.INSTALL_SNAPSHOT:
                # The core is told that the transfer has finished, although the snapshot may not have arrived.
                self._world.after_in(self, 500, self._snapshot_sent, message.to)

    def _snapshot_sent(self, server: int) -> None:
        self.core.report_snapshot(server, failed=True)
        self.drain()

    def _install(self, snapshot: Snapshot) -> None:
        self.index = self._last_snapshot = snapshot.meta.index
        self._state = int.from_bytes(snapshot.data, "big")
        self._world.checkers.on_apply(self.id, self.index, self._state)

    def _apply(self, entries: tuple[Entry, ...]) -> None:
        for entry in entries:
            assert entry.index == self.index + 1, f"entry {entry.index} applied after {self.index}"
            self.index = entry.index
            self._state = (self._state * 1_000_003 ^ crc32(entry.data) ^ entry.term) & _MASK
            self._world.checkers.on_apply(self.id, self.index, self._state)
            if self._waiting_writes.pop(entry.index, None) == entry.term:
                self._world.checkers.on_acknowledged(entry.index)

    def _take_snapshot(self) -> None:
        log = self.core.member.log
        index = self.index
        if index - self._last_snapshot < self._options.snapshot_every or index != log.applied:
            return
        self._last_snapshot = index
        meta = SnapshotMeta(index, log.term(index) or 0, self.core.member.conf)
        snapshot = Snapshot(meta, self._state.to_bytes(8, "big"))
        self._world.after_in(self, self._options.sync_ms + 5, self._snapshot_saved, snapshot)

    def _snapshot_saved(self, snapshot: Snapshot) -> None:
        keep = self._options.keep_entries
        self.disk.replace_snapshot(snapshot, keep)
        log = self.core.member.log
        if snapshot.meta.index >= log.offered.meta.index and log.received is None:
            self.core.compact(max(log.base, min(snapshot.meta.index - keep, log.saved)), snapshot)

    def _serve_reads(self, states: tuple[ReadState, ...]) -> None:
        for state in states:
            floor = self._waiting_reads.pop(state.context, None)
            if floor is not None:
                self._world.checkers.on_read(self.id, state.index, floor)


def _config(server: int, options: Options) -> RaftConfig:
    return RaftConfig(
        id=server,
        election_ticks=options.election_ticks,
        pre_vote=options.pre_vote,
        check_quorum=options.check_quorum,
        max_append_bytes=options.max_append_bytes,
        max_inflight=options.max_inflight,
        max_inflight_bytes=options.max_inflight_bytes,
        max_apply_bytes=options.max_apply_bytes,
        max_uncommitted_bytes=options.max_uncommitted_bytes,
    )
