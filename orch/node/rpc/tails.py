"""A node's logs for history: the end of each log, the segments of long logs, and whole logs for the archive."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from orch.common.protocols import to_node
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender
from orch.common.workers import containing
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.log_segments import MAX_SEGMENTS, last_ranges
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.job_history import CUT, LogTail
from orch.model.run_data.stored import Content
from orch.node.fs.files import AllocFiles
from orch.node.fs.follow import LOGS, file_sizes, follow_logs, has_lost_start, written_logs
from orch.node.fs.spool import Spool
from orch.node.runtime import NodeRuntime

UNREADABLE: Final = b"[orch: this log was not kept, because the node could not read it as a regular file]\n"
SPARSE_BYTES = 128 << 20
COMPRESSION: Final = 32
"""The archive takes `SPARSE_BYTES` of a log, plus this multiple of its disk space: a file system may compress."""


def spooled_tasks(runtime: NodeRuntime, alloc_id: str) -> tuple[str, ...]:
    """The tasks of an allocation whose logs have moved to the spool; empty for another allocation."""
    with suppress(NotFound):
        if runtime.runner(alloc_id).folders.logs.exists():
            return ()
    return Spool(runtime.data_dir).tasks(alloc_id)


def log_tails(runtime: NodeRuntime, request: to_node.LogTails) -> dict[str, list[LogTail]]:
    """The end of each log that is not empty, for the allocations whose logs this node still has."""
    by_alloc = {}
    for alloc_id in request["alloc_ids"]:
        with containing("worker", f"the logs of allocation {alloc_id}"):
            if (tails := _alloc_tails(runtime, alloc_id, request)) is not None:
                by_alloc[alloc_id] = tails
    return by_alloc


def _alloc_tails(runtime: NodeRuntime, alloc_id: str, request: to_node.LogTails) -> list[LogTail] | None:
    result = None
    spool = Spool(runtime.data_dir)
    with suppress(NotFound):
        tails = list(_tails(runtime.files(alloc_id), alloc_id, runtime.runner(alloc_id).tasks, request))
        if runtime.runner(alloc_id).folders.root.exists():  # or else the logs were removed, not empty
            result = tails
    if tasks := spooled_tasks(runtime, alloc_id):  # checked last, because the logs may have moved during the read
        tails = list(_tails(spool.files(alloc_id), alloc_id, tasks, request))
        if spool.tasks(alloc_id):  # or else a full disk cost the logs during the read
            result = tails
    return result


def _tails(files: AllocFiles, alloc_id: str, tasks: Iterable[str], request: to_node.LogTails) -> Iterator[LogTail]:
    """A task can replace its log files with anything, and that must cost no other log."""
    written = None
    with suppress(OrchError, OSError):
        written = written_logs(files)
    for task in tasks:
        for kind in ("stdout", "stderr"):
            if written is None or f"{task}.{kind}" in written:
                tail = _with_end(files, LogTail(alloc_id=alloc_id, task=task, kind=kind), request["limit"])
                if tail.data:
                    yield tail if tail.is_cut and request.get("with_files") else replace(tail, files=())


def _with_end(files: AllocFiles, tail: LogTail, limit: int) -> LogTail:
    """The sizes are measured first, so that they say where the data is in a log that grows meanwhile."""
    name = f"{tail.task}.{tail.kind}"
    try:
        sizes = tuple(file_sizes(files, name).items())[-MAX_SEGMENTS:]
        data = b"".join(
            block
            for place in last_ranges(sizes, limit)
            for block in files.read(f"{LOGS}/{name}.{place.file}", place.start, place.end - place.start)
        )
    except OrchError, OSError:
        return replace(tail, data=UNREADABLE)
    if not sizes:
        return replace(tail, data=UNREADABLE)
    is_cut = sizes[0][0] > 0 or sum(size for _, size in sizes) > limit
    return replace(tail, data=data, is_cut=is_cut, files=sizes)


def send_segment(runtime: NodeRuntime, request: to_node.SendLogSegment) -> Content:
    """Send a range of a log file to the run data store. Raises: NotFound if the range is gone, SystemFailure."""
    path = f"{LOGS}/{request['task']}.{request['kind']}.{request['file']}"

    def blocks(files: AllocFiles) -> Iterator[bytes]:
        for start in range(request["start"], request["end"], CHUNK_BYTES):
            size = min(CHUNK_BYTES, request["end"] - start)
            try:
                block = b"".join(files.read(path, start, size))
            except (OrchError, OSError) as error:
                raise NotFound(f"the node cannot read {path}: {error}") from None
            if len(block) < size:
                raise NotFound(f"{path} was truncated")
            yield block

    return _send(runtime, request["space"], request["alloc_id"], blocks)


def send_log(runtime: NodeRuntime, space: str, alloc_id: str, task: str, kind: str) -> Content:
    """Send a stopped task's log to the run data store. Raises: NotFound if the log is gone, SystemFailure."""
    return _send(runtime, space, alloc_id, lambda files: _blocks(files, f"{task}.{kind}"))


def _send(runtime: NodeRuntime, space: str, alloc_id: str, blocks: Callable[[AllocFiles], Iterator[bytes]]) -> Content:
    was_spooled = bool(spooled_tasks(runtime, alloc_id))
    digests = []
    size = 0
    try:
        files = Spool(runtime.data_dir).files(alloc_id) if was_spooled else runtime.files(alloc_id)
        with Remote(runtime.servers.ask_store, ("", ""), is_node=True, space=space) as remote, Sender(remote) as sender:
            for block in blocks(files):
                digests.append(sender.add(block))
                size += len(block)
            sender.flush()
    except NotFound:
        if not was_spooled and spooled_tasks(runtime, alloc_id):  # the logs have moved during the read
            return _send(runtime, space, alloc_id, blocks)
        raise
    return Content(size=size, chunks=b"".join(digests))


def _blocks(files: AllocFiles, name: str) -> Iterator[bytes]:
    """Raises: NotFound unless the whole log was read."""
    try:
        size, allocated = _measure(files, name)
        left = min(size, SPARSE_BYTES + COMPRESSION * allocated)
        block = bytearray(CUT if left < size or has_lost_start(files, name) else b"")
        for piece in follow_logs(files, name, offset=size - left, follow=False):
            block += piece.data[:left]
            left -= len(piece.data)
            if len(block) > CHUNK_BYTES:
                yield bytes(block[:CHUNK_BYTES])
                del block[:CHUNK_BYTES]
            if left <= 0:
                break
    except (OrchError, OSError) as error:
        raise NotFound(f"the node cannot read the log {name}: {error}") from None
    if left > 0 or not size:
        raise NotFound(f"the node has removed the log {name}")
    yield bytes(block)


def _measure(files: AllocFiles, name: str) -> tuple[int, int]:
    """A log's size and its disk space. Hard links take their space once."""
    size = 0
    allocated: dict[int, int] = {}
    for file in files.list(LOGS):
        stream, _, number = file.name.rpartition(".")
        if stream == name and number.isdecimal() and file.file_mode.startswith("-"):
            with files.reading(f"{LOGS}/{file.name}") as descriptor:
                status = os.fstat(descriptor)
            size += status.st_size
            allocated[status.st_ino] = 512 * getattr(status, "st_blocks", status.st_size // 512)
    return size, sum(allocated.values())
