"""A few Raft servers whose message delivery and clock ticks are controlled by the test."""

from __future__ import annotations

from random import Random

from orch.core.raft.config import RaftConfig, first_state
from orch.core.raft.core import RaftCore
from orch.core.raft.messages import Accepted, Entry, EntryKind, Message, MessageKind, ReadState, Snapshot, SnapshotMeta
from orch.sim.disk import Disk


class Group:
    """Servers with disks and a network that can be partitioned."""

    def __init__(self, *voters: int, **settings: object) -> None:
        self.settings = {"election_ticks": 10, **settings}
        self.disks = {voter: Disk(first_state(voters).snapshot) for voter in voters}
        self.cores = {voter: self._start(voter) for voter in voters}
        self.network: list[Message] = []
        self.cut: set[int] = set()
        """Servers that neither send nor receive."""
        self.lost: set[MessageKind] = set()
        """Kinds of messages that never arrive."""
        self.applied: dict[int, list[bytes]] = {voter: [] for voter in voters}
        self.reads: dict[int, list[ReadState]] = {voter: [] for voter in voters}

    def _start(self, server: int) -> RaftCore:
        config = RaftConfig(id=server, **self.settings)  # type: ignore[arg-type]  # named by the test
        return RaftCore(config, self.disks[server].load(), lambda ticks: server % ticks)

    def join(self, server: int) -> None:
        """Start a server that has no Raft configuration yet."""
        self.disks[server] = Disk(Snapshot(SnapshotMeta()))
        self.cores[server] = self._start(server)
        self.applied[server], self.reads[server] = [], []

    def restart(self, server: int) -> None:
        """Crash `server`, losing what was not synced, and start it from its disk."""
        self.disks[server].crash(Random(0))
        self.cores[server] = self._start(server)
        self.applied[server] = []

    def work(self, *servers: int) -> None:
        """Process the servers' pending `Ready` batches; outgoing messages are queued in the network."""
        for server in servers or tuple(self.cores):
            core = self.cores[server]
            while ready := core.ready():
                self.disks[server].write(ready)
                self.disks[server].sync()
                self.network += ready.messages
                self.reads[server] += ready.read_states
                self._apply(server, ready.committed)
                core.advance(ready)
                core.validate()

    def _apply(self, server: int, entries: tuple[Entry, ...]) -> None:
        self.applied[server] += [entry.data for entry in entries if entry.data and entry.kind is EntryKind.NORMAL]

    def deliver(self, *, only: MessageKind | None = None, to: int | None = None) -> int:
        """Deliver the queued messages, dropping those of partitioned servers; return how many arrived."""
        chosen = [m for m in self.network if only in (None, m.kind) and to in (None, m.to)]
        self.network = [m for m in self.network if m not in chosen]
        arrived = [
            m for m in chosen if m.to in self.cores and not {m.sender, m.to} & self.cut and m.kind not in self.lost
        ]
        for message in arrived:
            self.cores[message.to].step(message)
        return len(arrived)

    def work_left(self) -> bool:
        """Process pending work; return whether any message is queued afterwards."""
        self.work()
        return bool(self.network)

    def settle(self) -> None:
        """Process work and deliver messages until the network is empty."""
        self.work()
        while self.network:
            self.deliver()
            self.work()

    def tick(self, count: int, *servers: int) -> None:
        """Tick the given servers, or all servers, and deliver all messages after each tick."""
        for _ in range(count):
            for server in servers or tuple(self.cores):
                self.cores[server].tick()
            self.settle()

    def elect(self, server: int) -> None:
        """Make `server` the leader, even if the other servers have a live leader."""
        for core in self.cores.values():
            core.forget_leader()
        self.cores[server].campaign()
        self.settle()
        assert self.leader == server

    @property
    def leader(self) -> int:
        """The leader with the highest term among the servers that are not partitioned; 0 if there is none."""
        statuses = [core.status() for server, core in self.cores.items() if server not in self.cut]
        leaders = [status for status in statuses if status.leader == status.id]
        return max(leaders, key=lambda status: status.term).id if leaders else 0

    def write(self, server: int, *data: bytes) -> Accepted:
        response = self.cores[server].propose(*data)
        assert isinstance(response, Accepted), response
        return response
