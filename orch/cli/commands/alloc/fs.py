"""`alloc fs`: the files of an allocation."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from urllib.parse import quote

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.commands.alloc.logs import LINE_BYTES
from orch.cli.display.render import moment, nanoseconds, size, table
from orch.cli.failure import Failure, said
from orch.cli.task_choice import GROUP, JOB, chosen_alloc
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Request, at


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
    try:
        if not call.on("tail") and not call.on("f"):
            for part in call.client.read(_file("cat", alloc_id, wanted)):
                call.stdout.write_raw(part)
            return
        start = _start(call, alloc_id, wanted, length) if call.on("tail") else 0
        if not call.on("f"):
            where = _file("readat", alloc_id, wanted)
            for part in call.client.read(where, offset=start, limit=length - start):
                call.stdout.write_raw(part)
            return
        where = _file("stream", alloc_id, wanted)
        for frame in call.client.stream(where, offset=start, origin="start", follow=True):
            call.stdout.write_raw(base64.b64decode(frame.get("Data") or ""))
    except OrchError as error:
        raise Failure(f"Error: cannot read the file: {said(error)}") from error


def _start(call: Call, alloc_id: str, wanted: str, length: int) -> int:
    """The offset of the last lines or bytes of a file."""
    if call.number("c"):
        return max(length - call.number("c"), 0)
    lines = call.number("n") or 10
    window = lines * LINE_BYTES
    while True:
        first = max(length - window, 0)
        where = _file("readat", alloc_id, wanted)
        text = b"".join(call.client.read(where, offset=first, limit=length - first))
        found = text.splitlines(keepends=True)
        if len(found) > lines or not first:
            return length - sum(map(len, found[-lines:]))
        window *= 4
