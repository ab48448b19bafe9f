"""Reading the output of tasks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from orch.client.logs import log_chunks
from orch.client.sync_client import Client
from orch.model.errors import NotFound, OrchError

TAIL_BYTES: Final = 2000
_LINE: Final = re.compile(rb"\n")
_LINE_OR_BAR: Final = re.compile(rb"\n|(?<=[^\r\n])\r(?=[^\n])")
Source = tuple[str, str]
"""An allocation's ID, and the name of a task."""


def read_chunks(client: Client, source: Source, kind: str, **params: Any) -> Iterator[bytes]:
    """The bytes of one task's `stdout` or `stderr`. Raises: NotFound if its node has removed them."""
    alloc_id, task = source
    try:
        yield from log_chunks(client, alloc_id, task, kind, **params)
    except NotFound as error:
        raise NotFound(
            f"the output of task {task!r} in allocation {alloc_id[:8]} is gone ({error}). Nodes garbage-collect "
            "finished allocations; see the node options gc_max_allocs and gc_max_disk_mb"
        ) from error


def read_lines(client: Client, source: Source, kind: str, **params: Any) -> Iterator[str]:
    """The same as lines of text. When following, each state of a progress bar is a line."""
    rest, ends = b"", _LINE_OR_BAR if params.get("follow") else _LINE
    for chunk in read_chunks(client, source, kind, **params):
        *lines, rest = ends.split(rest + chunk)
        yield from (_text(line, ends) for line in lines)
    if rest:
        yield _text(rest, ends)


def _text(line: bytes, ends: re.Pattern[bytes]) -> str:
    return (line if ends is _LINE else line.lstrip(b"\r")).decode("utf-8", "replace")


def stderr_tail(client: Client, source: Source) -> str:
    """The end of a task's stderr; empty if it cannot be read."""
    try:
        return "\n".join(read_lines(client, source, "stderr", origin="end", offset=TAIL_BYTES, follow=False))
    except OrchError:
        return ""
