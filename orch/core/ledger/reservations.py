"""Decides which allocations start, which wait for Ray, and which go back to the scheduler. Times are in seconds."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field
from math import ceil
from typing import Final, final

from orch.core.ledger.blocks import Blocks, Group
from orch.core.ledger.cards import Cards
from orch.core.ledger.keeping import LINGER, handover_time, keep_time
from orch.core.ledger.layout import ANCHOR, CPU, MEMORY, Card, Layout, Slot
from orch.model.nodes.node import RayUsage

RESERVATION_TIMEOUT: Final = 3.0
"""How long an allocation waits for CPU or memory that Ray's work holds before it is declined."""
NOTICE_AFTER: Final = 1.0
FAIL_OPEN_AFTER: Final = 10.0
"""How long an allocation waits for CPU or memory when Ray does not respond. It never starts without its GPUs."""


@dataclass(frozen=True, slots=True)
class Claim:
    """What an allocation needs. An allocation that is not `is_movable` waits on this host however long it takes."""

    cpu_mhz: int = 0
    memory_mb: int = 0
    devices: frozenset[str] = frozenset()
    is_movable: bool = True
    is_system: bool = False
    has_shares: bool = False


@dataclass(slots=True)
class Decisions:
    """The allocations to start, and (allocation, message) pairs for task events."""

    start: list[str] = field(default_factory=list)
    notes: list[tuple[str, str]] = field(default_factory=list)


@final
class Ledger:
    """The reservations of one host. The caller makes Ray agree with `groups`, and reports what Ray grants."""

    def __init__(self) -> None:
        self.layout: Layout | None = None
        self._blocks: dict[str, Blocks] = {}
        self._cards: dict[str, Cards] = {}
        self._anchor: dict[int, Group] = {}
        self._running: dict[str, Claim] = {}
        self._cpu_mhz = self._memory_mb = 0
        self._waiting: dict[str, tuple[Claim, float]] = {}
        self._declined: dict[str, None] = {}
        self._notes: dict[str, str] = {}
        self._is_failing_open = False
        self._removals = 0
        self.demanded: Set[str] = frozenset()
        """The resources for which work of Ray waits that could use this host. The caller updates the set."""
        self.hosts = 1
        """Ray's live nodes. The caller updates the number."""

    # --- allocations ---------------------------------------------------------------------------------------

    def request(self, alloc_id: str, claim: Claim, now: float) -> bool:
        """Whether a new allocation can start at once. Otherwise `decide` tells what becomes of it."""
        if self.layout is not None and not self._lacking(claim):
            self.adopt(alloc_id, claim)
            return True
        self._waiting[alloc_id] = claim, now
        for resource, cards in self._cards.items():
            cards.doubt(self._wanted(resource, [claim]))
        return False

    def adopt(self, alloc_id: str, claim: Claim) -> None:
        """Count an allocation that runs, whether or not its resources are reserved."""
        self.release(alloc_id)
        self._running[alloc_id] = claim
        self._cpu_mhz += claim.cpu_mhz
        self._memory_mb += claim.memory_mb

    def release(self, alloc_id: str) -> None:
        """Stop counting an allocation. Idempotent."""
        for table in (self._waiting, self._declined, self._notes):
            table.pop(alloc_id, None)
        if (claim := self._running.pop(alloc_id, None)) is not None:
            self._cpu_mhz -= claim.cpu_mhz
            self._memory_mb -= claim.memory_mb

    @property
    def is_ray_idle(self) -> bool:
        """Whether Ray's own work used nothing of this host at the last observation."""
        owners: list[Blocks | Cards] = [*self._blocks.values(), *self._cards.values()]
        return all(owner.is_ray_idle for owner in owners)

    @property
    def has_waiting(self) -> bool:
        """Whether an allocation waits for Ray."""
        return bool(self._waiting)

    @property
    def has_work(self) -> bool:
        """Whether the host has allocations other than those of system jobs."""
        return any(not claim.is_system for claim in self._claims())

    def _claims(self) -> list[Claim]:
        return [*self._running.values(), *(claim for claim, _ in self._waiting.values())]

    # --- placement groups ----------------------------------------------------------------------------------

    def configure(self, layout: Layout) -> None:
        """Take in the host's layout. What Ray advertises does not change while a raylet runs."""
        self.layout = layout
        for name, pool in layout.pools.items():
            self._blocks.setdefault(name, Blocks(pool)).pool = pool
        for name, ids in layout.cards.items():
            self._cards.setdefault(name, Cards(ids))

    def _tables(self) -> dict[str, dict[int, Group]]:
        owners: dict[str, Blocks | Cards] = {**self._blocks, **self._cards}
        return {**{name: owner.groups for name, owner in owners.items()}, ANCHOR: self._anchor}

    def groups(self) -> dict[Slot, Group]:
        """The groups that should exist."""
        return {Slot(name, number): group for name, table in self._tables().items() for number, group in table.items()}

    def found(self, slot: Slot, now: float) -> None:
        """Take over a group that an earlier agent created."""
        self._tables()[slot.resource].setdefault(slot.number, Group(needed_at=now))

    def queued(self, slot: Slot, *, is_queued: bool) -> None:
        """Take in whether a group waits only for a busy head, and not for resources."""
        if group := self._tables()[slot.resource].get(slot.number):
            group.is_queued = is_queued

    def granted(self, slot: Slot) -> None:
        """Ray has reserved the resources of a group."""
        if group := self.groups().get(slot):
            group.is_granted = True
            self._is_failing_open = False

    def identified(self, slot: Slot, card: str, now: float) -> None:
        """A granted group holds this card."""
        if slot in self.groups():
            self._cards[slot.resource].identified(slot.number, card, now)

    def lost(self, slot: Slot) -> None:
        """A group no longer exists in Ray."""
        self._tables()[slot.resource].pop(slot.number, None)

    def observe(self, available: Mapping[str, float], now: float) -> None:
        """Take in the host's free resources as Ray reports them, with memory in MiB."""
        owners: dict[str, Blocks | Cards] = {**self._blocks, **self._cards}
        for name, owner in owners.items():
            owner.observe(available.get(name, 0), now)

    def unused(self, now: float) -> dict[str, float]:
        """The most that Ray's waiting work could get back, with memory in MiB. Empty unless `demanded` matters."""
        is_unused = (group.is_granted and group.needed_at < now for group in self.groups().values())
        if keep_time(self._removals, self.hosts) <= LINGER or not any(is_unused):
            return {}
        used = self._used(claim for claim, _ in self._waiting.values())
        amounts = {name: max(one.held - one.pool.need(used[name]), 0) for name, one in self._blocks.items()}
        return amounts | {
            name: len(one.held - self._to_hold(name, self._claims())) for name, one in self._cards.items()
        }

    def plan(self, now: float, linger: float | None = None) -> None:
        """Bring `groups` in line with the allocations."""
        if self.layout is None:
            return
        if linger is None:
            linger = keep_time(self._removals, self.hosts)
        brief = min(linger, handover_time(self.hosts))
        lingers = dict.fromkeys(self.demanded, brief)
        before, used = self.groups(), self._used(claim for claim, _ in self._waiting.values())
        for name, blocks in self._blocks.items():
            blocks.plan(used[name], now, lingers.get(name, linger), brief)
        for name, cards in self._cards.items():
            wanted = self._to_hold(name, self._claims())
            wants_all = any(self._has_all_cards(name, claim) for claim in self._claims())
            is_in_use = bool(self._to_hold(name, self._running.values()))
            cards.plan_whole(wanted, now, lingers.get(name, linger), wants_all=wants_all, is_in_use=is_in_use)
            cards.plan(wanted, now, lingers.get(name, linger))
        if self.layout.needs_anchor and self.has_work:
            self._anchor.setdefault(0, Group()).needed_at = now
        elif self._anchor and now - self._anchor[0].needed_at >= linger:
            self._anchor.clear()
        self._removals += len(before.keys() - self.groups().keys())

    def wind_down(self, now: float) -> None:
        """The agent is stopping: keep only the groups that running allocations need."""
        self._waiting.clear()
        self.plan(now, linger=0)
        for name, cards in self._cards.items():
            cards.trim(self._to_hold(name, self._claims()))

    def _has_all_cards(self, resource: str, claim: Claim) -> bool:
        """Whether the scheduler can give no other allocation a part of any card."""
        if not claim.devices or claim.has_shares or self.layout is None:
            return False
        devices = {name for name, card in self.layout.devices.items() if card and card.resource == resource}
        return devices <= claim.devices and self._wanted(resource, [claim]) == set(self._cards[resource].ids)

    def _to_hold(self, resource: str, claims: Iterable[Claim]) -> set[str]:
        """The cards that these claims need. While NVML fails, a running task's card could be any of the held cards."""
        known = self.layout.devices.keys() if self.layout else set()
        has_unknown = any(claim.devices - known for claim in self._running.values() if claim.devices)
        return self._wanted(resource, claims) | (self._cards[resource].held if has_unknown else set())

    def _used(self, more: Iterable[Claim] = ()) -> dict[str, float]:
        cpu, memory = self._cpu_mhz, self._memory_mb
        for claim in more:
            cpu, memory = cpu + claim.cpu_mhz, memory + claim.memory_mb
        return {CPU: cpu / self.layout.core_mhz if self.layout else 0, MEMORY: memory}

    def _cards_of(self, claim: Claim) -> dict[str, Card]:
        known = self.layout.devices if self.layout else {}
        return {device: card for device in sorted(claim.devices) if (card := known.get(device)) is not None}

    def _wanted(self, resource: str, claims: Iterable[Claim]) -> set[str]:
        cards = (card for claim in claims if claim.devices for card in self._cards_of(claim).values())
        return {card.id for card in cards if card.resource == resource}

    # --- decisions -----------------------------------------------------------------------------------------

    def _lacking(self, claim: Claim) -> dict[str, int]:
        """The resources that are not reserved for a claim: the number of cards, or 0 for CPU and memory."""
        used = self._used([claim])
        lacking = {name: 0 for name, blocks in self._blocks.items() if not blocks.covers(used[name])}
        for name, cards in self._cards.items() if claim.devices else ():
            usable = cards.held if cards.whole is None or self._has_all_cards(name, claim) else set()
            if missing := self._wanted(name, [claim]) - usable:
                lacking[name] = len(missing)
        return lacking

    def _contended(self, claim: Claim, since: float, lacking: Iterable[str]) -> list[str]:
        """The lacking resources that Ray's own work is known to hold."""
        used = self._used([claim])
        return [
            name
            for name in lacking
            if (name in self._blocks and self._blocks[name].is_contended(used[name], since + RESERVATION_TIMEOUT))
            or (
                name in self._cards
                and self._cards[name].searched_at >= since
                and self._cards[name].rays & self._wanted(name, [claim])
            )
        ]

    def _is_decided(self, resource: str) -> bool:
        return not any(group.is_queued for group in self._tables()[resource].values())

    def decide(self, now: float) -> Decisions:
        """Start or decline waiting allocations, oldest first, and report conflicts."""
        decisions = Decisions()
        for alloc_id, (claim, since) in list(self._waiting.items()):
            lacking = self._lacking(claim)
            contended = self._contended(claim, since, lacking)
            needs_cards = any(lacking.values()) or (self.layout is None and bool(claim.devices))
            is_overdue = self._is_failing_open or now - since >= FAIL_OPEN_AFTER
            if self.layout is not None and not lacking:
                self.adopt(alloc_id, claim)
                decisions.start.append(alloc_id)
            elif claim.is_movable and any(map(self._is_decided, contended)):
                del self._waiting[alloc_id]
                self._declined[alloc_id] = None
                for name in self._blocks.keys() & contended:
                    self._blocks[name].confirm()
                text = f"Ray's own tasks or actors hold {_named(lacking, contended)}; the allocation will be replaced"
                self._note(alloc_id, text, into=decisions)
            elif is_overdue and not contended and not needs_cards:
                self.adopt(alloc_id, claim)
                decisions.start.append(alloc_id)
                self._is_failing_open = True
                text = "Ray does not respond: starting now, and reserving CPU and memory when it does"
                decisions.notes.append((alloc_id, text))
            elif now - since >= NOTICE_AFTER:
                what = _named(lacking, contended or lacking) or "the allocation's resources"
                self._note(
                    alloc_id,
                    f"waiting for Ray to {'reserve' if self.is_ray_idle else 'release'} {what}",
                    into=decisions,
                )
        self._report_conflicts(into=decisions)
        return decisions

    def _report_conflicts(self, *, into: Decisions) -> None:
        if not any(cards.rays for cards in self._cards.values()):
            return
        for alloc_id, claim in self._running.items():
            cards = self._cards_of(claim)
            if both := [device for device, card in cards.items() if card.id in self._cards[card.resource].rays]:
                text = (
                    f"Conflict: a Ray task or actor also uses {', '.join(both)}. Both keep running; "
                    "orch reserves the device again when Ray releases it"
                )
                self._note(alloc_id, text, into=into)

    def _note(self, alloc_id: str, text: str, *, into: Decisions) -> None:
        if self._notes.get(alloc_id) != text:
            self._notes[alloc_id] = text
            into.notes.append((alloc_id, text))

    def ray_usage(self) -> RayUsage | None:
        """What the scheduler must leave to Ray. It excludes what running allocations use, so none is displaced."""
        if self.layout is None:
            return None
        used = self._used()
        rays = {Card(name, card) for name, cards in self._cards.items() for card in cards.rays}
        in_use = {device for claim in self._running.values() for device in claim.devices} if rays else set()
        usage = RayUsage(
            cpu=ceil(round(self._blocks[CPU].unavailable(used[CPU]) * self.layout.core_mhz, 3)),
            memory_mb=ceil(self._blocks[MEMORY].unavailable(used[MEMORY])),
            device_ids=tuple(name for name, card in self.layout.devices.items() if card in rays and name not in in_use),
            declined_allocs=tuple(self._declined),
        )
        return usage if usage != RayUsage() else None


def _named(lacking: Mapping[str, int], names: Iterable[str]) -> str:
    """For example `2 GPUs and memory`."""
    return " and ".join(
        f"{lacking[name]} {name}{'s' if lacking[name] > 1 else ''}" if lacking[name] else name for name in names
    )
