"""The routes that relay a node's streams: the logs of a gang, and a forwarded port."""

import asyncio
import json
from base64 import b64decode
from types import SimpleNamespace

import aiohttp
import pytest

from orch.common.protocols import to_node
from orch.model.command import AllocClientUpdate, ApplyPlanResults, NodeRegister
from orch.model.errors import NotFound
from orch.model.jobs.resources import AllocatedResources, PortMapping, SharedResources
from tests.server.lone_server import register
from tests.support.cluster import local_cluster, until
from tests.support.state_commands import make_alloc, make_node

FIRST, SECOND = (f"{digit * 8}-0000-4000-8000-000000000000" for digit in "ab")


class Agent:
    """A node's agent. Only `FIRST` has a log, and the port echoes."""

    def __init__(self):
        self.calls, self.echoes = [], asyncio.Queue()

    async def call(self, node_id, method, request, **_):
        self.calls.append(method)
        if method is to_node.OPEN_LOGS and request["alloc_id"] != FIRST:
            raise NotFound("the log is gone")
        if method is to_node.READ_STREAM:
            return SimpleNamespace(parts=[b"step 1"], is_over=True)
        if method is to_node.READ_FORWARD:
            return await self.echoes.get()
        if method in (to_node.WRITE_FORWARD, to_node.HALF_CLOSE_FORWARD):
            self.echoes.put_nowait(request.get("data", b""))
        return "key"


@pytest.fixture
async def api(tmp_path, monkeypatch):
    async with (
        local_cluster(tmp_path, nodes=0, schedulers=0, http=True) as cluster,
        aiohttp.ClientSession(cluster.address) as session,
    ):
        server, agent = cluster.server, Agent()
        monkeypatch.setattr(server.rpc, "call_node", agent.call)
        job = await register(server, "web")
        ports = AllocatedResources(shared=SharedResources(ports=(PortMapping(label="http"),)))
        placed = {"job_create_index": job.create_index, "allocated_resources": ports}
        for command in (
            NodeRegister(node=make_node()),
            ApplyPlanResults(job=job, allocs_updated=(make_alloc(FIRST, **placed), make_alloc(SECOND, **placed))),
            AllocClientUpdate(alloc=(make_alloc(FIRST, client_status="running"),)),
        ):
            await server.replica.propose(command)
        yield SimpleNamespace(session=session, agent=agent)


async def test_a_gangs_log_has_each_members_data_or_error_and_stays_in_its_namespace(api, monkeypatch):
    monkeypatch.setattr("orch.server.api.routes.ui_gang_log.KEEP_ALIVE_SECONDS", 0.01)
    wanted = {"allocs": f"{FIRST},{SECOND}", "type": "stdout", "tail": 100}
    async with api.session.get("/v1/ui/gang-log", params={**wanted, "namespace": "other"}) as response:
        assert (response.status, api.agent.calls) == (404, [])
    async with api.session.get("/v1/ui/gang-log", params=wanted) as response:
        lines = {line["ID"]: line for line in map(json.loads, filter(None, (await response.text()).split("\n")))}
    assert response.content_type == "application/x-ndjson"
    assert b64decode(lines[FIRST]["Data"]) == b"step 1" and "the log is gone" in lines[SECOND]["Error"]


async def test_a_forwarded_port_carries_both_directions_until_both_have_ended(api):
    path = "/v1/client/allocation/%s/port-forward"
    for alloc_id, label, status in ((FIRST, "ssh", 404), (SECOND, "http", 409)):
        async with api.session.get(path % alloc_id, params={"port": label}) as response:
            assert (response.status, api.agent.calls) == (status, [])
    async with api.session.ws_connect(path % FIRST, params={"port": "http"}) as socket, asyncio.timeout(20):
        await socket.send_bytes(b"ping")
        await socket.send_str("eof")
        assert [message.data async for message in socket] == [b"ping", "eof"]
    assert socket.close_code == aiohttp.WSCloseCode.OK
    await until(lambda: to_node.CLOSE_FORWARD in api.agent.calls)
