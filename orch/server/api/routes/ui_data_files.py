"""One page of the files of a version of named data, for the web UI."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, final

from orch.core.run_data import manifest as manifests
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import Kind
from orch.core.state.run_data import named_data
from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import DataRef
from orch.server.api.http.callers import on_thread
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.routes.named_data import READ
from orch.server.api.summaries.paging import ListPage, page_of
from orch.server.server import Server

MAX_LISTED_BYTES: Final = 8 << 20
"""Of a version's manifests, which the server decodes for each page. That is about 60,000 files."""


@final
class _Listings:
    """Requests take turns, so that the server holds the files of only one version."""

    def __init__(self) -> None:
        self.turn = asyncio.Lock()


@call("/v1/ui/data-files/{ref:.*}", methods=("GET",), needs=READ, params={"page": int})
async def data_files(server: Server, query: Query) -> ListPage:
    """One page of a version's files and links, by path."""
    await server.replica.read_barrier()
    state, ref = server.state(), DataRef.parse(query.path["ref"])
    records = named_data.records_of(state, named_data.find_version(state, query.namespace, ref))
    if sum(record.content.size for record in records) > MAX_LISTED_BYTES:
        raise BadRequest(f"{ref} has too many files for this page: list them with `orch data show -files {ref}`")
    async with server.api_state.of(_Listings).turn:
        parts = [await server.run_data.contents.read(record) for record in records]
        return await on_thread(lambda: _page(parts, query))


def _page(parts: Sequence[bytes], query: Query) -> ListPage:
    entries = tree_entries([manifests.decode(part) for part in parts])
    return page_of(
        [entry for entry in entries if entry.kind is not Kind.DIRECTORY],
        query,
        status=lambda entry: entry.kind.name.lower(),
        orders={"path": lambda entry: entry.path},
        show=lambda entry: {
            "Path": entry.path.decode(errors="backslashreplace"),
            "Size": entry.size,
            "IsLink": entry.kind is Kind.SYMLINK,
        },
    )
