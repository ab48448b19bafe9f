"""Followers detect the exit of the leader's process immediately, and mistake nothing else for an exit."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from orch.actors.wiring import fast_failover
from orch.core.raft.messages import Message, MessageKind
from tests.support.cluster import local_cluster, until
from tests.support.ports import free_port

LISTENER = """
import socket, sys, time
listening = socket.create_server(("127.0.0.1", 0))
print(listening.getsockname()[1], flush=True)
held = listening.accept()
print("held", flush=True)
if "drops" in sys.argv:
    held[0].close()
    held = listening.accept()
    print("held again", flush=True)
time.sleep(600)
"""


@pytest.mark.parametrize("drops", [False, True], ids=["killed", "killed after the connection alone broke"])
async def test_a_killed_process_is_detected_as_exited(drops: bool) -> None:
    command = [sys.executable, "-c", LISTENER, *(["drops"] if drops else [])]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline())
        ended = asyncio.create_task(fast_failover.has_ended("127.0.0.1", port))
        for _ in range(1 + drops):
            assert (await asyncio.to_thread(process.stdout.readline)).startswith("held")
        assert not ended.done()
        process.kill()
        assert await ended


async def test_a_process_that_was_never_reached_does_not_count_as_exited() -> None:
    assert not await fast_failover.has_ended("127.0.0.1", free_port())


def holders(address: str) -> int:
    """How many connections the listener holds. Only these close with a server whose process keeps running."""
    waiting = (task.get_coro() for task in asyncio.all_tasks())
    writers = (one.cr_frame.f_locals["writer"] for one in waiting if one.__name__ == "hold" and one.cr_await)
    return sum("{}:{}".format(*writer.get_extra_info("sockname")) == address for writer in writers)


async def test_failover_does_not_wait_for_the_election_timeout(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        for server in cluster.servers.values():
            server.spawn("autopilot", partial(fast_failover.be_watched, server, "127.0.0.1"))
        await until(lambda: all(server.watched_at for server in cluster.servers.values()))
        for server in cluster.servers.values():
            server.spawn("autopilot", partial(fast_failover.follow_leaders, server))
        old = cluster.server
        await until(lambda: holders(old.watched_at) == 2)
        for server in cluster.servers.values():
            server.replica.tick_seconds = 1_000.0  # election timeouts no longer fire
        await cluster.end_server(old.id)
        await until(lambda: cluster.server.replica.is_leader)


async def test_a_late_message_of_the_dead_leader_does_not_stop_the_election(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        old = cluster.server
        for server in cluster.servers.values():
            server.replica.tick_seconds = 1_000.0  # no election timeout
        await until(lambda: all(server.replica.leader == old.id for server in cluster.servers.values()))
        term = old.replica.core.status().term
        await cluster.end_server(old.id)
        for server in cluster.servers.values():
            server.spawn("autopilot", partial(fast_failover._succeed, old.id, server.replica))
        await asyncio.sleep(0)  # both followers drop the leader
        for server in cluster.servers.values():
            server.replica.step((Message(kind=MessageKind.HEARTBEAT, sender=old.id, to=server.id, term=term),))
            assert server.replica.leader == old.id
        await until(lambda: cluster.server.replica.is_leader)


async def test_a_split_vote_is_repeated_before_the_election_timeout(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        old = cluster.server
        for server in cluster.servers.values():
            server.replica.tick_seconds = 1_000.0  # no election timeout
        await until(lambda: all(server.replica.leader == old.id for server in cluster.servers.values()))
        await cluster.end_server(old.id)
        for server in cluster.servers.values():
            server.spawn("autopilot", partial(fast_failover._succeed, old.id, server.replica))
        await asyncio.sleep(0)  # both followers drop the leader
        for server in cluster.servers.values():
            server.replica.core.member.campaign(forced=True)  # each server votes for itself
            server.replica.wake()
        await until(lambda: cluster.server.replica.is_leader)


async def test_a_reset_while_the_process_exits_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel may close the held connection first, accept the next connection, and then close the listener."""
    errors = [ConnectionRefusedError(), ConnectionResetError()]
    connect = asyncio.open_connection

    async def connect_once(host, port):
        monkeypatch.setattr(asyncio, "open_connection", fail)
        return await connect(host, port)

    async def fail(host, port):
        raise errors.pop()

    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as listener:
        monkeypatch.setattr(asyncio, "open_connection", connect_once)
        assert await fast_failover.has_ended("127.0.0.1", listener.sockets[0].getsockname()[1])
