"""Connects this process's terminal or streams to a command in a task."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Mapping
from contextlib import AbstractContextManager, closing, nullcontext, suppress

from orch.cli.command import Call, option
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import Failure, said
from orch.cli.websocket import WebSocket
from orch.common.platform import terminal
from orch.model.errors import OrchError
from orch.sdk.client.request import at

CHUNK = 512 << 10
"""The most bytes of input in one message."""
ESCAPE = option(
    "e",
    "Escape character: typed at the start of a line and followed by a dot, it disconnects. `none` disables it.",
    "~",
    "char",
)


def has_terminal() -> bool:
    """Whether standard input and output are both terminals."""
    return is_terminal(sys.stdin) and is_terminal(sys.stdout)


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
        for data, out in ((message.stdout, call.stdout), (message.stderr, call.stderr)):
            if data:
                out.write_raw(data)
        if message.exit_code is not None:
            return message.exit_code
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
            socket.send_input(data)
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
