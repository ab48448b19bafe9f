"""HTTP requests that are proxied to nodes, tested on a small cluster with real tasks."""

from __future__ import annotations

import asyncio
import json
from base64 import b64decode, b64encode, encodebytes
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.support.cluster import local_cluster, until
from tests.support.wait import TIMEOUT

pytestmark = pytest.mark.slow

SCRIPT = "echo begun; i=0; while true; do i=$((i+1)); echo line $i; sleep 0.05; done"


@asynccontextmanager
async def running_task(directory: Path) -> AsyncIterator[tuple[aiohttp.ClientSession, str, Any]]:
    """Yield an API session, the ID of an allocation whose task `main` writes lines, and the cluster."""
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", SCRIPT]}}
    job = {"ID": "talker", "TaskGroups": [{"Name": "g", "Tasks": [{**task, "KillTimeout": 1_000_000_000}]}]}
    async with local_cluster(directory, http=True) as cluster, aiohttp.ClientSession(cluster.address) as session:
        async with session.put("/v1/jobs", json={"Job": job}) as response:
            assert response.status == 200, await response.text()
        await until(lambda: any(alloc.client_status == "running" for alloc in cluster.server.state().allocs()))
        yield session, next(iter(cluster.server.state().allocs())).id, cluster


def test_followed_logs_stream_and_exec_is_interactive(tmp_path: Path) -> None:
    async def run() -> None:
        async with running_task(tmp_path) as (session, alloc_id, cluster):
            wanted = {"task": "main", "type": "stdout", "follow": "true", "plain": "true"}
            async with session.get(f"/v1/client/fs/logs/{alloc_id}", params=wanted) as response:
                lines = [await response.content.readline() for _ in range(12)]
            assert lines[:2] == [b"begun\n", b"line 1\n"]
            assert lines[-1] == b"line 11\n"
            await _talk(session, alloc_id)
            flows = cluster.nodes["n1"]._host_rpc.streams.flows  # no public API lists the open streams
            await until(lambda: not flows)

    asyncio.run(run())


async def _talk(session: aiohttp.ClientSession, alloc_id: str) -> None:
    command = json.dumps(["/bin/sh", "-c", "read word; echo $word back; exit 3"])
    address = f"/v1/client/allocation/{alloc_id}/exec"
    async with session.ws_connect(address, params={"task": "main", "tty": "false", "command": command}) as socket:
        await socket.send_json({"stdin": {"data": b64encode(b"hel").decode()}})
        await socket.send_json({"stdin": {"data": encodebytes(b"lo\n").decode()}})  # with a line break
        said, code = b"", None
        async for message in socket:
            part = json.loads(message.data)
            said += b64decode(part.get("stdout", {}).get("data", ""))
            code = part.get("result", {}).get("exit_code", code)
    assert (said, code) == (b"hello back\n", 3)


async def test_a_binary_frame_is_followed_by_its_bytes(tmp_path: Path) -> None:
    async with running_task(tmp_path) as (session, alloc_id, _):
        wanted = {"task": "main", "type": "stdout", "follow": "true", "binary": "true"}
        async with session.get(f"/v1/client/fs/logs/{alloc_id}", params=wanted) as response:
            while not (frame := json.loads(await response.content.readuntil(b"}"))):
                pass  # a heartbeat
            assert frame["File"] == "alloc/logs/main.stdout.0"
            assert (await response.content.readexactly(frame["Size"])).startswith(b"begun\n")


def test_a_client_that_never_reads_does_not_block_other_streams(tmp_path: Path) -> None:
    async def run() -> None:
        async with running_task(tmp_path) as (session, alloc_id, cluster):
            host, port = cluster.address.removeprefix("http://").split(":")
            deaf = []
            for path in ("/v1/event/stream", f"/v1/client/fs/logs/{alloc_id}?task=main&type=stdout&follow=true"):
                _, writer = await asyncio.open_connection(host, int(port), limit=1)
                writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
                deaf.append(writer)
            async with session.get("/v1/event/stream", params={"topic": "Job:other"}) as events:
                job = {"ID": "other", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [_sleeper()]}]}
                async with session.put("/v1/jobs", json={"Job": job}) as response:
                    assert response.status == 200, await response.text()
                lines = [line async for line in _until_event(events)]
            assert lines[-1]["Events"][0]["Key"] == "other"
            for writer in deaf:
                writer.close()

    asyncio.run(run())


def _sleeper() -> dict[str, Any]:
    return {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["9"]}}


async def _until_event(events: aiohttp.ClientResponse) -> AsyncIterator[dict[str, Any]]:
    """Yield lines up to and including the first that holds an event."""
    while True:
        line = json.loads(await asyncio.wait_for(events.content.readline(), TIMEOUT))
        yield line
        if line:
            return
