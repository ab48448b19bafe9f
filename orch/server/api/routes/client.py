"""Node routes: files and logs of allocations, statistics, metadata, restarts. Any server forwards them
to the node.
"""

from __future__ import annotations

import re
from typing import Any, Final, Literal

from aiohttp import web

from orch.common.protocols import to_node
from orch.common.rpc.streams import batches_of
from orch.core.operations.preconditions import ALLOCATION
from orch.core.operations.type_errors import wrong_type
from orch.model import responses
from orch.model.errors import BadRequest, NotFound, OrchError, SystemFailure, UserError
from orch.model.jobs.job_history import HISTORY
from orch.model.nodes.node import DOWN
from orch.model.record import Record
from orch.model.work import WorkClass
from orch.server.api.encoding.numbers import bool_param, int_param
from orch.server.api.encoding.responses import TEXT, json_response, text_response
from orch.server.api.http.downloads import Download, relay
from orch.server.api.http.if_match import check_first, if_match_param
from orch.server.api.http.node_proxy import ask_alloc, ask_host, chosen_node, node_of_alloc
from orch.server.api.http.node_streams import opened
from orch.server.api.http.permissions import NODE_READ, NODE_WRITE, PUBLIC, READ_FILES, of_alloc
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import ANY_METHOD, ApiResponse, call, raw
from orch.server.api.routes.history import stored_logs
from orch.server.api.routes.keyring import AUDIENCE
from orch.server.server import Server

NO_SCRIPTS: Final = {"Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'; sandbox"}
"""A task's files must never execute in an operator's browser."""
ACTIVE: Final = (b"<!doctype html", b"<html", b"<head", b"<script", b"<body", b"<svg", b"<?xml", b"<iframe", b"<!--")
CONTROLS: Final = frozenset(range(0x20)) - frozenset(b"\t\n\x0c\r\x1b")
SNIFFED: Final = 512
FILE: Final = {"path": str, "offset": int, "limit": int, "origin": str, "follow": bool, "task": str, "type": str,
               "plain": bool, "binary": bool}  # fmt: skip
"""Parameters of `stat`, `cat`, `readat`, `stream` and `logs`."""


# --- files -----------------------------------------------------------------------------------------------------------


@raw("GET", "/v1/client/fs/{verb}/{alloc_id}", needs=READ_FILES, gives=bytes, params=FILE)
async def files(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Stat, read or stream a file of an allocation, or stream a task's logs."""
    verb, alloc_id = query.path["verb"], query.path["alloc_id"]
    match verb:
        case "stat":
            if not query.text("path"):
                raise BadRequest("pass the file's path as the parameter path")
            return json_response(
                request,
                await ask_alloc(server, to_node.STAT_FILE, to_node.OfFile(alloc_id=alloc_id, path=query.text("path"))),
                {},
            )
        case "cat" | "readat":
            return await _content(server, query, request)
        case "stream":
            return await _follow_file(server, query, request)
        case "logs":
            return await _logs(server, query, request)
    raise NotFound(f'"{verb}" is not a file operation: use ls, stat, cat, readat, stream or logs')


@call(
    "/v1/client/fs/ls/{alloc_id}",
    methods=("GET", "PUT", "POST"),
    needs=of_alloc("read-fs"),
    gives=list[responses.AllocFileInfo],
    params={"path": str},
    work=WorkClass.WAITING,
)
async def list_files(server: Server, query: Query) -> Any:
    """List a directory of an allocation."""
    return await ask_alloc(
        server, to_node.LIST_FILES, to_node.OfFile(alloc_id=query.path["alloc_id"], path=query.text("path", "/"))
    )


async def _content(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """A file, or with `readat` a range of it. The content type is detected from its first bytes."""
    alloc_id, offset, limit = query.path["alloc_id"], 0, 0
    if not alloc_id:
        raise BadRequest("add the allocation's ID to the path")
    if not query.text("path"):
        raise BadRequest("pass the file's path as the parameter path")
    if query.path["verb"] == "readat":
        offset = int_param(query, "offset", default=None)
        limit = int_param(query, "limit")
    node_id = node_of_alloc(server, alloc_id)
    whole = None if limit <= 0 else limit
    wanted = to_node.FileRange(alloc_id=alloc_id, path=query.text("path"), offset=offset, limit=whole)
    async with opened(server, node_id, to_node.OPEN_CONTENT, wanted) as stream:
        download: Download | None = None
        try:
            async for batch in batches_of(stream):
                if download is None:
                    download = Download(request, {"Content-Type": safe_type(batch[0]), **NO_SCRIPTS})
                    await download.begin()
                await download.send_batch(batch)
        except OrchError:
            if download is None:
                raise
            return download.abort()
        return text_response(request, "", {}, 200) if download is None else await download.end()


def safe_type(head: bytes) -> str:
    """A file's content type from its first bytes. Content that a browser would execute is served as text."""
    start = head[:SNIFFED]
    if start.lstrip().lower().startswith(ACTIVE):
        return "text/plain"
    return "application/octet-stream" if CONTROLS.intersection(start) else TEXT


async def _follow_file(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    alloc_id = query.path["alloc_id"]
    if not query.text("path"):
        raise BadRequest("pass the file's path as the parameter path")
    offset = int_param(query, "offset", status=500)
    wanted: to_node.FollowFile = {
        "alloc_id": alloc_id,
        "path": query.text("path"),
        "offset": offset,
        "origin": _origin(query),
        "follow": bool_param(query, "follow", default=True),
    }
    if offset < 0:
        raise Rejected(f"the offset cannot be negative, but is {offset}")
    node_id = node_of_alloc(server, alloc_id)
    try:
        return await relay(server, request, node_id, to_node.OPEN_FILE, wanted, {"Content-Type": TEXT})
    except UserError as error:
        raise BadRequest(str(error)) from error


def _origin(query: Query) -> Literal["start", "end"]:
    origin = query.text("origin") or "start"
    if origin not in ("start", "end"):
        raise BadRequest('the parameter origin takes "start" or "end"')
    return "end" if origin == "end" else "start"


async def _logs(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    alloc_id = query.path["alloc_id"]
    if not query.text("task"):
        raise BadRequest("pass the task's name as the parameter task")
    follow = bool_param(query, "follow")
    plain = bool_param(query, "plain")
    binary = bool_param(query, "binary")
    if query.text("type") not in ("stdout", "stderr"):
        raise BadRequest('set the parameter type to "stdout" or "stderr"')
    offset = int_param(query, "offset")
    wanted: to_node.LogsRequest = {
        "alloc_id": alloc_id,
        "task": query.text("task"),
        "kind": query.text("type"),
        "offset": abs(offset),
        "origin": "end" if offset < 0 else _origin(query),
        "follow": follow,
        "plain": plain,
        "binary": binary,
    }
    framed_type = "application/octet-stream" if binary else "application/json"
    headers = {"Content-Type": "text/plain" if plain else framed_type}
    state = server.state()
    node = None if (alloc := state.alloc(alloc_id)) is None else state.node(alloc.node_id)
    is_gone = node is None or node.status == DOWN
    if is_gone and (stored := await stored_logs(server, query, request, headers, wanted)) is not None:
        return stored
    wanted["with_spool"] = bool(state.table_index(HISTORY))  # the spool is a part of history
    try:
        return await relay(server, request, node_of_alloc(server, alloc_id), to_node.OPEN_LOGS, wanted, headers)
    except NotFound, SystemFailure:
        if is_gone or (stored := await stored_logs(server, query, request, headers, wanted)) is None:
            raise
        return stored


# --- allocations -----------------------------------------------------------------------------------------------------


class RestartRequest(Record):
    """The tasks to restart: one task, all running tasks, or with `all_tasks` also the finished tasks."""

    task_name: str = ""
    all_tasks: bool = False


class SignalRequest(Record):
    """A signal and its task. Without a task, all tasks get the signal."""

    task: str = ""
    signal: str = ""


class PauseRequest(Record):
    """An override of a task's schedule."""

    task: str = ""
    schedule_state: str = ""


SCHEDULE_STATES: Final = ("run", "pause", "scheduled")
NO_SCHEDULES: Final = "orch does not support task schedules"
DONE: Final = {"Index": 0}


@call(
    "/v1/client/allocation/{alloc_id}/restart",
    needs=of_alloc("alloc-lifecycle"),
    gives=dict[str, Any],
    takes=RestartRequest,
    params=if_match_param(ALLOCATION),
    work=WorkClass.WAITING,
)
async def restart(server: Server, query: Query) -> Any:
    """Restart an allocation's tasks in place."""
    wanted = query.read(RestartRequest, optional=True)
    alloc_id = query.path["alloc_id"]
    await check_first(server, query, ALLOCATION, alloc_id)
    alloc = server.state().alloc(alloc_id)
    if alloc is not None and alloc.is_terminal:  # its node may have garbage-collected it
        raise Rejected("the allocation has stopped, so its tasks cannot restart")
    await ask_alloc(
        server, to_node.RESTART, to_node.Restart(alloc_id=alloc_id, task=wanted.task_name, all_tasks=wanted.all_tasks)
    )
    return ApiResponse(DONE, indexed=False)


@call(
    "/v1/client/allocation/{alloc_id}/signal",
    needs=of_alloc("alloc-lifecycle"),
    gives=dict[str, Any],
    takes=SignalRequest,
    params=if_match_param(ALLOCATION),
    work=WorkClass.WAITING,
)
async def signal(server: Server, query: Query) -> Any:
    """Send a signal to tasks."""
    if query.body is None:
        raise BadRequest("the request needs a JSON body")
    wanted = query.read(SignalRequest)
    await check_first(server, query, ALLOCATION, query.path["alloc_id"])
    await ask_alloc(
        server,
        to_node.SIGNAL,
        to_node.Signal(alloc_id=query.path["alloc_id"], task=wanted.task, signal=wanted.signal or "SIGINT"),
    )
    return ApiResponse(DONE, indexed=False)


@call("/v1/client/allocation/{alloc_id}/pause", methods=("GET",), needs=of_alloc("read-job"), work=WorkClass.WAITING)
async def schedule_state(server: Server, query: Query) -> Any:
    """A task's pause state. Always fails, because orch does not support task schedules."""
    node_of_alloc(server, query.path["alloc_id"])
    return ApiResponse(NO_SCHEDULES, status=500)


@call(
    "/v1/client/allocation/{alloc_id}/pause",
    needs=of_alloc("alloc-lifecycle", "pause-allocation"),
    work=WorkClass.WAITING,
)
async def pause(server: Server, query: Query) -> Any:
    """orch does not support task schedules."""
    wanted = query.read(PauseRequest, optional=True)
    if wanted.schedule_state not in SCHEDULE_STATES:
        raise BadRequest('set ScheduleState to "run", "pause" or "scheduled"')
    return ApiResponse(NO_SCHEDULES, status=500)


@call(
    "/v1/client/allocation/{alloc_id}/stats",
    methods=("GET",),
    needs=of_alloc("read-job"),
    gives=responses.AllocResourceUsage,
    work=WorkClass.WAITING,
)
async def usage(server: Server, query: Query) -> Any:
    """An allocation's resource usage."""
    return await ask_alloc(server, to_node.ALLOC_STATS, to_node.OfAlloc(alloc_id=query.path["alloc_id"]))


@raw(
    "GET",
    "/v1/client/allocation/{alloc_id}/checks",
    "/v1/allocation/{alloc_id}/checks",
    needs=of_alloc("read-job"),
    gives=dict[str, responses.AllocCheckStatus] | None,
)
async def checks(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The latest result of each health check; null if there are no results."""
    results = await ask_alloc(server, to_node.CHECKS, to_node.OfAlloc(alloc_id=query.path["alloc_id"]))
    shown = {check_id: {"Status": "pending", "Output": "", **check} for check_id, check in results.items()}
    return json_response(request, shown or None, {})


@call(
    "/v1/client/allocation/{alloc_id}/gc",
    methods=("GET", "PUT", "POST"),
    needs=of_alloc("submit-job", "gc-allocation"),
    gives=None,
    work=WorkClass.WAITING,
)
async def collect_alloc(server: Server, query: Query) -> None:
    """Garbage-collect a terminal allocation on its node."""
    alloc_id = query.path["alloc_id"]
    await ask_host(server, node_of_alloc(server, alloc_id), to_node.COLLECT, to_node.Collect(alloc_id=alloc_id))


@raw("GET", "/v1/client/allocation/{alloc_id}/snapshot", needs=of_alloc("read-fs"), gives=bytes)
async def snapshot(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """An allocation's ephemeral disk as a tar archive."""
    alloc_id = query.path["alloc_id"]
    if server.state().alloc(alloc_id) is None:
        raise Rejected("allocation not found: check the ID; finished allocations are garbage-collected")
    headers = {"Content-Type": "application/octet-stream"}
    return await relay(
        server,
        request,
        node_of_alloc(server, alloc_id),
        to_node.OPEN_SNAPSHOT,
        to_node.OpenStream(alloc_id=alloc_id),
        headers,
    )


@call("/v1/client/allocation/{rest:.*}", methods=ANY_METHOD, needs=PUBLIC, work=WorkClass.WAITING)
async def nothing(server: Server, query: Query) -> Any:
    """Any other path under an allocation."""
    return ApiResponse("this path is not part of the API: see /v1/openapi.json", status=404)


# --- the host --------------------------------------------------------------------------------------------------------


class MetadataRequest(Record):
    """Node metadata to change; null removes a key."""

    node_id: str = ""
    meta: Any = None


METADATA_KEY: Final = re.compile(r"[^\W\d][\w-]*(\.[^\W\d][\w-]*)*")


@call(
    "/v1/client/stats",
    methods=("GET", "OPTIONS"),
    needs=NODE_READ,
    gives=responses.HostStats,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def stats(server: Server, query: Query) -> Any:
    """A host's resource usage."""
    return await ask_host(server, chosen_node(server, query, unknown=NotFound), to_node.HOST_STATS, to_node.OfHost())


@call(
    "/v1/client/gc",
    methods=("GET", "PUT", "POST"),
    needs=NODE_WRITE,
    gives=None,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def collect(server: Server, query: Query) -> None:
    """Garbage-collect all terminal allocations on a node."""
    await ask_host(server, chosen_node(server, query), to_node.COLLECT, to_node.Collect())


@call(
    "/v1/client/metadata",
    methods=("GET",),
    needs=NODE_READ,
    gives=responses.NodeMetaResponse,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def metadata(server: Server, query: Query) -> Any:
    """A node's metadata: static, dynamic, and both merged."""
    return await ask_host(server, chosen_node(server, query), to_node.METADATA, to_node.OfHost())


@call(
    "/v1/client/metadata",
    methods=("POST",),
    needs=NODE_WRITE,
    gives=responses.NodeMetaResponse,
    takes=MetadataRequest,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def change_metadata(server: Server, query: Query) -> Any:
    """Change a node's dynamic metadata."""
    wanted = query.read(MetadataRequest)
    if wanted.meta is not None and not isinstance(wanted.meta, dict):
        raise BadRequest("Meta must be an object of strings; null removes a key")
    for key, value in (wanted.meta or {}).items():
        if value is not None and not isinstance(value, str):
            raise BadRequest(wrong_type(value, f"Meta.{key}", "a string or null"))
        if not key:
            raise BadRequest("a metadata key is empty")
        if not METADATA_KEY.fullmatch(key):
            raise BadRequest(
                f'the metadata key "{key}" is invalid: use names of letters, digits, "_" and "-", joined by dots'
            )
    return await ask_host(
        server,
        chosen_node(server, query, wanted.node_id),
        to_node.CHANGE_METADATA,
        to_node.ChangeMetadata(meta=wanted.meta or {}),
    )


class RenewRequest(Record):
    """The node whose identity to renew."""

    node_id: str = ""


@call(
    "/v1/client/identity",
    methods=("GET",),
    needs=NODE_READ,
    gives=responses.NodeIdentity,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def identity(server: Server, query: Query) -> Any:
    """The claims that identify a node."""
    node = server.state().node(chosen_node(server, query))
    assert node is not None, "it was found a moment ago"
    claims = {
        "aud": AUDIENCE,
        "sub": f"node:{server.settings['region']}:{node.node_pool}:{node.id}:default",
        "nomad_node_id": node.id,
        "nomad_node_pool": node.node_pool,
        "nomad_node_class": node.node_class,
        "nomad_node_datacenter": node.datacenter,
    }
    return {"Claims": claims}


@call(
    "/v1/client/identity/renew",
    needs=NODE_WRITE,
    gives=dict[str, Any],
    takes=RenewRequest,
    params={"node_id": str},
    work=WorkClass.WAITING,
)
async def renew_identity(server: Server, query: Query) -> Any:
    """Nodes authenticate with a secret that does not expire, so there is nothing to renew."""
    chosen_node(server, query, query.read(RenewRequest, optional=True).node_id)
    return {}
