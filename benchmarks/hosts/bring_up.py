"""What a cluster of `ray start` and `orch up` costs Ray's head: `--only shared-ledger,shared-plain`.

Real: the GCS, orch's server and one more host, with the variables that orch asks for in a shared Ray. Ray's dashboard,
monitor, metrics and task events are off.
Simulated: all other hosts, as in `raylets.py`. Their node agents have no actor record.

Both cases measure a cluster that has settled: the GCS does not send each host the other hosts' first reports.

`shared-plain` has no ledger and is idle. The GCS opens two connections to each host, which the file limit must allow.
Above 2,000 hosts, the GCS asks for the hosts' load at the longer period that `orch doctor` names.

In `shared-ledger` each host has eight GPUs in eight equal allocations. The hosts together replace `STARTS_PER_SECOND`
allocations, each after a gap in which a small cluster would return the card to Ray. Each host has a real `Keeper`,
whose calls go to the real GCS and the real server. The hollow raylets reserve the bundles and publish each change of
their resources, which the GCS broadcasts to all hosts. Ray has no work of its own. No task identifies a card: the
hollow host names the card. All keepers share one interpreter, so they skip most of the rounds that call nothing.

The GCS places only the first groups of `PLACED_HOSTS` hosts, because it would need minutes for those of 2,000 hosts.
The other hosts begin with their bundles reserved, and the GCS has those bundles' resources but not their records.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import count
from types import SimpleNamespace
from typing import Any, Final, final

import ray
from ray.util.placement_group import PlacementGroup

from benchmarks.clusters import TIMEOUT
from benchmarks.hosts.raylets import listen, measure
from benchmarks.hosts.raylets_hollow import HollowFleet, HollowHost
from benchmarks.hosts.raylets_rig import Rig, run_isolated
from benchmarks.hosts.raylets_script import Script
from benchmarks.support import progress, spread
from orch import cluster
from orch.actors.wiring.ledger import asking
from orch.common.ledger.groups import HostGroups
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import RayPeers
from orch.core.ledger.keeping import LINGER
from orch.core.ledger.layout import MEMORY, MIB, Slot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.resources import AllocatedDevice, AllocatedResources, CPUShare, MemoryShare, TaskResources
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node, NodeCPU, NodeMemory, NodeResources
from orch.node.ledger import keeper
from orch.node.ledger.feed import Ask
from orch.node.ledger.keeper import TICK, VERIFY_PERIOD, Keeper

LEDGER_HOSTS: Final = (2000,)
PLAIN_HOSTS: Final = (10_000,)
STARTS_PER_SECOND: Final = 50
GAP_SECONDS: Final = 2 * LINGER
GPUS: Final = 8
CORES: Final = 96
CORE_MHZ: Final = 2500
MEMORY_MB: Final = 1 << 20
PARALLEL_HOSTS: Final = 4
PLACED_HOSTS: Final = 100
KEEPER_THREADS: Final = 4
"""With threads of their own, the keepers that one listing wakes would spend the cores on the interpreter's lock."""
CARDS: Final = tuple(DeviceInstance(id=f"GPU-{n}", healthy=True, locality={"Index": n}) for n in range(GPUS))
NODE: Final = Node(
    node_resources=NodeResources(
        cpu=NodeCPU(cpu_shares=CORES * CORE_MHZ, total_cpu_cores=CORES),
        memory=NodeMemory(memory_mb=MEMORY_MB),
        devices=(DeviceGroup(vendor="nvidia", type="gpu", name="hollow", instances=CARDS),),
    )
)


def measure_ledger(wanted: argparse.Namespace) -> None:
    """Print the usage of the GCS for each number of hosts with the ledger."""
    for hosts in wanted.hosts or LEDGER_HOSTS:
        run_isolated(with_ledger, hosts, wanted)


def measure_plain(wanted: argparse.Namespace) -> None:
    """Print the usage of the GCS for each number of hosts without the ledger."""
    for hosts in wanted.hosts or PLAIN_HOSTS:
        run_isolated(without_ledger, hosts, wanted)


async def without_ledger(rig: Rig, hosts: int, seconds: int) -> None:
    """One run of `shared-plain`."""
    await rig.start_shared(hosts, has_ledger=False)
    fleet = HollowFleet(Script(rig.start_calls), hosts)
    for host in await fleet.start(hosts, rig.address):
        host.unreported.clear()
    await fleet.replay(fleet.script.writes, "registered")
    await listen(rig, fleet, seconds)
    await measure(rig, fleet, "shared.plain", seconds)


async def with_ledger(rig: Rig, hosts: int, seconds: int) -> None:
    """One run of `shared-ledger`. Hosts register and fill up a few at a time, and only then all listen."""
    await rig.start_shared(hosts, has_ledger=True)
    cluster.connect(rig.address)
    vars(keeper)["TICK"] = VERIFY_PERIOD
    fleet = HollowFleet(Script(rig.start_calls), hosts, {"CPU": CORES, "GPU": GPUS, "memory": MEMORY_MB * MIB})
    ask = asking(Servers(("server-1",), RayPeers()))
    threads = ThreadPoolExecutor(KEEPER_THREADS)
    ledgers = [_Ledger(fleet, host, ask, threads) for host in await fleet.start(hosts, rig.address)]
    unfilled = iter(enumerate(ledgers))

    async def fill() -> None:
        for number, ledger in unfilled:
            progress(f"{number} of {hosts} hollow hosts have reserved their GPUs")
            await ledger.fill(is_placed=number < PLACED_HOSTS)

    await asyncio.gather(*(fill() for _ in range(PARALLEL_HOSTS)))
    await listen(rig, fleet, seconds)
    period = max(hosts / STARTS_PER_SECOND, 2 * GAP_SECONDS)
    waits: list[float] = []
    for position, ledger in enumerate(ledgers):
        fleet.spawn(ledger.churn(period * position / hosts, period, waits))
    await asyncio.sleep(GAP_SECONDS + TICK)
    groups = sum(len(host.bundles) for host in fleet.hosts.values())
    await measure(rig, fleet, "shared.ledger", seconds, groups=groups)
    spread("shared.ledger.reservation", waits, hosts=hosts, allocations=len(waits))
    due = int(hosts * seconds / period)
    assert len(waits) >= 0.9 * due, f"only {len(waits)} of {due} allocations started, so the head's load was too low"


@final
class _Ledger:
    """The real ledger of a hollow host."""

    def __init__(self, fleet: HollowFleet, host: HollowHost, ask: Ask, threads: ThreadPoolExecutor) -> None:
        self._threads = threads
        self._fleet = fleet
        self._host = host
        self._loop = asyncio.get_running_loop()
        self._ids = count()
        self._releases: dict[int, Callable[[], None]] = {}
        groups: Any = HostGroups()
        self._groups = groups
        groups.node_id = host.node_id.hex()
        groups.identify = self._identify
        groups.exists = lambda slot: False  # no earlier agent has run here
        self._keeper = Keeper(groups, lambda: NODE, ask=ask, on_change=lambda: None, on_idle=lambda: None)
        self._wake = asyncio.Event()
        wake = partial(self._loop.call_soon_threadsafe, self._wake.set)
        vars(self._keeper).update(_wake=SimpleNamespace(set=wake))
        vars(self._keeper._feed).update(_on_response=wake)

    async def _run_rounds(self) -> None:
        """In place of the keeper's threads."""
        while True:
            self._wake.clear()
            pause = await self._loop.run_in_executor(self._threads, self._keeper._sync, False)
            self._keeper._decide()
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._wake.wait()

    def _identify(self, slot: Slot) -> Callable[[], str]:
        """Ray grants the lowest free card, as the ledger takes the lowest free slot."""
        return lambda: str(slot.number)

    async def fill(self, *, is_placed: bool) -> None:
        """Register the host, and start an allocation on each card."""
        await self._host.replay(self._fleet.script.writes)
        set_up = {"state": self._await_grant} | ({} if is_placed else {"create": self._grant})
        vars(self._groups).update(set_up)
        starts = asyncio.gather(*(self._allocate(card) for card in range(GPUS)))
        self._fleet.spawn(self._run_rounds())  # after the requests, as for a new agent
        await starts
        for name in set_up:
            delattr(self._groups, name)
        if not is_placed:
            self._groups.state = self._count_poll
        await self._host.report_resources()

    def _grant(self, slot: Slot, amount: int) -> None:
        """Reserve a bundle in the hollow raylet alone."""
        group = PlacementGroup(ray.PlacementGroupID(os.urandom(ray.PlacementGroupID.size())))
        self._groups._handles[slot] = group
        self._host.reserve(group.id.hex(), {slot.resource: amount * MIB if slot.resource == MEMORY else amount})

    def _count_poll(self, slot: Slot) -> str:
        """The GCS has no record to poll. The figure `omitted_polls` shows whether that matters."""
        self._fleet.counts["omitted_polls"] += 1
        return "CREATED"

    def _await_grant(self, slot: Slot) -> str:
        """While the hosts fill up, their polls would take the interpreter from the raylets that must respond."""
        group = self._groups._handles[slot]
        assert group.id.hex() in self._host.bundles or group.wait(TIMEOUT)
        return "CREATED"

    async def churn(self, delay: float, period: float, waits: list[float]) -> None:
        """Keep replacing allocations. `waits` gets the seconds until each has its reservation."""
        await asyncio.sleep(delay)
        while True:
            due = time.monotonic() + period
            card = random.randrange(GPUS)
            self._wake.set()  # a round that still sees the allocation
            await asyncio.sleep(TICK)
            self._releases.pop(card)()
            for pause in (TICK, LINGER, GAP_SECONDS - LINGER - TICK):
                self._wake.set()
                await asyncio.sleep(pause)
            began = time.monotonic()
            await self._allocate(card)
            waits.append(time.monotonic() - began)
            self._fleet.counts["allocations"] += 1
            self._wake.set()
            await asyncio.sleep(due - time.monotonic())

    async def _allocate(self, card: int) -> None:
        task = TaskResources(
            cpu=CPUShare(cpu_shares=CORE_MHZ * CORES // (GPUS + 1)),
            memory=MemoryShare(memory_mb=MEMORY_MB // (GPUS + 1)),
            devices=(AllocatedDevice(vendor="nvidia", type="gpu", name="hollow", device_ids=(CARDS[card].id,)),),
        )
        alloc = Allocation(id=str(next(self._ids)), allocated_resources=AllocatedResources(tasks={"main": task}))

        def when_finished(release: Callable[[str], None]) -> None:
            self._releases[card] = lambda: release(alloc.id)

        job = SimpleNamespace(type="batch", group=lambda name: None)
        runner: Any = SimpleNamespace(alloc=alloc, job=job, tasks=(), when_finished=when_finished)
        has_started = asyncio.Event()
        self._keeper.admit(runner, lambda: self._loop.call_soon_threadsafe(has_started.set))
        async with asyncio.timeout(TIMEOUT):  # a declined allocation never starts
            await has_started.wait()
