"""Moves the blobs of format versions 2 and 3 into the store.

Those releases kept a directory for each job under `blobs/`, on a quorum of servers. Each server commits its own files
and then deletes them. Until that is done, no server says that a job has no data.
"""

from __future__ import annotations

import asyncio
import json
import logging
import shutil
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.core.run_data import blobs, protocol, rules
from orch.core.run_data.chunks import digest_of
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import histories
from orch.formats.run_data.archive_names import prefixes_of, superseded
from orch.model.errors import Conflict, NotFound, OrchError, Unavailable
from orch.model.jobs.job_history import OUTPUT_PREFIX
from orch.model.run_data.stored import Owner
from orch.server.run_data.contents import Contents
from orch.server.run_data.host import SURVEY_SECONDS, Host, Workers

log: Final = logging.getLogger("orch.rundata")

OWNER_FILE: Final = "_job.json"
BATCH_FILES: Final = 200
BATCH_BYTES: Final = 32 << 20
RETRY_SECONDS: Final = 1.0
WAIT_SECONDS: Final = 10.0
"""How long a request waits for the end of the migration."""
ASK_SECONDS: Final = 2.0


@final
class Migration:
    """One server's part."""

    def __init__(self, host: Host, workers: Workers, contents: Contents, data_dir: str) -> None:
        self._host = host
        self._workers = workers
        self._contents = contents
        self._root = Path(data_dir) / "blobs"
        self.is_running = bool(data_dir) and self._root.is_dir()
        self.error = ""
        self._is_over = False

    async def wait(self) -> None:
        """Return once a quorum has migrated, and no voter is known to be migrating. Raises: Unavailable."""
        deadline = asyncio.get_running_loop().time() + WAIT_SECONDS
        while not self._is_over:
            await self._host.read_barrier()
            voters = tuple(self._host.conf().voters)
            answers = dict(zip(voters, await asyncio.gather(*map(self._is_migrating, voters)), strict=True))
            finished = [server for server, answer in answers.items() if answer is False]
            if rules.is_quorum(finished, voters) and not any(answers.values()):
                await self._host.read_barrier()
                self._is_over = True
            elif asyncio.get_running_loop().time() > deadline:
                raise Unavailable("the servers are still converting the run data of an earlier release; try again")
            else:
                await asyncio.sleep(0.1)

    async def _is_migrating(self, server: int) -> bool | None:
        with suppress(OrchError):
            return (await self._host.call(server, protocol.STATUS, protocol.Done(), ASK_SECONDS)).is_migrating
        return None

    async def run(self) -> None:
        """Migrate, through any failure."""
        while self.is_running:
            try:
                await self._host.read_barrier()
                directories = await self._workers.on_thread(lambda: sorted(self._root.glob("*/")))
                for number, directory in enumerate(directories):
                    if number % 100 == 0:
                        log.info("converting the run data of %d jobs of an earlier release", len(directories) - number)
                    await self._migrate(directory)
                with suppress(OSError):  # a directory without a readable owner stays
                    self._root.rmdir()
                self.is_running = False
                self.error = ""
            except (OrchError, OSError) as error:
                self.error = f"cannot convert the run data of an earlier release yet: {error}"
                await asyncio.sleep(RETRY_SECONDS)

    async def _migrate(self, directory: Path) -> None:
        try:
            owner = self._owner(await self._workers.on_thread((directory / OWNER_FILE).read_bytes))
        except FileNotFoundError, NotADirectoryError, ValueError, TypeError:
            log.warning("%s names no job, and is not converted", directory)
            return
        if owner is not None:
            with suppress(NotFound):  # the job was purged meanwhile
                for names in await self._workers.on_thread(lambda: list(_batches(directory))):
                    await self._import(owner, directory, names)
        await self._workers.on_thread(shutil.rmtree, directory)

    def _owner(self, owner_file: bytes) -> Owner | None:
        """None if nothing needs the directory. Format version 2 recorded no indexes."""
        name, job_id, *indexes = json.loads(owner_file)
        namespace_index, job_index = indexes or (None, 0)
        state = self._host.state()
        namespace = state.namespace(name)
        if namespace is None or namespace_index not in (None, namespace.create_index):
            return None
        present = stored.owner_of(state, (name, job_id))
        if job_index in (0, present[2]):
            return present
        row = histories(state).get((name, job_id, job_index))
        return row.key if row is not None and row.output_bytes else None

    def _wanted(self, owner: Owner, names: Sequence[str]) -> list[str]:
        state = self._host.state()
        is_collected = owner[2] and stored.owner_of(state, owner[:2]) != owner
        slots = {stored.slot_of(generation) for generation in stored.generations(state, owner)}
        converted = tuple(prefix for slot in slots for prefix in prefixes_of(slot))
        new = [name for name in names if (*owner, name) not in stored.records(state) and not name.startswith(converted)]
        return [name for name in new if not is_collected or name.startswith(OUTPUT_PREFIX)]

    async def _import(self, owner: Owner, directory: Path, names: Sequence[str]) -> None:
        if not (names := self._wanted(owner, names)):
            return
        paths = [f"{directory.name}/{name}" for name in names]
        voters = tuple(self._host.conf().voters)
        votes = await asyncio.gather(*(self._digests_on(server, paths) for server in voters))

        def read() -> dict[str, bytes]:
            contents = {}
            for position, name in enumerate(names):
                data = (directory / name).read_bytes()
                counts = Counter(digests[position] for digests in votes if digests and digests[position])
                is_outvoted = counts[digest_of(data)] < max(counts.values(), default=0)
                if blobs.fits_name(name, data) and not is_outvoted:
                    contents[name] = data
                else:
                    log.warning("this server's copy of blob %s of job %r is damaged, and is not used", name, owner[1])
            return contents

        contents = await self._workers.on_thread(read)
        while True:
            await self._host.read_barrier()  # a server deletes its copies only after their commit
            if not (rest := {name: contents[name] for name in self._wanted(owner, list(contents))}):
                return
            with suppress(Conflict):  # another server was faster, with other content
                await self._contents.write(owner, rest, is_import=True)
                return

    async def _digests_on(self, server: int, paths: list[str]) -> list[bytes]:
        with suppress(OrchError):
            return await self._host.call(server, protocol.OLD_DIGESTS, paths, SURVEY_SECONDS)
        return []

    async def digests(self, paths: list[str]) -> list[bytes]:
        """The digests of this server's old files; empty for a file that is not here."""

        def digest(path: str) -> bytes:
            if all(map(blobs.NAME.fullmatch, path.split("/"))):
                with suppress(OSError):
                    return digest_of((self._root / path).read_bytes())
            return b""

        return await self._workers.on_thread(lambda: list(map(digest, paths)))


def _batches(directory: Path) -> Iterator[list[str]]:
    names = {path.name for path in directory.iterdir() if blobs.NAME.fullmatch(path.name)}
    batch: list[str] = []
    size = 0
    for name in sorted(names - superseded(names)):
        batch.append(name)
        size += (directory / name).stat().st_size
        if size >= BATCH_BYTES or len(batch) >= BATCH_FILES:
            yield batch
            batch = []
            size = 0
    yield batch
