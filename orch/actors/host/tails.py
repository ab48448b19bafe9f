"""The end of each log of some allocations, which the leader stores as history."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress

from orch.model.errors import NotFound
from orch.model.job_history import LogTail
from orch.runtime.client import Client
from orch.runtime.fs.files import AllocFiles
from orch.runtime.fs.follow import follow_logs, written_logs
from orch.runtime.fs.spool import Spool


def spooled_tasks(client: Client, alloc_id: str) -> tuple[str, ...]:
    """The tasks of an allocation whose logs have moved to the spool; empty for another allocation."""
    with suppress(NotFound):
        if client.runner(alloc_id).folders.logs.exists():
            return ()
    return Spool(client.data_dir).tasks(alloc_id)


def log_tails(client: Client, alloc_ids: Iterable[str], limit: int) -> dict[str, list[LogTail]]:
    """The last `limit` bytes of each log that is not empty, for the allocations whose logs this node still has."""
    found, spool = {}, Spool(client.data_dir)
    for alloc_id in alloc_ids:
        with suppress(NotFound):
            tails = list(_tails(client.files(alloc_id), alloc_id, client.runner(alloc_id).tasks, limit))
            if client.runner(alloc_id).folders.root.exists():  # or else the logs were removed, not empty
                found[alloc_id] = tails
        if tasks := spooled_tasks(client, alloc_id):  # checked last, because the logs may have moved during the read
            tails = list(_tails(spool.files(alloc_id), alloc_id, tasks, limit))
            if spool.tasks(alloc_id):  # or else a full disk cost the logs during the read
                found[alloc_id] = tails
    return found


def _tails(files: AllocFiles, alloc_id: str, tasks: Iterable[str], limit: int) -> Iterator[LogTail]:
    written = written_logs(files)
    for task in tasks:
        for kind in ("stdout", "stderr"):
            if (name := f"{task}.{kind}") not in written:
                continue
            data = bytearray()
            for piece in follow_logs(files, name, offset=limit + 1, origin="end", follow=False):
                data += piece.data
                if len(data) > 2 * limit:  # the task writes as fast as this reads
                    break
            if data:
                yield LogTail(
                    alloc_id=alloc_id, task=task, kind=kind, data=bytes(data[-limit:]), is_cut=len(data) > limit
                )
