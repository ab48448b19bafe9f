"""Converts the checkpoints and outputs of release 0.3.0, which are tar archives in blobs, to generations."""

from __future__ import annotations

import asyncio
import os
import posixpath
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, final

from msgspec.structs import replace

from orch.common.run_data.transfer import Sender
from orch.core.run_data import protocol
from orch.core.state.run_data import stored
from orch.formats.run_data import tar
from orch.formats.run_data.archive_names import Archive, layers
from orch.model.errors import DataLost, Unavailable
from orch.model.run_data.stored import DataRecord, Owner, Part
from orch.server.run_data.contents import Contents
from orch.server.run_data.host import Host, Workers

WAIT_SECONDS: Final = 20.0

ReadBlob = Callable[[str], Awaitable[bytes | None]]


@final
class Archives:
    """Methods raise OrchError."""

    def __init__(self, host: Host, workers: Workers, contents: Contents) -> None:
        self._host = host
        self._workers = workers
        self._contents = contents
        self._conversions: dict[Owner, asyncio.Task[None]] = {}
        self._threads = asyncio.Semaphore(2)
        """Leaves the event loop's other threads to the rest of the server."""

    async def convert_stored(self, owner: Owner) -> None:
        """As `convert`, for the job's blobs in the store."""

        async def read(name: str) -> bytes | None:
            record = stored.records(self._host.state()).get((*owner, name))
            return None if record is None else await self._contents.read(record)

        await self.convert(owner, [record.name for record in self._host.state().data_records(owner)], read)

    async def convert(self, owner: Owner, names: Iterable[str], read: ReadBlob) -> None:
        """Commit the archives among these blobs as generations. Raises: Unavailable while that continues."""
        if not (current := layers(names)):
            return
        if owner not in self._conversions:
            self._conversions[owner] = self._workers.spawn(self._convert_all(owner, current, read))
        conversion = self._conversions[owner]
        await asyncio.wait([conversion], timeout=WAIT_SECONDS)
        if not conversion.done():
            raise Unavailable(f"the data that an earlier release stored for job {owner[1]!r} is being converted")
        conversion.result()

    async def _convert_all(self, owner: Owner, current: list[Archive], read: ReadBlob) -> None:
        try:
            for slot in dict.fromkeys(archive.slot for archive in current):
                try:
                    if not self._has_slot(owner, slot):
                        await self._convert_slot(owner, [archive for archive in current if archive.slot == slot], read)
                except DataLost:
                    if not self._has_slot(owner, slot):  # or else another server was faster, and deleted the blobs
                        raise
            await self._host.read_barrier()
        finally:
            del self._conversions[owner]

    def _has_slot(self, owner: Owner, slot: str) -> bool:
        return slot in map(stored.slot_of, stored.generations(self._host.state(), owner))

    async def _convert_slot(self, owner: Owner, archives: list[Archive], read: ReadBlob) -> None:
        state = self._host.state()
        sink = self._contents.blocking(stored.space_of(state, owner[0]))
        job = state.job(owner[0], owner[1])
        tasks = [task for group in job.task_groups for task in group.tasks] if job else []
        checkpoints = [task.orch.checkpoint for task in tasks if task.orch and task.orch.checkpoint]
        part = Part(
            slot=archives[0].slot, attempt=archives[-1].attempt, job_version=job.version if job else 0, is_final=True
        )

        async def get(name: str) -> bytes:
            if (data := await read(name)) is None:
                raise DataLost(f"stored run data is lost: no server had blob {name} of job {owner[1]!r}")
            return data

        def send() -> DataRecord:
            with Sender(sink) as sender:
                manifest, work = tar.convert(archives, lambda name: self._workers.on_loop(get(name)), sender)
                if not manifest.checkpoint and checkpoints:  # the directory was a part of the outputs
                    manifest = replace(manifest, checkpoint=os.fsencode(posixpath.normpath(checkpoints[0])))
                return sender.finish(manifest, "generation", part.name, replace(part, work=work))

        async with self._threads:
            record = await asyncio.to_thread(send)
        record = replace(record, time=max(archive.generation for archive in archives) * 1000)
        commit = protocol.Commit(job=owner[:2], records=(record,), is_import=True, job_index=owner[2])
        await self._host.call_leader(protocol.COMMIT, commit)
