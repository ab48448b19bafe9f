"""When the leader counts the servers as behind, so that it expires no node."""

import asyncio
from types import SimpleNamespace

import pytest

from orch.common.protocols import to_server
from orch.model.errors import Timeout
from orch.server.leader.queue_lag import LOST_SECONDS, QueueLag
from tests.support.cases import cases
from tests.support.stepped_clock import SteppedClock


@pytest.fixture
async def world(monkeypatch):
    """A probe waits until the test resolves its future in `probes`."""
    made = SimpleNamespace(clock=SteppedClock(monkeypatch), probes=[])

    async def call(target, method, payload=b"", *, timeout):
        made.probes.append(asyncio.get_running_loop().create_future())
        return await made.probes[-1]

    made.lag = QueueLag(SimpleNamespace(call=call))
    yield made
    made.lag.close()


async def watch(world, seconds, respond=lambda probe: None):
    """A character for each second: `B` if the servers are behind."""
    found = ""
    for _ in range(seconds):
        found += "B" if world.lag.is_behind([2]) else "."
        await world.clock.advance()
        respond(world.probes[-1])
        await world.clock.advance(1.0)
    return found


def echo(probe):
    probe.set_result(to_server.ECHO.encode_response(None))


@cases(
    "respond, expected",
    responds=(echo, "....."),
    cannot_forward_the_probe=(lambda probe: probe.set_exception(Timeout("no response")), "...BB"),
    is_silent=(lambda probe: None, "...BB"),
)
async def test_a_server_that(world, respond, expected):
    assert await watch(world, 5, respond) == expected


async def test_a_later_probe_overtakes_the_lost_probes(world):
    assert await watch(world, 4) + await watch(world, 2, echo) == "...BB."


async def test_a_server_that_stays_silent_stops_delaying_expiries_for_good(world):
    lost = int(LOST_SECONDS)
    assert await watch(world, lost + 10) == "..." + "B" * (lost - 2) + "." * 9


async def test_each_round_through_a_slow_server_lets_the_nodes_time_advance_by_one_period(world):
    await watch(world, 8)
    echo(world.probes[5])
    await world.clock.advance(1.0)
    assert await watch(world, 3) == ".BB"


async def test_one_probe_is_sent_in_a_period_and_none_outlasts_the_term(world):
    for _ in range(2):
        world.lag.is_behind([2, 3])
        await world.clock.advance(0.25)
    world.lag.close()
    await world.clock.advance()
    assert [probe.cancelled() for probe in world.probes] == [True, True]


async def test_a_second_delay_starts_a_round_of_its_own(world):
    assert await watch(world, 4) + await watch(world, 2, echo) + await watch(world, 5) == "...BB....BB"


async def test_a_server_that_was_lost_before_a_pause_counts_again(world):
    await watch(world, 1)
    await world.clock.advance(LOST_SECONDS + 1)
    assert await watch(world, 5) == "...BB"
