"""Every kind of request reaches another region, and a lost region fails only its own requests."""

from __future__ import annotations

import asyncio
import gzip
import json
import random
import subprocess
import sys
from pathlib import Path

import aiohttp
import pytest

from orch.common.protocols.region_messages import Frame, Open
from orch.model.encoding.codec import pack
from orch.model.errors import Timeout
from orch.model.regions.federation import RegionUnreachable, UnknownRegion
from orch.sdk.client.sync_client import Client
from orch.server.api.connections.connection_limits import ORIGIN_HEADER
from orch.server.regions.transport import GrpcStream
from tests.core.regions.support import eventually, ok, orch
from tests.support.cluster import until
from tests.support.loop_bytes import LoopBytes
from tests.support.regions import FederatedRegions, local_regions
from tests.support.secured import job_of, shell_task

pytestmark = pytest.mark.slow

AUDITED = {"acl_enabled": "1", "audit.enabled": "1"}
SCRIPT = "echo hello; head -c 3000000 /dev/zero > local/big; touch local/done; exec sleep 600"


async def test_requests_of_every_kind_are_forwarded(tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world, aiohttp.ClientSession() as session:
        await asyncio.gather(world.start("eu"), world.start("us", nodes=1))
        code, output = await orch(world["eu"].address, "server", "join", world.api("us"))
        assert code == 0 and "Joined 1 servers" in output, output
        assert await ok(world, "us", "GET", "/v1/regions") == ["eu", "us"]
        alloc_id = await _job_with_blocking_query_and_events(world, session)
        program = "import orch; print(orch.connect(region='us').client.get('/v1/status/leader').data, end='')"
        ran = await asyncio.to_thread(
            subprocess.run, [sys.executable, "-c", program], env={"ORCH_ADDR": world["eu"].address}, capture_output=True
        )
        assert ran.stdout.decode() == world.api("us"), ran.stderr
        await _files_logs_and_exec(world, session, alloc_id)
        await _large_and_compressed_bodies(world, session)
        await _idempotency_and_errors(world)


async def _job_with_blocking_query_and_events(world: FederatedRegions, session: aiohttp.ClientSession) -> str:
    async with session.get(f"{world['eu'].address}/v1/event/stream?region=us&topic=Job") as events:
        waiting = asyncio.create_task(ok(world, "eu", "GET", "/v1/jobs?region=us&index=1&wait=2m"))
        await ok(world, "eu", "PUT", "/v1/jobs", {"Job": job_of("web", shell_task(SCRIPT), Region="us")})
        assert [job["ID"] for job in await waiting] == ["web"]
        while not (batch := json.loads(await events.content.readline())):
            continue
        assert batch["Events"][0]["Payload"]["Job"]["Region"] == "us"
    assert not list(world["eu"].server.state().jobs())
    await until(lambda: any(one.client_status == "running" for one in world["us"].server.state().allocs()))
    return next(iter(world["us"].server.state().allocs())).id


async def _files_logs_and_exec(world: FederatedRegions, session: aiohttp.ClientSession, alloc_id: str) -> None:
    async def is_done() -> bool:
        return (
            await world.http("eu", "GET", f"/v1/client/fs/stat/{alloc_id}?region=us&path=t/local/done")
        ).status == 200

    await eventually(is_done)
    big = await world.http("eu", "GET", f"/v1/client/fs/cat/{alloc_id}?region=us&path=t/local/big")
    assert big.body == bytes(3_000_000)
    logs = f"/v1/client/fs/logs/{alloc_id}?region=us&task=t&type=stdout&follow=true&plain=true"
    async with session.get(world["eu"].address + logs) as followed:
        assert await followed.content.readline() == b"hello\n"
        command = ("alloc", "exec", "-region=us", "-t=false", alloc_id)
        assert await orch(world["eu"].address, *command, "sh", "-c", "cat; exit 3", stdin=b"in\n") == (3, "in\n")
        target = f"{world['eu'].address}/v1/client/allocation/{alloc_id}/exec?region=us&command=%5B%22true%22%5D"
        async with session.ws_connect(target) as socket:
            closed = await socket.receive()
        assert (closed.data, closed.extra) == (1008, "pass the task's name as the parameter task")
        world.cut("eu", "us")
        with pytest.raises(aiohttp.ClientPayloadError):
            await followed.read()
        world.heal()


async def _large_and_compressed_bodies(world: FederatedRegions, session: aiohttp.ClientSession) -> None:
    await ok(world, "eu", "GET", "/v1/status/leader?region=us")
    padded = {"Items": {"k": "v"}, "Padding": random.Random(1).randbytes(400_000).hex()}
    await ok(world, "eu", "PUT", "/v1/var/x?region=us", padded)
    data, headers = gzip.compress(json.dumps(padded).encode()), {"Content-Encoding": "gzip"}
    async with session.put(f"{world['eu'].address}/v1/var/y?region=us", data=data, headers=headers) as response:
        assert response.status == 200
    assert [one["Path"] for one in await ok(world, "us", "GET", "/v1/vars")] == ["x", "y"]


async def _idempotency_and_errors(world: FederatedRegions) -> None:
    parent = job_of("a/b%c", shell_task("true"), Type="batch", ParameterizedJob={"Payload": "optional"})
    await ok(world, "eu", "PUT", "/v1/jobs?region=us", {"Job": parent})
    target, key = "/v1/job/a%2Fb%25c/dispatch?region=us", {"Idempotency-Key": "once"}
    first, again = [(await world.http(name, "PUT", target, {}, headers=key)).json() for name in ("eu", "us")]
    assert first["DispatchedJobID"] == again["DispatchedJobID"]
    for path in ("/v1/job/nope", "/v1/nothing", "/v1/jobs?index=x", "/v1/system/gc"):
        here = await world.http("us", "GET", path)
        there = await world.http("eu", "GET", f"{path}{'&' if '?' in path else '?'}region=us")
        assert (there.status, there.body) == (here.status, here.body)
    unknown = await world.http("eu", "GET", "/v1/jobs?region=mars")
    assert (unknown.status, unknown.text) == (500, 'No path to region "mars": the known regions are eu, us')
    with pytest.raises(UnknownRegion):
        await world["eu"].server.regions.request("mars", "GET", "/v1/jobs")


async def test_the_event_loops_of_both_regions_only_stream_large_bodies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    blob = random.Random(1).randbytes(12 << 20)
    async with local_regions(tmp_path, "eu", "us", nodes=0) as world:
        await ok(world, "us", "PUT", "/v1/jobs", {"Job": job_of("run", shell_task("true"), Type="batch")})
        for region in ("eu", "us"):  # the test's proxies would copy on this loop
            links = world[region].server.regions.links
            links.route = str
            links.keep_only(())
        await eventually(lambda: _is_served(world, "/v1/jobs?region=us"))
        client = Client(world["eu"].address)
        counter = LoopBytes(asyncio.get_running_loop(), monkeypatch)
        await asyncio.to_thread(client.put, "/v1/blob/large", blob, job="run", region="us")
        assert await asyncio.to_thread(b"".join, client.read("/v1/blob/large", job="run", region="us")) == blob
        assert counter.beyond_streaming() < len(blob) // 6, counter.on_loop


async def test_requests_reuse_streams_and_each_gets_its_own_response(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    streams, send = [], GrpcStream.send

    async def record(stream: GrpcStream, message: Frame | Open) -> None:
        if isinstance(message, Open) and b"/v1/var/" in message.payload:
            streams.append(stream._call)
        await send(stream, message)

    async def read(number: int) -> str:
        return (await ok(world, "eu", "GET", f"/v1/var/v{number}?region=us"))["Items"]["n"]

    monkeypatch.setattr(GrpcStream, "send", record)
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu"), world.start("us"))
        await world.join("eu", "us")
        for number in range(5):
            await ok(world, "eu", "PUT", f"/v1/var/v{number}?region=us", {"Items": {"n": str(number)}})
            assert (await world.http("eu", "GET", "/v1/var/missing?region=us")).status == 404
        assert len({id(one) for one in streams}) < len(streams) == 10
        for _ in range(2):
            assert await asyncio.gather(*(read(n % 5) for n in range(40))) == [str(n % 5) for n in range(40)]
        await world.restart("us")
        await eventually(lambda: _is_served(world, "/v1/var/v3?region=us"))
        assert await asyncio.gather(*map(read, range(5))) == list("01234")


async def _is_served(world: FederatedRegions, target: str) -> bool:
    return (await world.http("eu", "GET", target)).status == 200


async def test_only_a_region_gets_the_privileges_of_a_server(tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world:
        await asyncio.gather(*(world.start(region, nodes=0, options=AUDITED) for region in ("eu", "us")))
        tokens = {region: (await ok(world, region, "PUT", "/v1/acl/bootstrap"))["SecretID"] for region in ("eu", "us")}
        await world.join("eu", "us", tokens["us"])
        regions = world["eu"].server.regions
        for region in ("eu", "us"):
            assert (await regions.request(region, "GET", "/v1/acl/tokens", as_server=True, timeout=60)).status == 200
            assert (await regions.request(region, "GET", "/v1/acl/tokens", timeout=60)).status == 403
            header = {ORIGIN_HEADER: pack(("eu", True, 1, "")).hex()}
            assert (await world.http("eu", "GET", f"/v1/acl/tokens?region={region}", headers=header)).status == 403
        await ok(world, "eu", "PUT", "/v1/system/gc?region=us", token=tokens["us"])
        for region, remote in (("eu", "127.0.0.1"), ("us", "127.0.0.1 via region eu")):
            log = world[region].server.audit
            assert log is not None
            entry = json.loads(log.path.read_text().splitlines()[-1])
            assert (entry["route"], entry["remote"], entry["object"]["region"]) == ("/v1/system/gc", remote, "us")


async def test_a_silent_partition_fails_only_requests_to_that_region(tmp_path: Path) -> None:
    async with local_regions(tmp_path, "eu", "us", "ap", nodes=0) as world:
        await ok(world, "eu", "GET", "/v1/jobs?region=us")
        world.cut("eu", "us", silently=True)
        blocked = asyncio.create_task(world.http("eu", "GET", "/v1/jobs?region=us&index=99&wait=5m"))
        assert await ok(world, "eu", "GET", "/v1/jobs?region=ap") == []
        with pytest.raises((Timeout, RegionUnreachable), match='region "us"'):
            await world["eu"].server.regions.request("us", "GET", "/v1/jobs", timeout=0.2)
        failed = await blocked
        assert failed.status in (502, 504) and 'region "us"' in failed.text

        async def statuses() -> bool:
            members = (await ok(world, "eu", "GET", "/v1/agent/members?region=us"))["Members"]
            return {one["Name"]: one["Status"] for one in members} == {
                "s1.eu": "alive",
                "s1.ap": "alive",
                "s1.us": "failed",
            }

        await eventually(statuses)
        world.heal()
        assert await ok(world, "eu", "GET", "/v1/jobs?region=us") == []


def test_a_cluster_that_does_not_federate_does_not_import_grpc(tmp_path: Path) -> None:
    program = """
import asyncio, sys
from functools import partial
from orch.common.rpc.transport import LocalPeers
from orch.actors.server import open_server
from orch.config.settings.records import ServerSettings
from orch.server.api.http.server import serve
async def main():
    server = open_server(ServerSettings(id=1, voters=(1,), data_dir=sys.argv[1]), LocalPeers().seen_from("server-1"))
    server.spawn("server", partial(serve, server, "127.0.0.1", 0))
    while not server.tunnels.is_open:
        await asyncio.sleep(0.01)
    await asyncio.sleep(0)
    assert (await server.regions.request("global", "GET", "/v1/regions", timeout=60)).json() == ["global"]
    await server.close()
asyncio.run(main())
assert "grpc" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program, tmp_path / "server"], check=True)
