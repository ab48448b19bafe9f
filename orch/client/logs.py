"""Reads and follows the logs of tasks, for the CLI and the SDK."""

from __future__ import annotations

import base64
import queue
import re
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final, TypeVar

from orch.client.interruptible import take
from orch.client.request import at
from orch.model.errors import OrchError

if TYPE_CHECKING:
    from orch.client.sync_client import Client

T = TypeVar("T")
Source = TypeVar("Source", bound=Hashable)

POLL_SECONDS: Final = 0.2
ARCHIVE_UNREADABLE: Final = b"[orch: earlier output is in the archive, which cannot be read now]\n"
"""The first line of a stored log whose start is missing for now."""
IN_ARCHIVE: Final = "their start is in the archive, which cannot be read now"
"""Why logs with that line are incomplete."""
LINE_END: Final = re.compile(rb"\n")


def log_chunks(client: Client, alloc_id: str, task: str, kind: str, **params: Any) -> Iterator[bytes]:
    """The bytes of one task's `stdout` or `stderr`, as they arrive."""
    params = {"task": task, "type": kind, "origin": "start", "follow": False, **params}
    for frame in client.stream(at("client", "fs", "logs", alloc_id), **params):
        if frame.get("Data"):
            yield base64.b64decode(frame["Data"])


def lines_of(chunks: Iterable[bytes], ends: re.Pattern[bytes] = LINE_END) -> Iterator[bytes]:
    """The lines of a log, without their ends. An unfinished line is the last, also before an error."""
    rest = b""
    try:
        for chunk in chunks:
            *lines, rest = ends.split(rest + chunk)
            yield from lines
    except OrchError:
        yield from filter(None, (rest,))
        raise
    yield from filter(None, (rest,))


def is_archive_marker(line: bytes) -> bool:
    """Whether the servers put this line in place of the start of a log."""
    return line == ARCHIVE_UNREADABLE[:-1]


def follow_all(
    discover: Callable[[], tuple[Iterable[Source], bool]],
    read: Callable[[Source], Iterator[T]],
    poll_seconds: float = POLL_SECONDS,
) -> Iterator[T]:
    """The output of all sources as it comes. `discover` lists the sources so far, and says whether more may come."""
    lines: queue.Queue[T | Exception | None] = queue.Queue(maxsize=10_000)
    closed = threading.Event()

    def put(item: T | Exception | None) -> bool:
        while not closed.is_set():
            try:
                lines.put(item, timeout=POLL_SECONDS)
            except queue.Full:
                continue
            return True
        return False

    def pump(source: Source) -> None:
        try:
            all(put(line) for line in read(source))
        except Exception as error:  # raised again by the reader
            put(error)

    def watch() -> None:
        pumps: dict[Source, threading.Thread] = {}
        try:
            while True:
                sources, may_grow = discover()
                for source in sources:
                    if source not in pumps:
                        pumps[source] = threading.Thread(target=pump, args=(source,), daemon=True)
                        pumps[source].start()
                if not may_grow or closed.wait(poll_seconds):
                    break
        except Exception as error:  # raised again by the reader
            put(error)
        for thread in pumps.values():
            thread.join()
        put(None)

    threading.Thread(target=watch, daemon=True).start()
    try:
        while (line := take(lines)) is not None:
            if isinstance(line, Exception):
                raise line
            yield line
    finally:
        closed.set()
