"""The run data store for clients (`sdk/client/run_data.py`), and its health.

Whoever knows a chunk's digest may read the chunk within its namespace. The permissions therefore guard the manifests.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import Any, Final

import msgspec
from aiohttp import web
from msgspec.structs import replace

from orch.core.run_data import manifest as manifests
from orch.core.run_data import protocol
from orch.core.run_data.blobs import check_name
from orch.core.run_data.chunks import INLINE_BYTES
from orch.core.run_data.manifest import FileRole
from orch.core.run_data.stored_trees import without_edits
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import BadRequest, Conflict, DataLost, NotFound, Unavailable
from orch.model.record import Record
from orch.model.run_data.generations import StoredGeneration, by_slot, find_generation, listed
from orch.model.run_data.stored import (
    DIGEST_BYTES,
    INPUT_NAME,
    Content,
    DataRecord,
    Generation,
    release_in,
    split_digests,
)
from orch.model.runs.summary import shortened_command
from orch.model.work import WorkClass
from orch.server.api.connections.connection_limits import HTTPConnection
from orch.server.api.http import permissions
from orch.server.api.http.downloads import download_turn, send_bytes
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call, raw
from orch.server.api.routes.blobs import blob_owner, job_of
from orch.server.api.runs.namesakes import earlier_generations
from orch.server.server import Server

SPACE: Final = re.compile(r"[0-9]{1,19}-[A-Za-z0-9-]{1,128}")
MAX_LOSSES: Final = 20
MAX_RESERVATION_BYTES: Final = 128 * protocol.MAX_BATCH


def _scope(query: Query) -> protocol.Scope:
    space = query.text("space")
    if space and not SPACE.fullmatch(space):
        raise BadRequest(f"{space!r:.100} is not the name of a space of chunks")
    return protocol.Scope(namespace=query.namespace, space=space)


def _body[T](query: Query, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(query.body or b"", type=kind)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise BadRequest(f"the body is malformed: {error}") from None


def _transfer(query: Query) -> protocol.Transfer:
    if not re.fullmatch(r"[0-9a-f]{64}", query.path["digest"]):
        raise BadRequest("a chunk's digest has 64 hexadecimal digits")
    return protocol.Transfer(scope=_scope(query), digest=bytes.fromhex(query.path["digest"]), stored=query.body or b"")


@call("/v1/run-data/describe", methods=("GET",), needs=permissions.READ_BLOBS, work=WorkClass.WAITING)
async def describe(server: Server, query: Query) -> Any:
    """The manifests of a job. The upload and its edits are shown only to a token that may read files.

    With `generation`, the response has only that generation, which may be of an earlier job with this ID.
    """
    job = job_of(query)
    data = await server.run_data.ask(protocol.DESCRIBE, protocol.Describe(job=job))
    if server.state().job(*job) is None and collected_job(server.state(), *job) is None:
        raise NotFound("job not found")
    if wanted := query.text("generation"):
        known = [*data.generations, data.resume, *earlier_generations(server.state(), job, query)]
        data = replace(data, generations=(find_generation(known, wanted, job[1]),))
    if not permissions.may_read_upload(query):
        generations = [await _without_edits(server, generation) for generation in data.generations]
        resume = await _without_edits(server, data.resume)
        data = replace(data, input=None, generations=tuple(generations), resume=resume)
    return msgspec.to_builtins(data)


@call(
    "/v1/run-data/generations",
    methods=("GET",),
    needs=permissions.READ_BLOBS,
    gives=list[StoredGeneration],
    work=WorkClass.WAITING,
)
async def list_generations(server: Server, query: Query) -> Any:
    """The stored generations of the `job`, newest first for each of its tasks, also from history.

    The generations of earlier jobs with this ID follow.
    """
    job = job_of(query)
    data = await server.run_data.ask(protocol.DESCRIBE, protocol.Describe(job=job))
    state = server.state()
    if state.job(*job) is None and collected_job(state, *job) is None:
        raise NotFound("job not found")
    tables = stored.chunks(state), stored.segments(state)
    earlier = earlier_generations(state, job, query)  # the snapshot is not valid on another thread

    def size_of(generation: Generation) -> int:
        """Without the manifests."""
        inline = sum(len(record.content.inline) for record in generation)
        chunked = {record.content for record in generation if record.content.chunks}
        return max(stored.size_in(*tables, generation) - inline - sum(content.size for content in chunked), 0)

    def listing() -> object:
        slots = by_slot(data.generations) or [[]]
        rows = [row for in_slot in slots for row in listed(in_slot, data.resume, size_of)]
        for in_slot in by_slot(earlier):
            rows += [replace(row, is_default=False) for row in listed(in_slot, (), size_of)]
        return msgspec.to_builtins(rows)

    return await server.run_data.on_thread(listing)


async def _without_edits(server: Server, generation: Generation) -> Generation:
    def hide(content: Content, data: bytes) -> Content:
        manifest = without_edits(manifests.decode(data))
        if FileRole.UNDECLARED not in manifest.omitted:
            return content
        shown = manifests.encode(manifest)
        return Content(size=len(shown), inline=shown)

    records = []
    for record in generation:
        content = record.content
        with suppress(DataLost, NotFound):  # the caller gets the same error, if it needs this generation
            content = await server.run_data.on_thread(hide, content, await server.run_data.contents.read(record))
        records.append(replace(record, content=content, needs=b"", spans=None, fingerprint=None))
    return tuple(records)


@call("/v1/run-data/blob/{name}", methods=("GET",), needs=permissions.READ_BLOBS, work=WorkClass.WAITING)
async def locate_blob(server: Server, query: Query) -> Any:
    """The chunks of a blob. Of a garbage-collected run, history has the results of calls and the files of items."""
    check_name(name := query.path["name"])
    record = server.run_data.record(await blob_owner(server, query, name), name)
    if record is None:
        raise NotFound("blob not found")
    query.demand(not record.is_upload or permissions.may_read_upload(query))
    return msgspec.to_builtins(record.content)


@call("/v1/run-data/reserve", needs=permissions.WRITE_CHUNKS, is_json=False, work=WorkClass.WAITING)
async def reserve(server: Server, query: Query) -> Any:
    """Announce chunks, and learn which of them must be sent."""
    if len(query.body or b"") > MAX_RESERVATION_BYTES:
        raise BadRequest(f"a reservation names at most {protocol.MAX_BATCH} chunks")
    given = _body(query, protocol.Reserve)
    scope = _scope(query)
    request = replace(given, scope=scope, replaces=False, pin=given.pin and bool(scope.space))
    try:
        reserved = await server.run_data.ask(protocol.RESERVE, request)
    except Unavailable:
        if problem := await server.run_data.ownership.lasting_problem():  # a node waits, but a user should not
            raise Conflict(problem) from None
        raise
    return msgspec.to_builtins(replace(reserved, objects=()))


@call(
    "/v1/operator/run-data/take-over",
    methods=("PUT",),
    needs=permissions.MANAGEMENT,
    gives=None,
    work=WorkClass.OPERATOR,
)
async def take_over_store(server: Server, query: Query) -> None:
    """Make this cluster the owner of the store that `run_data.url` names. The previous owner can then only read."""
    await server.run_data.ownership.take_over()


def _distinct(digests: bytes) -> bytes:
    """A namespace pays for each chunk once, so a repeated digest would take the servers' memory for free."""
    return b"".join(dict.fromkeys(split_digests(digests)))


class _Upload(Record):
    records: tuple[DataRecord]


@call("/v1/run-data/commit", needs=permissions.DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def commit(server: Server, query: Query) -> None:
    """Commit the upload of a job, or of a service's release, that is registered afterwards."""
    job = job_of(query)
    (given,) = _body(query, _Upload).records
    release = release_in(given.name)
    if given.kind != "input" or not (release or given.name == INPUT_NAME):
        raise BadRequest("a client commits only the upload of a run")
    if (
        len(given.content.inline) > INLINE_BYTES
        or len(given.content.chunks) % DIGEST_BYTES
        or len(given.needs) % DIGEST_BYTES
    ):
        raise BadRequest("the record of the upload is malformed")
    if not 0 <= given.file_bytes | given.content.size < 1 << 63:
        raise BadRequest("the record of the upload has an invalid size")
    if not release and server.state().job(*job) is not None:
        raise Conflict(f"job {job[1]!r} is registered already, so its upload is fixed")
    record = DataRecord(
        name=given.name,
        kind="input",
        content=given.content,
        needs=await server.run_data.on_thread(_distinct, given.needs),
        file_bytes=given.file_bytes,
        is_upload=True,
        command=shortened_command(given.command),
        warning=given.warning,
    )
    await server.run_data.ask(protocol.COMMIT, protocol.Commit(job=job, records=(record,)))


@call("/v1/run-data/resume", needs=permissions.DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def resume(server: Server, query: Query) -> None:
    """Let a job that is registered afterwards start from the checkpoint of the job `source`.

    With `after`, the job has dependencies. If `source` is among those, the job gets the files that `source` ends with.
    """
    query.demand(query.principal.acl.allows(query.namespace, "read-logs", "read-fs"))
    await server.run_data.resume(
        job_of(query), query.text("source"), query.text("generation"), has_after=query.flag("after")
    )


@raw("GET", "/v1/run-data/access", needs=permissions.READ_CHUNKS)
async def access(server: Server, query: Query, request: web.Request) -> web.Response:
    """A ticket for transfers through this port. Behind a node's proxy, the server's own chunk port is faster."""
    client = query.principal.accessor or os.urandom(8).hex()
    granted = await server.run_data.ask(protocol.ACCESS, protocol.AskAccess(scope=_scope(query), client=client))
    peer = request.transport.get_extra_info("peername") if request.transport else None
    if isinstance(peer, tuple) or not isinstance(request.protocol, HTTPConnection):
        granted = replace(granted, host="", port=0)
    return web.Response(body=msgspec.json.encode(granted), content_type="application/json")


@call("/v1/run-data/chunk/{digest}", needs=permissions.WRITE_CHUNKS, is_json=False, work=WorkClass.WAITING)
async def put_chunk(server: Server, query: Query) -> None:
    """Store a reserved chunk: for small chunks, and for clients behind an HTTP proxy."""
    await server.run_data.put_chunk(_transfer(query))


@raw("GET", "/v1/run-data/chunk/{digest}", needs=permissions.READ_CHUNKS)
async def get_chunk(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The stored form of a chunk, for clients behind an HTTP proxy."""
    transfer = _transfer(query)
    async with download_turn(None):
        return await send_bytes(request, await server.run_data.stored_form(transfer))


class RunDataServer(Record):
    """One server's copies. `lacking_bytes` are being copied from other servers.

    `fallback_bytes` took a slower path through the server in the last hour. The leader counts `orphan_bytes`:
    objects in the bucket that no chunk has.
    """

    id: int
    lacking_bytes: int
    damaged_copies: int
    is_full: bool
    is_migrating: bool
    error: str
    fallback_bytes: int
    orphan_bytes: int


class RunDataHealth(Record):
    """`losses` are up to 20 of `loss_count` committed records whose bytes are gone."""

    servers: list[RunDataServer]
    losses: list[protocol.LostRecord]
    loss_count: int


@call(
    "/v1/run-data/health",
    methods=("GET",),
    needs=permissions.READ_HISTORY_HEALTH,
    gives=RunDataHealth,
    work=WorkClass.WAITING,
)
async def run_data_health(server: Server, query: Query) -> Any:
    """Whether the store is full, fails or has lost data.

    Only jobs that the token may list are counted. The text of errors needs `operator:read`.
    """
    acl = query.principal.acl
    statuses = await server.run_data.upkeep.statuses()
    losses = {
        (loss.namespace, loss.job_id, loss.kind): loss
        for status in statuses
        for loss in status.lost
        if acl.allows(loss.namespace, "list-jobs")
    }
    servers = [
        RunDataServer(
            id=status.server,
            lacking_bytes=status.lacking_bytes,
            damaged_copies=status.damaged_copies,
            is_full=status.is_full,
            is_migrating=status.is_migrating,
            error=status.error if acl.allows_level("operator", "read") else "",
            fallback_bytes=status.fallback_bytes,
            orphan_bytes=status.orphan_bytes,
        )
        for status in statuses
    ]
    shown = [losses[key] for key in sorted(losses)[:MAX_LOSSES]]
    return msgspec.to_builtins(RunDataHealth(servers=servers, losses=shown, loss_count=len(losses)))
