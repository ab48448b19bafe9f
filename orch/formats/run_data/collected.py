"""The outputs and the logs of a garbage-collected job, where release 0.3.0 kept them. Functions raise OrchError."""

from __future__ import annotations

from functools import partial

from orch.common.protocols import to_node
from orch.common.storage.archive import Archive
from orch.model.jobs.job_history import JobHistory
from orch.server.history.pieces import OpenLog, Pieces


async def recall_from_node(pieces: Pieces, row: JobHistory) -> None:
    """Convert the outputs that were moved to a node's spool while they waited for the archive."""
    if not row.outputs_await_archive or pieces.backend.state().data_records(row.key):
        return

    async def read(name: str) -> bytes | None:
        return await pieces.call_node(row.outputs_kept_on, to_node.READ_BLOB, to_node.OfBlob(key=row.key, name=name))

    names = await pieces.call_node(row.outputs_kept_on, to_node.LIST_BLOBS, to_node.OfJob(key=row.key))
    await pieces.backend.run_data.archives.convert(row.key, names or (), read)


async def recall_from_archive(pieces: Pieces, archive: Archive, row: JobHistory) -> None:
    """Convert the tar archives in `outputs/` below the job's prefix."""
    directory = f"{pieces.prefix(row)}/outputs"
    names = await archive.names(directory)
    await pieces.backend.run_data.archives.convert(row.key, names, lambda name: archive.get(f"{directory}/{name}"))


async def open_plain_log(archive: Archive, path: str) -> OpenLog | None:
    """A whole log that is one object, without chunks; None if the archive lacks it."""
    size = await archive.size(path)
    return None if size is None else (size, partial(archive.read, path))
