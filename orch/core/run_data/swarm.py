"""From where a node takes each chunk of a topic, and how long the node waits. Times are in seconds.

All nodes fetch in the same order. For each chunk, a hash ranks the nodes of a cohort into a binary tree. The root takes
the chunk from outside the cohort, and every other node takes it from its parent, so the roots and the load change from
chunk to chunk. A node waits only for a better-ranked node, for an earlier cohort or for the store, so never in a cycle.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import Enum, auto
from hashlib import blake2b
from math import inf
from statistics import median
from typing import Final, NamedTuple, final

from orch.core.run_data.protocol import WINDOW, Peer

SLACK: Final = 12
"""A peer that is so many chunks behind is still awaited. Less than `WINDOW`, so that the others can leave it behind."""
STORE_REQUESTS: Final = 4
"""Of one node. A cohort has about twice as many, so that the first chunks are passed on early."""
TRIES: Final = 3
"""The holders, the nodes of the earlier cohort, and the worse-ranked nodes that are asked for one chunk."""
MIN_SECONDS: Final = 2.0
MAX_SECONDS: Final = 30.0
SLOWER: Final = 8
"""A transfer that takes this many times as long as usual is given up."""
SAMPLES: Final = 16
MAX_GONE: Final = 6
"""After so many unreachable peers in a row, a firewall is likely, and the node fetches alone for a while."""


class Ask(NamedTuple):
    """Without `awaits_turn`, the peer says "pending" only while the peer reads the chunk from the store."""

    peer: Peer
    awaits_turn: bool = True


class Failure(Enum):
    SLOW = auto()
    GONE = auto()
    WRONG = auto()


SHUNNED_SECONDS: Final = {Failure.SLOW: 30.0, Failure.GONE: 120.0, Failure.WRONG: 3600.0}


@final
class Progress:
    """One fetch of a topic on this node (stateful). A chunk that occurs twice counts at its first position."""

    def __init__(self, digests: Sequence[bytes]) -> None:
        self._positions: dict[bytes, int] = {}
        for position, digest in enumerate(digests):
            self._positions.setdefault(digest, position)
        self._newest = -1

    def start(self, digest: bytes) -> int:
        """The chunk's position."""
        position = self._positions.get(digest, self._newest)
        self._newest = max(self._newest, position)
        return position

    def is_soon(self, digest: bytes) -> bool:
        """Whether the chunk's turn is about to come."""
        return self._newest < self._positions.get(digest, -1) <= max(self._newest, WINDOW) + SLACK

    def is_written(self, position: int, window: int) -> bool:
        """Whether the window has moved past the chunk, which is then in its file."""
        return position < self._newest - window


@final
class Swarm:
    """One node's knowledge of the other nodes of a topic (stateful)."""

    def __init__(self, node_id: str) -> None:
        self.view: tuple[Peer, ...] = ()
        self.transfer_timeout = MAX_SECONDS
        """How long a peer may take to send one chunk."""
        self._node_id = node_id
        self._shunned: dict[str, float] = {}
        self._gone_in_a_row = 0
        self._alone_until = -inf
        self._transfers: deque[float] = deque(maxlen=SAMPLES)
        self._loads: deque[float] = deque(maxlen=SAMPLES)

    def next_ask(self, digest: bytes, tried: Collection[str], now: float) -> Ask | None:
        """None if the chunk must come from the store."""
        return next((ask for ask in self._asks(digest, now) if ask.peer.node_id not in tried), None)

    def _asks(self, digest: bytes, now: float) -> Iterator[Ask]:
        own = next((peer for peer in self.view if peer.node_id == self._node_id), None)
        if own is None:
            return
        usable = _ranked(self._usable(now), digest)
        cohort = [peer for peer in usable if peer.cohort == own.cohort]
        rank = position = cohort.index(own)
        while position:
            position = (position - 1) // 2
            yield Ask(cohort[position])
        yield from map(Ask, cohort[:rank])
        yield from map(Ask, [peer for peer in usable if peer.cohort not in (None, own.cohort)][:TRIES])
        yield from map(Ask, [peer for peer in usable if peer.cohort is None][:TRIES])
        # These nodes may have been the root before this node arrived.
        earlier = [peer for peer in cohort[rank + 1 :] if peer.arrival < own.arrival]
        for peer in (*earlier[: TRIES - 1], *sorted(earlier, key=lambda peer: peer.arrival)[:1]):
            yield Ask(peer, awaits_turn=False)

    def _usable(self, now: float) -> list[Peer]:
        if now < self._alone_until:
            return [peer for peer in self.view if peer.node_id == self._node_id]
        return [peer for peer in self.view if self._shunned.get(peer.node_id, now) <= now]

    def fetchers(self, now: float) -> int:
        """How many nodes of the view fetch, with this node."""
        return max(sum(peer.cohort is not None for peer in self._usable(now)), 1)

    def store_requests(self, now: float) -> int:
        """How many chunks this node may read from the store at once."""
        return min(-(-2 * STORE_REQUESTS // self.fetchers(now)), STORE_REQUESTS)

    def note_transfer(self, seconds: float, *, is_from_store: bool) -> None:
        """A chunk has arrived. The time does not include waiting for a turn."""
        self._transfers.append(seconds)
        if len(self._transfers) >= TRIES:
            self.transfer_timeout = min(max(SLOWER * median(self._transfers), MIN_SECONDS), MAX_SECONDS)
        if is_from_store:
            self._loads.append(seconds)

    def note_response(self) -> None:
        """A peer has responded."""
        self._gone_in_a_row = 0

    def shun(self, node_id: str, failure: Failure, now: float) -> bool:
        """Returns whether the peer was in use until now."""
        until = self._shunned.get(node_id, now)
        self._shunned[node_id] = max(until, now + SHUNNED_SECONDS[failure])
        if failure is Failure.GONE and until <= now:
            self._gone_in_a_row += 1
            if self._gone_in_a_row >= MAX_GONE:
                self._alone_until = now + SHUNNED_SECONDS[failure]
        return until <= now

    @property
    def pending_timeout(self) -> float:
        """How long a peer may say "pending". The peer may itself be waiting for the store, or for a slow peer."""
        return max(2 * self.transfer_timeout, SLOWER * max(self._loads, default=MAX_SECONDS / SLOWER))


def _ranked(peers: Iterable[Peer], digest: bytes) -> list[Peer]:
    return sorted(peers, key=lambda peer: blake2b(digest + peer.node_id.encode(), digest_size=8).digest())
