"""Lists and reads any stored tree: the files of a `job` in one `role`, or those of a version of named `data`.

The SDK downloads whole trees from the chunk store instead, which takes no work of the API for each file.
"""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from contextlib import nullcontext
from itertools import chain
from typing import Any, Final, final

import msgspec
from aiohttp import web

from orch.core.run_data.manifest import Role
from orch.core.run_data.stored_trees import is_at_or_below, normal_path
from orch.model.errors import BadRequest, NotFound
from orch.model.runs.summary import TreePage
from orch.model.work import WorkClass
from orch.server.api.http import permissions
from orch.server.api.http.callers import on_thread
from orch.server.api.http.downloads import download_turn, send_blocks
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call, raw
from orch.server.api.routes.blobs import job_of
from orch.server.api.routes.client import NO_SCRIPTS
from orch.server.api.routes.version_files import find_records, stored_pages
from orch.server.api.runs.job_trees import job_tree
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.served_trees import ServedTree, files_among
from orch.server.api.summaries.paging import PAGE_SIZE, page_number, streamed_page
from orch.server.server import Server

MAX_PER_PAGE: Final = 10_000
TREE: Final = {"job": str, "role": str, "generation": str, "item": int, "data": str}
DOWNLOAD: Final = {"Content-Type": "application/octet-stream", "Content-Disposition": "attachment", **NO_SCRIPTS}


@final
class _Listings:
    """What the requests for trees share."""

    def __init__(self) -> None:
        self.turn = asyncio.Lock()
        """For the trees that the server merges in memory."""
        self.totals: Recent[tuple[Hashable, str], int] = Recent()
        """The number of files below a path of each immutable tree that was listed lately. Counting reads all."""


async def _open(server: Server, query: Query) -> ServedTree:
    """Outputs and checkpoints need `read-logs` or `read-fs`. Whatever may hold uploaded files needs `read-fs`."""
    if bool(query.text("job")) == bool(query.text("data")):
        raise BadRequest("name the tree's owner: add either ?job=ID or ?data=NAME@VERSION")
    if query.text("data") and (extra := [name for name in ("role", "generation", "item") if query.text(name)]):
        raise BadRequest(f"{extra[0]} applies only to a job")
    role = Role.UPLOAD if query.text("data") else _role_of(query)
    sees_upload = permissions.may_read_upload(query)
    query.demand(sees_upload or role not in (Role.UPLOAD, Role.CHANGES))
    if query.text("job"):
        choice = query.text("generation"), query.count("item")
        return await job_tree(server, job_of(query), role, *choice, sees_upload=sees_upload)
    version, records = await find_records(server, query, query.text("data"))
    files = files_among(chain.from_iterable(stored_pages(server, version, records)))
    return ServedTree(records[0].space, files, key=version.records_owner, is_merged=len(records) > 1)


def _role_of(query: Query) -> Role:
    try:
        return Role(query.text("role") or Role.OUTPUTS)
    except ValueError:
        raise BadRequest(f"role is one of {', '.join(Role)}, and not {query.text('role')!r:.40}") from None


@call(
    "/v1/tree",
    methods=("GET",),
    needs=permissions.READ_BLOBS,
    gives=TreePage,
    params={**TREE, "path": str, "page": int, "per_page": int},
    work=WorkClass.WAITING,
)
async def list_tree(server: Server, query: Query) -> Any:
    """One `page` of the files and links of a `job`, or of a version of named `data`; with `path`, those at or below it.

    The `role` is outputs, checkpoint, changes, item or upload. A `generation` replaces the newest files, and `item`
    chooses one item of an array.
    """
    number, size, path = page_number(query), query.per_page or PAGE_SIZE, normal_path(query.text("path"))
    if not 0 < size <= MAX_PER_PAGE:
        raise BadRequest(f"per_page is between 1 and {MAX_PER_PAGE}")
    tree = await _open(server, query)
    files = (file for file in tree.files if is_at_or_below(file.name, path))
    listings = server.api_state.of(_Listings)
    async with listings.turn if tree.is_merged else nullcontext():
        total = listings.totals.get((tree.key, path))
        page = await on_thread(lambda: streamed_page(files, number, size, total))
    if tree.key is not None:
        listings.totals[tree.key, path] = page.total
    rows = tuple(file.row for file in page.rows)
    pages = max(-(-page.total // size), 1)
    return msgspec.to_builtins(TreePage(items=rows, total=page.total, page=page.number, pages=pages))


@raw("GET", "/v1/tree/file", "/v1/runs/output", needs=permissions.READ_BLOBS, gives=bytes, params={**TREE, "name": str})
async def read_tree_file(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The content of the file that `/v1/tree` lists with this `name` and `item`."""
    name, item = normal_path(query.text("name")), query.count("item")
    tree = await _open(server, query)
    matches = (file for file in tree.files if (file.name, file.item) == (name, item))
    async with server.api_state.of(_Listings).turn if tree.is_merged else nullcontext():
        file = await on_thread(lambda: next(matches, None))
    if file is None or file.is_link:
        owner = query.text("data") or f"job {query.text('job')!r}"
        of_item = "" if item is None else f" of item {item}"
        raise NotFound(f"{owner} has no stored file {name!r:.200}{of_item}: /v1/tree lists the files")
    async with download_turn(file.content.size):
        return await send_blocks(request, DOWNLOAD, tree.blocks(server, file), file.content.size)
