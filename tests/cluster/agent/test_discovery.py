"""Client hosts hold one long poll each, so a server host's load does not grow with the fleet."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from orch.cluster.agent import discovery, watch
from orch.cluster.agent.election import Head, Vote
from tests.cluster.agent.fleet import HEAD, Host, until
from tests.cluster.agent.fleet import fleet as fleet
from tests.support.host_settings import settings_of

NEXT_HEAD = Head(term=2, host="b", run="2", address="b:1")


@pytest.mark.parametrize("size", [10, 100])
async def test_the_steps_of_an_idle_fleet_send_nothing_and_a_change_costs_one_line_for_each_host(
    fleet, monkeypatch, size
):
    clients = [await fleet.join(f"client-{number}") for number in range(size)]
    assert {fleet.holder(client.name) for client in clients} == {"b", "c"}, "the head's host holds no long poll"
    lines, sign = Counter(), discovery.sign
    monkeypatch.setattr(discovery, "sign", lambda *given: lines.update([given[2]]) or sign(*given))
    for _ in range(10):
        await fleet.step()
        for client in clients:
            assert await client.heads() == {HEAD}
    between_servers = {b"request": 6, b"response": 6}
    assert lines == {kind: 10 * count for kind, count in between_servers.items()}

    lines.clear()
    for client in clients:
        client.changed.clear()
    fleet.servers["a"].report(node_order="next")
    await fleet.step()
    await until(lambda: all(client.changed.is_set() for client in clients))
    for client in clients:
        assert "next" in [status.node_order for status in (await client.discovery.poll())[0]]
    assert lines - Counter(between_servers) == {b"response": size}


@pytest.mark.parametrize("clients", [10, 1000, 5000])
def test_renewals_are_spread_and_their_rate_is_bounded(clients):
    pauses = [watch.jittered(watch.renewal_interval(clients)) for _ in range(1000)]
    assert clients / (sum(pauses) / len(pauses)) < 1.5 * watch.RENEWALS_PER_SECOND
    assert max(pauses) > 1.5 * min(pauses)


async def test_a_client_learns_of_the_next_head_without_asking_and_then_leaves_that_host(fleet):
    clients = [await fleet.join(f"client-{number}") for number in range(8)]
    await fleet.servers.pop("a").stop()
    fleet.servers["b"].report(vote=Vote(host="b", head=NEXT_HEAD, is_standby=True))
    for client in clients:
        client.changed.clear()
    await fleet.step()
    await until(lambda: all(client.changed.is_set() for client in clients))
    assert [await client.heads() for client in clients] == [{NEXT_HEAD}] * 8

    fleet.servers["b"].report(vote=Vote(host="b", head=NEXT_HEAD))
    await fleet.step()
    for client in clients:

        async def has_moved(client=client):
            return await client.heads() == {NEXT_HEAD} and fleet.holder(client.name) == "c"

        await until(has_moved)


async def test_a_client_whose_server_host_stops_moves_on_and_counts_as_returned(fleet):
    client = await fleet.join("client")
    await fleet.servers.pop(fleet.holder("client")).stop()
    for host in (client, *fleet.servers.values()):
        host.discovery.take_returned()

    async def has_moved():
        return await client.heads() == {HEAD} and fleet.holder("client")

    await until(has_moved)
    assert client.discovery.take_returned() == fleet.servers["a"].discovery.take_returned() == {"127.0.0.1"}


async def test_a_client_leaves_a_server_host_that_is_cut_off_from_the_others(fleet, monkeypatch):
    client = await fleet.join("client")
    cut_off = fleet.servers[fleet.holder("client")]

    async def reaches_nobody(address):
        return None

    monkeypatch.setattr(cut_off.discovery, "_ask", reaches_nobody)
    cut_off.report(vote=Vote(host=cut_off.name, head=Head(term=0, host=cut_off.name, run="0", address="x:1")))
    await fleet.step()

    async def has_moved():
        return HEAD in await client.heads() and cut_off.name not in fleet.holder("client")

    await until(has_moved)


async def test_a_client_reports_a_change_of_its_status_at_its_next_step(fleet):
    client = await fleet.join("client")
    server = fleet.servers[fleet.holder("client")]
    client.report(ray_run="started")
    await client.discovery.poll()
    await until(lambda: [one.ray_run for one in server.discovery.clients] == ["started"])


async def test_a_clone_is_rejected_and_the_original_keeps_its_name(fleet):
    original, clone = await fleet.join("client"), await fleet.join("client")
    statuses, (rejection,) = await clone.discovery.poll()
    assert not statuses and "already uses the name 'client'" in rejection
    await fleet.servers.pop(fleet.holder("client")).stop()

    async def has_moved():
        return await original.heads() == {HEAD} and fleet.holder("client")

    await until(has_moved)


async def test_hosts_that_disagree_on_the_mode_do_not_join(fleet):
    client = await fleet.join("client", is_dedicated=True)
    statuses, (rejection,) = await client.discovery.poll()
    assert not statuses and not fleet.holder("client")
    assert "127.0.0.1 has ray.dedicated = false, but this host has true: set one value on all hosts" in rejection


async def test_a_server_host_that_hangs_loses_its_long_polls(monkeypatch):
    monkeypatch.setattr(watch, "TIMEOUT", 0.01)
    writers = []
    async with await asyncio.start_server(lambda _, writer: writers.append(writer), "127.0.0.1", 0) as server:
        polling = watch.Watch(server.sockets[0].getsockname(), lambda: b"request\n", lambda line: 1.0)
        await polling.started()
        assert not polling.is_open
        for writer in writers:
            writer.close()


async def test_a_server_host_without_clients_names_the_pace_of_the_fleet(fleet, monkeypatch):
    """Otherwise the clients that reach only this host would ask the busy hosts every two seconds."""
    monkeypatch.setattr(watch, "RENEWALS_PER_SECOND", 1)
    for number in range(10):
        await fleet.join(f"client-{number}")
    await fleet.step()
    most = max(len(host.discovery.clients) for host in fleet.servers.values())
    for name in "bc":
        fleet.servers[name].listener.close()
    intervals = []
    monkeypatch.setattr(watch, "spread", lambda interval: intervals.append(interval) or 0.0)
    await fleet.join("late")
    assert fleet.holder("late") == "a"
    assert intervals == [most], "the first response of the long poll gets the time of a large fleet"


async def test_a_new_host_backs_off_while_no_server_host_responds_in_time(tmp_path, monkeypatch):
    monkeypatch.setattr(discovery, "TIMEOUT", 0.05)
    pauses, writers = [], []
    monkeypatch.setattr(discovery, "jittered", lambda pause: pauses.append(pause) or 0.0)
    async with await asyncio.start_server(lambda _, writer: writers.append(writer), "127.0.0.1", 0) as server:
        host = Host(replace(settings_of(tmp_path), is_server=False, join=(server.sockets[0].getsockname(),)))
        for _ in range(50):
            if len(pauses) < 6:
                await host.discovery.poll()
        for writer in writers:
            writer.close()
    assert pauses == [1, 2, 4, 8, 16, 16]


async def test_a_new_host_backs_off_only_for_a_timeout_of_its_last_round(tmp_path, monkeypatch):
    pauses, errors = [], [TimeoutError, ConnectionRefusedError, TimeoutError]
    monkeypatch.setattr(discovery, "jittered", lambda pause: pauses.append(pause) or 0.0)
    host = Host(replace(settings_of(tmp_path), is_server=False, join=(("127.0.0.1", 1),)))

    async def open_connection(*_, **__):
        raise errors.pop(0)

    monkeypatch.setattr(discovery, "asyncio", SimpleNamespace(**{**vars(asyncio), "open_connection": open_connection}))
    monkeypatch.setattr(discovery, "ROUND_PAUSE", 0)
    for _ in range(3):
        await host.discovery.poll()
    assert (errors, pauses) == ([], [1, 2])
