"""One page of the files of a version of named data, for the web UI."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import nullcontext
from itertools import chain
from typing import Any, final

from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.manifest_pages import file_page
from orch.model.run_data.stored import Owner
from orch.server.api.http.callers import on_thread
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.routes.named_data import READ
from orch.server.api.routes.version_files import find_records, stored_pages
from orch.server.api.runs.recent import Recent
from orch.server.api.summaries.paging import PAGE_SIZE, ListPage, page_number
from orch.server.server import Server


@final
class _Listings:
    """What the requests for pages share."""

    def __init__(self) -> None:
        self.turn = asyncio.Lock()
        """For versions with several ranks, whose manifests the server merges in memory."""
        self.totals: Recent[tuple[Owner, int], int] = Recent()
        """The number of files of each version that was listed lately. Counting reads the whole manifest."""


@call("/v1/ui/data-files/{ref:.*}", methods=("GET",), needs=READ, params={"page": int})
async def data_files(server: Server, query: Query) -> Any:
    """One page of a version's files and links, in the order of its manifest."""
    version, records = await find_records(server, query)
    entries = chain.from_iterable(stored_pages(server, version, records))
    number, key = page_number(query), (version.records_owner, version.create_index)
    listings = server.api_state.of(_Listings)
    async with listings.turn if len(records) > 1 else nullcontext():
        total = listings.totals.get(key)
        page = await on_thread(lambda: file_page(entries, number, PAGE_SIZE, total))
        listings.totals[key] = page.total
    listed: ListPage = {
        "Items": list(map(_row, page.files)),
        "Total": page.total,
        "Page": page.number,
        "Pages": max(-(-page.total // PAGE_SIZE), 1),
        "Statuses": Counter(),
    }
    return listed


def _row(entry: Entry) -> object:
    path = entry.path.decode(errors="backslashreplace")
    return {"Path": path, "Size": entry.size, "IsLink": entry.kind is Kind.SYMLINK}
