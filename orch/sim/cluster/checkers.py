"""Cluster invariants, checked after every command.

The first server to apply a command is checked, and the others must produce the same result. Totals are computed
independently, so that the checker cannot share a bug in the product's fit check.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, final
from zlib import crc32

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import lacks_health
from orch.model.allocs.alloc import COMPLETE, FAILED, RUN, UNKNOWN, Allocation
from orch.model.command import Event
from orch.model.jobs.job import BATCH, SERVICE, Job, TaskGroup
from orch.model.jobs.resources import AllocatedResources
from orch.model.nodes.node import READY, Node
from orch.model.scheduling.deployment import FAILED as DEPLOYMENT_FAILED
from orch.model.scheduling.deployment import PAUSED
from orch.model.scheduling.evaluation import ALLOC_STOP, FAILED_FOLLOW_UP, PENDING, Evaluation
from orch.model.values import SECOND
from orch.reconcile.descriptions import RESCHEDULED
from orch.sim.checkers import Violation
from orch.sim.child_runs import check_families
from orch.sim.gangs import check_batch
from orch.sim.guarantees import Guarantees
from orch.sim.job_states import JobStates
from orch.sim.order import OrderChecker
from orch.sim.quotas import check_quotas
from orch.sim.starvation import has_reservation

REMEMBERED: Final = 5_000
"""How many commands' events are kept for comparison with the events of lagging servers."""
LENIENCE: Final = 20 * SECOND
"""How late a leader may handle a deadline, once it has been leader for this long."""


LAUNCH: Final = "/periodic-"
EVERY: Final = 20
"""Seconds between two launches of each periodic job."""


@final
class ClusterCheckers:
    """The history of one run, from an omniscient observer."""

    def __init__(self, running: Callable[[], Iterable[Allocation]] = tuple) -> None:
        self._running = running
        self.index = 0
        """The highest index that any server has applied."""
        self.placed = 0
        self.trace = 0
        """A checksum of all events; the same for a given seed in every process."""
        self._events: dict[int, tuple[Event, ...]] = {}
        self._order = OrderChecker()
        self._guarantees = Guarantees(is_concurrent=True)
        self._job_states = JobStates()

    def on_applied(self, server: int, index: int, events: tuple[Event, ...], state: Snapshot, *, now: int) -> None:
        """Check a command that a server has just applied."""
        if index <= self.index:
            known = self._events.get(index)
            if known and events and known != events:  # a snapshot install reports its last entry without events
                raise Violation("state agreement", f"server {server} has a different state after entry {index}")
            return
        self.index = index
        for event in events:
            self.trace = crc32(f"{index} {event.type} {event.key}".encode(), self.trace)
        self._events[index] = events
        self._events.pop(index - REMEMBERED, None)
        nodes: dict[str, None] = {}
        for event in events:
            if isinstance(event.payload, Allocation) and not event.deleted:
                self._check_alloc(event.previous, event.payload, state)
                nodes[event.payload.node_id] = None
        for node_id in nodes:
            node = state.node(node_id)
            if node is not None:
                check_node(node, state.allocs_by_node(node_id))
        check_batch(events, state)
        check_families(events, state)
        check_quotas(events, state, self._running)
        self._order.check(events, state)
        self._guarantees.check(events, state)
        self._job_states.check(events, state, now=now)
        _check_pace(events, state)
        _check_moves(events, state, now)
        for event in events:
            if isinstance(event.payload, Job) and event.previous is None and LAUNCH in event.payload.id:
                _check_launch(event.payload)

    def _check_alloc(self, before: Allocation | None, after: Allocation, state: Snapshot) -> None:
        if before is None:
            self.placed += 1
            _check_birth(after, state)
            return
        if before.client_status in (COMPLETE, FAILED) and after.client_status != before.client_status:
            raise Violation("ends are final", f"{_name(after)} was {before.client_status}, now {after.client_status}")
        if before.is_server_terminal and after.desired_status == RUN:
            raise Violation("ends are final", f"{_name(after)} went from desired status stop back to run")
        if before.client_status == FAILED and before.desired_status == RUN and after.is_server_terminal:
            _check_replaced(before, after, state)


def _check_replaced(before: Allocation, after: Allocation, state: Snapshot) -> None:
    """A failed allocation passes its reschedule history on, unless its job has changed or its node was disconnected."""
    job = state.job(after.namespace, after.job_id)
    is_current = job is not None and (job.version, job.create_index) == (after.job_version, after.job_create_index)
    is_rescheduled = after.desired_description in (RESCHEDULED, "")
    if is_current and is_rescheduled and after.gang is None and not (before.alloc_states or after.next_allocation):
        raise Violation("reschedule history", f"{_name(after)} was stopped as rescheduled, and has no replacement")


def check_node(node: Node, allocs: Iterable[Allocation]) -> None:
    """No exclusive resource is assigned twice, and the node is not overcommitted."""
    cpu = memory = disk = 0
    held: Counter[str] = Counter()
    for alloc in allocs:
        if alloc.is_terminal or alloc.allocated_resources is None:
            continue
        resources = alloc.allocated_resources
        cpu += sum(task.cpu.cpu_shares for task in resources.tasks.values())
        memory += sum(task.memory.memory_mb for task in resources.tasks.values())
        disk += resources.shared.disk_mb
        held.update(_single_things(resources))
    has = node.node_resources
    for what, used, there in (
        ("MHz", cpu, has.cpu.cpu_shares),
        ("MiB of memory", memory, has.memory.memory_mb),
        ("MiB of disk", disk, has.disk.disk_mb),
    ):
        if used > there:
            raise Violation("capacity", f"{node.name} has {there} {what}, and {used} are allocated")
    for thing, holders in held.items():
        if holders > 1:
            raise Violation(
                thing.partition(" ")[0] + "s", f"{thing} of {node.name} is assigned to {holders} allocations"
            )


def _single_things(resources: AllocatedResources) -> Iterable[str]:
    for port in resources.shared.ports:
        yield f"port {port.value}"
    for task in resources.tasks.values():
        for group in task.devices:
            yield from (f"device {device}" for device in group.device_ids)


def _check_birth(alloc: Allocation, state: Snapshot) -> None:
    """A new allocation must not duplicate an existing allocation or repeat completed batch work."""
    node, job = state.node(alloc.node_id), state.job(alloc.namespace, alloc.job_id)
    if node is None or node.status != READY:
        raise Violation("placement", f"{_name(alloc)} was placed on a node that is not ready")
    if job is None or job.type not in (SERVICE, BATCH) or alloc.is_canary:
        return
    for other in state.allocs_by_job(alloc.namespace, alloc.job_id, any_create_index=False):
        if other.id == alloc.id or other.name != alloc.name or other.is_canary:
            continue
        home = state.node(other.node_id)
        is_sound = home is not None and home.status == READY and other.client_status != UNKNOWN
        if not other.is_terminal and is_sound:
            raise Violation("names", f"{_name(alloc)} is placed while {_name(other)} runs")
        was_done = other.client_status == COMPLETE and other.desired_status == RUN
        if job.type == BATCH and was_done and not job.is_gang and other.job_version == alloc.job_version:
            raise Violation("done once", f"{_name(alloc)} repeats {_name(other)}, which was complete")


def _check_pace(events: Iterable[Event], state: Snapshot) -> None:
    """A rolling update replaces at most `max_parallel` allocations at a time."""
    groups = {
        (event.payload.deployment_id, event.payload.task_group)
        for event in events
        if isinstance(event.payload, Allocation) and event.previous is None and event.payload.deployment_id
    }
    for deployment_id, name in sorted(groups):
        deployment = state.deployment(deployment_id)
        job = None if deployment is None else state.job(deployment.namespace, deployment.job_id)
        group = None if job is None else job.group(name)
        if group is None or group.update is None or deployment is None or job is None or job.type != SERVICE:
            continue
        moving = [
            alloc
            for alloc in state.allocs_by_deployment(deployment_id)
            if alloc.task_group == name
            and alloc.create_index >= deployment.create_index  # else it was updated in place
            and _replaces_running(alloc, state)
        ]
        if len(moving) > group.update.max_parallel:
            names = ", ".join(map(_name, moving))
            raise Violation("max_parallel", f"{names} are updated at once; max_parallel is {group.update.max_parallel}")


def _check_moves(events: Sequence[Event], state: Snapshot, now: int) -> None:
    """Before its deadline, a drain never leaves a group with fewer allocations than its `migrate` block allows.

    An allocation that a user stops is replaced immediately, wherever it runs.
    """
    by_hand = {
        event.payload.job_id
        for event in events
        if isinstance(event.payload, Evaluation) and event.payload.triggered_by == ALLOC_STOP
    }
    moved = [
        event.payload
        for event in events
        if isinstance(event.payload, Allocation)
        and event.payload.desired_transition.migrate
        and event.previous is not None
        and not event.previous.desired_transition.migrate
        and event.payload.job_id not in by_hand
    ]
    forced = {alloc.id for alloc in moved if _is_time_up(state.node(alloc.node_id), now)}
    for alloc in moved:
        node, job = state.node(alloc.node_id), state.job(alloc.namespace, alloc.job_id)
        group = None if job is None or job.type != SERVICE else job.group(alloc.task_group)
        if alloc.id in forced or group is None or group.migrate is None or node is None or node.drain_strategy is None:
            continue
        staying = [
            one
            for one in state.allocs_by_job(alloc.namespace, alloc.job_id, any_create_index=False)
            if one.task_group == group.name
            and not one.is_terminal
            # Forced migrations count as staying: `alloc` was chosen before the other node's drain deadline.
            and (not one.desired_transition.migrate or one.id in forced)
        ]
        if len(staying) < group.count - group.migrate.max_parallel:
            raise Violation("drain pace", f"{_name(alloc)} is migrating, and only {len(staying)} of its group remain")


def _is_time_up(node: Node | None, now: int) -> bool:
    drain = None if node is None else node.drain_strategy
    return drain is not None and drain.deadline != 0 and drain.force_deadline < now + LENIENCE


def _check_launch(child: Job) -> None:
    """Periodic launches are for scheduled times, however late they happen."""
    due = int(child.id.rpartition("-")[2])
    if due % EVERY:
        raise Violation("launches", f"{child.id} was not due at that time")


def _replaces_running(alloc: Allocation, state: Snapshot) -> bool:
    """Whether the allocation is not yet healthy and replaced an allocation of an older job version."""
    health = alloc.deployment_status
    if alloc.is_terminal or alloc.is_canary or (health is not None and health.healthy):
        return False
    before = state.alloc(alloc.previous_allocation)
    return (
        before is not None
        and before.job_version != alloc.job_version
        and before.desired_description == "alloc is being updated due to job update"
    )


def check_deadlines(state: Snapshot, *, now: int) -> None:
    """Deadlines are enforced. Only for a state whose leader has had time to act."""
    for deployment in state.deployments():
        if deployment.status != "running":
            continue
        for group in deployment.task_groups.values():
            is_behind = group.healthy_allocs < group.desired_total
            if group.require_progress_by and group.require_progress_by + LENIENCE < now and is_behind:
                raise Violation("deadlines", f"the deployment of {deployment.job_id} is active without progress")
    for node in state.nodes():
        drain = node.drain_strategy
        if drain is not None and drain.deadline and drain.force_deadline + LENIENCE < now:
            raise Violation("deadlines", f"{node.name} is drained beyond its deadline")


def check_dispatched(state: Snapshot, tokens: Mapping[str, bool]) -> None:
    """A dispatch with an idempotency token runs once, however often it is retried."""
    children = Counter(job.dispatch_idempotency_token for job in state.jobs() if job.dispatch_idempotency_token)
    for token, was_acknowledged in tokens.items():
        if children[token] > 1 or (was_acknowledged and not children[token]):
            raise Violation("done once", f"the dispatch with token {token} was launched {children[token]} times")


def is_put_off(state: Snapshot, *, before: int) -> bool:
    """Whether an evaluation that hit the delivery limit `before` this time still waits for its follow-up."""
    return any(
        evaluation.triggered_by == FAILED_FOLLOW_UP
        and evaluation.status == PENDING
        and evaluation.wait
        and evaluation.create_time < before
        for evaluation in state.evals()
    )


def unsettled(state: Snapshot, *, now: int) -> str:
    """What has not converged after the last fault; empty if the cluster is in the desired state."""
    for node in state.nodes():
        if node.status != READY:
            return f"{node.name} is {node.status}"
        if node.drain_strategy is not None:
            return f"{node.name} is drained"
    for evaluation in state.evals():
        if evaluation.status == PENDING and not evaluation.wait_until and not evaluation.wait:
            return f"an evaluation of {evaluation.job_id} ({evaluation.triggered_by}) is pending"
    for deployment in state.deployments():
        has_placed = any(group.placed_allocs for group in deployment.task_groups.values())
        job = state.job(deployment.namespace, deployment.job_id)
        if deployment.is_active and deployment.status != PAUSED and has_placed and not _lacks_members(job, state):
            return f"the deployment of {deployment.job_id} is still active"  # else it is blocked on capacity
        allocs = state.allocs_by_deployment(deployment.id)
        if deployment.status == PAUSED and any(map(lacks_health, allocs)):  # an unhealthy one can still fail it
            return f"an allocation of the paused deployment of {deployment.job_id} has not reported its health"
    return next(filter(None, (_unsettled_job(job, state, now) for job in state.jobs())), "")


def _lacks_members(job: Job | None, state: Snapshot) -> bool:
    """Whether any group of a job has fewer allocations than its count, regardless of capacity."""
    if job is None:
        return False
    live = Counter(one.task_group for one in _live(job, state))
    return any(live[group.name] < group.count for group in job.task_groups)


def _live(job: Job, state: Snapshot) -> list[Allocation]:
    return [one for one in state.allocs_by_job(job.namespace, job.id, any_create_index=False) if not one.is_terminal]


def _unsettled_job(job: Job, state: Snapshot, now: int) -> str:
    live = _live(job, state)
    if job.is_periodic and not job.stop:
        launched = [int(child.id.rpartition("-")[2]) for child in state.jobs_by_parent(job.namespace, job.id)]
        last = max(launched, default=job.submit_time // SECOND)
        return f"{job.id} was not launched after {last}" if last + 2 * EVERY < now // SECOND else ""
    if job.stop or job.is_parameterized:
        return f"{job.id} is stopped, and {_name(live[0])} runs" if live else ""
    if job.type not in (SERVICE, BATCH):
        return ""
    for group in job.task_groups:
        members = [one for one in live if one.task_group == group.name and not one.is_canary]
        counts = _possible_counts(job, group, state)
        if len(members) > max(counts):
            return f"{job.id} has {len(members)} allocations, but its count is {group.count}"
        if job.type == SERVICE and len(members) < min(counts):  # guarantee 1
            lack = f"{job.id} has {len(members)} of {min(counts)} allocations"
            if not state.blocked_evals_by_job(job.namespace, job.id):
                return f"{lack}, and no blocked evaluation"
            if not _may_be_behind_reservation(job, state) and (node := _node_with_capacity(group, state)):
                return f"{lack}, and {node} has capacity"
        if job.type == SERVICE and (idle := next((one for one in members if one.client_status != "running"), None)):
            return f"{_name(idle)} is {idle.client_status}"
    return ""


def _possible_counts(job: Job, group: TaskGroup, state: Snapshot) -> list[int]:
    """The group's count; before a promotion, or after a failed deployment, an earlier version's count may apply."""
    newest = state.latest_deployment(job.namespace, job.id)
    progress = newest.task_groups.get(group.name) if newest and newest.job_version == job.version else None
    has_failed = newest is not None and progress is not None and newest.status == DEPLOYMENT_FAILED
    is_unpromoted = progress is not None and progress.desired_canaries and not progress.promoted
    if not (has_failed or is_unpromoted):
        return [group.count]
    versions = (*state.job_versions(job.namespace, job.id), *state.kept_versions(job.namespace, job.id))
    return [earlier.count for version in versions if (earlier := version.group(group.name))]


def _may_be_behind_reservation(job: Job, state: Snapshot) -> bool:
    """Reservations delay only the services that have never been placed."""
    return not state.allocs_by_job(job.namespace, job.id, any_create_index=False) and has_reservation(state)


def _node_with_capacity(group: TaskGroup, state: Snapshot) -> str:
    """A node on which one more allocation of the group could run."""
    for node in filter(lambda node: node.is_ready, state.nodes()):
        allocs = [alloc for alloc in state.allocs_by_node(node.id) if not alloc.is_terminal]
        given = [alloc.allocated_resources for alloc in allocs if alloc.allocated_resources is not None]
        cpu = sum(task.cpu.cpu_shares for one in given for task in one.tasks.values())
        memory = sum(task.memory.memory_mb for one in given for task in one.tasks.values())
        held = {thing for one in given for thing in _single_things(one)}
        gpus = {f"device {device.id}" for group_ in node.node_resources.devices for device in group_.instances}
        needs = [task.resources for task in group.tasks if task.resources is not None]
        ports = {f"port {port.value}" for network in group.networks for port in network.reserved_ports}
        if (
            cpu + sum(one.cpu for one in needs) <= node.node_resources.cpu.cpu_shares
            and memory + sum(one.memory_mb for one in needs) <= node.node_resources.memory.memory_mb
            and not ports & held
            and len(gpus - held) >= sum(device.count or 1 for one in needs for device in one.devices)
        ):
            return node.name
    return ""


def _name(alloc: Allocation) -> str:
    return f"{alloc.name} v{alloc.job_version} ({alloc.id[:8]})"


@final
class Complaints(logging.Handler):
    """Collects unexpected errors that the product only logged."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.found: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1] is not None:
            error = record.exc_info[1]
            self.found.append(f"{record.name}: {record.getMessage()}: {type(error).__name__}: {error}")
