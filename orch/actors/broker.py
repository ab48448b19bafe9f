"""The eval broker's actor: decides which evaluation goes to which scheduler.

Each server has a broker (`broker-<id>`) on its host, and only the leader's broker is active. The broker has no durable
state and no clock. The leader fills it from the state, and fences it with its Raft term (`broker/session.py`). The
leader's side is `leadership/broker_link.py`.

This module must not import the job model, so that the broker's process stays small.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Final, final

from msgspec import msgpack

from orch.actors.clock import Ids
from orch.broker.protocol import SYNC, Sync
from orch.broker.session import FencedBroker
from orch.model.errors import NotFound

IDLE_SECONDS: Final = 30.0
"""A session without a call for this long belongs to a former leader, and is freed."""

_REQUESTS: Final = msgpack.Decoder(Sync)


def broker_name(server_id: int) -> str:
    """The actor name of a server's broker."""
    return f"broker-{server_id}"


@final
class Broker:
    """Serves the leader's `broker.sync` calls, and reports its statistics to `ping`."""

    def __init__(self, ids: Callable[[], str] | None = None) -> None:
        self._core = FencedBroker(ids or Ids())
        self._expiry: asyncio.TimerHandle | None = None

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve an RPC. Raises: NotHeld for a session that is not the open one."""
        core = self._core
        if method == SYNC:
            response = core.sync(_REQUESTS.decode(payload))
            if self._expiry is not None:
                self._expiry.cancel()
            self._expiry = asyncio.get_running_loop().call_later(IDLE_SECONDS, core.close)
            return msgpack.encode(response)
        if method == "ping":
            facts = {"term": core.session[0], "is_active": core.is_active, "deliveries": core.granted}
            return msgpack.encode({"pid": os.getpid(), **facts})
        raise NotFound(f"unknown broker RPC method {method!r}")
