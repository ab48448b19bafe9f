"""Guarantee 8: a service's indexes are 0 to count - 1, at the latest after the next successful release."""

from __future__ import annotations

from collections.abc import Callable

from orch.sim.checkers import Violation
from tests.guarantees.capacity import slot_of
from tests.support.checker.actions import actions, play
from tests.support.checker.scopes import JOB
from tests.support.checker.world import CheckedCluster, release_in


def check_indexes(world: CheckedCluster, heal: Callable[[CheckedCluster], None]) -> None:
    """If a healed world has an index beyond the count, try both kinds of release in copies. Raises: Violation."""
    job = world.job
    if job.type != "service" or job.is_gang or job.stop or not _beyond_the_count(world):
        return
    for kind, submit in (("that restarts the tasks", _submit_new_tasks), ("in place", _submit_new_priority)):
        released = world.copy()
        submit(released)
        heal(released)
        if "promote" in dict(actions(released)):
            heal(play(released, "promote"))
        if _has_succeeded(released) and (names := _beyond_the_count(released)):
            raise Violation("guarantee 8", f"{', '.join(names)} is beyond the count, after a release {kind}")


def _beyond_the_count(world: CheckedCluster) -> list[str]:
    count = world.job.group("a").count
    reachable = [alloc for alloc in world.running() if alloc.node_id not in world.unreachable]
    staying = [alloc for alloc in reachable if alloc.task_group == "a" and not alloc.is_server_terminal]
    return [alloc.name for alloc in staying if slot_of(alloc) >= count]


def _submit_new_tasks(world: CheckedCluster) -> None:
    play(world, "submit good")


def _submit_new_priority(world: CheckedCluster) -> None:
    job = world.job
    second = release_in(job, "b") if world.scope.groups > 1 else ""
    document = world.scope.job(release_in(job), job.group("a").count, second)
    world.ask("job.register", Job=document | {"Priority": job.priority + 1})
    world.settle()


def _has_succeeded(world: CheckedCluster) -> bool:
    """Without deployments, a release has succeeded when no update waits for capacity."""
    deployment = world.deployment
    if not world.scope.max_parallel:
        return not world.state.blocked_evals_by_job("default", JOB)
    return deployment is not None and deployment.job_version == world.job.version and deployment.status == "successful"
