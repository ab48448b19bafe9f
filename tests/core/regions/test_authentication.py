"""Which regions a server trusts. Streams are opened directly at the server, without gRPC, wherever that suffices."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from orch.common.protocols.region_messages import Frame, HTTPRequest, Open
from orch.common.protocols.to_region import FeedRequest, Gossip, JoinRequest
from orch.core.regions import membership
from orch.core.regions.joining import Offer, agree
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import Forbidden, OrchError
from orch.model.regions.federation import PROTOCOL, Region
from orch.server.regions.service import _Collector
from orch.server.server import Server
from tests.core.regions.support import ok
from tests.support.cluster import until
from tests.support.regions import FederatedRegions, local_regions
from tests.support.wait import TIMEOUT

OPTIONS = {"acl_enabled": "1", "audit.enabled": "1"}
PEER = Region(name="us", cluster_id="other", key_hash=membership.key_hash("key"))
TOKENS = pack(HTTPRequest(method="GET", target="/v1/acl/tokens", as_server=True))


class Recorder:
    """The caller's end of a stream."""

    def __init__(self) -> None:
        self.frames = asyncio.Queue[Frame]()

    async def send(self, frame: Frame) -> None:
        self.frames.put_nowait(frame)

    async def receive(self) -> Frame:
        return await asyncio.Future[Frame]()

    def close(self) -> None:
        """There is no connection."""


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[FederatedRegions]:
    async with local_regions(tmp_path) as made, asyncio.timeout(TIMEOUT):
        await made.start("eu", options=OPTIONS)
        yield made


async def call(server: Server, service: str, payload: bytes, stream: Any, region: str = "us", key: str = "key") -> None:
    first = Open(protocol=PROTOCOL, region=region, target="eu", service=service, key=key, payload=payload)
    await server.regions._serve(first, [], stream)


async def join(server: Server, token: str = "") -> None:
    await call(server, "commit", pack(JoinRequest(offer=Offer(own=PEER, has_acl=True), token=token)), Recorder())


async def status_as_server(server: Server) -> int:
    await call(server, "http", TOKENS, response := _Collector())
    return response.reply().status


async def bootstrap(world: FederatedRegions) -> Any:
    return await ok(world, "eu", "PUT", "/v1/acl/bootstrap")


async def test_every_service_needs_the_key_of_a_member(world: FederatedRegions) -> None:
    server = world["eu"].server
    await join(server, (await bootstrap(world))["SecretID"])
    assert await status_as_server(server) == 200
    payloads = {
        "http": TOKENS,
        "feed": pack(FeedRequest(source_id=server.state().cluster_id, has_acl=True)),
        "usage": pack(("namespaces", "default")),
        "settle": pack(JoinRequest(offer=Offer(own=PEER))),
    }
    for service, payload in payloads.items():
        for region, key in (("us", "wrong"), ("us", ""), ("ap", "key"), ("eu", server.regions.key)):
            with pytest.raises(OrchError, match="as a member"):
                await call(server, service, payload, Recorder(), region, key)
    forged = pack(Gossip(regions=(Region(name="ap", cluster_id="third"),)))
    with pytest.raises(Forbidden):
        await call(server, "gossip", forged, Recorder(), "ap")
    await call(server, "gossip", forged, stream := Recorder(), key="wrong")
    assert unpack(stream.frames.get_nowait().data, Gossip).regions == (membership.removed(PEER),)
    assert server.regions.names() == ("eu", "us")


async def test_a_join_needs_a_management_token_and_is_audited(world: FederatedRegions) -> None:
    server, root = world["eu"].server, await bootstrap(world)
    policy = {"Name": "p", "Rules": 'operator { policy = "write" }'}
    await ok(world, "eu", "PUT", "/v1/acl/policy/p", policy, root["SecretID"])
    client = await ok(world, "eu", "PUT", "/v1/acl/token", {"Type": "client", "Policies": ["p"]}, root["SecretID"])
    for token in ("", "unknown", client["SecretID"]):
        with pytest.raises(Forbidden, match="needs a management token"):
            await join(server, token)
    assert not server.regions.peers()
    await join(server, root["SecretID"])
    assert server.audit is not None
    lines = [one for one in map(json.loads, server.audit.path.read_text().splitlines()) if one["method"] == "RPC"]
    assert [(one["route"], one["object"], one["outcome"], one["accessor"]) for one in lines] == [
        *[("region.commit", {"region": "us"}, "denied", "")] * 3,
        ("region.commit", {"region": "us"}, "success", root["AccessorID"]),
    ]


async def test_a_region_that_joined_before_the_bootstrap_has_no_rights(world: FederatedRegions) -> None:
    server = world["eu"].server
    await join(server)
    assert await status_as_server(server) == 403
    root = await bootstrap(world)
    assert server.regions.names() == ("eu",)
    with pytest.raises(OrchError, match="as a member"):
        await status_as_server(server)
    with pytest.raises(Forbidden, match="bootstrapped"):  # a join that was in progress
        await server.regions.merge((PEER,), was_unverified=True)
    await join(server, root["SecretID"])
    assert await status_as_server(server) == 200


def test_a_region_without_tokens_does_not_bring_its_members_along() -> None:
    ours = Offer(own=Region(name="eu", cluster_id="own"), has_acl=True)
    theirs = Offer(own=PEER, members=(Region(name="ap", cluster_id="third"),), has_acl=True, is_unverified=True)
    for agreement in (agree(ours, theirs), agree(theirs, ours)):
        assert [one.name for one in agreement.regions if not one.has_left] == ["eu", "us"]
        assert 'region "ap" was removed' in agreement.warnings[0]


@pytest.mark.slow
async def test_regions_join_again_after_a_bootstrap_that_was_forwarded(tmp_path: Path) -> None:
    options = {**OPTIONS, "authoritative_region": "eu"}
    async with local_regions(tmp_path, "eu", "us", nodes=0, server_options=options) as world:
        root = (await ok(world, "us", "PUT", "/v1/acl/bootstrap?region=eu"))["SecretID"]
        assert not world["eu"].server.regions.peers() and not world["us"].server.state().acl_token_by_secret(root)
        joined = await ok(world, "eu", "PUT", f"/v1/agent/join?address={world.api('us')}", token=root)
        assert joined["num_joined"] == 1, joined
        await until(lambda: world["us"].server.state().acl_token_by_secret(root))
