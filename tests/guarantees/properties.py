"""Guarantees 1, 6 and 8, which are about a state's future. `CheckedCluster` checks the others at every write."""

from __future__ import annotations

from orch.model.allocs.alloc import COMPLETE, FAILED, RUN, RUNNING, Allocation
from orch.model.jobs.job import TaskGroup
from orch.model.nodes.node import READY
from orch.model.scheduling.deployment import GroupDeployment
from orch.server.api.summaries.health import health_of as job_health
from orch.sim.checkers import Violation
from orch.sim.guarantees import allows_no_second_copy, stable_version
from orch.sim.lone_leader import check_decisions_stay
from tests.guarantees.capacity import fits, room, slot_of
from tests.guarantees.fingerprint import fingerprint
from tests.guarantees.indexes import check_indexes
from tests.support.checker.actions import actions, play
from tests.support.checker.scopes import JOB
from tests.support.checker.world import CheckedCluster, release_in

HEALING_TICKS = 16
JOBS = [("default", JOB)]


def check_state(world: CheckedCluster) -> None:
    """Check copies of the world. Raises: Violation."""
    plain = world.copy()
    plain.is_busy = False
    plain.catch_up()
    plain.settle()
    _check_losses(plain)
    _evaluate_sysbatch(plain)
    if _awaits_system_retry(plain):  # any evaluation ends that delay, so both copies start after such an evaluation
        _heal_alone(plain.copy())
        plain.evaluate(JOBS)
    disturbed = plain.copy()
    check_decisions_stay(disturbed, JOBS)
    for phase in ("once faults stop", "once all nodes are back"):
        heal(plain, phase)
        heal(disturbed, f"{phase}, after garbage collection and an election")
        if _outcome(plain) != _outcome(disturbed):
            outcomes = f"{_outcome(plain)} into {_outcome(disturbed)}"
            raise Violation("guarantee 6", f"{phase}, garbage collection and an election have turned {outcomes}")
        if not _restore_nodes(plain):
            break
        _restore_nodes(disturbed)
    check_indexes(plain, heal)


def _heal_alone(world: CheckedCluster) -> None:
    heal(world)
    if _restore_nodes(world):
        heal(world, "once all nodes are back")


def heal(world: CheckedCluster, phase: str = "once faults stop") -> None:
    """Let time pass until nothing changes. Every slot must then be filled, or wait visibly for capacity."""
    last = fingerprint(world)
    for _ in range(HEALING_TICKS):
        world.tick()
        current = fingerprint(world)
        if current == last and not _unexplained_wait(world):
            break
        last = current
    for group in world.job.task_groups:
        if problem := _problem(world, group):
            raise Violation("guarantee 1", f"{phase}, group {group.name} {problem}")


def _check_losses(world: CheckedCluster) -> None:
    for alloc in world.allocs():
        node = world.state.node(alloc.node_id)
        if alloc.client_status == RUNNING and not alloc.is_terminal and (node is None or node.status != READY):
            raise Violation("guarantee 1", f"{alloc.name} counts as running, and its node is unreachable")


def _evaluate_sysbatch(world: CheckedCluster) -> None:
    """A node that joins does not evaluate a sysbatch job, so the guarantees hold from its next evaluation on."""
    if world.scope.kind == "sysbatch":
        world.evaluate(JOBS)


def _awaits_system_retry(world: CheckedCluster) -> bool:
    """Whether the first evaluation after a system allocation's crash is still delayed.

    A follow-up counts only for a crash of this moment, which shares an evaluation that is due soon.
    """
    delayed = [evaluation for evaluation in world.state.evals() if evaluation.wait_until > world.now]
    has_crashed = any(alloc.client_status == FAILED and alloc.modify_time == world.now for alloc in world.allocs())
    return world.scope.kind == "system" and any(has_crashed or not evaluation.previous_eval for evaluation in delayed)


def _restore_nodes(world: CheckedCluster) -> bool:
    names = [name for name, _ in actions(world) if name.startswith(("reconnect", "open", "release"))]
    play(world, *names)
    _evaluate_sysbatch(world)
    return bool(names)


def _outcome(world: CheckedCluster) -> list[tuple[str, str]]:
    """A system job retries a crashing release for ever, so whether that release runs now depends on the moment."""
    running = sorted((alloc.task_group, world.release_of(alloc)) for alloc in world.running())
    return [one for one in running if not (world.scope.kind == "system" and one[1].startswith("bad"))]


def _problem(world: CheckedCluster, group: TaskGroup) -> str:
    """What is wrong with a group that has had time to heal."""
    job = world.job
    if job.stop or not group.count:
        return "still runs" if any(alloc.task_group == group.name for alloc in world.running()) else ""
    filled = [alloc for alloc in world.allocs() if alloc.task_group == group.name and _fills_slot(world, alloc)]
    if job.is_gang:
        return _gang_problem(world, group)
    if job.type in ("system", "sysbatch"):
        return _system_problem(world, group, filled)
    counts = _possible_counts(world, group)
    if sum(not alloc.is_terminal and alloc.node_id not in world.unreachable for alloc in filled) > max(counts):
        return "has more allocations than its count"
    if world.scope.array_limit and sum(alloc.client_status != COMPLETE for alloc in filled) >= world.scope.array_limit:
        return ""
    targets = _targets(world, group)
    demands = [(min(counts), targets)]
    if _is_rolling_out(world, group):  # the release's own slots need room for the release
        demands.append((group.count, [*targets, group]))
    for count, groups in demands:
        empty = set(range(count)) - set(map(slot_of, filled)) if len(filled) < count else ()
        if any(all(fits(world, target, slot) for target in groups) for slot in empty):
            return "has an empty slot, and a node has room"
    return (_hidden_lack(world) if len(filled) < min(counts) else "") or _stuck_rollout(world, group)


def _system_problem(world: CheckedCluster, group: TaskGroup, filled: list[Allocation]) -> str:
    empty = [node for node in world.state.nodes() if node.is_ready and all(one.node_id != node.id for one in filled)]
    targets = _targets(world, group)
    if any(all(room(world, node, target, 0) for target in targets) for node in empty):
        return "has an empty slot, and its node has room"
    has_slots = not any(target.constraints for target in targets)
    return _hidden_lack(world) if empty and has_slots else _stuck_rollout(world, group)


def _gang_problem(world: CheckedCluster, group: TaskGroup) -> str:
    running = world.running()
    if running:
        attempt = running[0].job_version, running[0].gang  # each version counts its attempts from 1
        members = [alloc for alloc in world.allocs() if (alloc.job_version, alloc.gang) == attempt]
        is_whole = len(members) == group.count and all(alloc in members for alloc in running)
        return "" if is_whole and all(alloc.desired_status == RUN for alloc in members) else "runs a part of a gang"
    if world.job.status == "dead" or release_in(world.job).startswith("bad"):
        return ""
    if sum(room(world, node, group, 0) for node in world.state.nodes()) >= group.count:
        return "does not run, and the nodes have room for the gang"
    return _hidden_lack(world)


def _hidden_lack(world: CheckedCluster) -> str:
    if not world.state.blocked_evals_by_job("default", JOB):
        return "has an empty slot, and no blocked evaluation"
    if "batch" not in world.job.type and (status := health(world)) != "degraded":
        return f"has an empty slot, and the job's health is {status}"
    return ""


def _progress(world: CheckedCluster, group: TaskGroup) -> GroupDeployment:
    deployment = world.deployment
    groups = deployment.task_groups if deployment and world.guarantees.is_current(deployment) else {}
    return groups.get(group.name, GroupDeployment())


def _is_rejected(world: CheckedCluster, group: TaskGroup) -> bool:
    """`Guarantees` checks that `rejected_groups` names only groups whose content has failed."""
    return bool(world.guarantees.rejected) or group.name in world.job.rejected_groups


def _is_rolling_out(world: CheckedCluster, group: TaskGroup) -> bool:
    """Whether nothing but capacity can keep the current release from any slot."""
    progress = _progress(world, group)
    if _is_rejected(world, group) or progress.unhealthy_allocs or (progress.desired_canaries and not progress.promoted):
        return False
    return world.deployment is None or world.deployment.status != "paused"


def _targets(world: CheckedCluster, group: TaskGroup) -> list[TaskGroup]:
    """An empty slot must be filled if each of these fits."""
    if "batch" in world.job.type or group.name in world.guarantees.proven.get(world.job.create_index, ()):
        return [group]
    stable = stable_version(world.job, world.state, group.name)
    if stable is None and _is_rolling_out(world, group):
        return [group]
    if stable is None:
        return [group, *(world.state.job_of(alloc).group(group.name) for alloc in world.allocs())]
    progress = _progress(world, group)
    has_slots = progress.healthy_allocs and (progress.promoted or not progress.desired_canaries)
    return [stable.group(group.name), *([group] if has_slots and not _is_rejected(world, group) else [])]


def _is_count_in_force(world: CheckedCluster, group: TaskGroup) -> bool:
    return world.is_scaled or world.job.is_stable_for(group.name) or world.job.type != "service" or group.name != "a"


def _possible_counts(world: CheckedCluster, group: TaskGroup) -> list[int]:
    """A count that came with new content may wait for that content, and meanwhile an earlier count applies."""
    if _is_count_in_force(world, group):
        return [group.count]
    stable = stable_version(world.job, world.state, group.name)
    versions = (*world.state.job_versions("default", JOB), *world.state.kept_versions("default", JOB))
    return [version.group(group.name).count for version in versions if not stable or version.version >= stable.version]


def _fills_slot(world: CheckedCluster, alloc: Allocation) -> bool:
    job = world.job
    if alloc.is_canary and job.type == "service":
        return False
    if job.type == "sysbatch":
        return True
    if world.scope.attempts is not None and alloc.client_status == FAILED and alloc.desired_status == RUN:
        attempts = len(alloc.reschedule_tracker.events or ()) if alloc.reschedule_tracker else 0
        if attempts >= world.scope.attempts and not alloc.next_allocation:
            return True
    if job.type == "batch" and alloc.client_status == COMPLETE:
        is_done = alloc.desired_status == RUN or bool(alloc.desired_transition.migrate_disable_placement)
        return is_done and alloc.job_version == job.version
    if alloc.desired_transition.migrate_disable_placement:  # a drain has ended the batch work
        return alloc.job_version == job.version
    if alloc.desired_status != RUN or (alloc.next_allocation and alloc.is_terminal):
        return False
    if alloc.node_id in world.unreachable:
        return not alloc.is_terminal and allows_no_second_copy(alloc, world.state)
    if alloc.task_states and world.release_of(alloc).startswith("bad"):  # it keeps its slot until the deployment fails
        stable = stable_version(job, world.state, alloc.task_group)
        if stable is None or release_in(stable).startswith("bad"):  # a count of 0 lets any release become stable
            return True
        return world.deployment is not None and world.deployment.is_active
    if alloc.id in world.processes:
        return True
    stopping = (other for other in world.allocs() if other.is_server_terminal and not other.is_client_terminal)
    return not alloc.is_terminal and any(allows_no_second_copy(other, world.state) for other in stopping)


def _stuck_rollout(world: CheckedCluster, group: TaskGroup) -> str:
    """A deployment updates what fits, and ends. It may wait for its user, an unreachable node or a service's room."""
    deployment = world.deployment
    is_reporting = all(
        alloc.id in world.processes and alloc.node_id not in world.unreachable
        for alloc in world.allocs()
        if not alloc.is_terminal
    )
    if is_reporting and _is_rolling_out(world, group):
        for alloc in world.running():
            is_outdated = alloc.task_group == group.name and world.release_of(alloc) != release_in(
                world.job, group.name
            )
            if is_outdated and slot_of(alloc) < group.count and _update_fits(world, group, alloc):
                return "has an outdated allocation whose update fits"
    if deployment is None or deployment.status in ("successful", "cancelled"):
        return ""
    if _unexplained_wait(world):
        return "has a deployment that runs past its deadline, and states no reason"
    if deployment.status != "running":
        return ""
    if world.job.type == "service" and world.state.blocked_evals_by_job("default", JOB):
        return ""
    if any(alloc.node_id in world.unreachable and not alloc.is_client_terminal for alloc in world.allocs()):
        return ""
    if "promote" in dict(actions(world)) or not world.job.task_groups[0].count:
        return ""
    return "has a deployment that neither ends nor can be promoted"


def _update_fits(world: CheckedCluster, group: TaskGroup, alloc: Allocation) -> bool:
    if world.job.type in ("system", "sysbatch"):
        return room(world, world.state.node(alloc.node_id), group, 0, alloc) > 0
    return fits(world, group, slot_of(alloc), alloc)


def _unexplained_wait(world: CheckedCluster) -> bool:
    deployment = world.deployment
    return deployment is not None and deployment.status_description == "Deployment is running"


def health(world: CheckedCluster) -> str:
    """The job's health, as the API reports it."""
    steps = job_health(world.state, world.job.changed(), world.now)  # a copy, since the API caches by identity
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value.status
