"""All processes of one simulated cluster, and the machines that they run on."""

from __future__ import annotations

import asyncio
import tempfile
import traceback
from collections import Counter
from collections.abc import Callable, Coroutine
from contextvars import Context
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, Final, cast, final

from orch.actors.node import NodeAgent
from orch.actors.scheduler import Scheduler
from orch.actors.server import open_server
from orch.actors.wiring.duties import keep_time
from orch.common.clock import Clock, Ids, Sources
from orch.common.rpc.server_pool import Servers
from orch.config.settings.records import ServerSettings
from orch.core.scheduling.ranking.select import Shard
from orch.model.errors import NotFound, OrchError, Timeout
from orch.model.jobs.resources import AllocatedNetwork
from orch.model.levels import Release, this_release
from orch.model.nodes.node import (
    ELIGIBLE,
    DeviceGroup,
    DeviceInstance,
    DriverInfo,
    Node,
    NodeCPU,
    NodeDisk,
    NodeMemory,
    NodeNetwork,
    NodeNetworkAddress,
    NodeResources,
)
from orch.model.values import SECOND
from orch.node.runtime import NodeRuntime
from orch.server.broker import Broker, broker_name
from orch.server.server import Server
from orch.sim.cluster.host import Host
from orch.sim.cluster.network import NOBODY, Network
from orch.sim.cluster.options import ClusterOptions
from orch.sim.loop import Process, VirtualLoop
from orch.sim.story import Story

EAGER_COLLECTION: Final = {"job_gc_interval": "15s", "eval_gc_threshold": "10s", "deployment_gc_threshold": "10s"}
"""Server options under which records are collected in the middle of rollouts."""
BEGIN: Final = 1_800_000_000 * SECOND
"""Wall-clock time at which every run begins."""
THIS_RELEASE: Final = this_release("this")


@final
class VirtualClock(Clock):
    """A process's time on a host whose clock is wrong by `skew` seconds; a change of `skew` steps the host's clock."""

    def __init__(self, loop: VirtualLoop, skew: float = 0.0) -> None:
        self._loop = loop
        self.skew = skew
        super().__init__()

    def host_time(self) -> int:
        return BEGIN + int(self.skew * SECOND) + self._monotonic()

    def _monotonic(self) -> int:
        return int(self._loop.time() * SECOND)


@final
class SeededIds(Ids):
    """IDs that are the same in every run of a seed."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng

    def __call__(self) -> str:
        text = f"{self._rng.getrandbits(128):032x}"
        return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-a{text[17:20]}-{text[20:]}"


@dataclass(slots=True)
class Running:
    """A simulated process and its actor."""

    process: Process
    actor: Any


@final
class Cluster:
    """Servers, brokers, schedulers, machines and agents, with methods to start and kill them."""

    def __init__(self, options: ClusterOptions, story: Story | None = None) -> None:
        self.options = options
        self._story = story
        self.loop = VirtualLoop(Random(f"loop/{options.seed}"))
        self.network = Network(
            self.loop,
            Random(f"net/{options.seed}"),
            latency=options.latency,
            loss=options.loss,
            thinking=options.thinking,
        )
        self.network.on_restart = self._restart
        self.probes: Counter[str] = Counter()
        self.errors: list[str] = []
        """The exceptions that have ended tasks of `spawn`."""
        self.clock = VirtualClock(self.loop)
        self.on_server: Callable[[Server], None] = lambda server: None
        """Called for each server that starts."""
        self.hosts: dict[str, Host] = {}
        self.clock_errors: dict[str, float] = {}
        """By how many seconds the hosts of servers and schedulers have a wrong clock, beyond the usual skew."""
        self.releases: dict[str, Release] = {}
        """The release with which a server or a node agent starts next, if that is not `THIS_RELEASE`."""
        self._clocks: dict[str, VirtualClock] = {}
        self._actors: dict[str, Running] = {}
        self._rng = Random(f"starts/{options.seed}")
        self._directory = tempfile.TemporaryDirectory(prefix="orch-sim-", dir=_memory_disk())
        self._server_names = tuple(f"server-{number}" for number in range(1, options.servers + 1))

    def begin(self) -> None:
        """Start all brokers, servers, schedulers and nodes."""
        for number, name in enumerate(self._server_names, 1):
            self.start(broker_name(number))
            self.start(name)
        for number in range(self.options.schedulers):
            self.start(f"scheduler-{number}")
        for number in range(self.options.nodes):
            name = f"node-{number}"
            clock = VirtualClock(self.loop, self._skew())
            self.hosts[name] = Host(describe(number), self.loop, clock, Random(f"{name}/{self.options.seed}"))
            self.start(name)

    def close(self) -> None:
        """Release all resources."""
        for running in self._actors.values():
            self._end(running)
        close_tasks(self.loop)
        self._directory.cleanup()

    def spawn(self, work: Coroutine[Any, Any, None], *, context: Context | None = None) -> None:
        """Start a task of the simulation itself, such as a user. An exception of the task fails the run."""

        def note_error(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (error := task.exception()) is not None:
                self.errors.append(f"{traceback.extract_tb(error.__traceback__)[0].name}: {error!r}")

        self.loop.create_task(work, context=context).add_done_callback(note_error)

    def trace(self, text: str) -> None:
        """Add a line to the trace, if one is recorded."""
        if self._story is not None:
            self._story.trace(self.loop.time(), text)

    def mark(self, name: str, state: str) -> None:
        """Record a process's new state in the trace."""
        if self._story is not None:
            self._story.mark(self.loop.time(), name, state)

    # --- actor lookup -----------------------------------------------------------------------------------------------

    def running(self, kind: str) -> list[str]:
        """Names of the running actors with this prefix."""
        return [name for name, one in self._actors.items() if name.startswith(kind) and one.process.is_alive]

    def names(self) -> tuple[str, ...]:
        """All actors, running or not."""
        return tuple(self._actors)

    def is_disturbed(self) -> bool:
        """Whether something keeps servers or schedulers from their work at the moment. A lost broker must not."""
        cores = [name for name in self._actors if name.startswith(("server", "scheduler"))]
        processes = [self._actors[name].process for name in cores]
        return bool(self.network.cut or self.network.queued) or any(
            not one.is_alive or one.held is not None or one.disk_seconds > self.options.disk_seconds
            for one in processes
        )

    def process(self, name: str) -> Process:
        """The newest process of an actor."""
        return self._actors[name].process

    def servers(self) -> list[Server]:
        """All running servers."""
        return [self._actors[name].actor for name in self.running("server") if self._actors[name].actor is not None]

    def leader(self) -> Server | None:
        """The server that holds leadership, if any."""
        leaders = [server for server in self.servers() if server.replica.is_leader]
        return max(leaders, key=lambda server: server.replica.core.status().term, default=None)

    def at_work(self) -> set[str]:
        """The tokens of all evaluations that schedulers are processing."""
        schedulers = [self._actors[name].actor for name in self.running("scheduler")]
        return {token for scheduler in schedulers if scheduler is not None for token in scheduler.open}

    # --- starting and stopping --------------------------------------------------------------------------------------

    def start(self, name: str) -> None:
        """Start an actor, as Ray does after its process has died."""
        running = self._actors.get(name)
        if running is not None and running.process.is_alive:
            return
        self.trace(f"{name} starts")
        self.mark(name, "up")
        process = Process(name)
        process.disk_seconds = self.options.disk_seconds
        self._actors[name] = running = Running(process, None)
        starter = {
            "server": self._start_server,
            "broker": self._start_broker,
            "scheduler": self._start_scheduler,
            "node": self._start_agent,
        }
        self.loop.call_soon(starter[name.partition("-")[0]], name, running, context=process.context)

    def kill(self, name: str) -> None:
        """Kill an actor's process between two steps."""
        running = self._actors[name]
        if running.process.is_alive:
            self.trace(f"{name} dies")
            self.mark(name, "dead")
            self.network.note_disturbance(name)
            self._end(running)
            if running.actor is not None:
                self.network.died(name)

    def _restart(self, name: str) -> None:
        """Replace a broker at the leader's request. Other actors only pause here, and resume by themselves."""
        if name.startswith("broker"):
            self.probes["broker restarted by the leader"] += 1
            self.kill(name)
            self.loop.call_later(1.0, self.start, name, context=NOBODY)

    def _end(self, running: Running) -> None:
        self.loop.kill(running.process)
        if isinstance(running.actor, Server):
            running.actor.replica._log.close()  # unsynced writes are lost

    def _start_server(self, name: str, running: Running) -> None:
        number = int(name.partition("-")[2])
        options = {"min_heartbeat_ttl": f"{self.options.heartbeat_ttl}s"}
        if self.options.seed % 2:
            options |= EAGER_COLLECTION
        settings = ServerSettings(
            id=number,
            voters=tuple(range(1, self.options.servers + 1)),
            data_dir=str(Path(self._directory.name) / name),
            options=options,
        )
        clock = self._clock_of(name)
        rng = Random(self._rng.random())
        release = self.releases.get(name, THIS_RELEASE)
        sources = Sources(clock=clock, ids=SeededIds(rng), rng=rng, give_up=lambda _: self.kill(name), release=release)
        server = open_server(settings, self.network.seen_from(name), sources=sources, duties=(keep_time,))
        if self.options.relays:
            server.replica.large_fleet = 0
        running.actor = server
        self.network.add(name, server, running.process, name)
        self.on_server(server)

    def _start_broker(self, name: str, running: Running) -> None:
        running.actor = broker = Broker(SeededIds(Random(f"{name}/{self.loop.time()}/{self.options.seed}")))
        self.network.add(name, broker, running.process, name)

    def _start_scheduler(self, name: str, running: Running) -> None:
        number = int(name.partition("-")[2])
        shard = Shard(number, self.options.schedulers) if self.options.is_sharded else None
        clock = self._clock_of(name)
        running.actor = scheduler = Scheduler(name, self.ask_from(name), shard=shard, clock=clock)
        self.network.add(name, scheduler, running.process, name)
        scheduler.start()

    def _start_agent(self, name: str, running: Running) -> None:
        host = self.hosts[name]
        release = self.releases.get(name, THIS_RELEASE)
        running.actor = agent = NodeAgent(name, self.ask_from(name), clock=host.clock, release=release)
        self.network.add(name, agent, running.process, name)
        agent.start(cast(NodeRuntime, host), lock=-1)  # the agent only crashes, so it never closes the lock
        agent._host_rpc._sampling.cancel()  # it would measure the real host, on a real thread
        agent._spooling.cancel()  # likewise for the real disk
        self.spawn(host.report_to(agent))

    async def within(self, name: str, look: Callable[[Server], Any], *, timeout: float) -> Any:
        """The result of a consistent read on a server.

        Raises: NoLeader, Timeout, or NotFound if the server is not running.
        """
        running = self._actors.get(name)
        if running is None or not isinstance(running.actor, Server) or not running.process.is_alive:
            raise NotFound(f"{name} is not running")
        server, response = running.actor, self.loop.create_future()

        async def read() -> None:
            try:
                await server.replica.read_barrier()
                response.set_result(look(server))
            except OrchError as error:
                response.set_exception(error)

        self.loop.create_task(read(), context=running.process.context)
        try:
            return await asyncio.wait_for(response, timeout)
        except TimeoutError as error:
            raise Timeout(f"{name} did not respond") from error

    def ask_from(self, host: str) -> Servers:
        """A connection to the servers from one host."""
        return Servers(self._server_names, self.network.seen_from(host), rng=Random(self._rng.random()))

    def set_clock(self, name: str, error: float) -> None:
        """Step the clock of a server's or a scheduler's host, so that it is wrong by `error` seconds."""
        self.trace(f"the clock of {name} is wrong by {error:g} s")
        if name in self._clocks:
            self._clocks[name].skew += error - self.clock_errors.get(name, 0.0)
        self.clock_errors[name] = error

    def _clock_of(self, name: str) -> VirtualClock:
        self._clocks[name] = VirtualClock(self.loop, self._skew() + self.clock_errors.get(name, 0.0))
        return self._clocks[name]

    def _skew(self) -> float:
        return self.options.clock_skew * (2 * self._rng.random() - 1)


def describe(number: int) -> Node:
    """A machine of 4 GHz and 8 GiB; every fourth has two GPUs."""
    name = f"node-{number}"
    ip = f"10.0.0.{number + 1}"
    address = NodeNetworkAddress(alias="default", address=ip, family="ipv4")
    gpus = DeviceGroup(
        vendor="nvidia",
        type="gpu",
        name="t4",
        instances=tuple(DeviceInstance(id=f"{name}-gpu-{serial}", healthy=True) for serial in range(2)),
    )
    return Node(
        id=f"00000000-0000-4000-a000-{number:012d}",
        secret_id=f"secret-{number}",
        name=name,
        datacenter="dc1",
        node_class="gpu" if number % 4 == 0 else "plain",
        scheduling_eligibility=ELIGIBLE,
        attributes={"kernel.name": "linux", "driver.raw_exec": "1"},
        drivers={"raw_exec": DriverInfo(detected=True, healthy=True)},
        node_resources=NodeResources(
            cpu=NodeCPU(cpu_shares=4_000, total_cpu_cores=4),
            memory=NodeMemory(memory_mb=8_192),
            disk=NodeDisk(disk_mb=100_000),
            networks=(AllocatedNetwork(mode="host", device="eth0", cidr=f"{ip}/24", ip=ip),),
            node_networks=(NodeNetwork(mode="host", device="eth0", addresses=(address,)),),
            devices=(gpus,) if number % 4 == 0 else (),
        ),
    )


def close_tasks(loop: VirtualLoop) -> None:
    """Cancel the remaining tasks at the end of a run."""
    loop.set_exception_handler(lambda *_: None)  # also hears of each task that is destroyed while pending
    for task in asyncio.all_tasks(loop):
        try:
            if coroutine := task.get_coro():
                coroutine.close()
        except Exception:
            continue
    loop.close()


def _memory_disk() -> str | None:
    return "/dev/shm" if Path("/dev/shm").is_dir() else None
