"""The files of a version of named data, for the SDK's downloads.

The owner's team gets the manifests, and reads the chunks. Another team gets no access to the owner's chunks, whose
packs also hold other files. That team gets the listing and the blocks of `core/run_data/sharing.py`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, final

import msgspec
from aiohttp import web

from orch.core.run_data import manifest as manifests
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import MAX_MANIFEST_BYTES, Entry, Manifest
from orch.core.run_data.manifest_pages import PAGE_ENTRIES, read_pages
from orch.core.run_data.sharing import Block, Listing, blocks_of
from orch.core.state.run_data import named_data
from orch.model.errors import BadRequest, NotFound
from orch.model.run_data.data_refs import DataRef
from orch.model.run_data.named_data import DataVersion
from orch.model.run_data.stored import Content, DataRecord, Owner
from orch.server.api.http.callers import on_thread
from orch.server.api.http.downloads import Part, download_turn, send_bytes, send_parts
from orch.server.api.http.query import Query
from orch.server.api.http.routes import raw
from orch.server.api.routes.named_data import READ, newest_state
from orch.server.run_data.contents import stream_content
from orch.server.server import Server

MAX_SHARED_MANIFEST_BYTES: Final = 128 << 20
"""For the manifests of a version with several ranks, which the server must merge in memory."""
CACHED_BLOCKS: Final = 1 << 19
"""Of all shared versions together, except the version that was used last. A block takes about 300 bytes."""
_JSON: Final = {"Content-Type": "application/json"}


@raw("GET", "/v1/run-data/version/{ref:.*}", needs=READ)
async def version_manifests(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The manifests of a version, by rank. Another team gets the pages of a listing, each on a line of its own."""
    version, records = await find_records(server, query, query.path["ref"])
    if version.namespace == query.namespace:
        return web.Response(body=msgspec.json.encode([record.content for record in records]), headers=_JSON)
    lines = _listing_lines(stored_pages(server, version, records), Listing())

    async def parts() -> AsyncGenerator[Part]:
        while line := await on_thread(lambda: next(lines, b"")):
            yield (line,)

    async with download_turn(None):
        return await send_parts(request, _JSON, parts(), None)


@raw("GET", "/v1/run-data/shared/{ref:.*}", needs=READ)
async def shared_block(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The content of a block of the listing that another team gets."""
    version, records = await find_records(server, query, query.path["ref"])
    pages = stored_pages(server, version, records)
    blocks = await server.api_state.of(_RecentBlocks).of(version, pages)
    try:
        block = blocks[bytes.fromhex(query.text("digest"))]
    except KeyError, ValueError:
        raise NotFound(f"{version.label} has no block with this digest") from None
    async with download_turn(None):
        content = await server.run_data.contents.block(records[0].space, block.chunk)
        return await send_bytes(request, await on_thread(lambda: block.cut_from(content)))


async def find_records(server: Server, query: Query, ref: str) -> tuple[DataVersion, Sequence[DataRecord]]:
    """A version and its manifests. Each request checks that the name is shared. Raises: NotFound."""
    state = await newest_state(server)
    version = named_data.find_version(state, query.namespace, DataRef.parse(ref))
    if not (records := named_data.records_of(state, version)):
        raise NotFound(f"{version.label} was deleted")
    return version, records


def stored_pages(server: Server, version: DataVersion, records: Sequence[DataRecord]) -> Iterator[Sequence[Entry]]:
    """The version's entries, for a thread. Nothing is read before the first page is taken. Raises: OrchError."""
    limit = MAX_MANIFEST_BYTES if len(records) == 1 else MAX_SHARED_MANIFEST_BYTES
    if sum(record.content.size for record in records) > limit:
        raise BadRequest(f"{version.label} has too many files for a server to list: use the version as an input")
    source = server.run_data.contents.blocking(records[0].space)
    if len(records) == 1:
        yield from (page.stored_entries for page in read_pages(stream_content(source, records[0].content)))
        return
    entries = tree_entries([manifests.decode(b"".join(stream_content(source, record.content))) for record in records])
    for start in range(0, len(entries), PAGE_ENTRIES):
        yield entries[start : start + PAGE_ENTRIES]


def _listing_lines(pages: Iterator[Sequence[Entry]], listing: Listing) -> Iterator[bytes]:
    """A JSON array of inline manifests, with at least one manifest."""
    separator = b"["
    for page in chain([next(pages, ())], pages):
        data = manifests.encode(Manifest.plain(map(listing.show, page)))
        yield separator + msgspec.json.encode(Content(size=len(data), inline=data)) + b"\n"
        separator = b","
    yield b"]"


@final
class _RecentBlocks:
    """The blocks of the versions that other teams download, the least recently used first."""

    def __init__(self) -> None:
        self._tables: dict[Owner, Mapping[bytes, Block]] = {}
        self._turn = asyncio.Lock()
        """The parallel requests of a download wait for one reading of the manifest."""

    async def of(self, version: DataVersion, pages: Iterator[Sequence[Entry]]) -> Mapping[bytes, Block]:
        key = version.records_owner
        if key not in self._tables:
            async with self._turn:
                if key not in self._tables:
                    while sum(map(len, self._tables.values())) > CACHED_BLOCKS:
                        del self._tables[next(iter(self._tables))]
                    entries = chain.from_iterable(pages)
                    self._tables[key] = await on_thread(lambda: blocks_of(entries))
        self._tables[key] = self._tables.pop(key)
        return self._tables[key]
