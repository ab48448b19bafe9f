"""Files, exec sessions, forwarded ports and tunnels of a real node, over a connection and in messages."""

import asyncio
import json
import os
import socket
import sys
from base64 import b64decode, b64encode
from types import SimpleNamespace

import aiohttp
import psutil
import pytest

from orch.common.protocols import to_node, to_server
from orch.common.rpc import stream_connection, streams
from orch.common.rpc.tunnels import CLIENTS
from orch.server.api.http import session_socket
from tests.support.cluster import local_cluster, until
from tests.support.ports import free_port

DATA = os.urandom(3 << 20)
ECHO = """
import os, socket
server = socket.create_server(("127.0.0.1", int(os.environ["NOMAD_PORT_p"])))
print("ready", flush=True)
while True:
    with server.accept()[0] as connection:
        connection.sendall(connection.makefile("rb").read())
"""
READS = {to_node.READ_STREAM.name, to_node.READ_FORWARD.name, to_server.READ_TUNNEL.name}


@pytest.fixture(params=["connection", "messages"])
async def site(request, tmp_path, monkeypatch):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": sys.executable, "args": ["-c", ECHO]}}
    group = {"Name": "g", "Tasks": [task], "Networks": [{"DynamicPorts": [{"Label": "p"}]}]}
    async with local_cluster(tmp_path, http=True) as cluster, aiohttp.ClientSession(cluster.address) as session:
        if request.param == "messages":
            blocked = "127.0.0.1", free_port()
            monkeypatch.setattr(cluster.server.run_data.gateway.stream_tickets, "_address", lambda: blocked)
        sent, deliver = set(), cluster.peers.deliver
        monkeypatch.setattr(cluster.peers, "deliver", lambda *call: sent.add(call[2]) or deliver(*call))
        await session.put("/v1/jobs", json={"Job": {"ID": "j", "TaskGroups": [group]}}, raise_for_status=True)
        await until(lambda: any(alloc.client_status == "running" for alloc in cluster.server.state().allocs()))
        (alloc,) = cluster.server.state().allocs()
        directory = tmp_path / "n1" / "alloc" / alloc.id / "alloc"
        await until(lambda: (directory / "logs/t.stdout.0").read_bytes())
        agent = cluster.nodes["n1"]

        def execute(script):
            params = {"task": "t", "command": json.dumps(["/bin/sh", "-c", script])}
            return session.ws_connect(f"/v1/client/allocation/{alloc.id}/exec", params=params)

        held = agent._host_rpc.streams
        yield SimpleNamespace(
            cluster=cluster, session=session, id=alloc.id, directory=directory, agent=agent, held=held, execute=execute
        )
        await until(lambda: not (held.flows or held.forwards or cluster.server.tunnels._tunnels))
        assert bool(sent & READS) == (request.param == "messages")


async def send_input(socket, data):
    for start in range(0, len(data), 1 << 16):
        await socket.send_json({"stdin": {"data": b64encode(data[start : start + (1 << 16)]).decode()}})
    await socket.send_json({"stdin": {"close": True}})


async def outcome(socket):
    messages = [message.json() async for message in socket]
    return b"".join(b64decode(one.get("stdout", {}).get("data", "")) for one in messages), messages[-1]["result"]


async def test_each_kind_of_stream_arrives_whole(site):
    (site.directory / "file").write_bytes(DATA)
    listener = socket.create_server(("127.0.0.1", 0))
    site.agent._tunnel_listeners.open(listener, CLIENTS)
    through_node = f"http://127.0.0.1:{listener.getsockname()[1]}"
    async with aiohttp.request("GET", f"{through_node}/v1/client/fs/cat/{site.id}?path=alloc/file") as response:
        assert await response.read() == DATA

    async with site.execute("cat; exit 3") as session:
        _, result = await asyncio.gather(send_input(session, DATA), outcome(session))
    assert result == (DATA, {"exit_code": 3})

    async with site.session.ws_connect(f"/v1/client/allocation/{site.id}/port-forward?port=p") as forward:
        for start in range(0, len(DATA), 1 << 19):
            await forward.send_bytes(DATA[start : start + (1 << 19)])
        await forward.send_str("eof")
        *parts, last = [message.data async for message in forward]
    assert (b"".join(parts), last, forward.close_code) == (DATA, "eof", aiohttp.WSCloseCode.OK)

    async with site.execute("cat") as session:
        await session.send_str("not JSON")
        closed = await session.receive()
    assert closed.data == aiohttp.WSCloseCode.POLICY_VIOLATION and "invalid exec session message" in closed.extra


async def test_input_waits_for_a_command_that_does_not_read(site, monkeypatch):
    monkeypatch.setattr(session_socket, "TICK_SECONDS", 0.02)
    monkeypatch.setattr(stream_connection, "HEARTBEAT_SECONDS", 0.1)
    data, go = bytes(48 << 20), site.directory / "go"
    ticks, tick = [], session_socket.SessionSocket.tick

    def count_waiting(socket):
        if socket._silent_ticks is None:
            ticks.append(socket)
        return tick(socket)

    monkeypatch.setattr(session_socket.SessionSocket, "tick", count_waiting)
    os.mkfifo(go)
    async with site.execute(f"cat {go}; head -c 5 | wc -c; exit 4") as session:
        sending = asyncio.create_task(send_input(session, data))
        await until(lambda: len(ticks) > 2 * session_socket.GIVE_UP_TICKS)
        assert not sending.done()
        monkeypatch.setattr(session_socket, "TICK_SECONDS", 60)
        await asyncio.to_thread(go.write_bytes, b"")
        assert await outcome(session) == (b"5\n", {"exit_code": 4})
        await asyncio.gather(sending, return_exceptions=True)

    monkeypatch.setattr(session_socket, "TICK_SECONDS", 0.02)
    ticks.clear()
    async with site.execute("echo $$; exec sleep 300") as session:
        pid = int(b64decode((await session.receive_json())["stdout"]["data"]))
        sending = asyncio.create_task(send_input(session, data))
        await until(lambda: len(ticks) > 2)
        sending.cancel()
        session.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
    await until(lambda: not psutil.pid_exists(pid))


async def test_a_stream_that_the_node_drops_does_not_pass_for_complete(site, monkeypatch):
    monkeypatch.setattr(streams, "WAIT_SECONDS", 0.1)
    with (site.directory / "file").open("wb") as file:
        file.truncate(1 << 30)
    async with (
        site.session.get(f"/v1/client/fs/cat/{site.id}?path=alloc/file", headers={"Accept-Encoding": ""}) as response,
        site.execute("echo up; sleep 300") as session,
        site.session.ws_connect(f"/v1/client/allocation/{site.id}/port-forward?port=p") as forward,
    ):
        await session.receive_json()
        site.held.close()
        with pytest.raises(aiohttp.ClientPayloadError):
            await response.read()
        for closed in (await session.receive(), await forward.receive()):
            assert closed.type is aiohttp.WSMsgType.CLOSE and closed.data != aiohttp.WSCloseCode.OK


@pytest.mark.parametrize("site", ["messages"], indirect=True)
async def test_a_tunnel_reaches_a_server_without_tickets(site):
    del site.cluster.server.rpc.dispatcher.bindings[to_server.OPEN_TICKETED_TUNNEL.name]
    listener = socket.create_server(("127.0.0.1", 0))
    site.agent._tunnel_listeners.open(listener, CLIENTS)
    async with aiohttp.request("GET", f"http://127.0.0.1:{listener.getsockname()[1]}/v1/job/j") as response:
        assert (await response.json())["ID"] == "j"
