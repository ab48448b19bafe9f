"""`alloc fs`: the files of an allocation."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.display.render import moment, nanoseconds, size, table
from orch.cli.failure import Failure, said
from orch.cli.tails import last_lines, lines_wanted
from orch.cli.task_choice import GROUP, JOB, chosen_alloc
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Request, at
from orch.sdk.client.resuming import resumed


@command(
    "[options] <allocation> <path>",
    switch("H", "Print sizes in bytes instead of rounded units."),
    switch("stat", "Print the file's metadata instead of its contents."),
    switch("f", "Keep printing data as it is appended to the file."),
    switch("tail", "Print only the end of the file."),
    option("n", "With -tail, the number of lines to print. Default: 10.", 0, "lines", needs="tail"),
    option("c", "With -tail, the number of bytes to print.", 0, "bytes", needs="tail"),
    JOB,
    GROUP,
    VERBOSE,
    takes=(0, 2),
)
def fs(call: Call) -> None:
    """List or print an allocation's files.

    Paths start at the allocation's root. File contents are printed unchanged.
    """
    alloc, rest = chosen_alloc(call)
    wanted = rest[0] if rest else "/"
    about: responses.AllocFileInfo = _send(call, Request("GET", _file("stat", alloc["ID"], wanted), {}))
    if call.on("stat"):
        call.say(_table(call, [about], with_type=True))
    elif about["IsDir"]:
        call.say(_table(call, _send(call, api.get_client_fs_ls(alloc["ID"], path=wanted)) or (), with_type=False))
    else:
        _show(call, alloc["ID"], wanted, about["Size"])


def _file(verb: str, alloc_id: str, wanted: str) -> str:
    """The API path for an operation on a file."""
    return f"{at('client', 'fs', verb, alloc_id)}?path={quote(wanted, safe='')}"


def _send[T](call: Call, request: Request[T]) -> T:
    try:
        return call.send(request)
    except OrchError as error:
        raise Failure(said(error)) from error


def _table(call: Call, files: Sequence[responses.AllocFileInfo], *, with_type: bool) -> str:
    kind = ("Content Type",) if with_type else ()
    rows: list[tuple[object, ...]] = [("Mode", "Size", "Modified Time", *kind, "Name")]
    for one in files:
        amount = one["Size"] if call.on("H") else size(one["Size"])
        own = (one.get("ContentType") or "",) if with_type else ()
        name = one["Name"] + ("/" if one["IsDir"] else "")
        rows.append((one["FileMode"], amount, moment(nanoseconds(one["ModTime"])), *own, name))
    return table(rows)


def _show(call: Call, alloc_id: str, wanted: str, length: int) -> None:
    def read_rest() -> Iterator[bytes]:
        if call.on("f"):
            frames = call.client.stream(_file("stream", alloc_id, wanted), offset=offset, origin="start", follow=True)
            return filter(None, (base64.b64decode(frame.get("Data") or "") for frame in frames))
        return call.client.read(_file("readat", alloc_id, wanted), offset=offset)

    try:
        offset = _start(call, alloc_id, wanted, length) if call.on("tail") else 0
        for part in resumed(read_rest):
            call.stdout.write_raw(part)
            offset += len(part)
    except OrchError as error:
        raise Failure(f"Error: cannot read the file: {said(error)}") from error


def _start(call: Call, alloc_id: str, wanted: str, length: int) -> int:
    """The offset of the last lines or bytes of a file."""

    def read_end(size: int) -> Iterator[bytes]:
        first = max(length - size, 0)
        return call.client.read(_file("readat", alloc_id, wanted), offset=first, limit=length - first)

    if call.number("c") > 0:
        return max(length - call.number("c"), 0)
    return max(length - len(last_lines(read_end, lines_wanted(call)).text), 0)
