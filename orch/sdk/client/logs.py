"""Reads and follows the logs of tasks, for the CLI and the SDK."""

from __future__ import annotations

import queue
import re
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from orch.model.errors import OrchError
from orch.model.tenants.shares import (
    CLOSED_EVENT,
    OverShare,
)
from orch.sdk.client.interruptible import take
from orch.sdk.client.log_frames import LogFrame, frames_in
from orch.sdk.client.log_position import ARCHIVE_UNREADABLE, LogPosition
from orch.sdk.client.request import at
from orch.sdk.client.resuming import resumed

if TYPE_CHECKING:
    from orch.model.responses import AllocationListStub
    from orch.sdk.client.sync_client import Client


POLL_SECONDS: Final = 0.2
QUEUED_ITEMS: Final = 128
"""How far `follow_all` reads ahead of a slow reader. An item may be a frame of 256 KiB."""
IN_ARCHIVE: Final = "their start is in the archive, which cannot be read now"
"""Why logs that start with `ARCHIVE_UNREADABLE` are incomplete."""
LINE_END: Final = re.compile(rb"\n")


def log_chunks(
    client: Client, alloc_id: str, task: str, kind: str, *, on_gap: Callable[[str], None] | None = None, **params: Any
) -> Iterator[bytes]:
    """The bytes of one task's `stdout` or `stderr`, as they arrive.

    A read from the start outlasts a pause of its reader, and tells `on_gap` what is missing.
    """

    def frames() -> Iterator[LogFrame]:
        return (frame for frame in log_frames(client, alloc_id, task, kind, **params) if frame["Data"])

    if params.get("origin") == "end" or params.get("offset"):
        return (frame["Data"] for frame in frames())
    position = LogPosition(on_gap or (lambda _: None), may_start_in_history=True)
    return resumed(lambda: position.new_bytes(frames()))


def log_frames(client: Client, alloc_id: str, task: str, kind: str, **params: Any) -> Iterator[LogFrame]:
    """The API's frames of that log. Raises: OverShare if the stream had to give way."""
    params = {"task": task, "type": kind, "origin": "start", "follow": False, "binary": True, **params}
    for frame in frames_in(client.read(at("client", "fs", "logs", alloc_id), **params)):
        if frame["FileEvent"].startswith(CLOSED_EVENT):
            raise OverShare(frame["FileEvent"].removeprefix(CLOSED_EVENT))
        yield frame


def lines_of(chunks: Iterable[bytes], ends: re.Pattern[bytes] = LINE_END) -> Iterator[bytes]:
    """The lines of a log, without their ends of one byte. An unfinished line is the last, also before an error."""
    rest = bytearray()
    try:
        for chunk in chunks:
            unsearched = max(len(rest) - 1, 0)  # whether the last byte is an end may depend on the next byte
            rest += chunk
            start = 0
            for end in ends.finditer(rest, unsearched):
                yield bytes(rest[start : end.start()])
                start = end.end()
            del rest[:start]
    except OrchError:
        yield from filter(None, (bytes(rest),))
        raise
    yield from filter(None, (bytes(rest),))


def line_blocks(chunks: Iterable[bytes], *, is_live: bool = True) -> Iterator[bytes]:
    """A log in blocks of whole lines, each line with its newline. An unfinished line is the last, also before an error.

    With `is_live`, a line that a carriage return redraws, such as a progress bar, comes in pieces as they arrive.
    """
    rest = bytearray()
    is_redrawn = False
    error = None
    try:
        for chunk in chunks:
            lines, newline, unfinished = chunk.rpartition(b"\n")
            if newline:
                yield b"".join((rest, lines, newline))
                rest.clear()
                is_redrawn = False
            # A final carriage return may be the first half of a Windows line end.
            is_redrawn = is_redrawn or (is_live and b"\r" in (rest[-1:] + unfinished)[:-1])
            rest += unfinished
            if is_redrawn and rest:
                yield bytes(rest)
                rest.clear()
    except OrchError as caught:
        error = caught
    if rest or is_redrawn:
        yield bytes(rest) + b"\n"
    if error is not None:
        raise error


def is_archive_marker(line: bytes) -> bool:
    """Whether the servers put this line in place of the start of a log."""
    return line == ARCHIVE_UNREADABLE[:-1]


def previous_attempts(allocs: Iterable[AllocationListStub]) -> dict[tuple[str, str], str]:
    """By allocation ID and task: the last allocation of the same name that ran the task and has finished.

    A lost allocation does not count, because its log may never end. A system job has one name on all nodes.
    """
    previous, finished = {}, dict[tuple[str, str, str], str]()
    for alloc in sorted(allocs, key=lambda one: one["CreateIndex"]):
        for task, state in (alloc["TaskStates"] or {}).items():
            slot = alloc["Name"], task, alloc["NodeID"] if alloc["JobType"] in ("system", "sysbatch") else ""
            if earlier := finished.get(slot):
                previous[alloc["ID"], task] = earlier
            if state["StartedAt"] and alloc["ClientStatus"] in ("complete", "failed"):
                finished[slot] = alloc["ID"]
    return previous


def follow_all[Source: Hashable, T](
    discover: Callable[[], tuple[Iterable[Source], bool]],
    read: Callable[[Source], Iterator[T]],
    poll_seconds: float = POLL_SECONDS,
    *,
    after: Callable[[Source], Source | None] = lambda _: None,
    ended: threading.Event | None = None,
) -> Iterator[T]:
    """The output of all sources as it comes. `discover` lists the sources so far, and says whether more may come.

    `after` names an earlier source whose output must be complete first. Once `ended` is set, `discover` is called
    without waiting for the next poll.
    """
    lines: queue.Queue[T | Exception | None] = queue.Queue(maxsize=QUEUED_ITEMS)
    closed = threading.Event()

    def put(item: T | Exception | None) -> bool:
        while not closed.is_set():
            try:
                lines.put(item, timeout=POLL_SECONDS)
            except queue.Full:
                continue
            return True
        return False

    def pump(source: Source, earlier: threading.Thread | None) -> None:
        if earlier is not None:
            earlier.join()
        try:
            all(put(line) for line in read(source))
        except Exception as error:  # raised again by the reader
            put(error)

    def watch() -> None:
        pumps: dict[Source | None, threading.Thread] = {}
        try:
            while True:
                had_ended = ended is not None and ended.is_set()
                sources, may_grow = discover()
                for source in sources:
                    if source not in pumps:
                        earlier = pumps.get(after(source))
                        pumps[source] = threading.Thread(target=pump, args=(source, earlier), daemon=True)
                        pumps[source].start()
                if not may_grow:
                    break
                (closed if ended is None or had_ended else ended).wait(poll_seconds)
                if closed.is_set():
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
