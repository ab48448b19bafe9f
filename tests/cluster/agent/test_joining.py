"""The waves in the agents and on the leader: what the server hosts count and publish, and who waits for the hosts."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest
from msgspec import structs

from orch.cluster.agent import bring_up, daemon, waves
from orch.cluster.agent.bring_up import TAKEOVER_SECONDS, BringUp
from orch.cluster.agent.daemon import Agent
from orch.cluster.agent.election import Vote
from orch.cluster.agent.head_move import STANDBY_SECONDS
from orch.cluster.agent.host_events import Polled
from orch.cluster.agent.host_state import OneRay, Ray
from orch.cluster.agent.status import Status
from orch.cluster.agent.waves import Census
from orch.core.watchers.heartbeats import ARRIVAL_WINDOW, Heartbeats
from orch.model.nodes.node import READY, Node
from orch.model.values import SECOND
from orch.server.options import heartbeat_policy
from tests.cluster.agent.fleet import HEAD, fleet, until  # noqa: F401  # a fixture
from tests.support.host_settings import NEW, OLD, settings_of

PEER = Status(vote=Vote(host="c", head=NEW), address=("c", 1), is_server=True, versions="")


async def test_server_hosts_count_the_clients_without_waking_them(fleet):  # noqa: F811
    async def census():
        statuses, _ = await fleet.servers["a"].discovery.poll()
        return sum(status.census.hosts for status in statuses), sum(status.census.arrived for status in statuses)

    async def counts(*expected):
        return await census() == expected

    first, second, third = [await fleet.join(name) for name in "xyz"]
    assert await census() == (3, 0)
    third.changed.clear()
    first.report(vote=Vote(host="x", head=HEAD), ray_run="1")
    second.report(vote=Vote(host="y", head=NEW), ray_run="1")
    for client in (first, second):
        await client.discovery.poll()
    await until(lambda: counts(3, 1))
    await fleet.step()
    await first.stop()
    await until(lambda: counts(2, 0))
    assert not third.changed.is_set()


async def test_a_client_host_starts_ray_in_its_wave(tmp_path, monkeypatch):
    now, started = 100.0, []
    monkeypatch.setattr(daemon, "time", SimpleNamespace(monotonic=lambda: now))
    agent = Agent(replace(settings_of(tmp_path), name="late", is_server=False))
    monkeypatch.setattr(agent, "_start_ray", started.append)
    agent._election.head = NEW
    head = structs.replace(PEER, vote=Vote(host=NEW.host, head=NEW), ray_run="1", waves=10)
    await agent._follow((head,))
    while not started:
        now += agent.pause
        await agent._follow((head,))
    assert now == pytest.approx(100 + waves.join_delay("late", NEW.run, 10)) and now > 105


async def test_the_old_ray_serves_until_the_hosts_have_arrived_and_have_their_actors(tmp_path, monkeypatch):
    runs = []
    failed_run = SimpleNamespace(poll=lambda: 1, returncode=1)  # the old servers have the data directories
    monkeypatch.setattr(bring_up, "spawn", lambda *_: runs.append(now) or failed_run)
    monkeypatch.setattr(daemon, "time", SimpleNamespace(monotonic=lambda: now))
    settings = replace(settings_of(tmp_path), name="b", servers=3)
    agent = Agent(settings)
    agent._election.head, agent._election.is_standby = NEW, True
    agent._state = structs.replace(agent._state, rays=OneRay(ray=Ray(head=NEW, run="1")))
    agent._up = BringUp(settings, NEW)
    peer = structs.replace(PEER, server_head=OLD, has_new_server=True, ray_run="2")
    last_arrival = int(2 * STANDBY_SECONDS)
    for now in range(2 * last_arrival):
        peer = structs.replace(peer, census=Census(hosts=10 * last_arrival, arrived=10 * min(now, last_arrival)))
        agent._joining.count(NEW, Census(), [peer], now)
        await agent._handle(Polled(others=(peer,), server_heads=(OLD, NEW) if runs else (OLD,)))
        agent._bring_up((peer,), now)
        await agent._check_standby((peer,))
        if not agent._election.is_standby:
            break
    assert runs == [0, last_arrival] and last_arrival < now <= last_arrival + TAKEOVER_SECONDS


@pytest.mark.parametrize("size", [2000, 4600, 7000])
def test_a_new_leader_awaits_a_fleet_that_still_arrives_in_waves(size):
    """No old Ray serves, and the waves may outlast the failover TTL. Host 0 is dead."""
    beats = Heartbeats(rng=Random(1), policy=heartbeat_policy({}))
    beats.restore(SimpleNamespace(nodes=lambda: [Node(id=str(host), status=READY) for host in range(size)]), now=0)
    polls = {}
    for host in range(1, size):
        polls.setdefault(int(waves.join_delay(str(host), "run", size // waves.WAVE_HOSTS)), []).append(str(host))
    last_arrival, expired = max(polls), {}
    for second in range(max(last_arrival + 2 * ARRIVAL_WINDOW // SECOND, 300) + 1):
        for node in polls.get(second, ()):
            beats.hear(node, now=second * SECOND)
            beats._timely.put(node, 10**6 * SECOND)  # in place of its later heartbeats
        expired |= dict.fromkeys(beats.silent(now=second * SECOND), second)
    assert list(expired) == ["0"] and (size > 2000 or expired["0"] == 300)
