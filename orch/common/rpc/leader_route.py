"""Sends a scheduler's calls straight to the leader, which saves a follower the forwarding of every plan.

A leader whose host is lost fails no call, so a follower is the witness: a long poll asks the follower for the next
change of leader, and the change aborts the open calls. During an election, or when the leader is not reachable from
here, calls go through any server, as a node's calls do.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from itertools import count
from typing import Final, final

from orch.common.protocols import to_server
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import send
from orch.model.errors import NotFound, OrchError, SystemFailure, Timeout
from orch.model.method import Method, Q, R

WATCH_SECONDS: Final = 5.0
WATCH_TIMEOUT: Final = WATCH_SECONDS + 2.0
RETRY_SECONDS: Final = 0.5
DETOUR_SECONDS: Final = 60.0
"""How long calls go through other servers after a direct call to the same leader failed."""


@final
class LeaderRoute:
    """Calls the leader directly once `watch` has found the leader."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._detour_until = 0.0
        self._open: set[asyncio.Timeout] = set()
        self.leader = 0
        """The leader's ID according to the last witness; 0 if none is known."""

    async def call(self, method: Method[Q, R], request: Q, *, timeout: float = 10.0) -> R:
        """One attempt. Raises: the server's error; Timeout, with an unknown outcome, when the leader changes."""
        leader, clock = self.leader, asyncio.get_running_loop().time
        if not leader or clock() < self._detour_until:
            return await self._servers.call(method, request, timeout=timeout)
        try:
            async with asyncio.timeout(None) as scope:
                self._open.add(scope)
                try:
                    return await send(self._servers.peers, f"server-{leader}", method, request, timeout=timeout)
                finally:
                    self._open.discard(scope)
        except TimeoutError:
            raise Timeout(f"server {leader} lost leadership before it responded; the outcome is unknown") from None
        except SystemFailure, NotFound:
            if leader == self.leader:
                self._detour_until = clock() + DETOUR_SECONDS
            raise

    async def watch(self) -> None:
        """Follow the changes of leader until cancelled, trying the followers in turn as the witness."""
        for attempt in count():
            if followers := sorted(set(self._servers.names) - {f"server-{self.leader}"}):
                with suppress(OrchError):
                    await self._watch_through(followers[attempt % len(followers)])
            await asyncio.sleep(RETRY_SECONDS if followers else WATCH_SECONDS)

    async def _watch_through(self, witness: str) -> None:
        """Return when the witness is the leader, or has known no leader for a whole wait and so may be cut off."""
        while witness != f"server-{self.leader}":
            known = self.leader
            leader = await send(self._servers.peers, witness, to_server.WATCH_LEADER, known, timeout=WATCH_TIMEOUT)
            self._set_leader(leader)
            if self.leader:
                self._servers.prefer(witness)
            elif not known:
                return

    def _set_leader(self, leader: int) -> None:
        if leader != self.leader:
            self.leader, self._detour_until = leader, 0.0
            self._servers.peers.meet(self._servers.names)  # while Ray's head can still resolve them
            while self._open:
                self._open.pop().reschedule(asyncio.get_running_loop().time())
