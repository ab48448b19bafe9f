"""Objects in S3, GCS or a shared directory."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final
from urllib.parse import urlsplit

from orch.common.integrations.buckets import Address, Login, Rejection, ServiceAccount, gcs_token, open_bucket, s3_key
from orch.common.integrations.host_proxy import HostProxy
from orch.common.run_data.bucket_writes import BucketWriter
from orch.common.run_data.disk import DRAFT, MISWRITTEN
from orch.common.run_data.shared_directory import SharedDirectory
from orch.core.run_data import marker
from orch.core.run_data.chunks import Buffer
from orch.core.run_data.protocol import BucketSettings, Listed
from orch.model.errors import Unavailable

if TYPE_CHECKING:
    from obstore.store import ObjectStore

GOOGLE_ENDPOINT: Final = "https://storage.googleapis.com"
RETRY: Final[Any] = {"max_retries": 2, "retry_timeout": timedelta(seconds=30)}
"""obstore's retries cannot be cancelled, and treat an unreachable bucket like a busy bucket. So callers back off."""
WRITES: Final = 2
READ_TIMEOUT: Final = "60s"
_THROTTLING: Final = re.compile(r" failed: status (429|503)\b")


def is_cloud(url: str) -> bool:
    """False for a directory."""
    return urlsplit(url).scheme in ("s3", "gs")


def open_cloud(
    settings: BucketSettings,
    *,
    read_timeout: str,
    is_verified: bool = False,
    has_checksums: bool = False,
    headers: Mapping[str, str] | None = None,
) -> ObjectStore:
    """A bucket. If the writer reads objects back (`is_verified`), S3's signature need not cover each object as well.

    `has_checksums` adds a SHA-256 to each write to S3. `headers` go with every request.
    Raises: ValueError, LookupError.
    """
    parts = urlsplit(settings.url)
    s3_options: dict[str, Any] = {"unsigned_payload": is_verified}
    if has_checksums:
        s3_options["checksum_algorithm"] = "SHA256"
    provider = f"https://s3.{settings.region}.amazonaws.com" if parts.scheme == "s3" else GOOGLE_ENDPOINT
    proxy = HostProxy.of(os.environ).for_bucket(settings.endpoint or provider)
    return open_bucket(
        Address(parts.scheme, parts.netloc, settings.endpoint, settings.region, settings.is_virtual_hosted),
        _login(parts.scheme, settings.key),
        retries=RETRY,
        http={"read_timeout": read_timeout, "default_headers": dict(headers or {}), **proxy},
        prefix=parts.path.strip("/"),
        s3_options=s3_options,
    )


def _login(scheme: str, key_file: str) -> Login:
    """The login in the content of a credentials file. Raises: ValueError, LookupError."""
    if not key_file:
        return None
    key = json.loads(key_file)
    if scheme == "s3":
        credential = s3_key(key["AccessKeyId"], key["SecretAccessKey"], key.get("SessionToken"))
    elif "access_token" in key:
        credential = gcs_token(key["access_token"])
    else:
        return ServiceAccount(key_file)
    return lambda: credential


def writer_of(settings: BucketSettings, *, read_timeout: str, is_verified: bool = False) -> BucketWriter:
    """The writer of the bucket that `open_cloud` opens with these arguments."""
    open_store = partial(open_cloud, settings, read_timeout=read_timeout, is_verified=is_verified)
    return BucketWriter(open_store, is_gcs=urlsplit(settings.url).scheme == "gs")


def is_in_order(names: Sequence[str]) -> bool:
    """Whether a listing ascends, as paging needs. Stores differ on where `/` sorts, so only siblings are compared."""
    return all(
        earlier < later for earlier, later in pairwise(names) if earlier.rpartition("/")[0] == later.rpartition("/")[0]
    )


def read_key(path: str, option: str) -> str:
    """The content of a credentials file; empty without a path. Raises: OSError, ValueError."""
    from orch.common.limits.deadlines import within_deadline  # imports asyncio, which would delay `orch run`

    if not path:
        return ""
    with suppress(ValueError):
        key = json.loads(within_deadline(path, Path(path).read_bytes))
        if isinstance(key, dict) and key:
            return json.dumps(key)
    raise ValueError(f"{option} must be a JSON object with the bucket's key")


def failure_reason(error: Exception, key_option: str) -> str:
    """Why a request failed, without any URL, which could hold a secret."""
    if isinstance(error, KeyError):
        return f"{key_option} has no {error}"
    rejection = Rejection.of(error)
    if rejection.status:
        return str(rejection)
    return re.sub(r"https?://\S+", "<url>", str(error).partition("\n")[0])


def is_throttling(error: Exception) -> bool:
    """Whether a `Bucket` asks for fewer requests. Only an error's text tells that across a call."""
    return bool(_THROTTLING.search(str(error)))


@final
class Bucket:
    """Implements `Objects` for the store that `run_data.url` names. Thread-safe."""

    def __init__(self, settings: BucketSettings) -> None:
        self.settings = settings
        self._directory = None if is_cloud(settings.url) else SharedDirectory(Path(settings.url))
        self._opened: ObjectStore | None = None
        self._writer = writer_of(settings, read_timeout=READ_TIMEOUT, is_verified=True)

    def owner(self) -> str | None:
        """See `marker.owner_in`."""
        return marker.owner_in(self._read(marker.NAME))

    def claim(self) -> None:
        """Make this cluster the owner, whoever the owner is now."""
        self._write(marker.NAME, marker.encode(self.settings.owner))

    def claim_unless_owned(self) -> None:
        """Make this cluster the owner, unless a marker exists. `owner` then says who has won."""
        content = marker.encode(self.settings.owner)
        if self._directory is None:
            with self._cloud():
                self._writer.create(marker.NAME, content)
        else:
            self._directory.put(marker.NAME, content, overwrites=False)

    def put(self, name: str, stored: bytes) -> None:
        self._check_marker()
        self._write(name, stored)

    def get(self, name: str) -> bytes:
        stored = self._read(name)
        if not stored:
            self._check_marker()
        return stored

    def view(self, name: str) -> Buffer:
        """As `get`, without the copy into `bytes`, which takes fresh pages and holds the interpreter lock."""
        if self._directory is not None:
            return self.get(name)
        with self._cloud() as store, suppress(FileNotFoundError):
            if stored := memoryview(store.get(name).bytes()):
                return stored
        self._check_marker()
        return b""

    def has(self, name: str) -> bool:
        if self._directory is not None:
            return self._directory.has(name)
        with self._cloud() as store, suppress(FileNotFoundError):
            return store.head(name)["size"] > 0
        return False

    def delete(self, name: str) -> None:
        self._check_marker()
        if self._directory is not None:
            self._directory.delete(name)
            return
        with self._cloud() as store, suppress(FileNotFoundError):
            store.delete(name)

    def page(self, after: str, count: int) -> list[Listed]:
        if self._directory is not None:
            listed = self._directory.page(after, count)
        else:
            with self._cloud() as store:
                found = next(iter(store.list(offset=after or None, chunk_size=count)), [])
            listed = [
                Listed(name=one["path"], size=one["size"], time=one["last_modified"].timestamp()) for one in found
            ]
            if not is_in_order([entry.name for entry in listed]):
                raise Unavailable(
                    f"the run data store {self.settings.url} does not list its objects by name, which orch needs to "
                    "find orphans and to repair its index: use a general purpose bucket"
                )
        if not listed:
            self._check_marker()
        return listed

    def room(self) -> int:
        """The bytes that may still be written."""
        return sys.maxsize if self._directory is None else self._directory.room()

    def _check_marker(self) -> None:
        """Reject another cluster's store. If the marker or the settings name no cluster, `Ownership` decides."""
        owner = self.owner()
        cluster = self.settings.owner
        if owner is None or (owner and cluster and owner != cluster):
            raise Unavailable(marker.rejection(self.settings.url, owner, cluster))

    def _read(self, name: str) -> bytes:
        if self._directory is not None:
            return self._directory.get(name)
        with self._cloud() as store, suppress(FileNotFoundError):
            return b"".join(store.get(name).stream(min_chunk_size=1 << 20))
        return b""

    def _write(self, name: str, stored: bytes) -> None:
        """A bucket cannot rename a draft. But an object that reads badly may be intact, so that object is overwritten
        only after a draft has shown that the content gets through.
        """
        if self._directory is not None:
            self._directory.put(name, stored)
            return
        present = self._read(name)
        if present == stored:
            return
        if present:
            draft = f"{name}.{os.urandom(8).hex()}{DRAFT}"
            try:
                self._upload(draft, stored)
            finally:
                with suppress(Unavailable), self._cloud() as store:
                    store.delete(draft)
        self._upload(name, stored)

    def _upload(self, name: str, stored: bytes) -> None:
        """Reads the object back, because a compatible store may accept a checksum without checking it."""
        with self._cloud():
            for _ in range(WRITES):
                self._writer.put(name, stored)
                if self._read(name) == stored:
                    return
            raise OSError(MISWRITTEN)

    @contextmanager
    def _cloud(self) -> Iterator[ObjectStore]:
        from obstore.exceptions import BaseError

        try:
            self._opened = self._opened or open_cloud(self.settings, read_timeout=READ_TIMEOUT, is_verified=True)
            yield self._opened
        except (BaseError, OSError, ValueError, LookupError, TypeError) as error:
            reason = failure_reason(error, "run_data.credentials_file")
            raise Unavailable(f"the run data store {self.settings.url} failed: {reason}") from None
