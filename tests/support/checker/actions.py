"""All that can happen next in a world, by name. A list of names replays a run."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from orch.model.allocs.alloc import COMPLETE, FAILED, Allocation
from orch.model.values import SECOND
from orch.sim.checkers import Violation
from orch.sim.guarantees import stable_version
from tests.support.checker.scopes import JOB, MAX_COUNT, MAX_NODES, RELEASES, Scope
from tests.support.checker.world import CheckedCluster, health_of, release_in

Actions = Iterator[tuple[str, Callable[[], None]]]
URGENT = "urgent"
BUSY = "busy"


class Impossible(Exception):
    """An action cannot happen in this state."""


def started(scope: Scope) -> CheckedCluster:
    """The world in which the scope's search begins."""
    return play(CheckedCluster(scope), *scope.start)


def play(world: CheckedCluster, *names: str) -> CheckedCluster:
    """Perform the actions in order. After `busy`, the schedulers see the next two actions together."""
    for name in names:
        possible = dict(actions(world))
        if name not in possible:
            raise Impossible(f"{name!r} is not among: {', '.join(possible)}")
        is_late = world.late is not None
        possible[name]()
        world.settle()
        if is_late:
            world.catch_up()
        world.is_busy = name == BUSY
    return world


def actions(world: CheckedCluster) -> Actions:
    yield "tick", world.tick
    yield "wait", partial(_wait, world)
    yield from _job_actions(world)
    yield from _alloc_actions(world)
    yield from _node_actions(world)
    yield "collect", world.collect
    yield "elect", world.elect
    if not world.is_busy:
        yield BUSY, world.settle
    if not world.is_lagging and world.late is None:
        yield "lag", partial(setattr, world, "is_lagging", True)


def _wait(world: CheckedCluster) -> None:
    for _ in range(4):
        world.tick()


def _job_actions(world: CheckedCluster) -> Actions:
    job = world.job
    count = job.task_groups[0].count
    has_second = world.scope.groups > 1
    changed = partial(world.scope.job, second=release_in(job, "b") if has_second else "")
    for release in ("good", "sick") if has_second else ():
        document = changed(release_in(job), count, second=f"{release}-{job.version + 1}")
        yield f"edit {release}", partial(world.ask, "job.register", Job=document)
        document = changed(f"good-{job.version + 1}", count, second=f"{release}-{job.version + 1}")
        yield f"both {release}", partial(world.ask, "job.register", Job=document)
    for release in RELEASES:
        document = changed(f"{release}-{job.version + 1}", count)
        yield f"submit {release}", partial(world.ask, "job.register", Job=document)
    has_count = job.type in ("service", "batch")
    if has_count:
        for name, release in (("resized", f"good-{job.version + 1}"), ("recounted", release_in(job))):
            document = changed(release, count % MAX_COUNT + 1)
            yield f"submit {name}", partial(world.ask, "job.register", Job=document)
    if count > 1:
        document = changed(f"large-{job.version + 1}", 1)
        yield "submit fewer", partial(world.ask, "job.register", Job=document)
    if len(world.state.job_versions("default", JOB)) > 1:
        yield "revert", partial(world.ask, "job.revert", JobID=JOB, JobVersion=job.version - 1)
    if not job.stop:
        yield "halt", partial(world.ask, "job.deregister", JobID=JOB)
    deployment = world.deployment
    is_deploying = deployment is not None and deployment.is_active
    for other in range(MAX_COUNT + 1 if has_count else 2):
        yield f"scale {other}", partial(world.ask, "job.scale", JobID=JOB, Group="a", Count=other)
    if is_deploying:
        yield from _deployment_actions(world)


def _deployment_actions(world: CheckedCluster) -> Actions:
    deployment = world.deployment
    tell = partial(world.ask, DeploymentID=deployment.id)
    is_paused = deployment.status == "paused"
    yield "resume" if is_paused else "pause", partial(tell, "deployment.pause", Pause=not is_paused)
    yield "fail", partial(tell, "deployment.fail")
    healthy = {alloc.id for alloc in world.allocs() if health_of(alloc) and not alloc.is_terminal}
    trials = [group for group in deployment.task_groups.values() if group.desired_canaries and not group.promoted]
    if trials and all(len(healthy & set(group.placed_canaries)) >= group.desired_canaries for group in trials):
        yield "promote", partial(tell, "deployment.promote", All=True)


def _alloc_actions(world: CheckedCluster) -> Actions:
    """An allocation is named by its slot. Each later allocation of that name has one more prime."""
    labels: set[str] = set()
    running = {alloc.id for alloc in world.running()}
    for alloc in world.allocs():
        if alloc.is_client_terminal:
            continue
        label = alloc.name.removeprefix(f"{JOB}.")
        while label in labels:
            label += "'"
        labels.add(label)
        yield f"stop {label}", partial(_stop, world, alloc)
        if alloc.id in running:
            yield f"crash {label}", partial(world.end, alloc, FAILED)
            yield f"finish {label}", partial(world.end, alloc, COMPLETE)


def _stop(world: CheckedCluster, alloc: Allocation) -> None:
    """A stable copy can always return to the place that it frees, so no update may take that place."""
    must_return = _is_undisturbed_stable_copy(world, alloc)
    before = _copies(world)
    world.ask("alloc.stop", AllocID=alloc.id)
    world.settle()
    if must_return and _copies(world) < before:
        raise Violation("guarantee 3", "an update has taken the capacity that a repair needs")


def _is_undisturbed_stable_copy(world: CheckedCluster, alloc: Allocation) -> bool:
    job = world.job
    stable = stable_version(job, world.state, alloc.task_group)
    if job.type != "service" or stable is None or stable.version != alloc.job_version:
        return False
    if alloc.previous_allocation in world.processes:  # the predecessor is still stopping, so this stop frees no place
        return False
    if world.is_busy or world.is_lagging or any(other.status == "pending" for other in world.state.evals()):
        return False
    if world.unreachable or world.state.job("default", URGENT) or world.scope.groups > 1:
        return False
    return all(node.is_ready for node in world.state.nodes()) and _copies(world) <= job.task_groups[0].count


def _copies(world: CheckedCluster) -> int:
    return sum(not alloc.is_terminal and not alloc.is_canary for alloc in world.allocs())


def _node_actions(world: CheckedCluster) -> Actions:
    if len(world.node_ids) < MAX_NODES:
        yield "join", world.join
    urgent = world.state.job("default", URGENT)
    is_preempting = urgent is not None and not urgent.stop
    if is_preempting:
        yield "release", partial(world.ask, "job.deregister", JobID=URGENT)
    for number, node_id in enumerate(world.node_ids, start=1):
        node = world.state.node(node_id)
        if node is not None and node.scheduling_eligibility == "eligible":
            yield (
                f"drain {number}",
                partial(world.ask, "node.drain", NodeID=node_id, DrainSpec={"Deadline": 40 * SECOND}),
            )
            if world.scope.kind == "system":
                yield (
                    f"close {number}",
                    partial(world.ask, "node.eligibility", NodeID=node_id, Eligibility="ineligible"),
                )
        elif node is not None:
            yield f"open {number}", partial(world.ask, "node.drain", NodeID=node_id, MarkEligible=True)
        if node_id in world.unreachable:
            yield f"reconnect {number}", partial(world.connect, node_id)
            continue
        yield f"down {number}", partial(_lose, world, node_id, has_crashed=True)
        if world.scope.disconnect:
            yield f"disconnect {number}", partial(_lose, world, node_id, has_crashed=False)
            yield f"partition {number}", partial(world.unreachable.add, node_id)  # noticed at the next tick
        if not is_preempting and node.is_ready:
            yield f"preempt {number}", partial(_preempt, world, node_id)


def _lose(world: CheckedCluster, node_id: str, *, has_crashed: bool) -> None:
    world.unreachable.add(node_id)
    if has_crashed:
        world.processes -= {alloc.id for alloc in world.state.allocs_by_node(node_id)}
    world.miss_heartbeats()


def _preempt(world: CheckedCluster, node_id: str) -> None:
    """A job of higher priority takes the whole node, until `release`."""
    task = {
        "Name": "t",
        "Driver": "mock_driver",
        "Resources": {"CPU": world.state.node(node_id).node_resources.cpu.cpu_shares},
    }
    job = {
        "ID": URGENT,
        "Type": "batch",
        "Priority": 90,
        "Constraints": [{"LTarget": "${node.unique.id}", "Operand": "=", "RTarget": node_id}],
        "TaskGroups": [{"Name": "g", "Tasks": [task], "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}],
    }
    world.ask("job.register", Job=job)
