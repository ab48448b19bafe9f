"""Holds never block each other: a seeded search over several gangs, members that finish early, and lost hosts."""

import pytest

from orch.model.allocs.alloc import COMPLETE, FAILED
from orch.model.values import SECOND
from tests.guarantees.holds import SETTLED, end, submit, violation_of, world_of


def test_finished_members_hold_no_quota_that_another_gang_has_got():
    world = world_of(8, quota=4)
    submit(world, "a", 3, delay=60)
    for member in world.live("a")[1:]:
        end(world, member, COMPLETE)
    submit(world, "b", 3)
    for name in "ab":
        end(world, world.live(name)[0], FAILED)
    world.run(20 * SECOND)
    assert len(world.live("b")) == 3


@pytest.mark.parametrize("first", "ab")
def test_one_of_two_gangs_that_each_lost_a_host_restarts_before_other_jobs(first):
    world = world_of(4)
    for name in "ab":
        submit(world, name, 2, priority=55 if name == first else 50)
    submit(world, "waiter", 1, priority=58)
    world.silent |= {world.live(name)[0].node_id for name in "ab"}
    world.run(SETTLED)
    assert [name for name in ("a", "b", "waiter") if world.live(name)] in (["a"], ["b"])


@pytest.mark.parametrize(
    "seed", [*range(25), *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(25, 200))]
)
def test_no_restarting_gang_waits_beside_enough_idle_capacity(seed):
    assert violation_of(seed) == ""
