"""One server's copy of the log and the state: drives the raft core, the disk and the state store.

Each `Ready` of the core is handled in a fixed order: persist, acknowledge, apply, advance. Messages that acknowledge
nothing are sent before the fsync, so the leader's and the followers' disks work in parallel. The fsync runs on a
thread, so a slow disk delays writes and read barriers, but no heartbeat. Entries that arrive meanwhile share one fsync.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from orch.common.stalls import applied_entry, note_stall
from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.common.tasks import end_tasks
from orch.common.telemetry import Telemetry
from orch.core.raft.core import RaftCore
from orch.core.raft.messages import (
    PROMISES,
    ConfChange,
    Entry,
    EntryKind,
    Message,
    Ready,
    Rejection,
    RejectionReason,
    Role,
    Snapshot,
)
from orch.core.state.snapshots.archive import load
from orch.core.state.store import StateStore
from orch.formats.unowned_stores import UnownedStores
from orch.model.command import AllocClientUpdate, ApplyPlanResults, EvalUpdate, Event, JobRegister, StateRestore
from orch.model.command_base import Command
from orch.model.encoding.codec import encode_command
from orch.model.encoding.level_gate import check_level
from orch.model.encoding.schemas import NewerData
from orch.model.errors import Conflict, DiskFull, NoLeader, OrchError, StorageError, Timeout, UserError
from orch.model.levels import Release
from orch.server.consensus.large_entries import read_command
from orch.server.consensus.log_disk import LogDisk
from orch.server.consensus.lost_entries import LostEntries
from orch.server.consensus.opening import Opening, OpeningCommands
from orch.server.consensus.raft_metrics import RaftMetrics
from orch.server.consensus.raft_transport import RaftTransport
from orch.server.consensus.read_index import READ_RETRY_SECONDS, ReadIndex
from orch.server.consensus.server_status import TICK_SECONDS
from orch.server.consensus.snapshotter import Snapshotter
from orch.server.leader.node_writes import NodeWrites

log: Final = logging.getLogger("orch.replica")

MAX_TICKS_AT_ONCE: Final = 2
"""The most missed ticks that a busy process makes up. With all of them it would blame its own pause on peers whose
messages are still unread: a leader would step down, and a follower would start an election."""
LARGE_FLEET: Final = 100
"""The number of nodes from which followers hold the nodes' polls, and may have a long queue of calls."""
SILENT_TICKS: Final = 4
"""After this many ticks without a message, a follower of a large fleet pulls the leader's messages."""
NODES_PER_TIMEOUT: Final = 2_500
MAX_TIMEOUTS: Final = 4
"""A large fleet has a longer election timeout. Raft's messages wait behind the calls of its nodes, and an election
makes all nodes call again. The exit of the leader's process is still noticed at once."""
APPLY_SECONDS: Final = 0.01
"""How long commands are applied before yielding to the event loop; a command may place a thousand allocations."""
KEPT: Final = frozenset({ApplyPlanResults, AllocClientUpdate})
"""Large commands that the proposer keeps until they are applied, so that it need not decode them again."""
ROUTINE: Final = KEPT | {JobRegister, EvalUpdate}
"""Commands whose commit followers may learn with the next append. Others, such as a revoked token, must not wait."""
SLOW_DISK_SECONDS: Final = 5.0
"""A leader that waits longer for its disk stops sending heartbeats, so that another server is elected."""
READ_SECONDS: Final = 5.0
WRITE_SECONDS: Final = 10.0
RESTORE_SECONDS: Final = 300.0
"""Timeouts for a proposed write, and for a restore, which takes a few seconds for 100K allocations."""


@dataclass(frozen=True, slots=True)
class Applied:
    """An applied write: its index and its events."""

    index: int
    events: tuple[Event, ...]


class Replica:
    """The log and the state of one server. All methods run on the server's event loop."""

    def __init__(
        self,
        core: RaftCore,
        store: StateStore,
        *,
        log: WriteAheadLog,
        snapshots: SnapshotStore,
        links: RaftTransport,
        on_applied: Callable[[int, Command | None, Iterable[Event]], None],
        on_role: Callable[[bool], None],
        on_fatal: Callable[[str], None],
        release: Release,
        unowned_stores: UnownedStores,
        tick_seconds: float = TICK_SECONDS,
    ) -> None:
        self.release = release
        self.core = core
        self.store = store
        self._log = log
        self._snapshots = snapshots
        self.disk = LogDisk(log, core.config.id)
        self.large_fleet = LARGE_FLEET
        self.ticked_at = 0.0
        """When the last tick came (loop time)."""
        self.links = links
        links.step = self.step
        self._on_applied = on_applied
        self._on_role = on_role
        self._on_fatal = on_fatal
        self.tick_seconds = tick_seconds
        self.entry_bytes = 0
        """The size of the entry that was applied last."""
        self._pending: dict[int, tuple[int, asyncio.Future[Applied], Command | None, float]] = {}
        self.telemetry = Telemetry()
        self._metrics = RaftMetrics(self.telemetry, tick_seconds)
        self.node_writes = NodeWrites()
        self.lost_entries = LostEntries(core.member.log)
        self.last_index_at_start = core.member.log.last
        self.unapplied: dict[int, Command] = {}
        """The commands that this leader has proposed and not yet applied, by log index."""
        self._read_index = ReadIndex(self)
        self._saver = Snapshotter(core, log, snapshots, sync=self.disk.sync, on_fatal=on_fatal)
        self._work = asyncio.Event()
        self._changed = asyncio.Event()
        self._other_leader = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._leads = False
        self.opening = Opening(
            release.oldest,
            unowned_stores,
            state=lambda: self.store.snapshot(),
            write=self._append,
            need_snapshot=self.need_snapshot,
        )
        self._heard_leader = time.monotonic()

    # --- lifecycle ----------------------------------------------------------------------------------------------

    def start(self, opening_commands: OpeningCommands) -> None:
        """Start the background tasks that tick, persist and apply."""
        self._opening_commands = opening_commands
        if self.core.status().conf.voters == (self.core.config.id,):
            self.core.campaign()  # a single voter needs no election timeout
        self._read_index.start()
        self._tasks = [asyncio.create_task(work()) for work in (self._tick, self._drain, self.disk.watch)]
        self._work.set()

    async def close(self) -> None:
        """Stop the replica, and keep its data on disk."""
        await end_tasks(self._tasks)
        await self.opening.close()
        await self._saver.close()
        await self.links.close()
        await self.disk.close()
        self._fail_pending(NoLeader("the server is stopping"))

    # --- queries --------------------------------------------------------------------------------------------------

    @property
    def is_leader(self) -> bool:
        """Whether this server is the leader, as far as it knows, and has no outdated state to open first."""
        return self._is_elected and not self.opening.is_pending

    @property
    def _is_elected(self) -> bool:
        return self.core.member.role is Role.LEADER

    @property
    def is_established(self) -> bool:
        """Whether this server leads, and has applied every entry of earlier terms."""
        return self._leads

    @property
    def leader(self) -> int:
        """The leader's ID; 0 if none is known."""
        return self.core.member.leader

    @property
    def writes_refused(self) -> str:
        """Why writes are rejected, such as a full disk; empty while they are accepted."""
        return self.disk.writes_refused

    @property
    def is_left_behind(self) -> bool:
        """Whether a full disk keeps this server from storing new entries, so that its state is stale."""
        return self.disk.waits_for_space and self.leader not in (0, self.core.config.id)

    @property
    def last_contact_ms(self) -> int:
        """How long ago this server last heard from a leader; 0 on the leader."""
        return 0 if self._is_elected else int((time.monotonic() - self._heard_leader) * 1000)

    async def changed(self, timeout: float) -> bool:
        """Wait until something was applied or the leader changed; False after `timeout` seconds.

        One wake-up per apply window.
        """
        try:
            await asyncio.wait_for(self._changed.wait(), timeout)
        except TimeoutError:
            return False
        return True

    async def loss_of(self, leader: int) -> None:
        """Wait until this server no longer takes `leader` for the leader."""
        while self.leader == leader:
            await self._other_leader.wait()

    async def read_barrier(self, timeout: float = READ_SECONDS) -> None:
        """Return once the state is at least as new as this call: reads after it are linearizable.

        Retries during an election, and when the request is lost.
        Raises: NoLeader when no leader confirms it in time.
        """
        deadline = asyncio.get_running_loop().time() + timeout
        index = await self._read_index.confirmed(deadline)
        while self.core.member.log.applied < index or self.opening.is_pending:
            if asyncio.get_running_loop().time() > deadline:
                raise NoLeader
            await self.changed(READ_RETRY_SECONDS)

    # --- writes --------------------------------------------------------------------------------------------------

    async def propose(self, command: Command) -> Applied:
        """Write a command to the log and wait until it is applied here.

        Raises: NoLeader when it was surely not written, Timeout when that is unknown, or the state's error.
        """
        timeout = RESTORE_SECONDS if isinstance(command, StateRestore) else WRITE_SECONDS
        try:
            async with asyncio.timeout(timeout):
                return await self.offer(command)
        except TimeoutError:
            why = self.writes_refused or "a quorum of servers is unreachable or slow"
            raise Timeout(f"the write was not confirmed within {timeout:g} s ({why}); its outcome is unknown") from None

    @property
    def next_index(self) -> int:
        """The index that the next offered command gets, if this server is the leader."""
        return self.core.member.log.last + 1 + self.store.offset

    def offer(self, command: Command) -> asyncio.Future[Applied]:
        """Like `propose`, but the order of calls is the order in the log, and the result is a future."""
        if not self.opening.is_pending:
            return self._append(command)
        rejected: asyncio.Future[Applied] = asyncio.get_running_loop().create_future()
        rejected.set_exception(NoLeader())
        return rejected

    def _append(self, command: Command) -> asyncio.Future[Applied]:
        waiter: asyncio.Future[Applied] = asyncio.get_running_loop().create_future()
        if self.writes_refused:
            waiter.set_exception(DiskFull(self.writes_refused))
            return waiter
        level = self.store.snapshot().level
        try:
            check_level(command, self.release, level)
        except UserError as error:
            # A new cluster gets its level with its identity, which the first leader is about to apply.
            waiter.set_exception(error if self.store.snapshot().cluster_id else NoLeader())
            return waiter
        response = self.core.propose(encode_command(command, level))
        if isinstance(response, Rejection):
            no_leader = response.reason in (RejectionReason.NO_LEADER, RejectionReason.NOT_LEADER)
            waiter.set_exception(NoLeader() if no_leader else Conflict(response.message))
            return waiter
        kept = command if type(command) in KEPT else None
        self._pending[response.index] = (response.term, waiter, kept, time.perf_counter())
        self.telemetry.count("nomad.raft.apply")
        self.node_writes.offered(response.index, command)
        self.unapplied[response.index] = command
        self._work.set()
        return waiter

    def offer_change(self, change: ConfChange) -> asyncio.Future[Applied] | Rejection:
        """Propose a membership change; the future completes when the change is applied here."""
        response = self.core.propose_conf_change(change)
        if isinstance(response, Rejection):
            return response
        waiter: asyncio.Future[Applied] = asyncio.get_running_loop().create_future()
        self._pending[response.index] = (response.term, waiter, None, time.perf_counter())
        self._work.set()
        return waiter

    def step(self, messages: tuple[Message, ...]) -> None:
        """Process messages of other servers."""
        for message in messages:
            if self.lost_entries.admits(message):
                self.core.step(message)
        if messages and self._is_elected:
            self._metrics.heard(messages[-1].sender)
        if messages and (self._is_elected or messages[-1].sender == self.leader):
            self._heard_leader = time.monotonic()
        self._work.set()

    async def serve(self, batch: list[bytes]) -> list[bytes] | None:
        """Serve another server's call with Raft messages; the response carries this server's acknowledgements."""
        return await self.links.serve(batch)

    def wake(self) -> None:
        """Wake the loop after a direct call to the Raft core."""
        self._work.set()

    # --- the loop ------------------------------------------------------------------------------------------------

    async def _tick(self) -> None:
        """Ticks follow the clock, except during pauses of the process."""
        clock = asyncio.get_running_loop().time
        last = clock()
        while True:
            parts = max(round(self.tick_seconds / TICK_SECONDS), 1)  # longer ticks are too coarse to time a sync
            for _ in range(parts):
                await asyncio.sleep(self.tick_seconds / parts)
                self.disk.sync_times.tick(self.tick_seconds / parts, clock() - self.ticked_at)
                self.ticked_at = clock()
            due = int((clock() - last) / self.tick_seconds)
            last += due * self.tick_seconds
            nodes = self.store.snapshot().node_count()
            self.core.member.min_backoff = min(1 + nodes // NODES_PER_TIMEOUT, MAX_TIMEOUTS)
            for _ in range(min(due, MAX_TICKS_AT_ONCE)):
                self.core.tick()
            if nodes >= self.large_fleet and self.leader and not self._is_elected:
                self.links.pull_if_silent(self.core.config.id, self.leader, SILENT_TICKS * self.tick_seconds)
            if self.disk.saving_since is None or clock() - self.disk.saving_since < SLOW_DISK_SECONDS:
                self.links.send(self.core.urgent())
            self._work.set()

    async def _drain(self) -> None:
        """Handle the core's `Ready`s until the server stops. A server that cannot continue must exit."""
        try:
            await self._drain_for_ever()
        except Exception:
            log.exception("this server cannot continue")
            self._on_fatal("a bug in orch stopped the server; it restarts, and its log has the details")

    async def _drain_for_ever(self) -> None:
        while True:
            await self._work.wait()
            self._work.clear()
            self._saver.look(self.store)
            while (ready := self.core.ready()) is not None:
                try:
                    await self._execute(ready)
                except StorageError as error:
                    self._on_fatal(str(error))
                    return
                self.core.advance(ready)
                self._saver.look(self.store)

    async def _execute(self, ready: Ready) -> None:
        if ready.soft_state is not None:
            self._metrics.role(ready.soft_state.role)
            _notify(self._other_leader)
            _notify(self._changed)
        if ready.soft_state is not None and ready.soft_state.role is not Role.LEADER:
            self.opening.cancel()
            if self._leads:
                self._leads = False
                self._on_role(False)
            self._fail_pending(Timeout("leadership was lost before the write was confirmed; its outcome is unknown"))
        if ready.snapshot is not None:
            await self._install(ready.snapshot)
        self.links.send(message for message in ready.messages if message.kind not in PROMISES)
        began = time.perf_counter()
        if ready.entries or ready.hard_state is not None:
            self._log.append(ready.hard_state, ready.entries)
        if ready.must_sync:
            await self.disk.sync()
        if ready.entries:
            self._metrics.saved(len(ready.entries), began, is_leader=self._is_elected)
        self.links.send(message for message in ready.messages if message.kind in PROMISES)
        for state in ready.read_states:
            self._read_index.resolve(state)
        if ready.committed:
            self.telemetry.gauges["nomad.raft.commitNumLogs"] = len(ready.committed)
            clock = asyncio.get_running_loop().time
            began = clock()
            for entry in ready.committed:
                await self._apply(entry)
                self.opening.follow_state()
                self._saver.applied(len(entry.data))
                if clock() - began > APPLY_SECONDS:
                    await asyncio.sleep(0)
                    began = clock()
            _notify(self._changed)
            if not self._leads and self._is_elected and ready.committed[-1].term == self.core.member.term:
                self._take_over()  # all entries of earlier terms are now applied

    def _take_over(self) -> None:
        if self.opening.is_pending:
            self.opening.begin(self._opening_commands, then=self._take_over)
        elif self._is_elected:
            self._leads = True
            self._on_role(True)

    async def _apply(self, entry: Entry) -> None:
        term, waiter, command, offered = self._pending.pop(entry.index, (0, None, None, 0.0))
        if term != entry.term:
            command = None
        else:
            self.telemetry.since("nomad.raft.commitTime", offered)
        began, cpu = time.perf_counter(), time.thread_time()
        events: Iterable[Any] = ()
        rejection: UserError | None = None
        if entry.kind is EntryKind.NORMAL and entry.data:
            if command is None:
                command = await read_command(entry.data, self.store.snapshot().job_versions, self.release.newest)
                cpu = time.thread_time()
            try:
                if isinstance(command, StateRestore) and command.parts:
                    await self._restore(entry, command)
                else:
                    events = self.store.write(entry.index + self.store.offset, command)
                    events = tuple(events) if self._leads else events  # the watchers need them
            except UserError as error:  # every server rejects the command in the same way
                rejection, events = error, error.events
            except NewerData:
                raise
            except Exception:  # a bug hits every server, and must not crash them all at every start
                log.exception("entry %d (%s) could not be applied", entry.index, type(command).__name__)
                rejection = UserError("the write failed because of a bug in orch; the server's log has the details")
        self.telemetry.since("nomad.raft.fsm.apply", began)
        if type(command) not in ROUTINE:
            self.links.flush()
        self.node_writes.applied(entry.index, command)
        self.unapplied.pop(entry.index, None)
        if waiter is not None and not waiter.done():
            if term != entry.term:
                waiter.set_exception(NoLeader("the leader changed before the write was accepted"))
            elif rejection is not None:
                waiter.set_exception(rejection)
            else:
                waiter.set_result(Applied(self.store.index, tuple(events)))
        if command is not None:
            self.entry_bytes = len(entry.data)
            self._on_applied(self.store.index, command, events)
            note_stall(lambda: applied_entry(entry.index, command, events), time.thread_time() - cpu)

    async def _restore(self, entry: Entry, command: StateRestore) -> None:
        """Replace the state with a snapshot. Reads, heartbeats and votes continue meanwhile.

        A leader rebuilds its in-memory state, which was derived from the old state.
        """
        self.store = await asyncio.to_thread(self.store.after_restore, entry.index + self.store.offset, command)
        log.info("restored a snapshot; the state is now at index %d", self.store.index)
        self.need_snapshot()  # so that the log entries of the upload can be compacted
        if self._leads:
            self._on_role(False)
            self._on_role(True)

    def _fail_pending(self, error: OrchError) -> None:
        pending, self._pending = self._pending, {}
        self.node_writes.clear()
        self.unapplied.clear()
        for _, waiter, _, _ in pending.values():
            if not waiter.done():
                waiter.set_exception(error)
                waiter.exception()  # mark as retrieved, or asyncio warns if the proposer stopped waiting

    # --- snapshots -------------------------------------------------------------------------------------------------

    async def _install(self, snapshot: Snapshot) -> None:
        """Install a snapshot from the leader; its file has already been received."""
        await self.disk.run(lambda: self._snapshots.receive((snapshot.data,)))
        meta = snapshot.meta
        self.store = await asyncio.to_thread(lambda: load(self._snapshots.load(meta.index), self.release.newest))
        self.opening.follow_state()
        self._log.mark_snapshot(meta)
        await self.disk.sync()
        self._saver.received(meta)
        self._on_applied(meta.index, None, ())

    def need_snapshot(self) -> asyncio.Future[None]:
        """Take a snapshot soon, however short the log is; the future completes when it is saved."""
        self._work.set()
        return self._saver.want()


def _notify(event: asyncio.Event) -> None:
    """Wake the current waiters."""
    event.set()
    event.clear()
