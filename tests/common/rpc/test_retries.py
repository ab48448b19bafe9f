"""Callers that fail together retry at different times, and do not all query Ray's head."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from random import Random
from types import SimpleNamespace

import pytest

from orch.common.protocols import to_any
from orch.common.rpc import transport
from orch.common.rpc.server_pool import Servers
from orch.model.errors import NoLeader
from orch.node.rpc.spool_keeper import SpoolKeeper
from orch.sim.cluster.world import close_tasks
from orch.sim.loop import VirtualLoop


class Leaderless:
    def __init__(self):
        self.calls, self.listings = [], []

    async def call(self, *args, **kwargs):
        self.calls.append(asyncio.get_running_loop().time())
        raise NoLeader

    async def servers(self):
        self.listings.append(asyncio.get_running_loop().time())
        return ("server-1",)


def outage(*, callers, fleet_pause, seconds):
    loop, peers = VirtualLoop(Random(1)), Leaderless()

    async def retry(number):
        servers = Servers(("server-1",), peers, rng=Random(number))
        servers.fleet_pause = fleet_pause
        with suppress(NoLeader):
            await servers.call_until(to_any.PULSE, None, within=seconds)

    for number in range(callers):
        loop.create_task(retry(number))
    loop.run_until(seconds + 5.0)
    close_tasks(loop)
    return peers


def test_retries_are_spread_out():
    retries = [time for time in outage(callers=20, fleet_pause=0.0, seconds=3.0).calls if time > 0.01]
    assert len(set(retries)) == len(retries) > 100


@pytest.mark.parametrize("callers", [2, 20])
def test_a_large_fleet_lists_the_servers_late_and_seldom(callers):
    listings = outage(callers=callers, fleet_pause=30.0, seconds=200.0).listings
    assert min(listings) >= 15.0 and 2 * callers <= len(listings) <= 3 * callers


def test_probes_of_a_responsive_head_back_off_until_the_outage_ends(monkeypatch):
    loop, probes = VirtualLoop(Random(1)), []
    peers = transport.RayPeers(lambda name: probes.append(loop.time()))
    monkeypatch.setattr(transport, "JITTER", Random(1))

    async def fail_for(seconds):
        end = loop.time() + seconds
        while loop.time() < end:
            await peers._probe_head()

    loop.create_task(fail_for(120.0))
    loop.run_until(200.0)
    assert 8 <= len(probes) <= 18
    probes.clear()
    loop.create_task(fail_for(2.5))
    loop.run_until(220.0)
    close_tasks(loop)
    assert probes[1] - probes[0] <= transport.PROBE_PAUSE + 0.1


@pytest.mark.parametrize(("fleet_pause", "rounds"), [(0.0, 31), (30.0, 3)])
def test_a_large_fleet_asks_seldom_about_spools_that_are_still_needed(monkeypatch, fleet_pause, rounds):
    loop, times = VirtualLoop(Random(1)), []
    keeper = SpoolKeeper(SimpleNamespace(fleet_pause=fleet_pause), SimpleNamespace(node_id="n"))

    async def keep_one():
        times.append(loop.time())
        return 1

    async def check():
        while True:
            await keeper.check()

    monkeypatch.setattr(keeper, "_round", keep_one)
    loop.create_task(check())
    loop.run_until(63.0)
    close_tasks(loop)
    assert len(times) == rounds
