"""A client that stops reading cannot keep a streamed response open."""

from __future__ import annotations

import asyncio
import socket
from functools import partial

import pytest
from aiohttp import web

from orch.api.server.connection_limits import Passing
from orch.api.server.node_proxy import Sender


async def test_the_end_of_a_response_has_the_deadline_of_a_write(monkeypatch):
    """aiohttp drains only after some writes, so the end can be the first step that waits. A download holds a turn."""
    monkeypatch.setattr("orch.api.server.node_proxy.WRITE_SECONDS", 0.05)
    loop = asyncio.get_running_loop()
    ending = loop.create_future()

    async def handle(request):
        sender = Sender(request, {})
        await sender.begin()
        while sender.pass_on(bytes(1 << 20)):
            pass
        ending.set_result(asyncio.create_task(sender.end()))
        await asyncio.wait([ending.result()])
        return sender.response

    inner, outer = socket.socketpair()
    with outer:
        transport, _ = await loop.connect_accepted_socket(partial(Passing, web.Server(handle), loop=loop), inner)
        outer.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with pytest.raises(ConnectionError, match="does not read"):
            await asyncio.wait_for(await ending, 10)
        assert transport.is_closing()
