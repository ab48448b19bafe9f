"""Joining, leaving and server changes, with and without TLS."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from msgspec.structs import replace

from orch.common.protocols.region_messages import HELLO_PATH, Open
from orch.model.errors import Forbidden, OrchError, UserError
from orch.model.regions.federation import PROTOCOL, RegionUnreachable
from orch.server.regions import joining
from tests.core.regions.support import eventually, ok, orch
from tests.support import certificates
from tests.support.cluster import until
from tests.support.regions import FederatedRegions, local_regions

pytestmark = pytest.mark.slow


def addresses(world: FederatedRegions, name: str, region: str) -> list[str]:
    record = world[name].server.regions.peers().get(region)
    return [] if record is None else [one.address for one in record.servers]


async def rejected(world: FederatedRegions, name: str, address: str, message: str) -> None:
    """A join fails with this message, and no cluster's membership changes."""

    def stored() -> list[object]:
        tables = ("regions", "federation")
        return [dict(one.server.state().rows(table)) for one in world.clusters.values() for table in tables]

    before = stored()
    with pytest.raises(OrchError, match=message):
        await joining.join(world[name].server.regions, address, "")
    assert stored() == before


async def test_membership_spreads_and_follows_server_changes(tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu", servers=3), world.start("us"))
        await world.start("ap", options={"retry_join": world.api("us")})
        await world.join("us", "eu")
        await until(lambda: len(addresses(world, "ap", "eu")) == 3 and addresses(world, "eu", "ap"))
        lost = world["eu"].server.id
        await world["eu"].end_server(lost)

        async def shows_failover() -> bool:
            members = (await ok(world, "ap", "GET", "/v1/agent/members"))["Members"]
            failed = [one["Name"] for one in members if one["Status"] == "failed"]
            leaders = [one["Name"] for one in members if one["Tags"].get("leader") == "true"]
            return failed == [f"s{lost}.eu"] and len(leaders) == 2

        await eventually(shows_failover)
        await ok(world, "ap", "PUT", "/v1/var/v?region=eu", {"Items": {"k": "v"}})
        await ok(world, "ap", "PUT", f"/v1/agent/force-leave?node=s{lost}.eu")
        await until(lambda: len(addresses(world, "ap", "eu")) == 2)
        await world.restart("us", new_port=True)
        await until(lambda: addresses(world, "ap", "us") == [world.api("us")])
        assert await ok(world, "ap", "GET", "/v1/status/leader?region=us") == world.api("us")


async def test_a_removed_region_stays_out_until_it_joins_again(tmp_path: Path) -> None:
    async with local_regions(tmp_path, "eu", "us", "ap", nodes=0) as world:

        def names() -> list[tuple[str, ...]]:
            return [world[name].server.regions.names() for name in ("eu", "us", "ap")]

        for other in ("eu", "us"):
            world.cut("ap", other)
        await until(lambda: world["eu"].server.regions.duties.peers["ap"].error)
        assert await orch(world["eu"].address, "server", "force-leave", "s1.ap") == (0, "")
        await until(lambda: names()[:2] == [("eu", "us")] * 2)
        world.heal()
        await until(lambda: names() == [("eu", "us"), ("eu", "us"), ("ap",)])
        await world.join("ap", "us")
        await until(lambda: names() == [("ap", "eu", "us")] * 3)
        assert await ok(world, "eu", "GET", "/v1/jobs?region=ap") == []
        code, output = await orch(world["eu"].address, "server", "members")
        assert code == 0 and [line.split()[0] for line in output.splitlines()[1:4]] == ["s1.ap", "s1.eu", "s1.us"]


async def test_duplicate_names_and_other_versions_are_rejected(tmp_path: Path) -> None:
    async def newer(request: web.Request) -> web.Response:
        return web.json_response({"Region": "future", "Protocol": PROTOCOL + 1})

    application = web.Application()
    application.router.add_get(HELLO_PATH, newer)
    async with (
        local_regions(tmp_path, "eu", "us", nodes=0) as world,
        TestServer(application) as future,
        TestServer(web.Application()) as older,
    ):
        await world.start("twin", region="us")
        await rejected(world, "twin", world.api("us"), 'duplicate region name "us"')
        await rejected(world, "twin", world.api("eu"), 'duplicate region name "us"')
        await rejected(world, "eu", world.api("twin"), 'duplicate region name "us"')
        await rejected(world, "eu", world.api("eu"), "is a server of this region")
        await rejected(world, "eu", f"127.0.0.1:{future.port}", 'incompatible version.*Upgrade orch in region "eu"')
        await rejected(world, "eu", f"127.0.0.1:{older.port}", "incompatible version.*does not support federation")
        first = Open(protocol=PROTOCOL, region="us", target="eu", service="http", key="wrong")
        with pytest.raises(RegionUnreachable, match='does not list "us" as a member'):
            await _send(world, "twin", "eu", first)
        with pytest.raises(UserError, match="incompatible version"):
            await _send(world, "us", "eu", replace(first, protocol=PROTOCOL + 1))


async def _send(world: FederatedRegions, name: str, other: str, first: Open) -> None:
    regions = world[name].server.regions
    with regions.joining():
        channel = await regions.links.connect(other, [world.api(other)], 60)
        with closing(await channel.open(first, 60)) as stream:
            await stream.receive()


def tls(directory: Path, region: str, *flags: str) -> dict[str, str]:
    """The options of a server with a new certificate from the directory's CA."""
    certificates.make(directory, "-server", "-region", region, *flags)
    return {
        "tls.http": "1",
        "tls.cert_file": str(directory / f"{region}-server-nomad.pem"),
        "tls.key_file": str(directory / f"{region}-server-nomad-key.pem"),
        "tls.ca_file": str(directory / "nomad-agent-ca.pem"),
        "tls.verify_https_client": "1",
    }


async def test_mutual_tls_checks_the_ca_the_dates_and_the_region(tmp_path: Path) -> None:
    ours, theirs = tmp_path / "ca", tmp_path / "other-ca"
    options = {"eu": tls(ours, "eu"), "us": tls(theirs, "us"), "plain": {}, "misnamed": tls(ours, "other")}
    options["ap"] = tls(ours, "ap", "-days", "0")
    async with local_regions(tmp_path) as world:
        await asyncio.gather(*(world.start(name, options=given) for name, given in options.items()))
        for name, other, message in (
            ("eu", "us", "foreign CA"),
            ("eu", "ap", "expired"),
            ("ap", "eu", 'the certificate of region "ap" expired on'),
            ("eu", "misnamed", "lacks the name server.misnamed.nomad"),
            ("misnamed", "eu", "lacks the name server.misnamed.nomad"),
            ("eu", "plain", "enable TLS in both regions"),
            ("plain", "eu", "enable TLS in both regions"),
        ):
            await rejected(world, name, world.api(other), message)
        shutil.copy(options["eu"]["tls.ca_file"], options["us"]["tls.ca_file"])
        for option, renewed in tls(ours, "us").items():
            if option in ("tls.cert_file", "tls.key_file"):
                shutil.copy(renewed, options["us"][option])
        await eventually(lambda: _joins(world, "eu", "us"))
        reply = await world["eu"].server.regions.request("us", "GET", "/v1/status/leader", timeout=60)
        assert reply.json() == world.api("us")
        with pytest.raises(Forbidden, match=r"certificate lacks the name server\.ap\.nomad"):
            await _send(world, "us", "eu", Open(protocol=PROTOCOL, region="ap", target="eu", service="offer"))


async def _joins(world: FederatedRegions, name: str, other: str) -> bool:
    """Whether a join succeeds. The API takes a few seconds to load renewed files."""
    try:
        await world.join(name, other)
    except OrchError:
        return False
    return True
