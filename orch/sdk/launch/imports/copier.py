"""Downloads the objects of an import concurrently, large objects in ranges."""

from __future__ import annotations

import asyncio
import gzip
import shutil
import zlib
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from orch.sdk.launch.imports.listing import ImportFailed, Listed, is_same_object
from orch.sdk.launch.imports.progress import Progress

if TYPE_CHECKING:
    from obstore import Attributes, GetOptions, GetResult
    from obstore.store import ObjectStore

MIB: Final = 1 << 20
REQUESTS: Final = 16
RANGE_BYTES: Final = 8 * MIB
PROGRESS_SECONDS: Final = 10.0


@final
class Copier:
    """Downloads each object only as it was listed. With `decodes`, an object in gzip encoding is decompressed.

    The requests are asynchronous, because only then can a stop cancel their retries.
    """

    def __init__(self, store: ObjectStore, progress: Progress, *, decodes: bool) -> None:
        self._store = store
        self._progress = progress
        self._decodes = decodes
        self._requests = asyncio.Semaphore(REQUESTS)
        self._done = 0

    async def run(self, files: Mapping[str, Listed]) -> None:
        """Raises: ImportFailed, OSError, and obstore's errors."""
        waiting = iter(files.items())

        async def work() -> None:
            for path, entry in waiting:
                await self._copy(path, entry)

        reporting = asyncio.create_task(self._report(sum(entry.size for entry in files.values())))
        try:
            await _in_parallel(work)
        finally:
            reporting.cancel()

    async def _report(self, total: int) -> None:
        while True:
            before = self._done
            await asyncio.sleep(PROGRESS_SECONDS)
            remark = "; the bucket is busy or unreachable, and requests are repeated" if self._done == before else ""
            print(f"Downloaded {self._done / MIB:.1f} of {total / MIB:.1f} MiB{remark}")

    async def _copy(self, path: str, entry: Listed) -> None:
        draft = self._progress.draft(entry)
        try:
            if await self._has_ranges(entry):
                await self._copy_ranges(entry, draft)
            else:
                draft.write_bytes(b"")
                attributes = await self._download(entry, draft, 0, {})
                if self._decodes and _is_gzip(attributes):
                    await asyncio.to_thread(_decompress, draft, entry.key)
        except FileNotFoundError as error:
            if error.errno:  # of the disk; obstore's have no number
                raise
            if entry.size or not await self._is_directory(entry.key):
                raise ImportFailed(
                    f"the object {entry.key!r} was deleted during the import, or its key starts or ends with a slash"
                ) from None
            (self._progress.files / path).mkdir(parents=True, exist_ok=True)
            draft.unlink()
        else:
            self._progress.finish(path, entry)

    async def _has_ranges(self, entry: Listed) -> bool:
        """Whether to read the object in ranges. GCS may ignore a range of an encoded object."""
        if entry.size <= RANGE_BYTES:
            return False
        if not self._decodes:
            return True
        response = await self._get(entry, {"head": True})
        return not _is_gzip(response.attributes)

    async def _copy_ranges(self, entry: Listed, draft: Path) -> None:
        """After a failure or a stop, the ranges before the first gap stay for the next attempt."""
        first = self._progress.reopen(entry)
        self._done += first
        starts = range(first, entry.size, RANGE_BYTES)
        waiting = iter(starts)
        finished: set[int] = set()

        async def work() -> None:
            for start in waiting:
                await self._download(entry, draft, start, {"range": (start, min(start + RANGE_BYTES, entry.size))})
                finished.add(start)

        try:
            await _in_parallel(work)
        except BaseException:
            self._progress.suspend(entry, next((start for start in starts if start not in finished), entry.size))
            raise

    async def _download(self, entry: Listed, draft: Path, start: int, options: GetOptions) -> Attributes:
        """Write a response at `start` of the draft, and return the object's attributes."""
        async with self._requests:
            response = await self._get(entry, options)
            attributes = response.attributes
            with draft.open("r+b") as file:
                file.seek(start)
                async for block in response.stream(min_chunk_size=MIB):
                    self._done += file.write(block)
        return attributes

    async def _get(self, entry: Listed, options: GetOptions) -> GetResult:
        from obstore.exceptions import PreconditionError

        changed = f"the object {entry.key!r} changed during the import: wait until nothing writes below the prefix"
        if entry.e_tag:
            options = {**options, "if_match": entry.e_tag}
        try:
            response = await self._store.get_async(entry.key, options=options)
        except PreconditionError:
            raise ImportFailed(changed) from None
        if not is_same_object(entry, response.meta["size"], response.meta["e_tag"]):  # a store may ignore conditions
            raise ImportFailed(changed)
        return response

    async def _is_directory(self, key: str) -> bool:
        """Whether the key with a slash at its end exists, as the marker of an empty directory."""
        return bool(await anext(aiter(self._store.list(key, chunk_size=1)), None))


async def _in_parallel(work: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run a worker for each request. The first failure cancels the others, and is raised as it is."""
    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(REQUESTS):
                group.create_task(work())
    except ExceptionGroup as failures:
        raise failures.exceptions[0] from None


def _is_gzip(attributes: Attributes) -> bool:
    return attributes.get("Content-Encoding", "").lower() == "gzip"


def _decompress(draft: Path, key: str) -> None:
    plain = draft.with_suffix(".plain")
    try:
        with gzip.open(draft) as source, plain.open("wb") as target:
            shutil.copyfileobj(source, target, MIB)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise ImportFailed(
            f"the object {key!r} has the encoding gzip, but cannot be decompressed ({error}): "
            "remove its Content-Encoding, or upload it again"
        ) from None
    plain.replace(draft)
