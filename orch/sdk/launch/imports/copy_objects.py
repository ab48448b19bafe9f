"""The program of an import's run: copies an object, or all objects below a prefix, into a directory."""

from __future__ import annotations

import asyncio
import json
import math
import os
import re
import shutil
import sys
from collections.abc import Mapping
from datetime import timedelta
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from orch.common.integrations.buckets import Address, Login, Rejection, ServiceAccount, gcs_token, open_bucket, s3_key
from orch.sdk.launch.imports.copier import MIB, Copier
from orch.sdk.launch.imports.listing import ImportFailed, Listed, find_objects, invalid_key, plan_files
from orch.sdk.launch.imports.progress import Progress
from orch.task.proxy_access import through_host

if TYPE_CHECKING:
    from obstore.store import ObjectStore, RetryConfig

KEY_ID: Final = "ORCH_IMPORT_KEY_ID"
SECRET_KEY: Final = "ORCH_IMPORT_SECRET_KEY"
TOKEN: Final = "ORCH_IMPORT_TOKEN"
ACCOUNT: Final = "ORCH_IMPORT_ACCOUNT"
"""The run's secrets have names of their own, so that they never mix with a node's `AWS_*` variables."""
VIRTUAL_HOSTED: Final = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"
ERROR: Final = "The import failed: "
"""Starts the line of stderr that has the reason."""

QUICK: Final[RetryConfig] = {"max_retries": 3}
"""For the first request, so that a wrong endpoint fails at once."""
PATIENT: Final[RetryConfig] = {
    "max_retries": 1000,
    "retry_timeout": timedelta(minutes=10),  # a retry repeats its signature, which S3 accepts for 15 minutes
    "backoff": {"init_backoff": timedelta(seconds=0.5), "max_backoff": timedelta(seconds=15), "base": 3},
}
_INVALID_KEY: Final = re.compile(r'Path "(.{1,1024}?)"(: Encountered illegal| contained empty)', re.DOTALL)


class Location(NamedTuple):
    """What to import. `key` names an object or a prefix; the other fields are those of an `Address`."""

    scheme: str
    bucket: str
    key: str
    endpoint: str = ""
    region: str = ""
    is_virtual_hosted: bool = False

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.bucket}/{self.key}"

    @property
    def address(self) -> Address:
        return Address(self.scheme, self.bucket, self.endpoint, self.region, self.is_virtual_hosted)


def open_source(location: Location, secrets: Mapping[str, str], retries: RetryConfig) -> ObjectStore:
    """The bucket, with the run's secrets as its login."""
    http: dict[str, Any] = {"read_timeout": "120s"}
    if location.scheme == "gs":
        http["default_headers"] = {"Accept-Encoding": "gzip"}  # or GCS would decompress, and send no length
    return open_bucket(location.address, _login(location.scheme, secrets), retries=retries, http=http)


def _login(scheme: str, secrets: Mapping[str, str]) -> Login:
    if not secrets:
        return None
    if scheme == "s3":
        return partial(s3_key, secrets[KEY_ID], secrets[SECRET_KEY], secrets.get(TOKEN))
    if ACCOUNT in secrets:
        return ServiceAccount(secrets[ACCOUNT])
    return partial(gcs_token, secrets[TOKEN])


def check_reachable(store: ObjectStore, key: str) -> None:
    """Raises: obstore's error unless the store responds. Later requests explain a rejection."""
    from obstore.exceptions import BaseError, GenericError

    try:
        store.head(key.removesuffix("/") or "-")
    except (BaseError, FileNotFoundError) as error:
        rejection = Rejection.of(error)
        if isinstance(error, GenericError) and not rejection.status:
            raise
        if rejection.status >= HTTPStatus.TOO_MANY_REQUESTS:
            print(f"The bucket responds with {rejection}; requests are repeated for up to ten minutes")


def check_size(total: int, needed: int, free: int) -> None:
    """Raises: ImportFailed unless the `needed` part of the import's bytes fits."""
    if needed > free:
        raise ImportFailed(
            f"the objects need {needed / MIB:.0f} MiB, and this node has {free / MIB:.0f} MiB free: "
            f"ask for a larger node with -disk {math.ceil(total / (1 << 30))}GiB, or import parts with -base"
        )


def explain(error: Exception, location: Location, *, is_anonymous: bool) -> str:
    """What went wrong and what to do, for an error of obstore."""
    text = str(error)
    rejection = Rejection.of(error)
    if key := _INVALID_KEY.search(text):
        return invalid_key(key[1])
    if "redirect" in text.lower() or "AuthorizationHeaderMalformed" in text:
        return f"the bucket {location.bucket} is not in the region {location.region}: set AWS_REGION"
    if rejection.code in ("PathStyleRequestNotAllowed", "SecondLevelDomainForbidden"):
        return f"the store needs the bucket's name in the host name{rejection.detail}: set {VIRTUAL_HOSTED}=true"
    if rejection.code == "ExpiredToken":
        return f"the credentials for {location.url} have expired: renew them"
    is_denied = type(error).__name__ in ("PermissionDeniedError", "UnauthenticatedError")
    if is_denied or rejection.status in (401, 403):
        if is_anonymous:
            return f"{location.url} is not public{rejection.detail}: set your credentials, and omit -anonymous"
        return (
            f"access to {location.url} was denied{rejection.detail}: "
            "the credentials must be valid, and may list and read"
        )
    if rejection.status == 404:
        return f"there is no bucket {location.bucket} at {location.endpoint or 'the provider'}{rejection.detail}"
    if rejection.status:
        return f"the store responded with {rejection}"
    return f"the node cannot read {location.url}: {text.splitlines()[0]}"


def copy_objects(location: Location, secrets: Mapping[str, str], root: Path) -> None:
    """Make the directory `FILES` of `root` equal to the objects, after any earlier attempt. Raises: ImportFailed."""
    from obstore.exceptions import BaseError

    progress = Progress(root)
    try:
        check_reachable(open_source(location, secrets, QUICK), location.key)
        store = open_source(location, secrets, PATIENT)
        planned = plan_files(*find_objects(store, location.key))
        if not _size(planned):
            raise ImportFailed(
                f"{location.url} has no data: a prefix is a whole directory, and not the start of a name"
            )
        missing = progress.resume(planned)
        check_size(_size(planned), _size(missing) - progress.suspended_bytes(), shutil.disk_usage(root).free)
        if len(missing) < len(planned):
            print(f"{len(planned) - len(missing)} object(s) are already imported, and have not changed")
        print(f"Downloading {len(missing)} object(s) with {_size(missing) / MIB:.1f} MiB")
        asyncio.run(Copier(store, progress, decodes=location.scheme == "gs").run(missing))
    except (BaseError, ValueError, OSError) as error:
        if isinstance(error, OSError) and error.errno:
            raise ImportFailed(f"cannot write {str(error.filename or progress.files)!r}: {error.strerror}") from None
        raise ImportFailed(explain(error, location, is_anonymous=not secrets)) from None
    finally:
        progress.close()
    print("Storing the files")


def _size(files: Mapping[str, Listed]) -> int:
    return sum(entry.size for entry in files.values())


def main() -> None:
    """The only argument is the `Location` as a JSON list."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "GOOGLE_")):  # obstore would act on the node's settings
            del os.environ[name]
    secrets = {name: os.environ[name] for name in (KEY_ID, SECRET_KEY, TOKEN, ACCOUNT) if name in os.environ}
    try:
        with through_host() as proxy:
            os.environ.update(proxy)
            copy_objects(Location(*json.loads(sys.argv[1])), secrets, Path())
    except ImportFailed as error:
        sys.exit(f"{ERROR}{error}")


if __name__ == "__main__":
    main()
