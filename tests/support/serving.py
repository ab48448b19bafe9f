"""Ingresses for in-process clusters, jobs with an endpoint, and requests to them."""

import asyncio
import json
import sys
import urllib.error
import urllib.request
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from orch.actors.wiring.duties import serve_endpoints, start_duties
from orch.common.protocols import to_server
from orch.model.values import SECOND
from tests.support.ports import free_port
from tests.support.wait import TIMEOUT

PROGRAM = Path(__file__).with_name("model_server.py")


async def start_ingresses(cluster, duties=(serve_endpoints,)):
    for server in cluster.servers.values():
        server.settings["ingress.port"] = str(free_port())
        start_duties(server, duties)


async def stop_ingresses(cluster):
    for server in cluster.servers.values():
        await server.rpc.call(to_server.STOP_INGRESS, None)


@contextmanager
def ingresses(cluster, duties=(serve_endpoints,)):
    """Start the duties of a threaded cluster, with a free port for each ingress, and end the ingresses afterwards."""
    asyncio.run_coroutine_threadsafe(start_ingresses(cluster.parts, duties), cluster.loop).result(TIMEOUT)
    try:
        yield
    finally:
        asyncio.run_coroutine_threadsafe(stop_ingresses(cluster.parts), cluster.loop).result(TIMEOUT)


@asynccontextmanager
async def local_ingresses(cluster, duties=(serve_endpoints,)):
    """As `ingresses`, for a cluster on the caller's event loop."""
    await start_ingresses(cluster, duties)
    try:
        yield
    finally:
        await stop_ingresses(cluster)


def endpoint_job(name, *, env=None, mode="host", group=None, task=None, **endpoint):
    """`endpoint` has the block's fields by their names in JSON."""
    main = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": sys.executable, "args": ["-S", str(PROGRAM)]},
        "Resources": {"CPU": 20, "MemoryMB": 64},
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "Env": env,
        **(task or {}),
    }
    return {
        "ID": name,
        "Orch": {"Endpoint": {"Check": "/health", "IdleTimeout": 2 * SECOND, **endpoint}},
        "TaskGroups": [{"Name": "main", "Networks": [{"Mode": mode}], "Tasks": [main], **(group or {})}],
    }


def request(url, token="", context=None):
    """The open response, whatever its status."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    try:
        return opener.open(urllib.request.Request(url, headers=headers), timeout=90)
    except urllib.error.HTTPError as error:
        return error


def status_of(url, token="", context=None):
    with request(url, token, context) as response:
        return response.status


def facts(url, token="", context=None):
    """What `PROGRAM` responds."""
    with request(url, token, context) as response:
        body = response.read()
        assert response.status == 200, body
        return json.loads(body)
