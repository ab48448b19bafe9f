"""Reading the output of tasks."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterator
from threading import Event
from typing import Any, AnyStr, Final

from orch.model.errors import NotFound, OrchError
from orch.sdk.client.logs import LINE_END, follow_all, is_archive_marker, lines_of, log_chunks
from orch.sdk.client.sync_client import Client
from orch.sdk.launch import threads

log: Final = logging.getLogger("orch.sdk")

TAIL_BYTES: Final = 2000
_LINE_OR_BAR: Final = re.compile(rb"\n|(?<=[^\r\n])\r(?=[^\n])")
Source = tuple[str, str]
"""An allocation's ID, and the name of a task."""


def read_chunks(client: Client, source: Source, kind: str, **params: Any) -> Iterator[bytes]:
    """The bytes of one task's `stdout` or `stderr`. Raises: NotFound if its node has removed them."""
    alloc_id, task = source

    def warn(gap: str) -> None:
        if params.get("origin") != "end":
            log.warning("the %s of task %r in allocation %s is incomplete: %s", kind, task, alloc_id[:8], gap)

    try:
        yield from log_chunks(client, alloc_id, task, kind, on_gap=warn, **params)
    except NotFound as error:
        raise NotFound(
            f"the output of task {task!r} in allocation {alloc_id[:8]} is gone ({error}). Nodes garbage-collect "
            "finished allocations; see the node options gc_max_allocs and gc_max_disk_mb"
        ) from error


def read_lines(client: Client, source: Source, kind: str, *, into: set[Source], **params: Any) -> Iterator[str]:
    """The same as lines of text. When following, each state of a progress bar is a line.

    A source whose start is in an archive that cannot be read now is added to `into`.
    """
    ends = _LINE_OR_BAR if params.get("follow") else LINE_END
    for number, line in enumerate(lines_of(read_chunks(client, source, kind, **params), ends)):
        if number == 0 and is_archive_marker(line):
            into.add(source)
        yield (line if ends is LINE_END else line.lstrip(b"\r")).decode("utf-8", "replace")


def follow_logs[AnyStr: (bytes, str)](
    list_sources: Callable[[], tuple[dict[Source, str], bool]],
    read: Callable[[Source], Iterator[AnyStr]],
    ended: Event | None = None,
) -> Iterator[AnyStr]:
    """The output of all tasks as it comes. Each source is listed with the allocation whose output comes first."""
    check, sources = threads.checker(), dict[Source, str]()

    def discover() -> tuple[dict[Source, str], bool]:
        nonlocal sources
        check()
        sources, may_grow = list_sources()
        return sources, may_grow

    return follow_all(discover, read, after=lambda one: (sources[one], one[1]), ended=ended)


def log_tail(client: Client, source: Source, kind: str = "stderr") -> str:
    """The end of a task's log; empty if it cannot be read."""
    try:
        return "\n".join(read_lines(client, source, kind, into=set(), origin="end", offset=TAIL_BYTES))
    except OrchError:
        return ""
