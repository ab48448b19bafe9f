"""The program of an import's run: copies an object, or all objects below a prefix, into a directory.

The file is uploaded alone, and a node may have another release of orch. So the program imports only the standard
library and obstore, which every node's Python has.
"""

from __future__ import annotations

import json
import math
import os
import re
import shutil
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from obstore.store import ObjectStore

KEY_ID: Final = "ORCH_IMPORT_KEY_ID"
SECRET_KEY: Final = "ORCH_IMPORT_SECRET_KEY"
TOKEN: Final = "ORCH_IMPORT_TOKEN"
ACCOUNT: Final = "ORCH_IMPORT_ACCOUNT"
"""The run's secrets have names of their own, so that they never mix with a node's `AWS_*` variables."""
DIRECTORY: Final = "files"
ERROR: Final = "The import failed: "
"""Starts the line of stderr that has the reason."""
THREADS: Final = 16
PROGRESS_SECONDS: Final = 10.0
LISTED_PER_LINE: Final = 100_000
MIB: Final = 1 << 20
_STATUS: Final = re.compile(r"status code: (\d{3})")
_CLIENT_ERROR: Final = re.compile(r"status code: 40[013]")
_ERROR_CODE: Final = re.compile(r"<Code>([A-Za-z.]{1,64})</Code>")
_INVALID_KEY: Final = re.compile(r'Path "(.{1,1024}?)"(: Encountered illegal| contained empty)', re.DOTALL)


class ImportFailed(Exception):
    """The message is for the user."""


class Location(NamedTuple):
    """What to import. `key` names an object or a prefix; an empty `endpoint` means the provider's."""

    scheme: str
    bucket: str
    key: str
    endpoint: str = ""
    region: str = ""

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.bucket}/{self.key}"


class Listed(NamedTuple):
    """An object as it was at the start. obstore removes a slash from the start and the end of a `key`."""

    key: str
    size: int
    e_tag: str | None


def open_bucket(location: Location, secrets: Mapping[str, str]) -> ObjectStore:
    """The client always gets a credential, if only an empty one, because obstore would else ask a metadata service."""
    from obstore.store import GCSStore, S3Store

    client: dict[str, Any] = {
        "allow_http": location.endpoint.startswith("http://"),
        "connect_timeout": "10s",
        "read_timeout": "120s",
        "timeout": "24h",
    }
    # The time for retries counts from the start of a request, so that time must cover a long download.
    retries = {"max_retries": 6, "retry_timeout": timedelta(hours=24)}
    options: dict[str, Any] = {"client_options": client, "retry_config": retries, "skip_signature": not secrets}
    if location.endpoint:
        options["base_url" if location.scheme == "gs" else "endpoint"] = location.endpoint
    if location.scheme == "s3":
        login = {
            "access_key_id": secrets.get(KEY_ID, ""),
            "secret_access_key": secrets.get(SECRET_KEY, ""),
            "token": secrets.get(TOKEN),
            "expires_at": None,
        }
        options["credential_provider"] = lambda: login
        return S3Store(location.bucket, region=location.region, **options)
    client["default_headers"] = {"Accept-Encoding": "gzip"}  # or GCS would decompress, and send no length
    if ACCOUNT in secrets:
        options["service_account_key"] = secrets[ACCOUNT]
    else:
        options["credential_provider"] = lambda: {"token": secrets.get(TOKEN, ""), "expires_at": None}
    return GCSStore(location.bucket, **options)


def find_objects(store: ObjectStore, key: str) -> tuple[str, list[Listed]]:
    """The objects to import, and the start of their keys that is left out of the files' paths."""
    from obstore.exceptions import BaseError

    if key and not key.endswith("/"):
        try:
            found = store.head(key)
        except (FileNotFoundError, BaseError) as error:
            # A policy may allow only what is below the prefix. And only the listing's response can say what is wrong.
            if not isinstance(error, FileNotFoundError) and not _CLIENT_ERROR.search(str(error)):
                raise
        else:
            if found["size"]:
                print(f"Importing the single object {key!r}; a URL that ends with a slash means a prefix")
                return key[: key.rfind("/") + 1], [Listed(key, found["size"], found["e_tag"])]
    prefix = key.removesuffix("/")
    objects = []
    for page in store.list(prefix or None, chunk_size=1000):
        for entry in page:
            objects.append(Listed(entry["path"], entry["size"], entry["e_tag"]))
            if len(objects) % LISTED_PER_LINE == 0:
                print(f"Listed {len(objects)} objects")
    return f"{prefix}/" if prefix else "", objects


def plan_files(top: str, objects: Sequence[Listed]) -> dict[str, Listed]:
    """The objects by their paths below `top`, without the markers of directories that have content.

    Raises: ImportFailed for a key that no file can have.
    """
    directories = {top.removesuffix("/")}
    for entry in objects:
        directories.update(_parents(entry.key))
    files: dict[str, Listed] = {}
    for entry in objects:
        if entry.key in directories and not entry.size:
            continue
        path = entry.key.removeprefix(top)
        is_repeated = path in files and bool(entry.size or files[path].size)
        if entry.key in directories or is_repeated:
            raise ImportFailed(f"{entry.key!r} is both an object and a directory: rename the object")
        if not entry.key.startswith(top) or not {"", ".", ".."}.isdisjoint(path.split("/")):
            raise ImportFailed(_invalid_key(entry.key))
        files[path] = entry
    return files


def _parents(key: str) -> Iterator[str]:
    while "/" in key:
        key = key.rpartition("/")[0]
        yield key


def _invalid_key(key: str) -> str:
    return (
        f"the key {key!r} is no file's path, because it has `//`, `.`, `..` or a control character: "
        "rename the object, or import a prefix without it"
    )


def check_size(location: Location, total: int, free: int) -> None:
    """Raises: ImportFailed unless there are bytes to import, and they fit."""
    if not total:
        raise ImportFailed(f"{location.url} has no data: a prefix is a whole directory, and not the start of a name")
    if total > free:
        needed = math.ceil(total / (1 << 30))
        raise ImportFailed(
            f"the objects have {total / MIB:.0f} MiB, and this node has {free / MIB:.0f} MiB free: "
            f"ask for a larger node with -disk {needed}GiB, or import parts with -base"
        )


class Copier:
    """Downloads objects on several threads, each object only as it was listed."""

    def __init__(self, store: ObjectStore, files: Mapping[str, Listed], directory: Path) -> None:
        self._store = store
        self._directory = directory
        self._waiting = list(files.items())[::-1]
        self._total = sum(entry.size for entry in files.values())
        self._done = 0
        self._lock = threading.Lock()

    def run(self) -> None:
        """Raises: ImportFailed, OSError, and obstore's errors."""
        with ThreadPoolExecutor(THREADS) as pool:
            workers = [pool.submit(self._work) for _ in range(THREADS)]
            try:
                while wait(workers, PROGRESS_SECONDS).not_done:
                    print(f"Downloaded {self._done / MIB:.1f} of {self._total / MIB:.1f} MiB")
            finally:
                self._waiting.clear()
        for worker in workers:
            worker.result()

    def _work(self) -> None:
        try:
            while True:
                try:
                    path, entry = self._waiting.pop()
                except IndexError:
                    return
                self._copy(entry, self._directory / path)
        finally:
            self._waiting.clear()  # after a failure, the other threads start nothing more

    def _copy(self, entry: Listed, target: Path) -> None:
        from obstore.exceptions import PreconditionError

        changed = f"the object {entry.key!r} changed during the import: wait until nothing writes below the prefix"
        try:
            response = self._store.get(entry.key, options={"if_match": entry.e_tag} if entry.e_tag else {})
        except PreconditionError:
            raise ImportFailed(changed) from None
        except FileNotFoundError:
            if entry.size or not self._is_directory(entry.key):
                raise ImportFailed(
                    f"the object {entry.key!r} was deleted during the import, or its key starts or ends with a slash"
                ) from None
            target.mkdir(parents=True, exist_ok=True)
            return
        if not is_same_object(entry, response.meta["size"], response.meta["e_tag"]):  # a store may ignore conditions
            raise ImportFailed(changed)
        target.parent.mkdir(parents=True, exist_ok=True)
        with target.open("xb") as file:  # a file system may take two keys for one name
            for block in response.stream(min_chunk_size=MIB):
                written = file.write(block)
                with self._lock:
                    self._done += written

    def _is_directory(self, key: str) -> bool:
        """Whether the key with a slash at its end exists, as the marker of an empty directory."""
        return any(self._store.list(key, chunk_size=1))


def is_same_object(listed: Listed, size: int, e_tag: str | None) -> bool:
    """Whether a response has the listed object. Some stores omit an ETag, or its quotes, in one of the two."""
    if listed.e_tag and e_tag and listed.e_tag.strip('"') != e_tag.strip('"'):
        return False
    return size == listed.size


def explain(error: Exception, location: Location, *, is_anonymous: bool) -> str:
    """What went wrong and what to do, for an error of obstore."""
    text = str(error)
    status, code, key = _STATUS.search(text), _ERROR_CODE.search(text), _INVALID_KEY.search(text)
    detail = f" ({code[1]})" if code else ""
    if key:
        return _invalid_key(key[1])
    if "redirect" in text.lower() or "AuthorizationHeaderMalformed" in text:
        return f"the bucket {location.bucket} is not in the region {location.region}: set AWS_REGION"
    is_denied = type(error).__name__ in ("PermissionDeniedError", "UnauthenticatedError")
    if is_denied or (status and status[1] in ("401", "403")):
        if is_anonymous:
            return f"{location.url} is not public{detail}: set your credentials, and omit -anonymous"
        return f"access to {location.url} was denied{detail}: the credentials must be valid, and may list and read"
    if status and status[1] == "404":
        return f"there is no bucket {location.bucket} at {location.endpoint or 'the provider'}{detail}"
    if status:
        return f"the store responded with status {status[1]}{detail}"
    return f"the node cannot read {location.url}: {text.splitlines()[0]}"


def copy_objects(location: Location, secrets: Mapping[str, str], directory: Path) -> None:
    """Replace the directory with the objects. Raises: ImportFailed."""
    from obstore.exceptions import BaseError

    shutil.rmtree(directory, ignore_errors=True)  # an earlier attempt's objects may have changed since
    directory.mkdir()
    try:
        store = open_bucket(location, secrets)
        files = plan_files(*find_objects(store, location.key))
        total = sum(entry.size for entry in files.values())
        check_size(location, total, shutil.disk_usage(directory).free)
        print(f"Downloading {len(files)} object(s) with {total / MIB:.1f} MiB")
        Copier(store, files, directory).run()
    except (BaseError, ValueError, OSError) as error:
        if isinstance(error, OSError) and error.errno:
            raise ImportFailed(f"cannot write {str(error.filename or directory)!r}: {error.strerror}") from None
        raise ImportFailed(explain(error, location, is_anonymous=not secrets)) from None
    print("Storing the files")


def main() -> None:
    """The only argument is the `Location` as a JSON list."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "GOOGLE_")):  # obstore would act on the node's settings
            del os.environ[name]
    secrets = {name: os.environ[name] for name in (KEY_ID, SECRET_KEY, TOKEN, ACCOUNT) if name in os.environ}
    try:
        copy_objects(Location(*json.loads(sys.argv[1])), secrets, Path(DIRECTORY))
    except ImportFailed as error:
        sys.exit(f"{ERROR}{error}")


if __name__ == "__main__":
    main()
