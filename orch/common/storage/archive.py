"""The archive of job history: a directory, or a bucket of S3 or GCS."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from orch.common.limits.deadlines import probe_unless_recent
from orch.common.run_data.bucket import failure_reason, is_cloud, open_cloud, read_key, writer_of
from orch.common.run_data.bucket_writes import BucketWriter
from orch.common.run_data.disk import make_private_directory, write_durably
from orch.common.storage.data_dir import make_directory
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import SystemFailure
from orch.model.options.server import ARCHIVE_ENDPOINT, ARCHIVE_KEY, ARCHIVE_REGION, ARCHIVE_URL, ARCHIVE_VIRTUAL_HOSTED

if TYPE_CHECKING:
    from obstore.store import ObjectStore

READ_BYTES: Final = 1 << 20
READ_TIMEOUT: Final = "5m"


def open_store(options: Mapping[str, str]) -> ObjectStore:
    """The store that the `archive.*` server options name. Raises: OSError, ValueError, LookupError."""
    from obstore.store import LocalStore

    url = ARCHIVE_URL.text(options)
    if not is_cloud(url):
        make_directory(Path(url).parent)
        make_private_directory(Path(url))
        return LocalStore(url, automatic_cleanup=True)
    return open_cloud(_settings(options), read_timeout=READ_TIMEOUT)


def _settings(options: Mapping[str, str]) -> BucketSettings:
    """Reads the credentials file. Raises: OSError, ValueError."""
    return BucketSettings(
        url=ARCHIVE_URL.text(options),
        endpoint=ARCHIVE_ENDPOINT.text(options),
        region=ARCHIVE_REGION.of(options),
        key=read_key(ARCHIVE_KEY.text(options), ARCHIVE_KEY.name),
        is_virtual_hosted=ARCHIVE_VIRTUAL_HOSTED.of(options),
    )


def _write_private(root: Path, path: str, data: bytes, *, overwrites: bool) -> None:
    """obstore neither syncs its files nor restricts their modes."""
    write_durably(root / path, data, overwrites=overwrites)
    with suppress(OSError):  # the cluster's directory may exist already, open to all users
        if (top := root / path.partition("/")[0]).stat().st_mode & 0o077:
            top.chmod(0o700)


@final
class Archive:
    """Objects by path. An object appears whole or not at all. Every method raises SystemFailure.

    `guard` is awaited before each write (with True) and each deletion (with False), and forbids the change by raising.
    """

    def __init__(self, options: Mapping[str, str], guard: Callable[[bool], Awaitable[None]] | None = None) -> None:
        self._guard = guard
        self._options = options
        self._opened: ObjectStore | None = None
        self._writer: BucketWriter | None = None

    @asynccontextmanager
    async def _store(self) -> AsyncIterator[ObjectStore]:
        """After a failure the store is opened again, which reads renewed credentials."""
        from obstore.exceptions import BaseError

        url = ARCHIVE_URL.text(self._options)
        try:
            if not is_cloud(url):  # or each call would leave a thread on a hung mount
                await asyncio.to_thread(probe_unless_recent, url)
            if (store := self._opened) is None:
                opened: ObjectStore = await asyncio.to_thread(open_store, self._options)
                store = self._opened = opened
            yield store
        except (BaseError, OSError, ValueError, LookupError, TypeError) as error:
            self._opened = None
            self._writer = None
            reason = failure_reason(error, ARCHIVE_KEY.name)
            raise SystemFailure(f"the archive {url} failed: {reason}") from None

    async def put(self, path: str, data: bytes, *, overwrites: bool = True) -> None:
        """Write an object. Without `overwrites`, an existing object stays, if the store has conditional writes."""
        if self._guard is not None:
            await self._guard(True)
        url = ARCHIVE_URL.text(self._options)
        async with self._store():
            if is_cloud(url):
                await asyncio.to_thread(self._upload, path, data, overwrites=overwrites)
            else:
                await asyncio.to_thread(_write_private, Path(url), path, data, overwrites=overwrites)

    def _upload(self, path: str, data: bytes, *, overwrites: bool) -> None:
        writer = self._writer or writer_of(_settings(self._options), read_timeout=READ_TIMEOUT)
        self._writer = writer
        if overwrites:
            writer.put(path, data)
        else:
            writer.create(path, data)

    async def get(self, path: str) -> bytes | None:
        """An object; None if it does not exist."""
        async with self._store() as store:
            with suppress(FileNotFoundError):
                return await asyncio.to_thread(bytes, await (await store.get_async(path)).bytes_async())
        return None

    async def size(self, path: str) -> int | None:
        """An object's size; None if it does not exist."""
        async with self._store() as store:
            with suppress(FileNotFoundError):
                return (await store.head_async(path))["size"]
        return None

    async def read(self, path: str, start: int) -> AsyncIterator[memoryview]:
        """An object from an offset below its size, in parts."""
        async with self._store() as store:
            found = await store.get_async(path, options={"range": {"offset": start}} if start else {})
            async for part in found.stream(min_chunk_size=READ_BYTES):
                yield memoryview(part)

    async def names(self, prefix: str) -> list[str]:
        """The paths below a prefix, without the prefix."""
        async with self._store() as store:
            return [one["path"].removeprefix(f"{prefix}/") for one in await store.list(prefix).collect_async()]

    async def has_below(self, prefix: str) -> bool:
        """Whether any object is below a prefix."""
        async with self._store() as store:
            async for objects in store.list(prefix, chunk_size=1):
                return bool(objects)
        return False

    async def delete(self, prefix: str) -> None:
        """Delete every object below a prefix."""
        if self._guard is not None:
            await self._guard(False)
        for name in await self.names(prefix):
            async with self._store() as store:
                with suppress(FileNotFoundError):
                    await store.delete_async(f"{prefix}/{name}")
