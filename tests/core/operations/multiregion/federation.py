"""The clients and the CLI of two in-process regions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple

from orch.model.errors import NotFound, OrchError
from orch.sdk.client.sync_client import Client
from tests.support.regions import FederatedRegions
from tests.support.wait import TIMEOUT, wait_until


class Ran(NamedTuple):
    code: int
    out: str
    err: str


class Federation:
    """The regions `eu` and `us`, with one node each. `eu` and `us` are clients with a management token."""

    def __init__(self, world: FederatedRegions, loop: asyncio.AbstractEventLoop, token: str) -> None:
        self.world, self.loop, self.token = world, loop, token
        self.eu, self.us = (Client(world[name].address, token) for name in ("eu", "us"))

    def do(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(TIMEOUT)

    def cut(self) -> None:
        self.do(_call(lambda: self.world.cut("eu", "us")))

    def heal(self) -> None:
        """Returns when each region reaches the other."""
        self.do(_call(self.world.heal))
        for source, target in (("eu", "us"), ("us", "eu")):
            wait_until(partial(_reaches, getattr(self, source), target), "the regions to reach each other")

    def restart(self, name: str) -> None:
        """Restart a region's server. The client is replaced, since its connections lead to the old server."""
        self.do(self.world.restart(name))
        setattr(self, name, Client(self.world[name].address, self.token))


def _reaches(client: Client, region: str) -> bool:
    try:
        return bool(client.get("/v1/status/leader", region=region).data)
    except OrchError:
        return False


async def _call(function: Callable[[], None]) -> None:
    function()


def found(client: Client, path: str, **params: Any) -> Any:
    """The object, or None."""
    try:
        return client.get(path, **params).data
    except NotFound:
        return None
