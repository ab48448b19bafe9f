"""What a cluster of `ray start` and `orch up` costs Ray's head: `--only shared-ledger,shared-plain`.

Real: the GCS, orch's server and one more host, with the variables that orch asks for in a shared Ray. Ray's dashboard,
metrics and task events are off. Simulated: all other hosts, as in `raylets.py`. Their node agents have no actor record.

`shared-plain` has no ledger and is idle. Its hollow hosts omit their first resource report, after which an idle raylet
sends no other report.

In `shared-ledger` each host has eight GPUs in eight allocations, and replaces one allocation every two minutes, after
a gap that makes the ledger remove its groups. Each host has a real `Keeper`, whose calls go to the real GCS and the
real server. The hollow raylets reserve the bundles and publish their resources, which the GCS broadcasts to all hosts.
No task identifies a card: the hollow host names the card, and reports the start and the exit of a worker.
All keepers share one interpreter, so an idle keeper makes fewer of the rounds in which it calls nothing.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import time
from collections.abc import Callable
from itertools import count
from types import SimpleNamespace
from typing import Any, Final, final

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
from orch.core.ledger.layout import MIB, Slot
from orch.core.ledger.reservations import LINGER
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.resources import AllocatedDevice, AllocatedResources, CPUShare, MemoryShare, TaskResources
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node, NodeCPU, NodeMemory, NodeResources
from orch.node.ledger import keeper
from orch.node.ledger.feed import Ask
from orch.node.ledger.keeper import TICK, VERIFY_PERIOD, Keeper

LEDGER_HOSTS: Final = (300,)
PLAIN_HOSTS: Final = (2000,)
CHANGE_SECONDS: Final = 120
GAP_SECONDS: Final = 2 * LINGER
GPUS: Final = 8
CORES: Final = 96
CORE_MHZ: Final = 2500
MEMORY_MB: Final = 1 << 20
PARALLEL_HOSTS: Final = 10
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
    await rig.start_shared(has_ledger=False)
    fleet = HollowFleet(Script(rig.start_calls), hosts)
    fleet.publishes = False
    await fleet.start(hosts, rig.address)
    await fleet.replay(fleet.script.writes, "registered")
    await listen(rig, fleet, seconds)
    await measure(rig, fleet, "shared.plain", seconds)


async def with_ledger(rig: Rig, hosts: int, seconds: int) -> None:
    """One run of `shared-ledger`. The hosts fill up before they listen, which saves a million broadcasts."""
    await rig.start_shared(has_ledger=True)
    cluster.connect(rig.address)
    vars(keeper)["TICK"] = VERIFY_PERIOD / 3
    fleet = HollowFleet(Script(rig.start_calls), hosts, {"CPU": CORES, "GPU": GPUS, "memory": MEMORY_MB * MIB})
    await fleet.start(hosts, rig.address)
    await fleet.replay(fleet.script.writes, "registered")
    ledgers = [_Ledger(fleet, host, asking(Servers(("server-1",), RayPeers()))) for host in fleet.hosts.values()]
    for start in range(0, hosts, PARALLEL_HOSTS):
        progress(f"{start} of {hosts} hollow hosts have reserved their GPUs")
        await asyncio.gather(*(ledger.fill() for ledger in ledgers[start : start + PARALLEL_HOSTS]))
    await asyncio.sleep(GAP_SECONDS)  # until the GCS has dropped the last of those streams
    await listen(rig, fleet, seconds)
    waits: list[float] = []
    for position, ledger in enumerate(ledgers):
        fleet.spawn(ledger.churn(CHANGE_SECONDS * position / hosts, waits))
    await asyncio.sleep(GAP_SECONDS)
    groups = sum(len(host.bundles) for host in fleet.hosts.values())
    await measure(rig, fleet, "shared.ledger", seconds, groups=groups, change_seconds=CHANGE_SECONDS)
    spread("shared.ledger.reservation", waits, hosts=hosts, allocations=len(waits))
    due = hosts * seconds // CHANGE_SECONDS
    assert len(waits) >= 0.8 * due, f"only {len(waits)} of {due} allocations started, so the head's load was too low"


@final
class _Ledger:
    """The real ledger of a hollow host."""

    def __init__(self, fleet: HollowFleet, host: HollowHost, ask: Ask) -> None:
        self._fleet = fleet
        self._host = host
        self._loop = asyncio.get_running_loop()
        self._ids = count()
        self._releases: dict[int, Callable[[], None]] = {}
        groups: Any = HostGroups()
        groups.node_id = host.node_id.hex()
        groups.identify = self._identify
        self._keeper = Keeper(groups, lambda: NODE, ask=ask, on_change=lambda: None, on_idle=lambda: None)

    def _identify(self, slot: Slot) -> Callable[[], str]:
        """Ray grants the lowest free card, as the ledger takes the lowest free slot."""
        self._loop.call_soon_threadsafe(self._fleet.spawn, self._host.run_worker())
        return lambda: str(slot.number)

    async def fill(self) -> None:
        """Start an allocation on each card."""
        stream = self._host.report_resources()  # only a report tells the GCS that a removed bundle is free
        self._keeper.start()
        await asyncio.gather(*(self._allocate(card) for card in range(GPUS)))
        stream.cancel()

    async def churn(self, delay: float, waits: list[float]) -> None:
        """Keep replacing allocations. `waits` gets the seconds until each has its reservation."""
        await asyncio.sleep(delay)
        while True:
            card = random.randrange(GPUS)
            ticker = self._fleet.spawn(self._tick())
            self._releases.pop(card)()
            await asyncio.sleep(GAP_SECONDS)
            began = time.monotonic()
            await self._allocate(card)
            self._loop.call_later(GAP_SECONDS, ticker.cancel)
            waits.append(time.monotonic() - began)
            self._fleet.counts["allocations"] += 1
            await asyncio.sleep(CHANGE_SECONDS - GAP_SECONDS)

    async def _tick(self) -> None:
        """Wake the keeper at its real period."""
        while True:
            self._keeper.start()
            await asyncio.sleep(TICK)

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
