"""Gangs, dependencies and concurrency limits in the simulator: a workload, and the invariants that it exercises.

The checks count allocations themselves and read no hold, so that they cannot share a bug with the state store.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from typing import Any, Final

from orch.core.scheduling.feasibility.targets import resolve
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, EVICT, FAILED, LOST, PENDING, RUN, RUNNING, Allocation
from orch.model.allocs.exit_rules import rule_of
from orch.model.command import Event
from orch.model.jobs.job import BATCH, DEAD, SERVICE, Job
from orch.model.values import SECOND, Json
from orch.sim.checkers import Violation

Request = tuple[str, Json]
"""An operation and its arguments."""
PARENT: Final = "limited"
HELD_AT_LEAST: Final = 60 * SECOND


def batch_requests(serial: int, rng: Random) -> list[Request]:
    """The requests of one user action, in order. `serial` must be new for each call."""
    match rng.choice(("gang", "gang", "pipeline", "array", "dispatch", "stop", "contest")):
        case "gang":
            within = rng.choice(("", "", "${node.datacenter}", "${node.unique.id}"))
            counts = [rng.randrange(1, 4) for _ in range(rng.randrange(1, 3))]
            return [_register(f"gang-{rng.randrange(4)}", counts, rng, Gang=True, GangWithin=within)]
        case "contest":  # members that need most of a node, and jobs that wait for such a node
            requests = [
                _register(f"gang-{rng.randrange(4)}", [2], rng, Gang=True),
                _register(f"rival-{serial}", [6], rng),
            ]
            for _, arguments in requests:
                arguments["Job"]["TaskGroups"][0]["Tasks"][0]["Resources"]["CPU"] = 2_100
            requests[0][1]["Job"]["TaskGroups"][0]["Tasks"][0]["Config"] |= {"fails": 0.7, "seconds": 8}
            requests[1][1]["Job"]["Priority"] = 20
            return requests
        case "pipeline":
            names = [f"step-{serial}-{number}" for number in range(rng.randrange(2, 5))]
            return [
                _register(name, [rng.randrange(1, 3)], rng, After=rng.sample(names[:at], min(at, 2)), Gang=at == 1)
                for at, name in enumerate(names)
            ]
        case "array":
            return [_register(f"array-{rng.randrange(2)}", [rng.randrange(3, 7)], rng, MaxParallel=2)]
        case "dispatch":
            operation, arguments = _register(PARENT, [1], Random(PARENT), MaxParallel=2)
            arguments["Job"]["ParameterizedJob"] = {"Payload": "optional"}
            return [(operation, arguments), *[("job.dispatch", {"Namespace": "default", "JobID": PARENT})] * 3]
    return [("job.deregister", {"Namespace": "default", "JobID": f"gang-{rng.randrange(4)}"})]


def _register(job_id: str, counts: Sequence[int], rng: Random, **options: Any) -> Request:
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "x", "seconds": rng.choice((1, 5)), "fails": rng.choice((0, 0, 0.3))},
        "Resources": {"CPU": rng.choice((50, 200, 500)), "MemoryMB": 64},
    }
    policies = {
        "RestartPolicy": {"Attempts": 1, "Delay": 2 * SECOND, "Interval": 3600 * SECOND, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 1, "Delay": 5 * SECOND, "Interval": 3600 * SECOND, "Unlimited": False},
    }
    job = {
        "ID": job_id,
        "Type": "batch",
        "Priority": Random(job_id).choice((20, 50, 80)),
        "Orch": options,
        "TaskGroups": [{"Name": f"g{at}", "Count": n, "Tasks": [task], **policies} for at, n in enumerate(counts)],
    }
    return "job.register", {"Job": job, "JobID": job_id, "Namespace": "default"}


def check_batch(events: Iterable[Event], state: Snapshot) -> None:
    """Check the jobs whose allocations one command changed. Raises: Violation."""
    born: dict[tuple[str, str], list[Allocation]] = {}
    for event in events:
        if isinstance(alloc := event.payload, Allocation) and not event.deleted:
            of_job = born.setdefault((alloc.namespace, alloc.job_id), [])
            if event.previous is None:
                of_job.append(alloc)
        elif isinstance(job := event.payload, Job) and job.is_gang and job.status == DEAD and not event.deleted:
            _check_not_lost(job, state)
    for key, new in born.items():
        allocs = state.allocs_by_job(*key)
        _check_broken(allocs)
        job = state.job_of(new[0]) if new else None
        if job is not None and job.type in (SERVICE, BATCH):
            _check_holds(job, new, state)
        if job is None or job.orch is None:
            continue
        if job.orch.gang:
            _check_attempts_kept(new[0], allocs)
            _check_whole(job, job.orch.gang_within, new, allocs, state)
        for name in job.orch.after:
            if (earlier := state.job(job.namespace, name)) is not None and not _is_done(earlier, state):
                raise Violation("no dependant starts early", f"{job.id} was placed before {name} succeeded")
        if job.dispatched:
            siblings = state.jobs_by_parent(job.namespace, job.parent_id)
            running = sum(any(map(_is_present, state.allocs_by_job(one.namespace, one.id))) for one in siblings)
        else:
            running = sum(map(_is_present, allocs))
        if 0 < job.orch.max_parallel < running:
            raise Violation("concurrency limit", f"{job.id}: {running} run; max_parallel is {job.orch.max_parallel}")


def _is_present(alloc: Allocation) -> bool:
    return alloc.client_status in (PENDING, RUNNING)


def _is_done(job: Job, state: Snapshot) -> bool:
    allocs = state.allocs_by_job(job.namespace, job.id)
    if job.is_gang:  # successes of different attempts do not add up
        newest = max((one.create_index for one in allocs), default=0)
        allocs = tuple(one for one in allocs if one.create_index == newest)
    complete = {one.name for one in allocs if (one.client_status, one.desired_status) == (COMPLETE, RUN)}
    return len(complete) >= sum(group.count for group in job.task_groups)


def _check_whole(
    job: Job, within: str, new: Sequence[Allocation], allocs: Sequence[Allocation], state: Snapshot
) -> None:
    """An attempt is placed in one command, within one value of the attribute, and after the last attempt's exit."""
    size = sum(group.count for group in job.task_groups)
    if len({alloc.name for alloc in new}) != size or len(new) != size:
        raise Violation("no partial gang", f"{len(new)} of the {size} members of {job.id} were placed")
    if sum(map(_is_present, allocs)) != size:
        raise Violation("no partial gang", f"{job.id} was placed while members of an earlier attempt run")
    values = {resolve(within, node) for alloc in new if (node := state.node(alloc.node_id)) is not None}
    if within and (len(values) != 1 or None in values):
        raise Violation("no partial gang", f"{job.id} spans {len(values)} values of {within}")


def _last_attempt(allocs: Iterable[Allocation], job: Job | Allocation) -> list[Allocation]:
    """The newest members, if they are of this version."""
    version = (job.create_index, job.version) if isinstance(job, Job) else (job.job_create_index, job.job_version)
    members = [one for one in allocs if one.gang is not None]
    newest = max((one.create_index for one in members), default=0)
    return [one for one in members if one.create_index == newest and (one.job_create_index, one.job_version) == version]


def _is_lost(alloc: Allocation) -> bool:
    return LOST in (alloc.client_status, alloc.termination_reason)


def _check_not_lost(job: Job, state: Snapshot) -> None:
    """A gang without a time limit never ends with an attempt that lost a node."""
    if job.stop or state.job_hold(job.namespace, job.id) or any(group.max_run_duration for group in job.task_groups):
        return
    if lost := next(filter(_is_lost, _last_attempt(state.allocs_by_job(job.namespace, job.id), job)), None):
        raise Violation("a lost host costs no attempt", f"{job.id} is dead, although {lost.name} was lost")


def _check_attempts_kept(new: Allocation, allocs: Sequence[Allocation]) -> None:
    before = _last_attempt((one for one in allocs if one.create_index < new.create_index), new)
    lost = next((one for one in before if _is_lost(one) and one.modify_time < new.create_time), None)
    if lost is None or lost.gang is None or new.gang is None:
        return
    if (new.gang.restarts, new.reschedule_tracker) != (lost.gang.restarts, lost.reschedule_tracker):
        raise Violation("a lost host costs no attempt", f"{new.job_id} used an attempt, although {lost.name} was lost")


def _check_holds(job: Job, new: Sequence[Allocation], state: Snapshot) -> None:
    """A job that cannot preempt a gang takes none of the CPU that the gang's members had before a recent failure."""
    for node in filter(None, map(state.node, {alloc.node_id for alloc in new})):
        here = state.allocs_by_node(node.id)
        used, taken = _cpu(one for one in here if not one.is_terminal), _cpu(_on(node.id, new))
        for key in {(one.namespace, one.job_id) for one in here if one.gang} - {(job.namespace, job.id)}:
            gang = state.job(*key)
            if gang is None or job.priority - gang.priority >= 10:
                continue
            if new[0].gang and new[0].gang.number > 1 and state.blocked_evals_by_job(*key):
                continue  # gangs that cannot restart do not bind one another
            held = _cpu(_on(node.id, _restarting(gang, new[0].create_time, state)))
            if held and used - taken + held <= node.node_resources.cpu.cpu_shares < used + held:
                raise Violation("a restarting gang keeps its place", f"{job.id} took the capacity of {gang.id}")


def _restarting(gang: Job, now: int, state: Snapshot) -> list[Allocation]:
    members = _last_attempt(state.allocs_by_job(gang.namespace, gang.id), gang)
    namespace = state.namespace(gang.namespace)
    if gang.stop or gang.status == DEAD or namespace is None or namespace.quota:  # a borrower can be preempted
        return []
    if any(one.desired_status == EVICT or one.termination_reason == "success" for one in members):
        return []
    is_delayed = any(one.wait_until > now + HELD_AT_LEAST for one in state.evals_by_job(gang.namespace, gang.id))
    if is_delayed or rule_of(members):
        return []
    is_broken = any(one.client_status in (FAILED, LOST) for one in members)
    return members if is_broken and all(now - one.modify_time < HELD_AT_LEAST for one in members) else []


def _on(node_id: str, allocs: Iterable[Allocation]) -> list[Allocation]:
    return [one for one in allocs if one.node_id == node_id]


def _cpu(allocs: Iterable[Allocation]) -> int:
    held = filter(None, (alloc.allocated_resources for alloc in allocs))
    return sum(task.cpu.cpu_shares for one in held for task in one.tasks.values())


def _check_broken(allocs: Sequence[Allocation]) -> None:
    """No member is meant to run once another member of its attempt has failed, is lost, or was stopped."""
    members = [alloc for alloc in allocs if alloc.gang is not None]
    broken = {one.create_index: one for one in members if one.is_server_terminal or one.client_status in (FAILED, LOST)}
    for alloc in members:
        if not alloc.is_terminal and (cause := broken.get(alloc.create_index)) is not None:
            raise Violation("no partial gang", f"{alloc.name} keeps running without {cause.name}")


def stuck_jobs(state: Snapshot) -> Iterator[str]:
    """The jobs with an `orch` block that nothing will move on; for a cluster that has converged."""
    for job in state.jobs():
        key = (job.namespace, job.id)
        if job.orch is None or job.is_template or job.stop or state.live_eval_count(*key):
            continue
        allocs = state.allocs_by_job(*key)
        if any(not alloc.is_client_terminal for alloc in allocs):
            continue
        before = [one for name in job.orch.after if (one := state.job(job.namespace, name)) is not None]
        if job.status != DEAD:
            siblings = state.jobs_by_parent(job.namespace, job.parent_id) if job.dispatched else ()
            ahead = [one for one in siblings if state.job_hold(one.namespace, one.id) is None]
            if all(one.status == DEAD for one in (*before, *ahead)):
                yield f"{job.id} is {job.status}, but waits for nothing"
        elif all(_is_done(one, state) for one in before) and not _is_done(job, state):
            has_reason = (one.client_status == FAILED or one.desired_transition.migrate for one in allocs)
            if not any(has_reason):
                yield f"{job.id} is dead, but has neither finished nor failed"
