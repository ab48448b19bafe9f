"""When the buffer of a request's body borrows memory, and how long that buffer waits for its program."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from orch.core.serving.seats import Seats
from orch.model.serving.routes import Route
from orch.server.serving.ingress import uploads
from orch.server.serving.ingress.rejection import Rejection
from orch.server.serving.ingress.relays import BUFFER_BYTES
from tests.support.cluster import until


def upload_of(*parts, memory=None, limit=1 << 30, wait_seconds=600):
    content = Mock(readany=AsyncMock(side_effect=[*parts, b""]))
    route = Route("/team/chat", 1, limit, wait_seconds)
    return uploads.Upload(Mock(content=content), route, memory or Seats(1 << 30)), content


def program(written):
    return Mock(is_closing=lambda: False, write=written.append)


async def test_the_limit_is_for_the_sum_of_all_parts():
    await upload_of(b"ab", b"cd", limit=4)[0].read()
    with pytest.raises(Rejection, match="more than 4 bytes"):
        await upload_of(b"ab", b"cd", b"e", limit=4)[0].read()


async def test_a_body_that_has_arrived_whole_waits_for_a_slow_program():
    upload, content = upload_of(b"body", wait_seconds=0)
    is_writable, written = asyncio.Event(), []
    content.is_eof = lambda: is_writable.set() or True
    await upload.read()
    await upload.write(program(written), is_writable)
    assert (written, upload.is_sent) == ([b"body", b""], True)


async def test_memory_returns_as_the_program_reads_and_none_is_borrowed_while_the_program_does(monkeypatch):
    monkeypatch.setattr(uploads, "STALL_SECONDS", 600)
    memory, part, is_writable, taken = Seats(1 << 30), bytes(2 * BUFFER_BYTES), asyncio.Event(), []
    upload, content = upload_of(memory=memory)
    content.readany = (parts := asyncio.Queue()).get
    reading = asyncio.create_task(upload.read())
    parts.put_nowait(part)
    await until(lambda: memory.taken == BUFFER_BYTES)
    writing = asyncio.create_task(upload.write(program(taken), is_writable))
    await until(lambda: taken)
    assert memory.taken == 0
    for further in (part, b""):
        parts.put_nowait(further)
    await until(lambda: parts.qsize() < 2)
    assert (memory.taken, parts.qsize()) == (0, 1)
    is_writable.set()
    await asyncio.gather(reading, writing)
