"""Handlers and constants for the replicas behind an ingress."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from aiohttp import web

from tests.support.cluster import until

TOKEN = "orch_secret"
HEAD = f"Host: x\r\nAuthorization: Bearer {TOKEN}\r\n"


async def serve_raw(rig, respond):
    """An endpoint whose program passes its probes, and runs `respond` after the head of any other request."""

    async def handle(reader, writer):
        with suppress(OSError, EOFError):
            if (await reader.readuntil(b"\r\n\r\n")).startswith(b"OPTIONS"):
                writer.write(b"HTTP/1.1 204 \r\n\r\n")
            else:
                await respond(reader, writer)
        writer.close()

    program = await asyncio.start_server(handle, "127.0.0.1")
    rig.stack.callback(program.close)
    endpoint = rig.route(await rig.relay(program.sockets[0].getsockname()[1]))
    await until(lambda: endpoint.dispatcher.ready)
    return endpoint


def says(text):
    async def handler(request):
        await request.content.read()
        return web.Response(text=text)

    return handler


class Held:
    """Streams a line, and another after `release`."""

    def __init__(self):
        self.release = asyncio.Event()
        self.open = 0

    async def __call__(self, request):
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"first\n")
        self.open += 1
        try:
            await self.release.wait()
        finally:
            self.open -= 1
        await response.write(b"last\n")
        return response
