"""A model of one Ray node under the ledger's core."""

from __future__ import annotations

from orch.core.ledger.layout import CPU, MEMORY, MIB, Slot, layout_of
from orch.core.ledger.reservations import Claim, Ledger
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node, NodeCPU, NodeMemory, NodeResources

GPUS = tuple(DeviceInstance(id=f"GPU-{n}", healthy=True, locality={"Index": n}) for n in range(4))
NODE = Node(
    node_resources=NodeResources(
        cpu=NodeCPU(cpu_shares=35_000, total_cpu_cores=35),
        memory=NodeMemory(memory_mb=10_000),
        devices=(DeviceGroup(vendor="nvidia", type="gpu", name="h", instances=GPUS),),
    )
)
TOTALS = {CPU: 35, MEMORY: 6_000 * MIB, "object_store_memory": 3_000 * MIB, "GPU": 4}


def gpus(*numbers: int, **more: bool) -> Claim:
    return Claim(cpu_mhz=100, devices=frozenset(f"GPU-{n}" for n in numbers), **more)


class Host:
    """Ray grants the lowest free card. `work` is what its own tasks hold; `granted` is what orch's groups hold."""

    def __init__(self, totals: dict[str, int] = TOTALS) -> None:
        self.layout = layout_of(NODE, totals, {})
        self.work: dict[object, tuple[str, int, str]] = {}
        self.granted: dict[object, tuple[str, int, str]] = {}
        self.now, self.is_reachable = 0.0, True
        self.running: dict[str, Claim] = {}
        self.waiting: dict[str, Claim] = {}
        self.notes: list[str] = []
        self.in_ray: set[Slot] = set()
        self.removed = 0
        self.restart_agent()

    def restart_agent(self) -> None:
        self.ledger = Ledger()
        for name, claim in self.running.items():
            self.ledger.adopt(name, claim)
        for name, claim in self.waiting.items():
            self.ledger.request(name, claim, self.now)
        self.ledger.configure(self.layout)
        for slot in self.granted:
            assert isinstance(slot, Slot)
            self.ledger.found(slot, self.now)
            self.ledger.granted(slot)

    def free(self, resource: str) -> int:
        pool = self.layout.pools.get(resource)
        total = sum(pool.blocks) if pool else len(self.layout.cards.get(resource, ()))
        return total - sum(size for name, size, _ in (*self.work.values(), *self.granted.values()) if name == resource)

    def take(self, key: object, resource: str, size: int, into: dict[object, tuple[str, int, str]]) -> bool:
        if key not in into and self.free(resource) >= size:
            taken = self.cards(self.work) | self.cards(self.granted)
            free = [card for card in self.layout.cards.get(resource, ()) if f"GPU-{card}" not in taken]
            into[key] = resource, size, " ".join(free[:size])
        return key in into

    def submit(self, name: str, claim: Claim) -> None:
        (self.running if self.ledger.request(name, claim, self.now) else self.waiting)[name] = claim

    def stop(self, name: str) -> None:
        self.ledger.release(name)
        self.running.pop(name, None)
        self.waiting.pop(name, None)

    def run(self, seconds: float) -> None:
        for _ in range(int(seconds * 4)):
            self.now += 0.25
            if self.is_reachable:
                self._sync()
            decisions = self.ledger.decide(self.now)
            self.running |= {name: self.waiting.pop(name) for name in decisions.start}
            self.notes += [text for _, text in decisions.notes]

    def _sync(self) -> None:
        self.ledger.plan(self.now)
        wanted = self.ledger.groups()
        self.granted = {slot: held for slot, held in self.granted.items() if slot in wanted}
        self.removed, self.in_ray = self.removed + len(self.in_ray - wanted.keys()), set(wanted)
        sizes = self.layout.slots()
        for slot, group in wanted.items():
            if self.take(slot, slot.resource, sizes[slot], self.granted):
                if group.is_granted and slot.resource == "GPU" and sizes[slot] == 1 and group.card is None:
                    self.ledger.identified(slot, self.granted[slot][2], self.now)
                self.ledger.granted(slot)
        self.ledger.observe({name: self.free(name) for name in (CPU, MEMORY, "GPU")}, self.now)

    def cards(self, table: dict[object, tuple[str, int, str]]) -> set[str]:
        return {f"GPU-{card}" for _, _, cards in table.values() for card in cards.split()}
