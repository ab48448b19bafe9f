"""Lets a task's downloads use the proxy of their host, whose password the task never gets.

A node with a proxy listens on a socket in the task's `secrets`, and adds the login there (`node/task_hooks/proxy.py`).
An installer knows only TCP, so a port on the task's loopback leads to that socket while the installer runs.

An import's run uploads this file, which therefore imports nothing of orch.
"""

from __future__ import annotations

import json
import os
import socket
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:  # asyncio is slow to import, and most hosts have no proxy
    from asyncio import StreamReader, StreamWriter

SOCKET = "proxy.sock"
DESCRIBE = b"DESCRIBE\r\n\r\n"
"""In place of an HTTP request, this asks the node for its `Description`."""
AGENT_RESTART_SECONDS = 120
CHUNK = 1 << 18
_OWN_PROXY = ("http_proxy", "https_proxy", "all_proxy")


class Description(TypedDict):
    """What a task may know of its host's proxy. `authorities` are the host's CAs, as PEM."""

    schemes: list[str]
    no_proxy: str
    authorities: str


@contextmanager
def through_host() -> Iterator[dict[str, str]]:
    """The variables with which a program downloads through the host's proxy, for the duration of the context.

    There are none if the host has neither a proxy nor a CA of its own. Raises: OSError.
    """
    secrets = os.environ.get("NOMAD_SECRETS_DIR")
    if not (secrets and Path(secrets, SOCKET).exists()):
        yield {}
        return
    import asyncio
    import ssl
    import tempfile

    with ExitStack() as stack:
        path = f"{_short_path(secrets, stack)}/{SOCKET}"
        described = _ask(path)
        bundle = stack.enter_context(tempfile.NamedTemporaryFile(suffix=".pem", dir=_writable_directory()))
        own = ssl.get_default_verify_paths().cafile  # an image may trust a private index that the host does not
        bundle.write(described["authorities"].encode() + (Path(own).read_bytes() if own else b""))
        bundle.flush()

        async def forward(reader: StreamReader, writer: StreamWriter) -> None:
            with _unix_socket() as connection:
                await asyncio.to_thread(connection.connect, path)  # unlike asyncio's, this call waits at a full backlog
                await join((reader, writer), await asyncio.open_connection(sock=connection.dup()))

        listener = socket.create_server(("127.0.0.1", 0))
        stack.enter_context(serving(listener, forward))
        yield variables_for(described, listener.getsockname()[1], bundle.name, os.environ)


def variables_for(described: Description, port: int, bundle: str, own: Mapping[str, str]) -> dict[str, str]:
    """The run's `own` proxy replaces the host's, its exceptions add to the host's, and its CA for pip or git stays."""
    trust = {"SSL_CERT_FILE": bundle, **{name: own.get(name, bundle) for name in ("PIP_CERT", "GIT_SSL_CAINFO")}}
    variables = trust if described["authorities"] else {}
    if not described["schemes"] or any(name.lower() in _OWN_PROXY for name in own):
        return variables
    direct = [one for one in (described["no_proxy"], own.get("no_proxy") or own.get("NO_PROXY")) if one]
    proxies = {f"{scheme}_proxy": f"http://127.0.0.1:{port}" for scheme in described["schemes"]}
    proxies["no_proxy"] = "*" if "*" in direct else ",".join(direct)
    in_upper_case = {name.upper(): value for name, value in proxies.items()}
    return {**proxies, **in_upper_case, **variables}


def _writable_directory() -> str | None:
    """orch's own directory in `local`, where the node takes no file for a result. An image may have no `/tmp`."""
    own = Path(os.environ.get("NOMAD_TASK_DIR", "/"), ".orch")
    return str(own) if os.access(own, os.W_OK) else None


def _short_path(directory: str, stack: ExitStack) -> str:
    """The full path may be too long for a socket, and a change of directory would affect other threads."""
    if sys.platform == "linux":
        descriptor = os.open(directory, os.O_PATH)
        stack.callback(os.close, descriptor)
        return f"/proc/self/fd/{descriptor}"
    import tempfile

    link = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")), "secrets")
    link.symlink_to(directory)
    return str(link)


def _ask(path: str) -> Description:
    """Waits for an agent that restarts. Raises: OSError."""
    deadline = time.monotonic() + AGENT_RESTART_SECONDS
    while True:
        try:
            with _unix_socket() as connection, connection.makefile("rb") as response:
                connection.settimeout(AGENT_RESTART_SECONDS)
                connection.connect(path)
                connection.sendall(DESCRIBE)
                described: Description = json.load(response)
                return described
        except (OSError, ValueError) as error:
            if time.monotonic() > deadline:
                raise OSError(f"the node does not respond about its proxy: {error}") from None
        time.sleep(0.5)


@contextmanager
def serving(listener: socket.socket, handle: Callable[[StreamReader, StreamWriter], Awaitable[None]]) -> Iterator[None]:
    """Handle the connections of a listener in a thread. The end of the context closes all of them, and the listener."""
    import asyncio

    stop, stopped = socket.socketpair()

    async def handle_and_close(reader: StreamReader, writer: StreamWriter) -> None:
        try:
            with suppress(OSError, EOFError, asyncio.LimitOverrunError, asyncio.CancelledError):
                await handle(reader, writer)
                writer.close()
                await writer.wait_closed()
        finally:
            writer.transport.abort()  # the end of the context does not wait for a peer that reads nothing

    async def serve() -> None:
        server = await asyncio.start_server(handle_and_close, sock=listener)
        stopped.setblocking(False)
        await asyncio.get_running_loop().sock_recv(stopped, 1)
        server.close()

    thread = threading.Thread(target=asyncio.run, args=(serve(),), name="orch-proxy", daemon=True)
    with stopped:
        thread.start()
        try:
            yield
        finally:
            stop.close()
            thread.join()


async def join(one: tuple[StreamReader, StreamWriter], other: tuple[StreamReader, StreamWriter]) -> None:
    """Copy in both directions until either side ends, as a proxy's tunnel does, and close both."""
    import asyncio

    async def copy(reader: StreamReader, writer: StreamWriter) -> None:
        try:
            with suppress(OSError):
                while data := await reader.read(CHUNK):
                    writer.write(data)
                    await writer.drain()
        finally:
            writer.close()  # this sends the rest first, and then ends the other direction

    await asyncio.gather(copy(one[0], other[1]), copy(other[0], one[1]))


def _unix_socket() -> socket.socket:
    if sys.platform == "win32":
        raise NotImplementedError
    return socket.socket(socket.AF_UNIX)
