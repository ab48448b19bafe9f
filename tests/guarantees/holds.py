"""Searches for holds that block each other, with several gangs, members that finish early, and lost hosts.

`python -m tests.guarantees.holds SEED` repeats one search.
"""

import sys
from random import Random

from orch.core.watchers import clients
from orch.model.allocs.alloc import COMPLETE, FAILED, Allocation, TaskState
from orch.model.values import SECOND
from tests.support.quota_world import QuotaWorld, gpu_node

SETTLED = 90 * SECOND
"""Longer than a heartbeat's timeout and a restart's delay, and much shorter than a hold."""
WHOLE_NODE = 3500


def world_of(hosts: int, quota: int = 0) -> QuotaWorld:
    """Each host fits one member."""
    world = QuotaWorld(*map(gpu_node, range(1, hosts + 1)))
    world.limit("ml", cpu=(quota or 100) * WHOLE_NODE)
    return world


def submit(world: QuotaWorld, name: str, size: int, *, priority: int = 50, delay: int = 5) -> None:
    policy = {"Attempts": 100, "Delay": delay * SECOND, "Interval": 36_000 * SECOND, "Mode": "fail"}
    task = {"Driver": "mock_driver", "Config": {"run_for": "10h"}, "RestartPolicy": policy}
    job = {"Type": "batch", "Priority": priority, "Orch": {"Gang": True}}
    world.submit("ml", name, size, task=task, job=job, CPU=WHOLE_NODE)


def end(world: QuotaWorld, alloc: Allocation, status: str) -> None:
    state = TaskState(state="dead", failed=status == FAILED, finished_at=world.now)
    update = Allocation(id=alloc.id, node_id=alloc.node_id, client_status=status, task_states={"t": state})
    world.write(clients.update_allocs(world.state, alloc.node_id, (update,), now=world.now, ids=world.ids))


def violation_of(seed: int) -> str:
    """Empty if no restarting gang waits beside enough idle capacity."""
    rng = Random(seed)
    hosts, quota = rng.randrange(5, 9), rng.choice((4, 5, 100))
    world = world_of(hosts, quota)
    sizes = {name: rng.randrange(2, 4) for name in "abcd"}
    for name, size in sizes.items():
        submit(world, name, size, priority=rng.choice((50, 55)), delay=rng.choice((1, 15)))
        for member in world.live(name)[1:]:
            if rng.random() < 0.4:
                end(world, member, COMPLETE)
    world.run(3 * SECOND)
    started = [name for name in sizes if world.live(name)]
    for name in started:
        member = rng.choice(world.live(name))
        if rng.random() < 0.6:
            world.silent.add(member.node_id)
        elif rng.random() < 0.8:
            end(world, member, FAILED)
    if rng.random() < 0.3:
        world.run(30 * SECOND)
        world.elect()
    world.run(SETTLED)
    free = min(hosts - len(world.silent), quota) - sum(len(world.live(name)) for name in sizes)
    waiting = [name for name in started if not world.live(name)]
    reasons = {name: world.blocked(name).waiting.message for name in waiting if sizes[name] <= free}
    is_held = any("held for the restart" in reason for reason in reasons.values())
    has_rival = len(waiting) > 1 or any(not world.live(name) for name in sizes.keys() - started)
    return f"gangs wait beside idle capacity: {reasons}" if is_held or (reasons and not has_rival) else ""


if __name__ == "__main__":
    sys.exit(violation_of(int(sys.argv[1])) or 0)
