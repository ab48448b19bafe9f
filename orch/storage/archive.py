"""The archive of job history: a directory, or a bucket of S3 or GCS.

Without credentials obstore would ask the cloud's metadata service. `skip_signature` does not prevent that for
every request to GCS, so a bucket without a key gets an empty credential too.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final
from urllib.parse import urlsplit

from orch.model.errors import SystemFailure
from orch.options.server import ARCHIVE_ENDPOINT, ARCHIVE_KEY, ARCHIVE_REGION, ARCHIVE_URL

if TYPE_CHECKING:
    from obstore.store import ObjectStore

RETRY: Final[Any] = {"max_retries": 2, "retry_timeout": timedelta(seconds=30)}
TIMEOUTS: Final = {"connect_timeout": "10s", "read_timeout": "5m", "timeout": "24h"}
READ_BYTES: Final = 1 << 20
_STATUS: Final = re.compile(r"status code: (\d{3})")


def open_store(options: Mapping[str, str]) -> ObjectStore:
    """The store that the `archive.*` server options name. Raises: OSError, ValueError, LookupError."""
    from obstore.store import GCSStore, LocalStore, S3Store

    url, endpoint = ARCHIVE_URL.text(options), ARCHIVE_ENDPOINT.text(options)
    parts = urlsplit(url)
    if parts.scheme not in ("s3", "gs"):
        return LocalStore(url, mkdir=True, automatic_cleanup=True)
    path = ARCHIVE_KEY.text(options)
    key = _read_key(path) if path else None
    settings: dict[str, Any] = {
        "prefix": parts.path.strip("/") or None,
        "retry_config": RETRY,
        "client_options": {"allow_http": endpoint.startswith("http://"), **TIMEOUTS},
        **({} if key else {"skip_signature": True}),
    }
    if parts.scheme == "gs":
        settings |= {"base_url": endpoint} if endpoint else {}
        empty = {"credential_provider": lambda: {"token": "", "expires_at": None}}
        settings |= {"service_account_key": json.dumps(key)} if key else empty
        return GCSStore(parts.netloc, **settings)
    key = key or {"AccessKeyId": "", "SecretAccessKey": ""}
    login = {"access_key_id": key["AccessKeyId"], "secret_access_key": key["SecretAccessKey"]}
    settings["credential_provider"] = lambda: {**login, "token": key.get("SessionToken"), "expires_at": None}
    settings |= {"endpoint": endpoint} if endpoint else {}
    return S3Store(parts.netloc, region=ARCHIVE_REGION.of(options), **settings)


def _read_key(path: str) -> dict[str, str]:
    with suppress(ValueError):
        if isinstance(key := json.loads(Path(path).read_text()), dict) and key:
            return key
    raise ValueError("archive.credentials_file must be a JSON object with the bucket's key")


@final
class Archive:
    """Objects by path. An object appears whole or not at all. Every method raises SystemFailure."""

    def __init__(self, options: Mapping[str, str]) -> None:
        self._options = options
        self._opened: ObjectStore | None = None

    @contextmanager
    def _store(self) -> Iterator[ObjectStore]:
        """After a failure the store is opened again, which reads renewed credentials."""
        from obstore.exceptions import BaseError

        try:
            self._opened = self._opened or open_store(self._options)
            yield self._opened
        except (BaseError, OSError, ValueError, LookupError, TypeError) as error:
            self._opened = None
            status = _STATUS.search(str(error))
            reason = (
                f"status {status[1]}" if status else re.sub(r"https?://\S+", "<url>", str(error).partition("\n")[0])
            )
            if isinstance(error, KeyError):
                reason = f"archive.credentials_file has no {error}"
            raise SystemFailure(f"the archive {ARCHIVE_URL.text(self._options)} failed: {reason}") from None

    async def put(self, path: str, data: bytes | AsyncIterator[bytes]) -> None:
        """Write an object."""
        with self._store() as store:
            await store.put_async(path, data, max_concurrency=2)

    async def get(self, path: str) -> bytes | None:
        """An object; None if it does not exist."""
        with self._store() as store, suppress(FileNotFoundError):
            return bytes(await (await store.get_async(path)).bytes_async())
        return None

    async def size(self, path: str) -> int | None:
        """An object's size; None if it does not exist."""
        with self._store() as store, suppress(FileNotFoundError):
            return (await store.head_async(path))["size"]
        return None

    async def read(self, path: str, start: int) -> AsyncIterator[bytes]:
        """An object from an offset below its size, in parts."""
        with self._store() as store:
            found = await store.get_async(path, options={"range": {"offset": start}} if start else {})
            async for part in found.stream(min_chunk_size=READ_BYTES):
                yield bytes(part)

    async def names(self, prefix: str) -> list[str]:
        """The paths below a prefix, without the prefix."""
        with self._store() as store:
            return [one["path"].removeprefix(f"{prefix}/") for one in await store.list(prefix).collect_async()]

    async def delete(self, prefix: str) -> None:
        """Delete every object below a prefix."""
        for name in await self.names(prefix):
            with self._store() as store, suppress(FileNotFoundError):
                await store.delete_async(f"{prefix}/{name}")
