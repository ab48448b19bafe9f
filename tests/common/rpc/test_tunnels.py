"""The API through a node: on the socket in a task's directory, and on the port of a host without a server."""

from __future__ import annotations

import asyncio
import os
import socket
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from orch.model.encoding.codec import pack
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.ports import free_port
from tests.support.small_jobs import sleeper

pytestmark = pytest.mark.slow


async def asked(directory: Path, token: str, work: Callable[[Client], Any]) -> Any:
    """Call the API on the socket in `directory`; return the response or the error message."""
    with_short_path = os.open(directory, os.O_PATH)
    client = Client(f"unix:///proc/self/fd/{with_short_path}/api.sock", token)
    try:
        return await asyncio.to_thread(work, client)
    except OrchError as error:
        return str(error)
    finally:
        os.close(with_short_path)


async def secrets_of(cluster: LocalCluster, directory: Path) -> Path:
    """Run a job and return the secrets directory of its only task."""
    job: dict[str, Any] = sleeper("job")
    job["TaskGroups"][0]["Tasks"][0]["Identity"] = {"File": True}
    await ask(cluster.server, "job.register", {"Job": job})
    await until(lambda: any(alloc.client_status == "running" for alloc in cluster.server.state().allocs()))
    (alloc,) = cluster.server.state().allocs()
    return directory / "n1" / "alloc" / alloc.id / "main" / "secrets"


async def test_the_task_api_requires_a_workload_identity(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        directory = await secrets_of(cluster, tmp_path)
        assert stat.S_IMODE((directory / "api.sock").stat().st_mode) == 0o666
        token = (directory / "nomad_token").read_text()
        assert "Unauthorized" in await asked(directory, "", lambda api: api.get("/v1/jobs"))
        assert "Permission denied" in await asked(directory, "x", lambda api: api.get("/v1/jobs"))
        [found] = (await asked(directory, token, lambda api: api.get("/v1/jobs"))).data
        assert found["ID"] == "job"
        large = {"Items": {"k": "v" * 60_000}}
        await asked(directory, token, lambda api: api.put("/v1/var/large", large))
        assert (await asked(directory, token, lambda api: api.get("/v1/var/large"))).data["Items"] == large["Items"]

        def first_sign(api: Client) -> bytes:
            stream = api.read("/v1/event/stream")
            try:
                return next(stream)
            finally:
                stream.close()  # type: ignore[attr-defined]  # it is a generator

        assert await asked(directory, token, first_sign) == b"{}\n"

        agent = cluster.nodes.pop("n1")
        cluster.peers.remove("node-n1")
        await agent.close()  # the task keeps running, and the next agent restores its socket
        assert isinstance(await asked(directory, token, lambda api: api.get("/v1/jobs")), str)
        cluster.start_node("n1")
        reply = None
        while not hasattr(reply, "data"):
            reply = await asked(directory, token, lambda api: api.get("/v1/jobs"))
        assert [job["ID"] for job in reply.data] == ["job"]


async def test_a_host_without_a_server_proxies_the_api_until_a_server_needs_the_port(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        port = free_port()
        cluster.nodes["n1"].answer_api("127.0.0.1", port)
        client = Client(f"http://127.0.0.1:{port}")
        await until(lambda: _listens(port))
        [node] = await asyncio.to_thread(client.nodes)
        assert node["Name"] == "n1"
        assert await cluster.nodes["n1"].handle("api.give_up", b"") == pack(True)
        socket.create_server(("127.0.0.1", port)).close()
        assert await cluster.nodes["n1"].handle("api.give_up", b"") == pack(False)


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


async def test_this_node_is_the_node_at_whose_port_a_request_arrives(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        cluster.start_node("n2")
        await until(lambda: len(list(cluster.server.state().nodes())) == 2)
        for agent in cluster.nodes.values():
            port = free_port()
            agent.answer_api("127.0.0.1", port)
            await until(lambda port=port: _listens(port))
            get = Client(f"http://127.0.0.1:{port}").get
            about, identity = [
                (await asyncio.to_thread(get, f"/v1/{path}")).data for path in ("agent/self", "client/identity")
            ]
            assert about["stats"]["client"]["node_id"] == identity["Claims"]["nomad_node_id"] == agent.client.node_id
