"""Measures whether heartbeats may be waiting in the servers' queues, so that a busy leader expires no live node.

A heartbeat waits among the calls to a server, and if that server is a follower, again among the calls to the leader.
While a node is late, the leader sends probes the same ways: a call to itself, and a call to each follower that the
follower forwards to the leader.

A server may stay behind for any length of time, and dead nodes must still expire. So the nodes' time advances by a
`PERIOD` for each *round*, in which a probe has passed every slow server, and with it all heartbeats sent before.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import defaultdict, deque
from collections.abc import Iterable
from typing import Final, final

from orch.common.protocols import to_server
from orch.common.rpc.transport import Peers, send
from orch.model.errors import OrchError

log: Final = logging.getLogger("orch.leader")

PERIOD: Final = 1.0
BEHIND_SECONDS: Final = 2.0
"""The servers are behind while a probe of this age has not returned, and no later probe has."""
LOST_SECONDS: Final = 60.0
"""A server that has returned no probe for this long serves no heartbeats, and its nodes have moved to other servers."""


@final
class QueueLag:
    """The probes of one leadership term (stateful)."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._open: defaultdict[int, deque[float]] = defaultdict(deque)
        """When the probes were sent that no returned probe has overtaken, by server."""
        self._sent_at = -math.inf
        self._probed_at: defaultdict[int, float] = defaultdict(float)
        self._round: float | None = None
        """When the present round begins or began; None unless a server is slow."""
        self._tasks: set[asyncio.Task[None]] = set()

    def is_behind(self, servers: Iterable[int]) -> bool:
        """Whether the way through one of these live servers is slow, except between two rounds.

        Call every second while that matters.
        """
        now = asyncio.get_running_loop().time()
        is_due = now >= self._sent_at + PERIOD
        slow = []
        for server in servers:
            probes = self._open[server]
            if now > self._probed_at[server] + BEHIND_SECONDS + PERIOD:  # a server that failed earlier may be back
                while probes and now - probes[0] > LOST_SECONDS:
                    probes.popleft()
            waited = now - probes[0] if probes else 0.0
            if BEHIND_SECONDS < waited <= LOST_SECONDS:
                slow.append(probes[0])
            if is_due:
                self._sent_at = self._probed_at[server] = now
                if waited <= LOST_SECONDS:
                    probes.append(now)
                self._tasks.add(task := asyncio.create_task(self._probe(server, now)))
                task.add_done_callback(self._tasks.discard)
        if not slow:
            self._round = None
            return False
        if self._round is None:
            log.warning("the servers are behind on their messages, so nodes are marked down later than usual")
            self._round = now
        elif min(slow) > self._round + PERIOD:
            self._round = now + PERIOD
        return now >= self._round

    def close(self) -> None:
        """Stop after the loss of leadership."""
        for task in self._tasks:
            task.cancel()

    async def _probe(self, server: int, sent: float) -> None:
        try:
            await send(self._peers, f"server-{server}", to_server.ECHO, None, timeout=LOST_SECONDS)
        except OrchError:
            return
        self._overtake(server, sent)

    def _overtake(self, server: int, sent: float) -> None:
        """Close the probe that has returned, and all earlier probes of the same server."""
        probes = self._open[server]
        while probes and probes[0] <= sent:
            probes.popleft()
