"""Nodes that restore a generation from each other, with the real tracker and the real choice of sources."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from random import Random
from typing import Final, final

from orch.common.protocols.to_server import ENCRYPTED
from orch.common.rpc.transit import encrypted_call
from orch.core.run_data import chunks, protocol
from orch.core.run_data.protocol import Announce, Transfer
from orch.core.run_data.swarm import Ask, Failure, Swarm
from orch.core.run_data.tracker import read_ticket, topic_of
from orch.model.errors import DataLost, NotFound, SystemFailure
from orch.sim.checkers import Violation
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import SCOPE, Client
from orch.sim.run_data.segments import digests_of

BEHAVIOURS: Final = ("good", "good", "good", "wrong", "hung", "gone", "pending")
SILENT_SECONDS: Final = 5.0
POLL_SECONDS: Final = 0.5


@final
class _Node:
    def __init__(self, name: str, behaviour: str) -> None:
        self.name = name
        self.behaviour = behaviour
        self.swarm = Swarm(name)
        self.secrets: set[bytes] = set()
        self.contents: dict[bytes, bytes] = {}
        self.is_fetching = True
        self.in_store = b""
        self.awaited: tuple[_Node, bytes] | None = None
        self.liars: set[str] = set()


@final
class Peers:
    """One gang after the other restores the newest generation of some job."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._servers = client.servers
        self._rng = Random(f"peers/{client.servers.options.seed}")
        self._serials = count(1)
        self._nodes: dict[str, _Node] = {}
        self._topic = b""
        self.is_calm = False
        """Set to start no further restore, and to stall no further request."""

    def unfinished(self) -> Iterator[str]:
        yield from (f"{node.name} still fetches" for node in self._nodes.values() if node.is_fetching)

    async def run(self) -> None:
        while self._servers.options.peers and not self.is_calm:
            await asyncio.sleep(self._rng.uniform(1, 6))
            if job_ids := list(self._client.checkers.acknowledged):
                with suppress(SystemFailure):
                    await self._restore(self._rng.choice(job_ids))

    async def _restore(self, job_id: str) -> None:
        data = await self._client.ask(protocol.DESCRIBE, protocol.Describe(job=(NAMESPACE, job_id)))
        if not data.generations or self.is_calm:
            return
        self._topic = topic_of(data.generations[0])
        digests = list(dict.fromkeys(digest for record in data.generations[0] for digest in digests_of(record)))
        names = [f"node-{next(self._serials)}" for _ in range(self._servers.options.peers)]
        self._nodes = {name: _Node(name, self._rng.choice(BEHAVIOURS)) for name in names}
        await asyncio.gather(*(self._fetch(node, digests) for node in self._nodes.values()))

    async def _fetch(self, node: _Node, digests: list[bytes]) -> None:
        await asyncio.sleep(self._rng.choice((0, 0, 0.05, 1)))
        with suppress(DataLost, NotFound):  # the readers of `client.py` judge those
            for digest in digests:
                await self._announce(node)
                node.contents[digest] = await self._from_peers(node, digest) or await self._from_store(node, digest)
        node.is_fetching = False
        node.in_store = b""
        await self._announce(node)

    async def _announce(self, node: _Node) -> None:
        topics = (self._topic,)
        fetching, held = (topics, ()) if node.is_fetching else ((), topics)
        request = Announce(node_id=node.name, host="", port=0, fetching=fetching, held=held)
        call, decrypt = encrypted_call(protocol.ANNOUNCE, request)
        with suppress(SystemFailure):
            response = decrypt(await self._client.ask(ENCRYPTED, call))
            node.secrets.add(response.secret)
            node.swarm.view = next(iter(response.views), ())

    async def _from_peers(self, node: _Node, digest: bytes) -> bytes | None:
        now = self._servers.loop.time
        tried: set[str] = set()
        while (ask := node.swarm.next_ask(digest, tried, now())) is not None:
            name = ask.peer.node_id
            tried.add(name)
            if name in node.liars:
                raise Violation("bad peer", f"{node.name} asks {name} again, which has sent other content")
            stored = await self._request(node, ask, digest)
            if stored is None:
                node.swarm.shun(name, Failure.GONE, now())
                continue
            node.swarm.note_response()
            if content := chunks.decode(digest, stored):
                self._servers.probes["chunk from a peer"] += 1
                return content
            if stored:
                self._servers.probes["wrong chunk from a peer"] += 1
                node.swarm.shun(name, Failure.WRONG, now())
                node.liars.add(name)
        return None

    async def _request(self, node: _Node, ask: Ask, digest: bytes) -> bytes | None:
        """Empty if the peer lacks the chunk, and None if the connection fails."""
        await asyncio.sleep(self._servers.options.latency)
        peer = self._nodes.get(ask.peer.node_id)
        if peer is None or peer.behaviour == "gone" or not self._admits(peer, ask.peer.ticket):
            return None
        if peer.behaviour == "hung":
            await asyncio.sleep(SILENT_SECONDS)
            return None
        if peer.behaviour == "wrong":
            return b"other weights"
        # Each such request costs a whole timeout, so this fault must end before the deadline for healing can apply.
        is_stalling = peer.behaviour == "pending" and not self.is_calm
        deadline = self._servers.loop.time() + node.swarm.pending_timeout
        while digest not in peer.contents and self._servers.loop.time() < deadline:
            is_expected = peer.is_fetching if ask.awaits_turn else peer.in_store == digest
            if not is_expected and not is_stalling:
                break
            node.awaited = (peer, digest) if is_expected else None
            _check_no_cycle(node, digest)
            await asyncio.sleep(POLL_SECONDS)
        node.awaited = None
        return peer.contents.get(digest, b"")

    def _admits(self, peer: _Node, ticket: bytes) -> bool:
        opening = {
            node.name: claims[0]
            for node in self._nodes.values()
            for secret in node.secrets
            if (claims := read_ticket(secret, ticket))
        }
        if opening not in ({}, {peer.name: self._topic}):
            raise Violation("wrong ticket", f"a ticket for {peer.name} opens {sorted(opening)}")
        return bool(opening)

    async def _from_store(self, node: _Node, digest: bytes) -> bytes:
        node.in_store = digest
        began = self._servers.loop.time()
        while True:
            try:
                stored = await self._client.ask(protocol.GET, Transfer(scope=SCOPE, digest=digest))
            except DataLost:
                raise
            except SystemFailure:
                await asyncio.sleep(POLL_SECONDS)
            else:
                node.swarm.note_transfer(min(self._servers.loop.time() - began, 1.0), is_from_store=True)
                node.in_store = b""
                return chunks.decode(digest, stored) or b""


def _check_no_cycle(node: _Node, digest: bytes) -> None:
    waiting = [node]
    while (awaited := waiting[-1].awaited) is not None and awaited[1] == digest and digest not in awaited[0].contents:
        if awaited[0] in waiting:
            raise Violation("waiting in a cycle", " waits for ".join(one.name for one in (*waiting, awaited[0])))
        waiting.append(awaited[0])
