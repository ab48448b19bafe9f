"""The servers as schedulers and nodes call them: any server will do, and any server may be down."""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from typing import Final

from orch.common.rpc.transport import NoActor, Peers, send
from orch.model.errors import NoLeader, SystemFailure, Timeout
from orch.model.method import Method, Q, R
from orch.model.util.backoff import delay_after

PAUSE: Final = 0.1
"""Seconds before trying the next server after a failure. The backoff grows to ten times this value."""
LISTING_BACKOFF: Final = 8
"""The time between two listings of the servers grows to this multiple of `Servers.fleet_pause`."""
AVOID_SECONDS: Final = 120.0
"""How long a node does not move to a server that has failed. The leader may reach a server that the node cannot."""
RETRIES_PER_SECOND: Final = 400
LONGEST_SPREAD: Final = 25.0
"""When all nodes fail together, they spread their retries so that about `RETRIES_PER_SECOND` arrive."""


class Servers:
    """Calls any reachable server, which forwards to the leader if necessary."""

    def __init__(self, names: tuple[str, ...], peers: Peers, *, rng: random.Random | None = None) -> None:
        assert names, "a cluster has at least one server"
        self._names = list(names)
        self._failed: set[str] = set()
        self._has_met = False
        self.peers = peers
        self._rng = rng or random.Random()
        self._rng.shuffle(self._names)
        self.fleet_pause = 0.0
        """Seconds between the attempts that all nodes may make at once; 0 in a small fleet. For example, all servers
        must fail for this long before Ray's head is asked for their names."""
        self.fleet_size = 0
        self.slack = 0.0
        """Seconds that are added to every timeout. Nodes that leave a busy server make more calls than if they wait."""
        self._resume_at = 0.0
        self._listings = 0
        self._list_at: float | None = None
        self._ranks: dict[str, float] = {}
        self._avoided_until: dict[str, float] = {}

    @property
    def names(self) -> tuple[str, ...]:
        """The actor names of the known servers, in the order in which calls try them."""
        return tuple(self._names)

    def prefer(self, name: str) -> None:
        """Try this server first."""
        self._names.sort(key=lambda other: other != name)

    def learn(self, peer_set: tuple[int, ...]) -> None:
        """Use the servers that the leader has named, and resolve them while Ray's head is still there."""
        names = [f"server-{server}" for server in peer_set]
        added = [name for name in names if name not in self._names]
        self._rng.shuffle(added)
        if names:
            self._names = [name for name in self._names if name in names] + added
        self.peers.meet(self._names)

    def spread(self, relays: tuple[int, ...]) -> bool:
        """Prefer these servers, in a random order that this caller keeps. Returns whether the first server changed."""
        now, first = asyncio.get_running_loop().time(), self._names[0]
        names = [f"server-{server}" for server in relays]
        usable = [name for name in names if name == first or self._avoided_until.get(name, now) <= now]
        for name in usable:
            self._ranks.setdefault(name, self._rng.random())
        self._names.sort(key=lambda name: self._ranks[name] if name in usable else 1.0)
        return self._names[0] != first

    async def call(self, method: Method[Q, R], request: Q, *, timeout: float = 10.0) -> R:
        """One attempt at one server.

        After a failure, later calls use the next server. Once all servers have failed in a row, the list of servers is
        refreshed, because they may all have been replaced.

        Raises: the server's error. NoLeader and Timeout may be retried if the call is idempotent.
        """
        name = self._names[0]
        try:
            response = await send(self.peers, name, method, request, timeout=timeout + self.slack)
        except (SystemFailure, NoActor) as error:  # also a server that runs but cannot open its disk
            if not isinstance(error, NoLeader):
                self._avoided_until[name] = asyncio.get_running_loop().time() + AVOID_SECONDS
            if isinstance(error, NoLeader | Timeout | NoActor):
                self._resume_at = asyncio.get_running_loop().time() + self.retry_delay()
            self._names.sort(key=lambda other: other == name)  # by name: concurrent calls fail on the same server
            self._failed.add(name)
            self._has_met = False
            if self._failed.issuperset(self._names):
                self._failed.clear()
                await self._list_when_due()
            raise
        self._failed.clear()
        self._listings = 0
        self._list_at = None
        if not self._has_met:
            self.peers.meet(self._names)  # resolve all servers now, since the next call may need any of them
            self._has_met = True
        return response

    async def _list_when_due(self) -> None:
        now = asyncio.get_running_loop().time()
        if self._list_at is None:
            delay = delay_after(self._listings, self.fleet_pause, LISTING_BACKOFF * self.fleet_pause)
            self._list_at = now + self._jittered(delay)
        if now >= self._list_at:
            self._listings += 1
            self._list_at = None
            with suppress(Timeout):
                self._names = list(await self.peers.servers()) or self._names

    def retry_delay(self, longest: float = LONGEST_SPREAD) -> float:
        """This caller's random place among the retries of the whole fleet, in seconds; 0 in a small fleet."""
        if self.fleet_size < RETRIES_PER_SECOND:
            return 0.0
        return self._rng.uniform(0.0, min(self.fleet_size / RETRIES_PER_SECOND, longest, LONGEST_SPREAD))

    async def pause(self, seconds: float) -> None:
        """Wait about this long before a retry. Callers that failed together do not retry together."""
        await asyncio.sleep(self._jittered(seconds))

    def _jittered(self, seconds: float) -> float:
        return seconds * self._rng.uniform(0.5, 1.5)

    async def call_until(self, method: Method[Q, R], request: Q, *, within: float, timeout: float = 10.0) -> R:
        """Retry an idempotent call until it succeeds, for at most `within` seconds.

        In a large fleet, each attempt first waits for the `retry_delay` that follows any failed call.

        Raises: NoLeader or Timeout from the last attempt; NoActor once all servers failed; any other error at once.
        """
        loop = asyncio.get_running_loop()
        deadline, pause = loop.time() + within, PAUSE
        while True:
            allowed = min(timeout, max(deadline - loop.time(), 0.1))
            if self._resume_at > loop.time():
                await asyncio.sleep(self._resume_at - loop.time())
            try:
                return await self.call(method, request, timeout=allowed)
            except NoLeader, Timeout:
                if loop.time() + pause > deadline:
                    raise
            except NoActor:
                if not self._failed or loop.time() + pause > deadline:  # `_failed` is cleared once all have failed
                    raise
            await self.pause(pause)
            pause = min(pause * 1.5, PAUSE * 10)
