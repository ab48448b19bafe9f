"""Detects the exit of the leader's process within milliseconds, without waiting for the election timeout.

Every server listens on a port that carries no data. Followers keep a connection to the leader's port open: when the
process exits, the kernel closes that connection and refuses the next. A failed host or network closes nothing, so the
election timeout applies as usual (`core.raft.member`). This module only ever starts an election, which Raft keeps safe.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from orch.common.tasks import end_tasks
from orch.core.raft.messages import NOBODY

if TYPE_CHECKING:
    from orch.server.consensus.replica import Replica
    from orch.server.server import Server

log: Final = logging.getLogger("orch.failover")

MOST: Final = 64
"""Maximum number of open connections; further connections are closed at once."""
RETRY_SECONDS: Final = 1.0
RESET_SECONDS: Final = 0.01
NOTICE_SECONDS: Final = 0.03
"""Time for the other followers to notice: a follower that still has a leader grants no vote."""
STAGGER_SECONDS: Final = 0.2
"""Time between the campaigns of two servers, which avoids split votes."""
ROUNDS: Final = 5


async def be_watched(server: Server, host: str) -> None:
    """Listen on a free port until cancelled, so that the other servers can watch this server."""
    try:
        listening = socket.create_server((host, 0))
    except OSError as error:
        log.warning("cannot open a port on %s, so failover from this server will be slower: %s", host, error)
        return
    server.watched_at = f"{host}:{listening.getsockname()[1]}"
    await _hold_connections(listening)


async def _hold_connections(listening: socket.socket) -> None:
    """Keep incoming connections open until cancelled."""
    held: set[asyncio.StreamWriter] = set()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError):
            if len(held) < MOST:
                held.add(writer)
                await reader.read(1)
        held.discard(writer)

    try:
        async with await asyncio.start_server(hold, sock=listening) as server:
            await server.serve_forever()
    finally:
        for writer in held:
            writer.close()


async def follow_leaders(server: Server) -> None:
    """Start an election when this server starts, and as soon as the leader's process exits."""
    replica = server.replica
    await _succeed(NOBODY, replica)  # all servers may have just started; a live leader's followers grant no vote
    while True:
        leader = replica.leader
        loss = asyncio.create_task(replica.loss_of(leader))
        death = asyncio.create_task(_death_of(leader, server))
        await asyncio.wait((loss, death), return_when=asyncio.FIRST_COMPLETED)
        has_died = death.done() and death.exception() is None
        await end_tasks((loss, death))
        if has_died:
            log.info("the process of the leader, server %d, has exited", leader)
            await _succeed(leader, replica)


async def _death_of(leader: int, server: Server) -> None:
    """Return once the leader's process has certainly exited."""
    while True:
        if leader not in (0, server.id):
            host, _, port = (await server.facts_of(leader)).watched_at.rpartition(":")
            if port and await has_ended(host, int(port)):
                return
        await asyncio.sleep(RETRY_SECONDS)


async def has_ended(host: str, port: int) -> bool:
    """Stay connected as long as possible. True if the connection closed because the listener is gone."""
    was_connected = False
    while True:
        try:
            reader, writer = await asyncio.open_connection(host, port)
        except ConnectionRefusedError:
            return was_connected  # otherwise a firewall may have refused it
        except OSError as error:
            if was_connected and isinstance(error, ConnectionResetError):  # the listener closed just after it accepted
                await asyncio.sleep(RESET_SECONDS)
                continue
            return False
        with closing(writer), suppress(OSError):
            was_connected = True
            await reader.read(1)


async def _succeed(leader: int, replica: Replica) -> None:
    """Drop the leader, and campaign in turn with the other voters until a leader is elected.

    A follower that has not noticed grants no vote before its election timeout, so the first campaigns may fail.
    """
    core = replica.core
    voters = sorted(set(core.status().conf.voters) - {leader})
    if replica.leader != leader or core.config.id not in voters:
        return
    term = core.status().term
    position = voters.index(core.config.id)
    pause = NOTICE_SECONDS + STAGGER_SECONDS * position
    for _ in range(ROUNDS):
        if await _has_successor(leader, term, replica, within=pause):
            return
        if not core.member.awaits_votes:
            core.campaign()
            replica.wake()
        pause = STAGGER_SECONDS * (len(voters) + position)  # unequal, so that servers that split the vote drift apart


async def _has_successor(leader: int, term: int, replica: Replica, *, within: float) -> bool:
    """Wait for a new leader. Drop the dead leader again whenever a message that was still in transit restores it."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + within
    while True:
        if replica.leader == leader and replica.core.status().term == term:
            replica.core.forget_leader()
            replica.wake()
        if replica.leader or clock() >= deadline:
            return bool(replica.leader)
        await asyncio.sleep(min(NOTICE_SECONDS, deadline - clock()))
