"""Requests that take a rare path through the HTTP layer."""

import asyncio

import aiohttp
import pytest

from orch.model.work import WorkClass
from orch.server.api.http import callers
from orch.server.api.routes import blobs
from tests.server.lone_server import register
from tests.support.cluster import local_cluster, until
from tests.support.overload import taken
from tests.support.regions import local_regions


@pytest.fixture
async def api(tmp_path):
    """The server, and a function that gives the status and the headers of a request."""
    async with (
        local_cluster(tmp_path, nodes=0, schedulers=0, http=True) as cluster,
        aiohttp.ClientSession(cluster.address) as session,
    ):

        async def send(method, path):
            async with asyncio.timeout(20), session.request(method, path) as response:
                await response.read()
                return response.status, response.headers

        yield cluster.server, send


async def test_a_read_that_does_not_use_the_state_neither_blocks_nor_has_an_index(api):
    status, headers = await api[1]("GET", "/v1/volumes?type=tape&index=999999")
    assert (status, "X-Nomad-Index" in headers) == (404, False)


async def test_a_stale_read_tells_that_no_leader_is_known(api, monkeypatch):
    server, send = api
    with monkeypatch.context() as patch:
        patch.setattr(type(server.replica), "leader", 0)
        assert (await send("GET", "/v1/jobs?stale"))[1]["X-Nomad-KnownLeader"] == "false"


async def test_a_paused_caller_learns_of_a_wrong_path_or_method(api, monkeypatch):
    monkeypatch.setattr(callers.Caller, "is_paused", True)
    monkeypatch.setattr(callers.Caller, "turn", lambda *_, **__: asyncio.sleep(0))
    assert [(await api[1](*request))[0] for request in (("GET", "/v1/none"), ("DELETE", "/v1/jobs"))] == [404, 405]


async def test_a_repetition_waits_too_while_nothing_is_shed(api):
    server, send = api
    await asyncio.gather(*(send("GET", "/v1/jobs") for _ in range(2)))  # connections that have had a request
    async with taken(server, WorkClass.WRITE, deadline=600.0) as seats:
        first = asyncio.create_task(send("DELETE", "/v1/var/a"))
        await until(lambda: seats.waiting)
        second = asyncio.create_task(send("DELETE", "/v1/var/a"))
        await until(lambda: seats.waiting.total() == 2 or second.done())
    assert [status for status, _ in await asyncio.gather(first, second)] == [204, 204]


async def test_a_large_blob_is_streamed_from_another_region(tmp_path, monkeypatch):
    monkeypatch.setattr(blobs, "MAX_BODY", 1000)
    async with local_regions(tmp_path, "eu", "us", nodes=0) as world:
        server, data = world["us"].server, bytes(range(256)) * 8192
        await register(server, "train")
        await server.run_data.write(("default", "train"), "result-0", data)
        reply = await world.http("eu", "GET", "/v1/blob/result-0?job=train&region=us")
        assert (reply.status, reply.body == data) == (200, True)
