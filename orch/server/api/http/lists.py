"""List responses, built incrementally so that other requests do not wait. Long lists are streamed."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from aiohttp import web

from orch.core.state.rows.steps import Steps
from orch.server.api.encoding.large import Deferred
from orch.server.api.encoding.responses import FAST, GZIP, JSON, LARGE, encoded, json_response
from orch.server.api.http import callers
from orch.server.api.http.pagination import Page

SLICE_SECONDS: Final = 0.003
"""How long a list is worked on before yielding to other tasks."""


async def in_time_slices[T](steps: Steps[T]) -> T:
    """The result of long work, done in slices."""
    slices = _TimeSlices()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: T = end.value
            return found
        await slices.rest()


async def finished(value: Any) -> Any:
    """The value; for a `Deferred`, its JSON."""
    return await callers.on_thread(value.encode) if isinstance(value, Deferred) else value


class _TimeSlices:
    """Yields to other tasks at intervals."""

    def __init__(self) -> None:
        self._clock = asyncio.get_running_loop().time
        self._since = self._clock()

    async def rest(self) -> None:
        """Yield if the interval has passed."""
        if self._clock() - self._since > SLICE_SECONDS:
            await callers.become_list()
            await callers.rest()
            self._since = self._clock()


async def list_response(request: web.Request, page: Page, headers: Mapping[str, str]) -> web.StreamResponse:
    """The items as a JSON list, with the next page's token in a header.

    Raises: BadRequest for a filter that is invalid for these records.
    """
    slices, parts, size = _TimeSlices(), list[bytes](), 0
    is_plain = "filter" not in request.query and "pretty" not in request.query
    while True:
        try:
            items = next(page.batches)
        except StopIteration as end:
            token = {"X-Nomad-NextToken": end.value} if end.value else {}
            return json_response(request, msgspec.Raw(b"[%b]" % b",".join(parts)), {**headers, **token})
        if items:
            parts.append(await _inner(items))
            size += len(parts[-1])
        if size > LARGE and page.is_rest and is_plain:
            return await _send_long(request, page, b",".join(parts), headers, slices)
        await slices.rest()


async def _send_long(
    request: web.Request, page: Page, begun: bytes, headers: Mapping[str, str], slices: _TimeSlices
) -> web.StreamResponse:
    """Stream a list while it is built, since a million items would take a gigabyte of memory."""
    complete = {"Content-Type": JSON, "Vary": "Accept-Encoding", **headers}
    packer: Any = None
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        complete["Content-Encoding"] = "gzip"
        packer = zlib.compressobj(FAST, zlib.DEFLATED, GZIP)
    await callers.become_list()
    response = web.StreamResponse(headers=complete)
    await response.prepare(request)
    text = b"[" + begun
    while True:
        for at in range(0, len(text), LARGE):
            if data := packer.compress(text[at : at + LARGE]) if packer else text[at : at + LARGE]:
                await response.write(data)
            await slices.rest()
        await slices.rest()
        try:
            items = next(page.batches)
        except StopIteration:
            break
        text = b"," + await _inner(items) if items else b""
    await response.write(packer.compress(b"]") + packer.flush() if packer else b"]")
    await response.write_eof()
    return response


async def _inner(items: list[Any]) -> bytes:
    if Deferred in map(type, items):
        items = [await finished(item) for item in items]
    return bytes(memoryview(encoded(items))[1:-1])
