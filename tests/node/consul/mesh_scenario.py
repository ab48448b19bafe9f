"""Jobs in the service mesh with real Consul. `test_mesh.py` runs this module in network and mount namespaces."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any
from unittest.mock import patch

from orch.common.platform.posix.sockets import short_path
from orch.model.allocs.alloc import Allocation
from orch.node.consul import upkeep
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.consul import TestConsul, consul, consul_program
from tests.support.mesh_attributes import attributes

SERVER = """
import socket
with socket.create_server(("127.0.0.1", 9001)) as server:
    while True:
        with server.accept()[0] as connection:
            connection.sendall(b"hello")
"""
CLIENT = """
import os, socket, sys, time
while True:
    try:
        address = os.environ["NOMAD_UPSTREAM_IP_api"], int(os.environ["NOMAD_UPSTREAM_PORT_api"])
        with socket.create_connection(address, 5) as connection:
            response = connection.recv(5).decode()
    except OSError:
        response = ""
    with open(sys.argv[1], "a") as file:
        print(response or "closed", file=file)
    time.sleep(0.1)
"""


async def submit(cluster: LocalCluster, name: str, connect: dict[str, Any], *command: str, **job: Any) -> None:
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": command[0], "args": command[1:]}}
    group = {
        "Name": "g",
        "Networks": [{"Mode": "bridge", "DynamicPorts": [{"Label": "http", "To": 9001}]}],
        "Services": [{"Name": name, "PortLabel": "http", "Connect": connect}],
        "Tasks": [{**task, "Resources": {"CPU": 10, "MemoryMB": 64}}],
    }
    body = {"Job": {"ID": name, "TaskGroups": [group], **job}}
    request = urllib.request.Request(f"{cluster.address}/v1/jobs", json.dumps(body).encode())
    await asyncio.to_thread(lambda: urllib.request.urlopen(request, timeout=60).close())


def sidecar(task: dict[str, Any] | None = None, **proxy: Any) -> dict[str, Any]:
    small = {"ShutdownDelay": 0, "Resources": {"CPU": 10, "MemoryMB": 256}}
    return {"SidecarService": {"Proxy": proxy}, "SidecarTask": {**small, **(task or {})}}


def allocs(cluster: LocalCluster, job_id: str) -> tuple[Allocation, ...]:
    return cluster.server.state().allocs_by_job("default", job_id)


async def responses_become(file: Path, wanted: str) -> None:
    """Wait for five such responses in a row, all after this call."""
    file.write_text("")
    await until(lambda: file.read_text().split()[-5:] == [wanted] * 5)


def _pids() -> list[list[bytes]]:
    """The processes in each allocation's network namespace."""
    names = sorted(path.name for path in Path("/run/netns").iterdir())
    return [sorted(subprocess.check_output(["ip", "netns", "pids", name]).split()) for name in names]


async def check_traffic(cluster: LocalCluster, agent: TestConsul, options: dict[str, str]) -> None:
    responses = cluster.folder / "responses"
    await submit(cluster, "api", sidecar(), sys.executable, "-c", SERVER)
    upstreams = [{"DestinationName": "api", "LocalBindPort": 8080}]
    await submit(cluster, "web", sidecar(Upstreams=upstreams), sys.executable, "-c", CLIENT, str(responses))
    await responses_become(responses, "hello")
    for action, response in ((("create", "-deny"), "closed"), (("delete",), "hello")):
        address = f"-http-addr=127.0.0.1:{agent.port}"
        subprocess.run([consul_program(), "intention", *action, address, "web", "api"], check=True)
        await responses_become(responses, response)
    moved = [{"DestinationName": "api", "LocalBindPort": 8081}]  # the task keeps calling port 8080
    for wanted, response in ((moved, "closed"), (upstreams, "hello")):
        await submit(cluster, "web", sidecar(Upstreams=wanted), sys.executable, "-c", CLIENT, str(responses))
        await responses_become(responses, response)
    before = _pids()
    cluster.peers.remove("node-n1")
    await cluster.nodes.pop("n1").close(stop_tasks=False)
    cluster.start_node("n1", options={**options, "consul.connect_proxy": "envoy"})  # running proxies keep their kind
    await responses_become(responses, "hello")
    assert len(list(cluster.server.state().allocs())) == 2
    assert _pids() == before


async def check_native_task(cluster: LocalCluster, agent: TestConsul) -> None:
    await submit(cluster, "native", {"Native": True}, consul_program(), "kv", "put", "from", "bridge", Type="batch")
    await until(lambda: agent.ask("kv/from"))


async def check_envoy_bootstrap(cluster: LocalCluster) -> None:
    """No Envoy runs here: the proxy task only copies its bootstrap."""
    copy = cluster.folder / "bootstrap.json"
    script = f"cp secrets/envoy_bootstrap.json {copy}.new; mv {copy}.new {copy}; exec sleep 600"
    proxy = {"Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
    await submit(cluster, "edge", sidecar(proxy), "/bin/sleep", "600")
    await until(copy.exists)
    bootstrap, (alloc,) = json.loads(copy.read_text()), allocs(cluster, "edge")
    assert bootstrap["node"]["id"] == f"_nomad-task-{alloc.id}-group-g-edge-http-sidecar-proxy"
    assert bootstrap["admin"]["address"]["socket_address"] == {"address": "127.0.0.1", "port_value": 19002}
    assert "alloc/tmp/consul_grpc.sock" in json.dumps(bootstrap["static_resources"])
    with short_path(str(cluster.folder / f"n1/alloc/{alloc.id}/alloc/tmp/consul_grpc.sock")) as path:
        reader, writer = await asyncio.open_unix_connection(path)
    writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    assert (await reader.readexactly(9))[3] == 4  # an HTTP/2 SETTINGS frame from Consul's gRPC port
    writer.close()


async def main(directory: Path, agent: TestConsul) -> None:
    options = {**agent.options, "consul.connect_proxy": "builtin", "consul.program": consul_program()}
    async with local_cluster(directory, http=True, options=options) as cluster:
        try:
            await check_traffic(cluster, agent, options)
            await check_native_task(cluster, agent)
            await check_envoy_bootstrap(cluster)
            await ask(cluster.server, "job.deregister", {"Namespace": "default", "JobID": "api"})
            await until(lambda: not {"api", "api-sidecar-proxy"} & agent.ask("catalog/services").keys())
        except AssertionError:
            for evaluation in cluster.server.state().evals():
                print(evaluation.job_id, evaluation.failed_tg_allocs)
            for alloc in cluster.server.state().allocs():
                print({name: [one.display_message for one in task.events] for name, task in alloc.task_states.items()})
            for log in directory.glob("n1/alloc/*/alloc/logs/*"):
                print(log.name, log.read_text()[-1000:])
            raise


if __name__ == "__main__":
    with consul(grpc_port=8502) as started, patch.object(upkeep, "attributes", attributes):
        asyncio.run(main(Path(sys.argv[1]), started))
