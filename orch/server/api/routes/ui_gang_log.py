"""The logs of a gang's live members in one stream, because a browser opens only six connections to a server."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Iterator
from typing import Final

from aiohttp import web

from orch.common.protocols import to_node
from orch.common.rpc.streams import batches_of
from orch.model.allocs.alloc import Allocation
from orch.model.errors import BadRequest, NotFound, OrchError
from orch.server.api.http.downloads import SMALL_BATCH, Download
from orch.server.api.http.node_streams import opened
from orch.server.api.http.permissions import spaces
from orch.server.api.http.query import Query
from orch.server.api.http.routes import raw
from orch.server.api.summaries.workload import log_task
from orch.server.server import Server

MAX_STREAMS: Final = 32
MAX_TAIL: Final = 256 * 1024
KEEP_ALIVE_SECONDS: Final = 5.0
"""An empty line is sent at this interval, which detects a client that has gone."""


@raw("GET", "/v1/ui/gang-log", needs=spaces("read-logs", "read-fs"))
async def gang_log(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Follow the stream `type` of the `allocs`, which are separated by commas, from `tail` bytes before its end.

    Each line is JSON, with the allocation's `ID` and either `Data` in base64 or an `Error`.
    """
    state, ids, kind, tail = server.state(), query.text("allocs").split(","), query.text("type"), query.number("tail")
    if kind not in ("stdout", "stderr"):
        raise BadRequest('set the parameter type to "stdout" or "stderr"')
    if len(ids) > MAX_STREAMS or tail is None or not 0 < tail <= MAX_TAIL:
        raise BadRequest(f"pass at most {MAX_STREAMS} allocs, and a tail from 1 to {MAX_TAIL} bytes")
    allocs = [one for one in map(state.alloc, ids) if one is not None and one.namespace == query.namespace]
    if len(allocs) < len(ids):
        raise NotFound("allocation not found: check the IDs and the namespace")
    updates: asyncio.Queue[tuple[str, bytes | OrchError]] = asyncio.Queue(MAX_STREAMS)

    async def follow(alloc: Allocation) -> None:
        wanted = to_node.LogsRequest(
            alloc_id=alloc.id,
            task=log_task(state, alloc),
            kind=kind,
            offset=tail,
            origin="end",
            follow=True,
            plain=True,
        )
        try:
            async with opened(server, alloc.node_id, to_node.OPEN_LOGS, wanted) as stream:
                async for batch in batches_of(stream):
                    await updates.put((alloc.id, b"".join(batch)))
        except OrchError as error:
            await updates.put((alloc.id, error))

    download = Download(request, {"Content-Type": "application/x-ndjson"})
    await download.begin()
    followers = [asyncio.create_task(follow(alloc)) for alloc in allocs]
    try:
        while not (updates.empty() and all(one.done() for one in followers)):
            try:
                alloc_id, update = await asyncio.wait_for(updates.get(), KEEP_ALIVE_SECONDS)
            except TimeoutError:
                await download.send_batch([b"\n"])
                continue
            is_small = isinstance(update, OrchError) or len(update) <= SMALL_BATCH
            await download.send(_line(alloc_id, update), is_small=is_small)
    finally:
        for one in followers:
            one.cancel()
    return await download.end()


def _line(alloc_id: str, update: bytes | OrchError) -> Iterator[bytes]:
    """A generator, so that the thread that writes a long line also encodes the line."""
    content = {"Error": str(update)} if isinstance(update, OrchError) else {"Data": base64.b64encode(update).decode()}
    yield json.dumps({"ID": alloc_id, **content}).encode() + b"\n"
