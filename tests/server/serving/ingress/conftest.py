"""An ingress, relays and programs on one event loop, connected by real sockets."""

import asyncio
import os
import socket
from contextlib import AsyncExitStack

import aiohttp
import pytest
from aiohttp import web

from orch.model.serving.endpoints import token_digest
from orch.model.serving.routes import Route, Target, Update
from orch.node.serving.relay import wire
from orch.node.serving.relay.server import Relay
from orch.server.serving.ingress.front import Front
from tests.server.serving.ingress.replicas import TOKEN
from tests.support.cluster import until


class Rig:
    def __init__(self, stack):
        self.stack = stack
        self.front = Front(needs_token=True)
        self.programs = {}
        self.probes = 0
        self.relay_host = "127.0.0.2"  # another address than the ingress's, so the connections have TLS
        self.is_loaded = asyncio.Event()
        self.is_loaded.set()

    async def start(self):
        server = await asyncio.get_running_loop().create_server(
            self.front.connections.accept, "127.0.0.1", backlog=1024
        )
        self.stack.callback(server.close)
        self.port = server.sockets[0].getsockname()[1]
        self.client = aiohttp.ClientSession(
            f"http://127.0.0.1:{self.port}",
            headers={"Authorization": f"Bearer {TOKEN}"},
            connector=aiohttp.TCPConnector(limit=0),
            auto_decompress=False,
            timeout=aiohttp.ClientTimeout(60),
        )

    async def replica(self, handler, check=""):
        async def respond(request):
            if request.method != "OPTIONS":
                return await handler(request)
            self.probes += 1
            await self.is_loaded.wait()
            return web.Response(status=204)

        parser = web.Server(respond, handler_cancellation=True, auto_decompress=False)
        program = await asyncio.get_running_loop().create_server(parser, "127.0.0.1")
        self.stack.push_async_callback(parser.shutdown, 0.01)
        self.stack.callback(program.close)
        target = await self.relay(program.sockets[0].getsockname()[1], check)
        self.programs[target] = program
        return target

    async def relay(self, port, check=""):
        """The relay of the program on this port."""
        listener = socket.create_server((self.relay_host, 0))
        target = Target(*listener.getsockname(), os.urandom(32), has_tls=True)
        place = {"addresses": ["127.0.0.1"], "port": port, "check": check}
        relay = Relay({"listener": listener.detach(), "key": target.key.hex(), "directory": "/", **place})
        self.stack.push_async_callback(asyncio.wait_for, asyncio.create_task(relay.run()), None)
        self.stack.push_async_callback(self.order, target, wire.Order.QUIT)
        await self.order(target, wire.Order.OPEN)
        return target

    async def order(self, target, order):
        return await asyncio.to_thread(wire.ask, (target.host, target.port), target.key, order, 30)

    def route(self, *targets, path="/team/chat", tokens=(TOKEN,), **limits):
        limits = {"max_queue": 100, "max_request_bytes": 1 << 30, "wait_seconds": 60, **limits}
        route = Route(path, targets=targets, digests=frozenset(map(token_digest, tokens)), **limits)
        self.front.apply(Update((route,)))
        return self.front.endpoints[path]

    async def serve(self, *handlers, **route):
        endpoint = self.route(*[await self.replica(handler) for handler in handlers], **route)
        await until(lambda: all(replica.is_ready for replica in endpoint.replicas.values()))
        self.front.has_news.clear()  # as the report of the ready replicas does
        return endpoint

    async def text(self, path="/team/chat/", method="GET", **more):
        async with self.client.request(method, path, **more) as response:
            return response.status, await response.text()

    async def raw(self, text):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.stack.callback(writer.close)
        writer.write(text.encode("latin-1"))
        return reader, writer


@pytest.fixture
async def rig(caplog):
    async with AsyncExitStack() as stack:
        made = Rig(stack)
        await made.start()
        yield made
        await made.client.close()
        for connection in tuple(made.front.connections.by_transport.values()):
            connection.wire.abort()
        await made.front.close()
    assert not [record for record in caplog.get_records("call") if record.name == "asyncio"]
