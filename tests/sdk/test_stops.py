"""Without flags, a stop gives each kind of run the signal that its program handles, and the time to save."""

import signal
import time

import pytest

import orch
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running(two_nodes):
    return two_nodes


@pytest.mark.parametrize("nodes", [None, 1])
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_a_function_gets_the_signal_that_it_handles(running, name, nodes):
    def train():
        stops = []
        for number in {signal.SIGINT, signal.Signals[name]}:
            signal.signal(number, lambda number, _: stops.append(signal.Signals(number).name))
        print("training")
        while not stops:
            time.sleep(0.01)
        print("saved", *stops)

    job = orch.function(cluster=running.cluster, cpu=100, memory=200, nodes=nodes)(train).submit()
    wait_until(lambda: "training" in job.logs(), "the call's start", 60)
    job.stop()
    assert list(job.logs(follow=True)) == ["training", f"saved {name}"]
    events = job.allocations()[0]["TaskStates"]["main"]["Events"]
    assert [event["KillTimeout"] for event in events if event["Type"] == "Killing"] == [30 * 10**9]
