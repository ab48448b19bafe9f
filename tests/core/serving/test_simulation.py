"""Fixed seeds of the simulation, and the rules of yielding in worlds without chance."""

import pytest

from tests.core.serving.simulation.mutants import MUTANTS
from tests.core.serving.simulation.promises import violation_of
from tests.core.serving.simulation.world import START_TIMEOUT, ServingSimulation, Spec


@pytest.mark.parametrize("seed", [*range(5), 608838595, 472547115, 472547162, 472547574])
def test_the_promises_hold(seed):
    assert violation_of(seed) is None


@pytest.mark.extended
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_each_planted_fault_is_found(mutant):
    with mutant.planted():
        assert any(map(violation_of, range(200)))


@pytest.mark.parametrize(
    ("holder", "gpus", "streams", "is_served"),
    [
        (Spec("holder"), 1, 0, True),
        (Spec("holder", least=1), 1, 0, False),
        (Spec("holder"), 1, 1, False),
        (Spec("holder", least=1, most=2), 2, 1, True),
    ],
    ids=["idle", "at its minimum", "busy", "one of two replicas is idle"],
)
def test_which_replica_yields(holder, gpus, streams, is_served):
    world = ServingSimulation([gpus], [holder, sleeper := Spec("sleeper", idle_timeout=2)])
    world.serve(sleeper)
    world.run(15)
    world.serve(holder)
    world.run(8)
    world.ask("job.scale", JobID="holder", Namespace="default", Group="g", Count=gpus)
    world.run(20)
    long_calls = [world.call("holder", work=1000) for _ in range(streams)]
    call = world.call("sleeper")
    world.run(15)
    assert (call.status == 200) == is_served
    assert all(world.programs[one.backend.target.alloc_id].stopping_since is None for one in long_calls)


def endpoint_after_first_release(gpus, **fields):
    """A world whose endpoint has a stable release. That release sleeps, unless `least` is given."""
    spec = Spec("chat", idle_timeout=2, **fields)
    world = ServingSimulation([gpus], [spec])
    world.serve(spec)
    world.run(15 + spec.load_seconds)
    return world, spec


def seconds_until_served(world):
    call, began = world.call("chat"), world.second
    while call in world.calls:
        world.step()
    assert call.status == 200
    return world.second - began


@pytest.mark.parametrize(
    ("gpus", "least", "command", "longest_wait"),
    [
        pytest.param(2, 0, "run", 6, id="a sleeping endpoint wakes its stable release"),
        pytest.param(2, 0, "revert", 6, id="also after a revert to a bad release"),
        pytest.param(1, 0, "run", 40, id="a canary gives the last GPU back"),
    ],
)
def test_a_request_does_not_wait_for_a_bad_release(gpus, least, command, longest_wait):
    world, spec = endpoint_after_first_release(gpus, least=least)
    spec.release, spec.is_bad = 1, True
    world.serve(spec)
    if command == "revert":
        bad_version = world.job("chat").version
        world.run(START_TIMEOUT + 30)
        assert world.job("chat").task_groups[0].count == 0
        world.revert("chat", bad_version)
    world.run(3)
    assert seconds_until_served(world) <= longest_wait
    world.run(2 * START_TIMEOUT)
    assert world.job("chat").task_groups[0].tasks[0].env["RELEASE"] == "0", "the release has got its verdict"


@pytest.mark.parametrize("least", [0, 1])
def test_a_slow_release_gets_the_last_gpu_despite_steady_requests(least):
    world, spec = endpoint_after_first_release(1, least=least)
    spec.release, spec.load_seconds = 1, 100
    world.serve(spec)
    calls = []
    for _ in range(300):
        calls.append(world.call("chat"))
        world.step()
    world.run(5)
    assert world.state.latest_deployment("default", "chat").status == "successful"
    assert {call.status for call in calls} == {200}


def test_a_slow_release_that_replaces_the_last_replica_loads_only_once():
    world, spec = endpoint_after_first_release(1, least=1)
    spec.release, spec.load_seconds = 1, 100
    world.serve(spec)
    world.run(4)
    assert seconds_until_served(world) <= 105
    world.run(3)
    assert world.state.latest_deployment("default", "chat").status == "successful"


@pytest.mark.parametrize("gpus", [1, 2])
def test_a_release_without_requests_leaves_the_stable_release_asleep(gpus):
    world, spec = endpoint_after_first_release(gpus)
    before = {alloc.id for alloc in world.state.allocs()}
    spec.release = 1
    world.serve(spec)
    version = world.job("chat").version
    world.run(8)
    assert [alloc.job_version for alloc in world.state.allocs() if alloc.id not in before] == [version]
    assert world.state.job_version("default", "chat", version).stable
