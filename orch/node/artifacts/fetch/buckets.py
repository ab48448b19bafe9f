"""What S3 and GCS downloads share: reading one object, or every object below a prefix, through obstore."""

from __future__ import annotations

import asyncio  # noqa: F401  obstore imports it on first use, which is inside the sandbox
import os
import re
from collections.abc import Callable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import obstore
from obstore.exceptions import BaseError, InvalidPathError, PermissionDeniedError, UnauthenticatedError
from obstore.store import GCSStore, S3Store

from orch.common.integrations.buckets import Rejection
from orch.common.integrations.host_proxy import HostProxy
from orch.node.artifacts.fetch.source import FetchFailed, Meter
from orch.node.artifacts.fetch.web import CHUNK, Transient, with_retries

RETRY: Final[Any] = {
    "max_retries": 4,
    "retry_timeout": timedelta(hours=24),  # counted from the start of a request; it must cover a long download
    "backoff": {"init_backoff": timedelta(seconds=0.25), "max_backoff": timedelta(seconds=15), "base": 2},
}
_PATH: Final = re.compile(r'Path "(.{1,1024}?)" contain')

Save = Callable[[str, Path], None]


def take_environment(prefix: str) -> dict[str, str]:
    """A copy of the environment. Variables with the prefix are then removed, so that obstore cannot act on them."""
    environment = dict(os.environ)
    for name in environment:
        if name.startswith(prefix):
            del os.environ[name]
    return environment


def client_options(
    endpoint: str, headers: Mapping[str, str], *, insecure: bool, certificates: str, has_secret_headers: bool = False
) -> Any:
    """HTTP settings for a store.

    obstore follows redirects and removes only `Authorization` for another host. So a store whose other headers
    are secret is confined to its endpoint.
    """
    options: dict[str, Any] = {
        "allow_invalid_certificates": insecure,
        "connect_timeout": "30s",
        "read_timeout": "300s",
        "default_headers": dict(headers),
    }
    if certificates:
        options["root_certificate"] = certificates
    return options | HostProxy.of(os.environ).for_bucket(endpoint, is_confined=bool(headers) or has_secret_headers)


def endpoint_of(url: str) -> str:
    """The server of a source. A scheme such as `s3://` only selects the kind of store."""
    parts = urlsplit(url)
    return f"{'http' if parts.scheme == 'http' else 'https'}://{parts.netloc}"


def download(
    store: S3Store | GCSStore, key: str, file: Path, meter: Meter, version: str = "", *, unsized: Save | None = None
) -> Path:
    """The object as `file`, or else a directory of all objects below it. Raises: FetchFailed.

    `unsized` saves an object that is served without a length, which obstore rejects. GCS serves so what it stores
    with gzip encoding.
    """
    try:
        if key and not key.endswith("/") and _save(store, key, file, meter, unsized, version=version, is_only=True):
            return file
        prefix = key.strip("/")
        listed = obstore.list(store, prefix or None).collect()
        parents = {str(parent) for entry in listed for parent in Path(entry["path"]).parents} | {prefix}
        objects = [entry for entry in listed if entry["size"] or entry["path"] not in parents]
        meter.expect(sum(entry["size"] for entry in objects))
        directory = file.parent.with_name("objects")
        for entry in objects:
            target = _inside(directory, entry["path"].removeprefix(prefix).lstrip("/"))
            if not _save(store, entry["path"], target, meter, unsized):
                if entry["size"]:
                    raise FetchFailed(f"the object {entry['path']!r} was deleted during the download")
                target.mkdir(parents=True, exist_ok=True)  # a directory marker, listed without its trailing slash
    except (BaseError, FileNotFoundError, ValueError) as error:
        raise _failure(error) from None
    if not objects:
        raise FetchFailed(f"the bucket has no object {key!r} and none below it")
    return directory


def _save(
    store: S3Store | GCSStore,
    key: str,
    file: Path,
    meter: Meter,
    unsized: Save | None,
    *,
    version: str = "",
    is_only: bool = False,
) -> bool:
    """Write one object; False if it does not exist. obstore retries requests, and resumes bodies that have an ETag."""

    def attempt() -> bool:
        try:
            result = obstore.get(store, key, options={"version": version} if version else {})
        except FileNotFoundError:
            return False
        except BaseError as error:
            if unsized is None or "Content-Length" not in str(error):
                raise
            unsized(key, file)
            return True
        size = result.meta["size"]
        if is_only:
            meter.expect(size)
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("wb") as output:
            try:
                for chunk in result.stream(min_chunk_size=CHUNK):
                    meter.add(output.write(chunk))
            except BaseError:
                size = size or -1
            if output.tell() != size:
                meter.add(-output.tell())
                raise Transient(f"the download of an object of {size} bytes ended early")
        return True

    return with_retries(attempt)


def _inside(directory: Path, name: str) -> Path:
    if any(part in ("", ".", "..") for part in name.replace(os.sep, "/").split("/")) or Path(name).anchor:
        raise FetchFailed(f"the object name {name!r} escapes the destination directory")
    return directory / name


def _failure(error: Exception) -> FetchFailed:
    """The reason in our own words, because obstore's messages quote the URL."""
    text = str(error)
    rejection = Rejection.of(error)
    if rejection.status:
        return FetchFailed(f"the server responded with {rejection}")
    if isinstance(error, PermissionDeniedError | UnauthenticatedError):
        return FetchFailed(f"access denied{rejection.detail}")
    if name := _PATH.search(text):
        return FetchFailed(f"the object name {name[1]!r} is no valid file name, or escapes the destination directory")
    if isinstance(error, InvalidPathError | ValueError):
        return FetchFailed("an object name is invalid or escapes the destination directory")
    for mark, reason in (
        ("Certificate", "TLS certificate verify failed"),
        ("edirect", "the bucket is at another endpoint; check the region"),
        ("dns error", "cannot resolve the host name"),
        ("ConnectionRefused", "cannot connect: connection refused, or redirected to another host"),
        ("TimedOut", "the server did not respond in time"),
    ):
        if mark in text:
            return FetchFailed(reason)
    return FetchFailed(re.sub(r"https?://\S+", "<url>", text.partition("\n")[0]))
