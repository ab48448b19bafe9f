"""The leader dies before or after each write of a scenario, and the next leader must reach the same outcome."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

import pytest

from orch.model.values import MINUTE, SECOND
from tests.support.service_jobs import job, live
from tests.support.small_world import SmallWorld


def never_fewer_than(number: int) -> Callable[[SmallWorld], None]:
    """Return a check that, once all allocations have run, at least `number` are running at all times."""
    state = {"ran": False}

    def check(world: SmallWorld) -> None:
        running = len(live(world))
        state["ran"] = state["ran"] or running > number
        assert not state["ran"] or running >= number, f"only {running} run: max_parallel is exceeded"

    return check


def rolls_out(world: SmallWorld) -> None:
    """A rolling update replaces allocations one by one, after a canary."""
    world.ask("job.register", Job=job("web", 3))
    world.run(30 * SECOND)
    world.seen = never_fewer_than(2)
    world.ask("job.register", Job=job("web", 3, command="b", canary=1))
    world.run(2 * MINUTE)
    assert [alloc.job_version for alloc in live(world)] == [1, 1, 1]
    assert world.store.snapshot().latest_deployment("default", "web").status == "successful"


def reverts(world: SmallWorld) -> None:
    """A version that never starts is auto-reverted."""
    world.ask("job.register", Job=job("web", 3))
    world.run(30 * SECOND)
    world.seen = never_fewer_than(2)
    world.ask("job.register", Job=job("web", 3, command="b", config={"start_error": "no"}))
    world.run(3 * MINUTE)
    running = live(world)
    found = world.store.snapshot().job("default", "web")
    assert len(running) == 3 and found.task_groups[0].tasks[0].config["command"] == "a"
    assert {alloc.job_version for alloc in running} <= {0, found.version}


def drains(world: SmallWorld) -> None:
    """A node is drained, one allocation at a time, before its deadline."""
    world.ask("job.register", Job=job("web", 4))
    world.run(30 * SECOND)
    node = Counter(alloc.node_id for alloc in live(world)).most_common(1)[0][0]
    world.seen = never_fewer_than(3)
    world.ask("node.drain", NodeID=node, DrainSpec={"Deadline": 5 * MINUTE})
    world.run(2 * MINUTE)
    found = world.store.snapshot().node(node)
    assert found.drain_strategy is None and found.scheduling_eligibility == "ineligible"
    assert len(live(world)) == 4 and node not in {alloc.node_id for alloc in live(world)}


def loses_a_node(world: SmallWorld) -> None:
    """A node misses its heartbeats, and its allocations are replaced on other nodes."""
    world.ask("job.register", Job=job("web", 4))
    world.run(30 * SECOND)
    node = Counter(alloc.node_id for alloc in live(world)).most_common(1)[0][0]
    world.silent.add(node)
    world.run(12 * MINUTE)  # a new leader allows five minutes for the first heartbeat
    assert world.store.snapshot().node(node).status == "down"
    assert len(live(world)) == 4 and node not in {alloc.node_id for alloc in live(world)}


def launches(world: SmallWorld) -> None:
    """A periodic job is launched once at each scheduled time."""
    periodic = {"Enabled": True, "Spec": "* * * * *", "SpecType": "cron", "TimeZone": "UTC"}
    document = job("tick", 1, config={"run_for": "1s"}, Periodic=periodic)
    del document["TaskGroups"][0]["Update"], document["TaskGroups"][0]["Migrate"]
    world.ask("job.register", Job=document | {"Type": "batch"})
    world.run(5 * MINUTE)
    children = [found.id for found in world.store.snapshot().jobs() if found.parent_id == "tick"]
    assert len(children) == len(set(children)) == 5, children


STORIES: Final = (rolls_out, reverts, drains, loses_a_node, launches)


def check_deaths(story: Callable[[SmallWorld], None], *, parity: int) -> None:
    """Run the scenario once per write, killing the leader alternately before and after that write."""
    calm = SmallWorld(4)
    story(calm)
    assert calm.writes > 10
    for number in range(1, calm.writes + 1):
        before_writing = number % 2 == parity
        world = SmallWorld(4, dies_at=number, before_writing=before_writing)
        try:
            story(world)
        except AssertionError as error:
            when = "before" if before_writing else "after"
            raise AssertionError(f"the leader died {when} write {number} of {calm.writes}: {error}") from error
        world.store.validate()


@pytest.mark.parametrize("story", STORIES, ids=[story.__name__ for story in STORIES])
def test_a_scenario_survives_leader_death_at_each_write(story: Callable[[SmallWorld], None]) -> None:
    check_deaths(story, parity=0)


@pytest.mark.slow
@pytest.mark.parametrize("story", STORIES, ids=[story.__name__ for story in STORIES])
def test_a_scenario_survives_leader_death_on_the_other_side_of_each_write(story: Callable[[SmallWorld], None]) -> None:
    check_deaths(story, parity=1)


def test_a_leader_that_does_not_restore_its_watchers_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SmallWorld, "_restore", lambda _: None)
    with pytest.raises(AssertionError, match="the leader died"):
        check_deaths(rolls_out, parity=0)
