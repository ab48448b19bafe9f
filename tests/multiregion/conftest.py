"""Two in-process regions with ACLs and real tasks, on a thread, and the CLI as a user runs it against them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from orch.cli.main import main
from orch.client.sync_client import Client
from orch.model.errors import NotFound, OrchError
from tests.support.regions import World, local_regions
from tests.support.wait import TIMEOUT, wait_until

OPTIONS = {"acl_enabled": "1", "authoritative_region": "eu"}


class Ran(NamedTuple):
    code: int
    out: str
    err: str


class Federation:
    """The regions `eu` and `us`, with one node each. `eu` and `us` are clients with a management token."""

    def __init__(self, world: World, loop: asyncio.AbstractEventLoop, token: str) -> None:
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


@pytest.fixture(scope="package")
def federation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    made: list[Federation] = []
    ready, loop, stop = threading.Event(), asyncio.new_event_loop(), asyncio.Event()

    async def serve(directory: Path) -> None:
        try:
            async with local_regions(directory) as world:
                await world.start("eu", nodes=1, options=OPTIONS)
                token = (await world.http("eu", "PUT", "/v1/acl/bootstrap")).json()["SecretID"]
                await world.start("us", nodes=1, options={**OPTIONS, "acl.replication_token": token})
                await world.join("us", "eu", token)
                made.append(Federation(world, loop, token))
                ready.set()
                await stop.wait()
        finally:
            ready.set()

    thread = threading.Thread(target=loop.run_until_complete, args=(serve(tmp_path_factory.mktemp("regions")),))
    thread.start()
    try:
        assert ready.wait(TIMEOUT) and made, "the regions did not start"
        wait_until(lambda: made[0].world["us"].server.replica.store.lasting().acl_token_by_secret(made[0].token))
        yield made[0]
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join(TIMEOUT)
        loop.close()


@pytest.fixture
def run(
    federation: Federation, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Callable[..., Ran]]:
    """Run a command against `eu`."""
    monkeypatch.setenv("ORCH_ADDR", federation.eu.address)
    monkeypatch.setenv("ORCH_TOKEN", federation.token)
    monkeypatch.setenv("NOMAD_CLI_SHOW_HINTS", "false")

    def run(*words: object) -> Ran:
        capfd.readouterr()
        return Ran(main([str(word) for word in words]), *capfd.readouterr())

    yield run
    federation.heal()
