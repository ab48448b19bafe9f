"""A machine with fake tasks. The agent, allocation and task state machines, restarts and health are the real code.

Tasks belong to the machine and outlive its agent. The machine keeps its allocations across a power loss.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextvars import copy_context
from dataclasses import dataclass
from random import Random
from typing import Any, Final, final

from msgspec.structs import replace

from orch.actors.node import NodeAgent
from orch.common.clock import Clock
from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.effects import Abort, Effect, Start, Stop
from orch.core.lifecycle.events import driver_failure
from orch.core.lifecycle.health import HealthTracker
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import COMPLETE, RUNNING, UNKNOWN, Allocation, AllocDeploymentStatus
from orch.model.errors import OrchError
from orch.model.jobs.job import SERVICE, Job
from orch.model.nodes.node import Node
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.values import SECOND
from orch.node.watchers.disconnect_watch import DisconnectWatch
from orch.sim.loop import Process, VirtualLoop

BATCH_SECONDS: Final = 0.05
"""How long allocation updates are batched before they are reported."""
POWER_CUT: Final = ExitResult(error="the machine lost power")


@final
class Run:
    """One allocation on a machine."""

    def __init__(self, alloc: Allocation, job: Job, host: Host) -> None:
        group = job.group(alloc.task_group)
        assert group is not None, f"{alloc.name} came without its group"
        self.alloc = alloc
        self._host = host
        self._job = job
        self.group = group
        self._machine = AllocMachine(group, job.type, now=host.clock.now(), draw=host.rng.random, is_gang=job.is_gang)
        self._timer: asyncio.TimerHandle | None = None
        self._starts: dict[str, int] = {}
        self._running: dict[str, int] = {}
        self._health: HealthTracker | None = None
        self._deployment_status: AllocDeploymentStatus | None = alloc.deployment_status
        self.has_begun = False

    @property
    def is_finished(self) -> bool:
        """Whether all of the allocation's tasks have finished."""
        return self._machine.is_finished

    @property
    def is_running(self) -> bool:
        """Whether any of the allocation's tasks has a running process."""
        return bool(self._running)

    def begin(self) -> None:
        """Start the allocation's tasks."""
        self.has_begun = True
        self._watch_health()
        self._step(AllocMachine.begin)

    def update(self, alloc: Allocation, job: Job | None) -> None:
        """Apply a server-side update: a stop, or a newer job version."""
        is_echo = self.alloc.is_server_terminal and alloc.alloc_modify_index == self.alloc.alloc_modify_index
        is_newer = alloc.job_version != self.alloc.job_version
        is_moved = alloc.deployment_id != self.alloc.deployment_id
        self.alloc = alloc
        if is_echo:
            return
        if alloc.is_server_terminal:
            self._health = None
            self._step(lambda machine, now: machine.stop(now))
            return
        if is_newer and job is not None and (group := job.group(alloc.task_group)) is not None:
            self._job, self.group = job, group
            self._machine.change_group(group)
        if is_moved:
            self._deployment_status, self._health = alloc.deployment_status, None
        self._watch_health()

    def stop(self) -> None:
        """Stop all tasks."""
        self._step(lambda machine, now: machine.stop(now, no_delay=True))

    def lose_peer(self, peer: Allocation) -> None:
        """Another allocation's machine lost power. If both are of one gang, the tasks fail."""
        if peer.gang is not None and (peer.job_id, peer.create_index) == (self.alloc.job_id, self.alloc.create_index):
            for task, serial in self._running.items():
                self._host.later(0.1, self._exited, task, serial, 1)

    def lose_power(self) -> None:
        """The machine lost power: running tasks have exited, and starting tasks must start again."""
        running, self._running = self._running, {}
        starting, self._starts = self._starts, {}
        for task in starting:
            self._step(lambda machine, now, task=task: machine.task_start_failed(task, None, now, recoverable=True))  # type: ignore[misc]
        for task in running:
            self._step(lambda machine, now, task=task: machine.task_exited(task, POWER_CUT, now))  # type: ignore[misc]
        self._set_timer()  # a pending restart still happens

    def report(self) -> Allocation:
        """The allocation as this machine sees it."""
        status, description = self._machine.status
        return replace(
            self.alloc,
            client_status=status,
            client_description=description,
            task_states=self._machine.reported_states,
            deployment_status=self._deployment_status or self.alloc.deployment_status,
            modify_time=self._host.clock.now(),
        )

    def _watch_health(self) -> None:
        migrates = self.group.migrate if self._job.type == SERVICE else None
        policy = self.group.update if self.alloc.deployment_id else migrates
        is_known = self._deployment_status is not None and self._deployment_status.healthy is not None
        if policy is None or is_known or self._health is not None:
            return
        self._health = HealthTracker(
            self.group,
            min_healthy=policy.min_healthy_time,
            healthy_deadline=policy.healthy_deadline,
            uses_checks=False,
            now=self._host.clock.now(),
        )
        self._tick()

    def _step(self, action: Callable[[AllocMachine, int], list[Effect]]) -> None:
        self._machine.follow_record(self.alloc, self._job)
        effects = action(self._machine, self._host.clock.now())
        self._check_health()
        self._set_timer()
        self._host.changed(self.alloc.id)
        for effect in effects:
            match effect:
                case Start(task=name):
                    self._starts[name] = serial = self._host.serial()
                    self._host.later(self._host.start_seconds(), self._started, name, serial)
                case Abort(task=name):
                    if self._starts.pop(name, None) is not None:
                        self._step(
                            lambda machine, now, name=name: machine.task_start_failed(name, None, now, recoverable=True)  # type: ignore[misc]
                        )
                case Stop(task=name):
                    self._host.later(self._host.rng.random(), self._exited, name, self._running.get(name), 0)
                case _:
                    pass

    def _check_health(self) -> None:
        now = self._host.clock.now()
        health = self._health.observe(self._machine.states, (), now) if self._health else None
        if health is not None:
            self._health = None
            self._deployment_status = replace(
                self._deployment_status or AllocDeploymentStatus(), healthy=health.healthy, timestamp=now
            )
            self._host.changed(self.alloc.id)

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        times = [self._machine.deadline, self._health.deadline if self._health else None]
        due = min((time for time in times if time is not None), default=None)
        if due is not None:
            delay = max(due - self._host.clock.now(), 0) / SECOND
            self._timer = self._host.later(delay + 1e-6, self._tick)

    def _tick(self) -> None:
        if (deadline := self._machine.deadline) is not None and deadline <= self._host.clock.now():
            self._step(AllocMachine.tick)
        else:
            self._check_health()
            self._set_timer()

    def _started(self, task: str, serial: int) -> None:
        if self._starts.get(task) != serial:
            return
        del self._starts[task]
        config: Mapping[str, Any] = next(one.config for one in self.group.tasks if one.name == task) or {}
        if self._host.is_unlucky(config.get("cannot_start")):
            event = driver_failure("the fake driver failed")
            self._step(lambda machine, now: machine.task_start_failed(task, event, now, recoverable=True))
            return
        self._running[task] = serial
        self._step(lambda machine, now: machine.task_started(task, now))
        if seconds := float(config.get("seconds", 0)):
            code = 1 if self._host.is_unlucky(config.get("fails")) else 0
            self._host.later(seconds * (0.5 + self._host.rng.random()), self._exited, task, serial, code)

    def _exited(self, task: str, serial: int | None, code: int) -> None:
        if serial is None or self._running.get(task) != serial:
            return
        del self._running[task]
        self._step(lambda machine, now: machine.task_exited(task, ExitResult(exit_code=code), now))


@dataclass(frozen=True, slots=True)
class _Watched:
    """An allocation as `DisconnectWatch` sees an allocation runner."""

    context: Run
    host: Host

    @property
    def is_finished(self) -> bool:
        return self.context.is_finished

    def stop(self) -> None:
        if not self.context.alloc.is_server_terminal:
            self.host.disconnect_stops.append((self.context.alloc, self.host.heard_at))
        self.host.later(0.0, self.context.stop)


@final
class _AgentTimers:
    """The clock and the timers of the process that creates the instance, on virtual time."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop
        self._context = copy_context()
        self._timers: dict[str, asyncio.TimerHandle] = {}

    def monotonic_ns(self) -> int:
        return int(self._loop.time() * SECOND)

    time_ns = monotonic_ns

    def set(self, key: str, when: int, action: Callable[[], None]) -> None:
        if key in self._timers:
            self._timers[key].cancel()
        self._timers[key] = self._loop.call_at(when / SECOND + 1e-6, action, context=self._context)


@final
class Host:
    """A simulated machine: runs tasks, and stands in for `orch.node.runtime.NodeRuntime` for its agents."""

    has_left = False
    """A simulated machine never leaves gracefully."""
    _disconnect: DisconnectWatch

    def __init__(self, node: Node, loop: VirtualLoop, clock: Clock, rng: Random) -> None:
        self.node_id = node.id
        self.secret_id = node.secret_id
        self.clock = clock
        self.rng = rng
        self.runs: dict[str, Run] = {}
        self.power = Process(f"{node.name} power")
        self.is_healed = False
        """Whether spontaneous task failures are disabled."""
        self.heard_at = 0.0
        """When the servers last responded to an agent of this machine."""
        self.disconnect_stops: list[tuple[Allocation, float]] = []
        """The allocations that `stop_on_client_after` has stopped, each with `heard_at` at that time."""
        self._node = node
        self._loop = loop
        self._serial = 0
        self._deleted: set[str] = set()
        self._updates: dict[str, Allocation | None] = {}
        self._wake = asyncio.Event()

    # --- task support -----------------------------------------------------------------------------------------------

    def serial(self) -> int:
        """A new serial number, unique among this machine's tasks."""
        self._serial += 1
        return self._serial

    def later(self, seconds: float, action: Callable[..., None], *args: object) -> asyncio.TimerHandle:
        """Schedule `action`; a power failure cancels it."""
        return self._loop.call_later(seconds, action, *args, context=self.power.context)

    def start_seconds(self) -> float:
        """A random start delay for the next task, usually short."""
        return self.rng.random() * (10.0 if self.rng.random() < 0.02 else 0.5)

    def is_unlucky(self, share: float | None) -> bool:
        """Whether a failure with this probability happens."""
        return not self.is_healed and self.rng.random() < (share or 0)

    def changed(self, alloc_id: str) -> None:
        """Report this allocation soon."""
        self._updates[alloc_id] = None
        self._wake.set()

    # --- power ------------------------------------------------------------------------------------------------------

    def switch_off(self) -> None:
        """Kill all tasks without recording it."""
        self._loop.kill(self.power)

    def switch_on(self) -> None:
        """Restart from the state on disk."""
        self.power = Process(self.power.name)
        self.power.context.run(self._find_ended)

    def _find_ended(self) -> None:
        for alloc_id, run in tuple(self.runs.items()):
            if alloc_id in self._deleted:
                del self.runs[alloc_id]
                self._deleted.remove(alloc_id)
            elif run.has_begun:
                run.lose_power()
            else:
                self._begin(alloc_id)  # it was waiting for the allocations that it replaces

    # --- agent interface --------------------------------------------------------------------------------------------

    async def report_to(self, agent: NodeAgent) -> None:
        """Send batched updates to the servers for the lifetime of this agent."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            updates, self._updates = self._updates, {}
            reports = [fixed or self.runs[key].report() for key, fixed in updates.items() if fixed or key in self.runs]
            try:
                await agent.report_async(tuple(reports))
            except OrchError:
                self._updates = {**updates, **self._updates}
                self._wake.set()
                await asyncio.sleep(1.0)
            else:
                await asyncio.sleep(BATCH_SECONDS)

    def recover(self) -> None:
        """A new agent reports every allocation again."""
        timers = _AgentTimers(self._loop)
        self._disconnect = DisconnectWatch(timers, timers)
        for alloc_id, run in self.runs.items():
            self.changed(alloc_id)
            self._disconnect.watch(_Watched(run, self))

    def runners(self) -> list[Run]:
        """All allocations of this host."""
        return list(self.runs.values())

    def fingerprint(self) -> Node:
        """The machine's fingerprint."""
        return self._node

    def watch_host(self, changed: Callable[[], None]) -> None:
        """The fingerprint never changes."""

    def poll_wait_ms(self, wanted_ms: int) -> int:
        """How long the next poll may block."""
        return self._disconnect.poll_wait_ms(wanted_ms)

    def heard_from_servers(self) -> None:
        """Reset the timer of `stop_on_client_after`."""
        self.heard_at = self._loop.time()
        self._disconnect.heard()

    def shutdown(self, *, stop_tasks: bool = False) -> None:
        """Simulated agents crash; they never shut down gracefully."""

    def sync(self, wanted: NodeAllocs) -> None:
        """Reconcile the machine with its desired allocations."""
        self._disconnect.heard()
        self.power.context.run(self._sync, wanted)

    def _sync(self, wanted: NodeAllocs) -> None:
        jobs = {(job.namespace, job.id, job.version): job for job in wanted.jobs}
        new = []
        for alloc in wanted.allocs:
            job = jobs.get((alloc.namespace, alloc.job_id, alloc.job_version))
            run = self.runs.get(alloc.id)
            if run is None:
                new.append((alloc, job))
            elif alloc.alloc_modify_index >= run.alloc.alloc_modify_index:
                if alloc.client_status == UNKNOWN and not run.is_finished:
                    self.changed(alloc.id)
                run.update(alloc, job)
                self._disconnect.watch(_Watched(run, self))
        for alloc, job in new:
            self._add(alloc, job)
        gone = self.runs.keys() - {alloc.id for alloc in wanted.allocs} if wanted.full else set(wanted.removed)
        for alloc_id in sorted(gone & self.runs.keys()):
            self._deleted.add(alloc_id)
            self._collect(alloc_id)

    def deleted_but_running(self) -> frozenset[str]:
        """The allocations that the servers have deleted, and that have not finished."""
        return frozenset(alloc_id for alloc_id in self._deleted if not self.runs[alloc_id].is_finished)

    def _add(self, alloc: Allocation, job: Job | None) -> None:
        if alloc.is_terminal:
            if not alloc.is_client_terminal:
                self._updates[alloc.id] = replace(alloc, client_status=COMPLETE)
                self._wake.set()
            return
        if alloc.awaits_quota:
            return
        assert job is not None, f"{alloc.name} came without its job"
        assert alloc.client_status != RUNNING, f"{alloc.name} is running, but the node does not track it"
        self.runs[alloc.id] = Run(alloc, job, self)
        self._disconnect.watch(_Watched(self.runs[alloc.id], self))
        self._begin(alloc.id)

    def _begin(self, alloc_id: str) -> None:
        """Start an allocation once the allocations that it replaces are terminal."""
        run = self.runs.get(alloc_id)
        if run is None:
            return
        before = (run.alloc.previous_allocation, *run.alloc.preempted_allocations)
        ending = [other for other in map(self.runs.get, before) if other is not None and other.alloc.is_server_terminal]
        if all(other.is_finished for other in ending):
            run.begin()
        else:
            self.later(0.2, self._begin, alloc_id)

    def _collect(self, alloc_id: str) -> None:
        run = self.runs[alloc_id]
        if run.is_finished:
            del self.runs[alloc_id]
            self._deleted.discard(alloc_id)
        else:
            run.stop()
            self.later(1.0, self._collect_later, alloc_id)

    def _collect_later(self, alloc_id: str) -> None:
        if alloc_id in self.runs:
            self._collect(alloc_id)
