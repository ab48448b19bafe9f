"""Runs the ledger of a node agent.

One thread makes Ray agree with the core; it may block for as long as Ray's head is unreachable. A second thread applies
the core's timeouts. Starting and stopping allocations only takes a lock that is never held during a call to Ray.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from math import inf
from typing import TYPE_CHECKING, Final, final

from msgspec import structs

from orch.common.ledger.groups import HostGroups
from orch.common.protocols.ledger_messages import RayView, WatchRay
from orch.common.rpc.head_query import HeadQuery
from orch.common.rpc.host_resource import HOST_RESOURCE, PIN
from orch.common.rpc.ray_errors import is_outage, log_retry
from orch.core.ledger.blocks import STEADY, Group
from orch.core.ledger.layout import ACCELERATORS, CPU, MEMORY, MIB, Layout, Slot, layout_of
from orch.core.ledger.reservations import Claim, Ledger
from orch.model.allocs.alloc import TaskEvent
from orch.model.jobs.job import SYSBATCH, SYSTEM
from orch.model.nodes.fit import amounts_of
from orch.model.nodes.node import Node, RayUsage
from orch.node.ledger.feed import WAIT, Ask, Feed

if TYPE_CHECKING:  # `orch dev` and `orch down` import this module, and need no runtime
    from orch.common.interfaces import Device
    from orch.node.allocs.alloc_runner import AllocRunner
    from orch.node.ledger.holders import RayHolder
from orch.common.workers import fault

log: Final = logging.getLogger("orch.ledger")

TICK: Final = 0.5
SETTLE: Final = 2 * STEADY
"""Seconds after a change of Ray's own use in which the core gets every reading, to tell whether the use is steady."""
PINS: Final = ("node:", HOST_RESOURCE)
VERIFY_PERIOD: Final = 30.0
"""How often the head is asked about each granted group that the last reading did not show."""
CLOSE_TIMEOUT: Final = 5.0


def claim_of(runner: AllocRunner) -> Claim:
    """What an allocation needs. It cannot move if it is bound to its node, or would lose its predecessor's data."""
    alloc, job = runner.alloc, runner.job
    cpu, memory, _ = amounts_of(alloc.allocated_resources)
    tasks = alloc.allocated_resources.tasks.values() if alloc.allocated_resources else ()
    kinds = {kind for kinds in ACCELERATORS.values() for kind in kinds}
    held = [device for task in tasks for device in task.devices if (device.vendor, device.type) in kinds]
    group = job.group(alloc.task_group)
    inherits = bool(alloc.previous_allocation and group and group.ephemeral_disk and group.ephemeral_disk.sticky)
    return Claim(
        cpu_mhz=cpu,
        memory_mb=memory,
        devices=frozenset(name for device in held for name in device.device_ids),
        is_movable=job.type not in (SYSTEM, SYSBATCH) and not inherits,
        is_system=job.type == SYSTEM,
        has_shares=any(device.memory_mb for device in held),
    )


@final
class Keeper:
    """Admits a node's allocations once Ray has granted their resources.

    `on_change` is called when `ray_usage` changes. `on_idle` is called when neither orch nor Ray has used a worker for
    `idle_timeout` seconds, if `may_park` accepts the worker's type. All are called from the keeper's threads.
    """

    def __init__(
        self,
        groups: HostGroups,
        node: Callable[[], Node],
        *,
        ask: Ask,
        on_change: Callable[[], None],
        on_idle: Callable[[], None],
        idle_timeout: float = inf,
        may_park: Callable[[str], bool] = lambda worker_type: True,
    ) -> None:
        self._groups, self._node = groups, node
        self._on_change, self._on_idle, self._idle_timeout = on_change, on_idle, idle_timeout
        self._may_park = may_park
        self._core = Ledger()
        self._actors = HeadQuery(groups.actors)
        self._foreign_groups = HeadQuery(groups.foreign_groups)
        self._lock = threading.Lock()
        self._runners: dict[str, AllocRunner] = {}
        self._starts: dict[str, Callable[[], None]] = {}
        self.ray_usage: RayUsage | None = None
        self._wake, self._closing = threading.Event(), threading.Event()
        self._syncer = threading.Thread(target=self._sync_forever, name="ledger", daemon=True)
        # Only the syncer uses the rest.
        self._described: Node | None = None
        self._in_ray: dict[Slot, bool] = {}
        """The groups that may exist in Ray; False: the outcome of the last call is unknown."""
        self._identifying: dict[Slot, Callable[[], str | None]] = {}
        self._busy_at = self._changed_at = self._verified_at = time.monotonic()
        self._feed = Feed(ask, self._wake.set)
        self._view: RayView | None = None
        self._is_head_busy = False
        """Whether this round has found a queued group. Polling the other groups would only slow the head down."""

    # --- for the runtime and the agent ---------------------------------------------------------------------

    def admit(self, runner: AllocRunner, start: Callable[[], None]) -> None:
        """Call `start` once the allocation's resources are reserved."""
        alloc_id, claim = runner.alloc.id, claim_of(runner)
        with self._lock:
            self._runners[alloc_id] = runner
            is_admitted = self._core.request(alloc_id, claim, time.monotonic())
            if not is_admitted:
                self._starts[alloc_id] = start
        if not claim.is_system:
            self._busy_at = time.monotonic()
        runner.when_finished(self._release)
        if is_admitted:
            start()
        else:
            self._wake.set()

    def adopt(self, runner: AllocRunner) -> None:
        """Reserve the resources of an allocation that already runs."""
        with self._lock:
            self._runners[runner.alloc.id] = runner
            self._core.adopt(runner.alloc.id, claim_of(runner))
        runner.when_finished(self._release)

    def _release(self, alloc_id: str) -> None:
        with self._lock:
            self._core.release(alloc_id)
            self._runners.pop(alloc_id, None)
            self._starts.pop(alloc_id, None)

    def start(self) -> None:
        """Begin, once the node is fingerprinted and all surviving allocations are adopted. Idempotent."""
        self._wake.set()  # the node may have new devices
        if self._syncer.ident is None and not self._closing.is_set():
            self._syncer.start()
            threading.Thread(target=self._decide_forever, name="ledger-timeouts", daemon=True).start()

    def holders(self, plugins: Sequence[Device]) -> list[RayHolder]:
        """Ray's actors, tasks and groups on the devices of `ray_usage`. Blocks. Raises: SystemFailure."""
        from orch.node.ledger.holders import holders_of  # it imports the runtime

        usage, layout = self.ray_usage, self._core.layout
        if usage is None or layout is None or not usage.device_ids:
            return []
        return holders_of(usage.device_ids, layout, self._actors.get(), plugins, self._foreign_groups.get())

    def close(self) -> None:
        """Remove the groups that no running allocation needs, as far as Ray responds, and stop. Idempotent."""
        self._closing.set()
        self._wake.set()
        if self._syncer.is_alive():
            self._syncer.join(CLOSE_TIMEOUT)

    # --- decisions -----------------------------------------------------------------------------------------

    def _decide_forever(self) -> None:
        while not self._closing.wait(TICK):
            try:
                self._decide()
            except Exception:
                fault("ledger", "the Ray ledger")

    def _decide(self) -> None:
        with self._lock:
            decisions = self._core.decide(time.monotonic())
            notes = [(self._runners[alloc_id], text) for alloc_id, text in decisions.notes]
            starts = [self._starts.pop(alloc_id) for alloc_id in decisions.start]
            before, self.ray_usage = self.ray_usage, self._core.ray_usage()
            has_changed = before != self.ray_usage
        for start in starts:
            start()
        for runner, text in notes:
            log.info("allocation %s: %s", runner.alloc.id, text)
            for task in runner.tasks:
                runner.state.note(task, TaskEvent(type="Ray Reservation", display_message=text))
        if has_changed:
            self._on_change()

    # --- Ray -----------------------------------------------------------------------------------------------

    def _sync_forever(self) -> None:
        problem = ""
        while True:
            is_last = self._closing.is_set()
            self._wake.clear()
            try:
                pause, problem = self._sync(is_last), ""
            except Exception as error:  # Ray's errors have no common base class
                if repr(error) != problem:
                    log_retry(log, "cannot update this node's reservations in Ray", error)
                if not is_outage(error):
                    fault("ledger", is_logged=True)
                pause, problem = 2 * TICK, repr(error)
            if is_last:
                self._feed.close()
                return
            self._wake.wait(pause)

    def _sync(self, is_last: bool) -> float:
        """One round. Returns the seconds until the next round."""
        layout = self._layout()
        with self._lock:
            now = time.monotonic()
            if is_last:
                self._core.wind_down(now)
            else:
                self._core.plan(now)
            unused = self._core.unused(now)
            wanted, has_waiting = self._core.groups(), self._core.has_waiting
        for slot in self._in_ray.keys() - wanted.keys():
            self._in_ray[slot] = False
            self._identifying.pop(slot, None)
            self._groups.remove(slot)
            del self._in_ray[slot]
        if is_last:
            return 0
        for slot in wanted:
            if not self._in_ray.get(slot):
                self._in_ray[slot], self._changed_at = False, time.monotonic()
                self._groups.create(slot, layout.slots()[slot])
                self._in_ray[slot] = True
        now = time.monotonic()
        must_verify = now - self._verified_at >= VERIFY_PERIOD
        self._verified_at = now if must_verify else self._verified_at
        self._is_head_busy = False
        advanced = [self._advance(slot, group, layout, must_verify) for slot, group in wanted.items()]
        has_ungranted = not all(group.is_granted for group in wanted.values())
        self._observe(has_waiting=has_waiting, has_ungranted=has_ungranted, unused=unused)
        if any(advanced):
            self._changed_at = time.monotonic()
            if not self._closing.is_set():
                self._decide()
            return 0
        is_pending = self._identifying or has_ungranted
        return min(max((now - self._changed_at) / 10, 0.002), TICK) if is_pending else TICK

    def _layout(self) -> Layout:
        """The current layout. The first call takes over the groups of an earlier agent."""
        node, known = self._node(), self._core.layout
        if known is not None and node is self._described:
            return known
        if known is None:
            self._groups.connect()
        is_worker = bool(self._groups.worker_type)
        layout = layout_of(node, self._groups.totals, self._groups.visible(), needs_anchor=is_worker)
        granted = {}
        if known is None:
            for slot in filter(self._groups.exists, layout.slots()):
                self._groups.create(slot, 1)  # only fetches the handle
                self._in_ray[slot], granted[slot] = True, self._groups.state(slot) == "CREATED"
        else:  # a failed GPU can drop out of NVML's numbering, but Ray keeps the numbering of its start
            first_seen = {name: card for name, card in known.devices.items() if card is not None}
            layout = replace(layout, devices={**known.devices, **layout.devices, **first_seen})
        with self._lock:
            self._core.configure(layout)
            for slot, is_granted in granted.items():
                self._core.found(slot, time.monotonic())
                if is_granted:
                    self._core.granted(slot)
        self._described = node
        self._decide()
        return layout

    def _advance(self, slot: Slot, group: Group, layout: Layout, must_verify: bool) -> bool:
        """Find out whether a group is granted, and then which card it has. Returns whether there was progress."""
        if not group.is_granted or (must_verify and not self._is_listed(slot)):
            state = "QUEUED" if self._is_head_busy and not group.is_granted else self._groups.state(slot)
            self._is_head_busy |= state == "QUEUED"
            with self._lock:
                self._core.queued(slot, is_queued=state == "QUEUED")
                if state == "REMOVED":
                    self._core.lost(slot)
                    self._identifying.pop(slot, None)
                    del self._in_ray[slot]
                    return True
                if state == "CREATED" and not group.is_granted:
                    self._core.granted(slot)
                    return True
        ids = layout.cards.get(slot.resource)
        if not ids or slot.number == len(ids) or not group.is_granted or group.card is not None:
            return False
        card: str | None = ids[0]
        if len(ids) > 1:
            poll = self._identifying.pop(slot, None) or self._groups.identify(slot)
            if (card := poll()) is None:
                self._identifying[slot] = poll
                return False
        with self._lock:
            self._core.identified(slot, str(card), time.monotonic())
        return True

    def _is_listed(self, slot: Slot) -> bool:
        available = self._view.available if self._view and self._feed.is_current(time.monotonic()) else {}
        return available.get(self._groups.marker(slot), 0) > 0

    def _has_lost_a_group(self, view: RayView) -> bool:
        """Whether a new reading lacks one of the host's groups that the last reading had."""
        before = self._view.available if self._view else {}
        markers = map(self._groups.marker, self._in_ray)
        return any(before.get(marker) and not view.available.get(marker) for marker in markers)

    def _observe(self, *, has_waiting: bool, has_ungranted: bool, unused: Mapping[str, float]) -> None:
        """Pass a new reading of Ray's resources to the core, and ask for the next reading."""
        pins = (name for name in self._groups.totals if name.startswith(PINS))
        wanted = WatchRay(
            node_id=self._groups.node_id,
            resources=(CPU, MEMORY, *ACCELERATORS, *pins, *map(self._groups.marker, self._in_ray)),
            is_urgent=has_waiting,
            wants_demand=bool(unused),
            unused={name: amount * MIB if name == MEMORY else amount for name, amount in unused.items()},
        )
        view = self._feed.take(wanted, time.monotonic())
        now = time.monotonic()
        if view is not None:
            if self._has_lost_a_group(view):  # an allocation could otherwise start on a card that Ray has given away
                self._verified_at = -inf
                self._wake.set()
            self._view = view
            with self._lock:
                self._core.hosts = self._feed.hosts
                self._core.observe({**view.available, MEMORY: view.available[MEMORY] / MIB}, now)
        self._core.demanded = frozenset(self._view.demanded if self._view and unused else ())
        if self._is_busy():
            self._busy_at = now
        elif (
            view is not None and now - self._busy_at >= self._idle_timeout and self._may_park(self._groups.worker_type)
        ):
            self._busy_at = now
            self._on_idle()
        is_settling = not self._core.is_ray_idle and now - self._feed.changed_at < SETTLE
        if not (has_waiting or has_ungranted or is_settling):
            # Parking needs a reading at the idle timeout. A host that may not park then asks less and less often.
            wait = min(abs(self._busy_at + self._idle_timeout - now), WAIT)
            wanted = structs.replace(wanted, wait_ms=max(int(wait * 1000), 1))
        self._feed.ask(wanted, now)

    def _is_busy(self) -> bool:
        """Whether orch or Ray uses the host, or no autoscaler could remove the host."""
        if self._view is None or not self._groups.worker_type:
            return True
        totals = self._groups.totals
        pins = sum(totals[name] - free for name, free in self._view.available.items() if name.startswith(PINS))
        with self._lock:
            is_used = self._core.has_work or not self._core.is_ray_idle
        return is_used or pins > 1.5 * PIN  # a second pin is a server or a scheduler


def remove_groups(groups: HostGroups, node: Node) -> None:
    """Remove what an earlier agent reserved on a host whose ledger is now off."""
    groups.connect()
    for slot in layout_of(node, groups.totals, {}).slots():
        groups.remove(slot)
