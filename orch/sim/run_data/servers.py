"""The servers of a simulated cluster, with their directories."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from collections.abc import Callable, Coroutine
from pathlib import Path
from random import Random
from typing import Any, Final, final

from orch.actors.hosts.disks import DiskLost, prepare
from orch.actors.server import open_server
from orch.actors.wiring.duties import keep_archive, keep_history, maintain_run_data
from orch.common.clock import Sources
from orch.common.protocols.status import ServerFacts
from orch.common.rpc.transport import NoActor, send
from orch.common.run_data.disk import ChunkDirectory
from orch.common.storage.data_dir import Identity
from orch.config.settings.records import ServerSettings
from orch.core.raft.membership import members
from orch.model.errors import Unavailable
from orch.model.method import Method, Q, R
from orch.model.options.server import (
    GC_INTERVAL,
    HEARTBEAT_GRACE,
    HISTORY_MAX_JOBS,
    HISTORY_RETENTION,
    JOB_GC,
    RUN_DATA_DELETION_DELAY,
    RUN_DATA_URL,
)
from orch.model.run_data.stored import Chunk
from orch.server.consensus.missing_disk import MissingDisk
from orch.server.server import Server
from orch.sim.cluster.network import NOBODY, Network
from orch.sim.cluster.world import SeededIds, VirtualClock, close_tasks
from orch.sim.loop import Process, VirtualLoop
from orch.sim.run_data.bad_io import BadIO
from orch.sim.run_data.options import CLOCK_SKEW, DELETION_DELAY, RETENTION, RunDataOptions
from orch.sim.run_data.segments import Members
from orch.sim.story import Story

HISTORY_OPTIONS: Final = {
    HISTORY_RETENTION.name: f"{RETENTION}s",
    HISTORY_MAX_JOBS.name: "1",
    JOB_GC.name: "1s",
    GC_INTERVAL.name: "2s",
    HEARTBEAT_GRACE.name: "24h",  # the simulated node sends no heartbeats
}


@final
class Servers:
    """Also the leader's `ServerLauncher`."""

    def __init__(self, options: RunDataOptions, root: Path, story: Story | None) -> None:
        self.options = options
        self.loop = VirtualLoop(Random(f"loop/{options.seed}"))
        self._rng = Random(f"servers/{options.seed}")
        self.network = Network(self.loop, self._rng, latency=options.latency, loss=options.loss, thinking=0.0)
        self.mount_point = root / "shared"
        self.shared = self.mount_point
        """Where the shared directory's files are, also while the directory is not mounted."""
        self.full: set[Path] = set()
        self.hosts: dict[int, str] = {}
        """Of the servers that were not ended for good."""
        self.processes: dict[int, Process] = {}
        self.running: dict[int, Server] = {}
        self.probes: Counter[str] = Counter()
        self.bad_io = BadIO(self.probes)
        self.members = Members()
        self.errors: list[BaseException] = []
        """What the simulator's own tasks have raised."""
        self.on_server: Callable[[Server], None] = lambda _: None
        self._root = root
        self._story = story or Story()

    def begin(self) -> None:
        """Found the cluster."""
        voters = tuple(range(1, self.options.servers + 1))
        for server_id in voters:
            self._install(Identity(server_id=server_id, voters=voters), f"host-{server_id}")

    def close(self) -> None:
        """Release all resources."""
        for server in self.running.values():
            server.replica._log.close()
            server.run_data.index.close()
        close_tasks(self.loop)

    def trace(self, text: str) -> None:
        """Add a line to the trace."""
        self._story.trace(self.loop.time(), text)

    def spawn(self, work: Coroutine[Any, Any, None], process: Process | None = None) -> asyncio.Task[None]:
        """Start a task that ends with this process, or that belongs to no server."""
        task = self.loop.create_task(work, context=NOBODY if process is None else process.context)
        task.add_done_callback(self._note_error, context=NOBODY)
        return task

    def _note_error(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self.errors.append(error)

    def leader(self) -> Server | None:
        """The leader of the highest term, if any."""
        leaders = [server for server in self.running.values() if server.replica.is_leader]
        return max(leaders, key=lambda server: server.replica.core.status().term, default=None)

    async def call(self, method: Method[Q, R], request: Q) -> R:
        """Ask any server, without an order among calls. Raises: OrchError."""
        target = f"server-{self._rng.choice(self._known_to_clients())}"
        try:
            peers = self.network.seen_from(f"client-{self._rng.randrange(8)}")
            return await send(peers, target, method, request, timeout=3.0)
        except NoActor as error:
            raise Unavailable(str(error)) from None

    def _known_to_clients(self) -> list[int]:
        """A removed server runs on if its leader dies too soon. After the faults, clients have learned the peer set."""
        if self.loop.time() <= self.options.duration or (leader := self.leader()) is None:
            return list(self.hosts)
        peer_set = members(leader.replica.core.status().conf)
        return [server_id for server_id in self.hosts if server_id in peer_set] or list(self.hosts)

    def directory(self, server_id: int) -> Path:
        """A server's data directory."""
        return self._root / f"server-{server_id}"

    def store_of(self, server_id: int) -> Path:
        """The directory that has a server's chunks."""
        return self.shared if self.options.has_shared_directory else self.directory(server_id) / "chunks"

    def copy_of(self, chunk: Chunk, server_id: int) -> Path:
        """The file from which a server reads a chunk."""
        return self.store_of(server_id) / chunk.name

    def room(self, directory: ChunkDirectory) -> int:
        """Replaces the free space of the real disk."""
        return 0 if directory._root in self.full else sys.maxsize

    def boot(self, server_id: int) -> None:
        """Start a server's process, unless it runs or the server was ended."""
        known = self.processes.get(server_id)
        if server_id in self.hosts and (known is None or not known.is_alive):
            self.processes[server_id] = process = Process(f"server-{server_id}")
            self._mark(process, "up")
            self.loop.call_soon(self._serve, server_id, process, context=process.context)

    def kill(self, server_id: int) -> None:
        """Kill a server's process between two steps."""
        process = self.processes[server_id]
        if process.is_alive:
            self._mark(process, "dead")
            self.loop.kill(process)
            self.network.died(process.name)
        if (server := self.running.pop(server_id, None)) is not None:
            server.replica._log.close()  # unsynced writes are lost
            server.run_data.index.close()

    def _mark(self, process: Process, state: str) -> None:
        self.trace(f"{process.name} is {state}")
        self._story.mark(self.loop.time(), process.name, state)

    def _serve(self, server_id: int, process: Process) -> None:
        try:
            self.network.add(process.name, self._open(server_id), process, process.name)
        except DiskLost:
            facts = ServerFacts(id=server_id, host=self.hosts[server_id], is_alive=False, has_lost_disk=True)
            self.network.add(process.name, MissingDisk(facts, lambda: self._open(server_id)), process, process.name)

    def _open(self, server_id: int) -> Server:
        options = {RUN_DATA_DELETION_DELAY.name: f"{DELETION_DELAY}s"}
        if self.options.has_shared_directory:
            options[RUN_DATA_URL.name] = str(self.mount_point)
        duties = [maintain_run_data]
        if self.options.has_history:
            options |= HISTORY_OPTIONS
            duties += [keep_history, keep_archive]  # which also removes the rows of purged jobs
        settings = ServerSettings(
            id=server_id, data_dir=str(self.directory(server_id)), host=self.hosts[server_id], options=options
        )
        rng = Random(self._rng.random())
        clock = VirtualClock(self.loop, rng.uniform(-CLOCK_SKEW, CLOCK_SKEW))
        sources = Sources(clock=clock, ids=SeededIds(rng), rng=rng, give_up=lambda _: self.kill(server_id))
        server = open_server(
            settings, self.network.seen_from(f"server-{server_id}"), self, sources=sources, duties=duties
        )
        self.running[server_id] = server
        self.on_server(server)
        return server

    def _install(self, identity: Identity, host: str) -> None:
        prepare(str(self.directory(identity.server_id)), identity)
        self.hosts[identity.server_id] = host
        self.boot(identity.server_id)

    async def check(self, host: str, members: tuple[int, ...]) -> None:
        """Every host can take a server."""

    async def start(self, server_id: int, host: str, members: tuple[int, ...], *, is_reader: bool) -> None:
        """See `ServerLauncher`."""
        self.probes["server added"] += 1
        self._install(Identity(server_id=server_id, is_reader=is_reader), host)

    async def was_started(self, server_id: int) -> bool:
        """See `ServerLauncher`."""
        return server_id in self.hosts

    async def end(self, server_id: int, host: str) -> None:
        """See `ServerLauncher`."""
        if self.hosts.pop(server_id, None) is not None:
            self.probes["server removed"] += 1
            self.kill(server_id)
