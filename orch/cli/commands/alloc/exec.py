"""`alloc exec`: run a command in a run or in a task, with a terminal or without."""

from __future__ import annotations

import base64
import os
import sys
import threading
from collections.abc import Mapping
from contextlib import AbstractContextManager, closing, nullcontext, suppress

from orch.cli.command import Call, command, option, switch
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import Failure, said
from orch.cli.flags import from_first
from orch.cli.lookup import HEX, even, is_name
from orch.cli.run_lookup import read_listing
from orch.cli.runs.entering import RANK, chosen_task
from orch.cli.task_choice import GROUP, JOB, TASK, chosen_alloc, only_task
from orch.cli.websocket import WebSocket
from orch.common.platform import terminal
from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.request import at

CHUNK = 32 * 1024
"""Bytes of input per message. In base64 a message must fit into a 64 KiB frame between actors."""
ESCAPE = option(
    "e",
    "Escape character: typed at the start of a line and followed by a dot, it disconnects. `none` disables it.",
    "~",
    "char",
)


def has_terminal() -> bool:
    """Whether standard input and output are both terminals."""
    return is_terminal(sys.stdin) and is_terminal(sys.stdout)


@command(
    "[options] <run | allocation> <command> [<args>...]",
    switch("i", "Forward standard input to the command.", default=True),
    switch("t", "Allocate a pseudo-terminal. Default: true if standard input and output are terminals."),
    ESCAPE,
    JOB,
    GROUP,
    TASK,
    RANK,
    takes=(0, 100000),
    forwards=from_first,
)
def execute(call: Call) -> int:
    """Run a command inside a run or a running task.

    In a run, the command has the run's directory, Python, packages, variables and secrets. A run is named by its ID,
    its name or a pattern.

    Exits with the command's exit code. Flags after the run or the allocation belong to the command.
    """
    words = call.args[1:]
    if call.args and not words:
        raise call.usage_error("Name the command to run after the run or the allocation")
    if _names_run(call):
        found = chosen_task(call, call.args[0])
        alloc_id, task = found.alloc_id, call.text("task") or found.task
    elif call.has("rank"):
        raise call.usage_error("-rank chooses among the allocations of a run, so name the run without -job")
    else:
        alloc = chosen_alloc(call)[0]
        alloc_id, task = alloc["ID"], only_task(alloc, call.text("task"))
    with_terminal = call.on("t") if call.has("t") else has_terminal()
    escape = "" if call.text("e") == "none" else call.text("e")
    return run_in(call, alloc_id, {"task": task, "command": words}, call.on("i"), with_terminal, escape)


def _names_run(call: Call) -> bool:
    """A word such as `face` may be either. An allocation wins, as in Nomad."""
    if not call.args or call.on("job") or call.program == "nomad" or is_name(call.args[0]):
        return False
    word = call.args[0]
    if len(word) < 2 or not HEX.issuperset(word):
        return True
    if call.optional(api.get_allocations(prefix=even(word), namespace=call.namespace or "*")):
        return False
    listing = read_listing(call, match=word, finished=1)
    return bool(listing and listing.jobs)


def run_in(
    call: Call, alloc_id: str, what: Mapping[str, object], is_interactive: bool, with_terminal: bool, escape: str
) -> int:
    """Run a command in an allocation, connected to this terminal, and return its exit code."""
    from json import dumps

    params = {name: dumps(value) if name == "command" else value for name, value in what.items()}
    try:
        where = at("client", "allocation", alloc_id, "exec")
        with (
            closing(WebSocket(call.client, where, tty=with_terminal, **params)) as socket,
            raw_terminal(with_terminal),
        ):
            return connect(call, socket, is_interactive, with_terminal, escape.encode())
    except OrchError as error:
        raise Failure(f"Error: cannot run the command in the task: {explained(error)}") from error


def explained(error: OrchError) -> str:
    """Why an exec session has failed. The server's denial is Nomad's, which names no capability."""
    if str(error) == "Permission denied":
        return f"{said(error)}. The token needs the capability alloc-exec, and alloc-node-exec without isolation"
    return said(error)


def connect(call: Call, socket: WebSocket, is_interactive: bool, with_terminal: bool, escape: bytes) -> int:
    over = threading.Event()
    if with_terminal:
        _send_size(socket)
        terminal.on_resize(lambda: _send_size(socket))
    if is_interactive:
        what = (socket, escape if with_terminal else b"", over, with_terminal and is_terminal(sys.stdin))
        threading.Thread(target=_pass_on, args=what, daemon=True).start()
    else:
        socket.send({"stdin": {"close": True}})
    for message in socket.messages():
        for name, out in (("stdout", call.stdout), ("stderr", call.stderr)):
            data = (message.get(name) or {}).get("data")
            if data:
                out.write_raw(base64.b64decode(data))
        if message.get("exited"):
            return int((message.get("result") or {}).get("exit_code") or 0)
    return 0 if over.is_set() else 1


def _pass_on(socket: WebSocket, escape: bytes, over: threading.Event, is_raw: bool) -> None:
    """Forward standard input. The escape character and a dot at the start of a line disconnect."""
    last = b"\n"
    with suppress(OSError):  # the reading thread reports a lost connection
        while data := _typed():
            if escape and last[-1:] in b"\r\n" + escape and (last[-1:] + data).endswith(escape + b"."):
                over.set()
                socket.hang_up()
                return
            last = data
            socket.send({"stdin": {"data": base64.b64encode(data).decode()}})
        if is_raw:  # in raw mode Ctrl-D is forwarded, so EOF means that the terminal was closed
            socket.hang_up()
        else:
            socket.send({"stdin": {"close": True}})


def _typed() -> bytes:
    try:
        return terminal.read_input(CHUNK)
    except OSError:  # a closed terminal raises EIO
        return b""


def _send_size(socket: WebSocket) -> None:
    try:
        size = os.get_terminal_size()
    except OSError:
        return  # not a terminal
    socket.send({"tty_size": {"height": size.lines, "width": size.columns}})


def raw_terminal(is_wanted: bool) -> AbstractContextManager[None]:
    """Put the terminal in raw mode, if standard input is one, so that every key is forwarded, including Ctrl-C."""
    return terminal.raw_mode() if is_wanted and is_terminal(sys.stdin) else nullcontext()
