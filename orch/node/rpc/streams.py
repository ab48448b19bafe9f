"""The streams that a node serves, as iterators of bytes for `Flow`."""

from __future__ import annotations

import os
import threading
from base64 import b64decode
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from orch.common.interfaces import ExecSession
from orch.common.protocols import to_node
from orch.common.rpc.streams import PART_BYTES
from orch.model.errors import BadRequest, DriverError, NotFound, SystemFailure
from orch.node.fs.follow import Piece, follow_file, to_frames
from orch.node.fs.frames import BINARY_FRAME_SIZE, FRAME_SIZE, Frame
from orch.node.fs.migrate import migrated_directories, pack_disk
from orch.node.fs.spool import Spool
from orch.node.operations import Operations
from orch.node.rpc.flow import Flow
from orch.node.rpc.tails import spooled_tasks
from orch.node.runtime import NodeRuntime

NOTHING_NEW: Final = b""
NOT_STARTED: Final = "cannot run "
"""The prefix of a supervisor's error for a program that does not exist."""


def logs(runtime: NodeRuntime, arguments: to_node.LogsRequest) -> Flow:
    """Output of a task."""
    alloc_id, task, kind = arguments["alloc_id"], arguments["task"], arguments["kind"]
    offset = arguments["offset"]
    origin = arguments["origin"]
    if arguments.get("with_spool") and spooled_tasks(runtime, alloc_id):
        spool = Spool(runtime.data_dir)
        pieces = _whole(
            spool.logs(alloc_id, task, kind, offset=offset, origin=origin), lambda: bool(spool.tasks(alloc_id))
        )
    else:
        runner = runtime.runner(alloc_id)
        if runner.is_finished and not runner.folders.root.exists():
            raise NotFound(f'the node has removed the files of allocation "{runner.alloc.id}"')
        pieces = runtime.logs(alloc_id, task, kind, offset=offset, origin=origin, follow=arguments["follow"])
        if not arguments["follow"]:
            pieces = _whole(pieces, lambda: not spooled_tasks(runtime, alloc_id))
    if arguments["plain"]:
        return Flow(_plain(pieces))
    return Flow(_framed(pieces, is_binary=arguments.get("binary", False)))


def _whole(pieces: Iterator[Piece], is_in_place: Callable[[], bool]) -> Iterator[Piece]:
    """A log whose files move during the read would end early, and pass for the whole log."""
    yield from pieces
    if not is_in_place():
        raise SystemFailure("the node has moved the log during the read; try again")


def file(runtime: NodeRuntime, arguments: to_node.FollowFile) -> Flow:
    """Stream a file in frames."""
    files = runtime.files(arguments["alloc_id"])
    pieces = follow_file(
        files,
        arguments["path"],
        offset=arguments["offset"],
        origin=arguments["origin"],
        follow=arguments["follow"],
    )
    return Flow(_framed(pieces))


def content(runtime: NodeRuntime, arguments: to_node.FileRange) -> Flow:
    """A file's raw content, or a range of it."""
    return Flow(runtime.files(arguments["alloc_id"]).read(arguments["path"], arguments["offset"], arguments["limit"]))


def _plain(pieces: Iterator[Piece]) -> Iterator[bytes]:
    for piece in pieces:
        yield piece.data


def _framed(pieces: Iterator[Piece], *, is_binary: bool = False) -> Iterator[bytes]:
    first = next(pieces, None)  # errors about the file are raised here
    yield NOTHING_NEW
    if first is not None:
        frames = to_frames(chain((first,), pieces), BINARY_FRAME_SIZE if is_binary else FRAME_SIZE)
        yield from map(Frame.binary if is_binary else Frame.encoded, frames)


# --- ephemeral disk migration ----------------------------------------------------------------------------------------


def snapshot(runtime: NodeRuntime, arguments: to_node.OpenStream) -> Flow:
    """An allocation's ephemeral disk as a tar archive."""
    runner = runtime.runner(arguments["alloc_id"])
    root = runner.folders.root
    return Flow(_tar(root, migrated_directories(runner.tasks)))


def _tar(root: Path, directories: tuple[str, ...]) -> Iterator[bytes]:
    read, write = os.pipe()

    def pack() -> None:
        try:
            with os.fdopen(write, "wb") as pipe:
                pack_disk(pipe, root, directories)
        except OSError:  # the reader disconnected, or a file shrank; the receiver sees a truncated archive
            return

    threading.Thread(target=pack, name="tar", daemon=True).start()
    with os.fdopen(read, "rb") as pipe:
        yield from iter(lambda: pipe.read(PART_BYTES), b"")


# --- exec ------------------------------------------------------------------------------------------------------------


def command(runtime: NodeRuntime, arguments: to_node.Exec) -> Flow:
    """Run a command in a task; each part of the stream is one WebSocket message."""
    session = Operations(runtime).exec(
        arguments["alloc_id"], arguments["task"], arguments["command"], tty=arguments["tty"]
    )
    return Flow(_messages(session, tty=arguments["tty"]), session.kill, partial(take_input, session))


def _messages(session: ExecSession, *, tty: bool) -> Iterator[bytes]:
    yield NOTHING_NEW
    try:
        for stream, data in session.output():
            yield _message(**{stream: {"data": data}})
        exit_code = _exit_code(session)
        for stream in ("stdout",) if tty else ("stdout", "stderr"):
            yield _message(**{stream: {"close": True}})
        yield _message(exited=True, result={"exit_code": exit_code} if exit_code else {})
    except OSError as error:
        raise DriverError(f"the command was killed: {error}") from error
    finally:
        session.close()


def _exit_code(session: ExecSession) -> int:
    try:
        return session.wait()
    except DriverError as error:
        what = str(error)
        if what.startswith(NOT_STARTED):
            what = f"cannot start the command {what[len(NOT_STARTED) :]}"
        raise DriverError(what) from error


def _message(**fields: Any) -> bytes:
    """Bytes are written in base64."""
    return msgspec.json.encode(fields)


def _decoded(text: str) -> bytes:
    """msgspec is several times as fast, but rejects the line breaks that some encoders add. Raises: ValueError."""
    try:
        return msgspec.convert(text, bytes)
    except msgspec.ValidationError:
        return b64decode(text)


def take_input(session: ExecSession, text: bytes) -> None:
    """Pass one WebSocket message to a command. Raises: BadRequest for an invalid message."""
    try:
        message = msgspec.json.decode(text) or {}
        stdin, size = message.get("stdin") or {}, message.get("tty_size")
        if stdin.get("data"):
            session.write(_decoded(stdin["data"]))
        if stdin.get("close"):
            session.close_input()
        if size:
            session.resize(int(size.get("height", 0)), int(size.get("width", 0)))
    except (msgspec.DecodeError, ValueError, AttributeError, TypeError) as error:
        raise BadRequest(f"invalid exec session message: {error}") from error
    except OSError:  # the command has just exited
        return
