"""Exec sessions in running tasks, over a websocket, and the tasks' stacks, which need the same permissions.

Both sides send JSON messages. The client sends `{"stdin": {"data": BASE64}}`, `{"stdin": {"close": true}}` and
`{"tty_size": {...}}`. The server sends `{"stdout": {"data": BASE64}}` and the like, then `{"exited": true, "result":
{"exit_code": N}}`, and closes. Errors are reported in the close code and reason.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypedDict

import msgspec
from aiohttp import WSCloseCode, WSMsgType, web

from orch.common.http_forwarding import is_websocket
from orch.common.protocols import to_node
from orch.common.rpc.streams import Stream, batches_of
from orch.common.tasks import end_tasks
from orch.model.errors import BadRequest, Forbidden, NotFound, OrchError, UserError
from orch.model.jobs.job import Task
from orch.model.jobs.mapped_user import mapped_user
from orch.model.spec.intake.run_as import user_of
from orch.model.tenants.security import policy_of
from orch.model.work import WorkClass
from orch.server.api.encoding.json_text import read_json
from orch.server.api.encoding.numbers import bool_param
from orch.server.api.http.cors import check_tokenless
from orch.server.api.http.node_proxy import ask_host, node_of_alloc
from orch.server.api.http.node_streams import opened
from orch.server.api.http.permissions import EXEC, READ_STACKS
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import call, raw
from orch.server.api.http.session_socket import SessionSocket
from orch.server.server import Server

MAX_REASON: Final = 123
"""The longest close reason of a websocket, in bytes."""


class Command(TypedDict):
    """What a session runs."""

    task: str
    command: list[str]
    tty: bool


@raw("GET", "/v1/client/allocation/{alloc_id}/exec", needs=EXEC)
async def run_command(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Run a command in a task."""

    def wanted() -> Command:
        tty = bool_param(query, "tty", status=500)
        return {"task": query.text("task"), "tty": tty, "command": _command(query.text("command"))}

    return await _session(server, query, request, query.path["alloc_id"], wanted)


def _command(text: str) -> list[str]:
    if not text:
        return []
    try:
        command = read_json(text.encode(), "the parameter command is not JSON")
    except BadRequest as error:
        raise OrchError(str(error)) from error
    if not isinstance(command, list) or not all(isinstance(part, str) for part in command):
        raise OrchError("the parameter command must be a JSON list of strings")
    return command


@raw("GET", "/v1/job/{job_id:.*}/action", needs=EXEC)
async def run_action(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Run an action that the job defines."""

    def wanted() -> Command:
        tty = bool_param(query, "tty", status=500)
        if not query.text("allocID"):
            raise BadRequest("pass the allocation's ID as the parameter allocID")
        task, name = _task_of(server, query), query.text("action")
        for action in task.actions:
            if action.name == name:
                return {"task": task.name, "tty": tty, "command": [action.command, *action.args]}
        raise NotFound(f'task {task.name} has no action "{name}": add an action block to the task')

    return await _session(server, query, request, query.text("allocID"), wanted)


@call("/v1/client/allocation/{alloc_id}/stacks", methods=("GET",), needs=READ_STACKS, work=WorkClass.WAITING)
async def read_stacks(server: Server, query: Query) -> Any:
    """The Python stacks of the running `task`, or of all running tasks. This route is not part of the stable API."""
    alloc_id = query.path["alloc_id"]
    node_id = node_of_alloc(server, alloc_id)
    _check_user(server, query, alloc_id)
    request = to_node.OfTask(alloc_id=alloc_id, task=query.text("task"))
    return msgspec.to_builtins(await ask_host(server, node_id, to_node.STACKS, request))


def _task_of(server: Server, query: Query) -> Task:
    """The task named in an action request. Raises: UserError."""
    state = server.state()
    alloc = state.alloc(query.text("allocID"))
    job = state.job_of(alloc) if alloc is not None else None
    if alloc is None or job is None:
        raise NotFound(f'Unknown allocation "{query.text("allocID")}"')
    if not query.text("task"):
        raise BadRequest("pass the task's name as the parameter task")
    group = job.group(alloc.task_group)
    task = group.task(query.text("task")) if group else None
    if task is None:
        raise NotFound(f"job {job.id} has no task {query.text('task')}")
    return task


def _check_user(server: Server, query: Query, alloc_id: str) -> None:
    """A command has its task's user, so a mapped user's tasks are closed to other members. Raises: Forbidden."""
    state = server.state()
    alloc = state.alloc(alloc_id)
    job = state.job_of(alloc) if alloc is not None else None
    if job is None or query.principal.acl.is_management:
        return
    policy = policy_of(state.namespace(job.namespace))
    users = {task.user for group in job.task_groups for task in group.tasks}
    if (policy.run_as or any(map(mapped_user, users))) and users != {user_of(query.principal.token, policy) or None}:
        raise Forbidden("Permission denied: the task does not run as the user that the namespace gives your token")


async def _session(
    server: Server, query: Query, request: web.Request, alloc_id: str, wanted: Callable[[], Command]
) -> web.StreamResponse:
    """Always open the websocket, because errors are reported through it too."""
    if not is_websocket(request):
        raise Rejected("this route needs a WebSocket: send an Upgrade request")
    socket = SessionSocket(request)
    await socket.open()
    try:
        if query.text("ws_handshake") == "true":
            first = await socket.receive()  # browsers cannot set headers, so the first message has the token
            if query.present is not None:
                text = first.data if first.type is WSMsgType.TEXT else ""
                if not _names_token(text):
                    check_tokenless(request)
                query.present(text)
        arguments = wanted()
        if not arguments["task"]:
            raise BadRequest("pass the task's name as the parameter task")
        node_id = node_of_alloc(server, alloc_id)
        _check_user(server, query, alloc_id)
        start = to_node.Exec(
            alloc_id=alloc_id, task=arguments["task"], tty=arguments["tty"], command=arguments["command"]
        )
        async with opened(server, node_id, to_node.OPEN_EXEC, start) as stream:
            await _talk(stream, socket)
    except ConnectionError:
        return socket
    except OrchError as error:
        reason = str(error).encode()[:MAX_REASON].decode(errors="ignore").encode()
        is_theirs = isinstance(error, UserError) and error.status < 500
        code = WSCloseCode.POLICY_VIOLATION if is_theirs else WSCloseCode.INTERNAL_ERROR
        await socket.close(code=code, message=reason)
        return socket
    await socket.wait_until_read()
    socket.disconnect()
    return socket


def _names_token(handshake: str) -> bool:
    try:
        return bool(json.loads(handshake).get("auth_token"))
    except ValueError, AttributeError:
        return False


async def _talk(stream: Stream, socket: web.WebSocketResponse) -> None:
    """Relay both directions until the command exits or the client disconnects. Raises: OrchError, ConnectionError."""

    async def listen() -> None:
        async for message in socket:
            if message.type is WSMsgType.TEXT and message.data:
                with suppress(NotFound):  # the stream is closed, and `speak` still has its last output
                    await stream.write((message.data.encode(),))
        raise ConnectionError("the client left")

    async def speak() -> None:
        async for batch in batches_of(stream):
            for part in batch:
                await socket.send_frame(part, WSMsgType.TEXT)

    speaking, listening = asyncio.create_task(speak()), asyncio.create_task(listen())
    try:
        await asyncio.wait((speaking, listening), return_when=asyncio.FIRST_COMPLETED)
        await (speaking if speaking.done() else listening)
    finally:
        await end_tasks((speaking, listening))
