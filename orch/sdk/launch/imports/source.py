"""Where an import reads, and with which credentials. Both come from the URL and the variables of the usual clients."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from orch.common.integrations.buckets import s3_endpoint
from orch.model.errors import BadRequest
from orch.sdk.launch.imports.copy_objects import ACCOUNT, KEY_ID, SECRET_KEY, TOKEN, VIRTUAL_HOSTED, Location
from orch.task.user_text import NotText, decode_text

_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}")
_ENDPOINT: Final = re.compile(r"https?://[A-Za-z0-9._:\[\]-]+(/[A-Za-z0-9._/-]*)?")
_REGION: Final = re.compile(r"[A-Za-z0-9_-]+")
_PUBLIC: Final = "For a public bucket, pass -anonymous"
_GCS_TOKEN: Final = "export GOOGLE_OAUTH_ACCESS_TOKEN=$(gcloud auth print-access-token)"


def location_of(url: str, environment: Mapping[str, str]) -> Location:
    """Everything after the bucket's name is the key, also `?` and `%`. Raises: BadRequest."""
    scheme, _, rest = url.partition("://")
    bucket, _, key = rest.partition("/")
    if not _BUCKET.fullmatch(bucket):
        raise BadRequest(f"the URL names no bucket: write {scheme}://BUCKET/PREFIX")
    has_bad_part = key != "" and not {"", ".", ".."}.isdisjoint(key.removesuffix("/").split("/"))
    if has_bad_part or not key.isprintable():
        raise BadRequest(f"cannot import {key!r:.200}: a prefix cannot have `//`, `.`, `..` or a control character")
    if scheme == "gs":
        endpoint = environment.get("STORAGE_EMULATOR_HOST", "")
        if endpoint and "://" not in endpoint:
            endpoint = f"http://{endpoint}"
        return Location(scheme, bucket, key, _checked_endpoint(endpoint, "STORAGE_EMULATOR_HOST"))
    endpoint = environment.get("AWS_ENDPOINT_URL_S3") or environment.get("AWS_ENDPOINT_URL", "")
    region = environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION") or "us-east-1"
    if not _REGION.fullmatch(region):
        raise BadRequest(f"{region!r:.80} is not a region: correct AWS_REGION")
    endpoint = _checked_endpoint(endpoint, "AWS_ENDPOINT_URL")
    location = Location(scheme, bucket, key, endpoint, region, _is_virtual_hosted(environment))
    try:
        s3_endpoint(location.address)
    except ValueError as error:
        raise BadRequest(f"{error}: correct AWS_ENDPOINT_URL, or unset {VIRTUAL_HOSTED}") from None
    return location


def _is_virtual_hosted(environment: Mapping[str, str]) -> bool:
    value = environment.get(VIRTUAL_HOSTED, "").strip().lower()
    if value not in ("", "true", "1", "false", "0"):
        raise BadRequest(f"{VIRTUAL_HOSTED} must be true or false, not {value!r:.80}")
    return value in ("true", "1")


def _checked_endpoint(endpoint: str, variable: str) -> str:
    """The job shows the endpoint, which therefore must not have a password."""
    if endpoint and not _ENDPOINT.fullmatch(endpoint):
        raise BadRequest(f"{variable} must be a URL such as https://HOST:PORT, without a user or a query")
    return endpoint.rstrip("/")


def secrets_of(scheme: str, environment: Mapping[str, str]) -> dict[str, str]:
    """The user's credentials as the run's secrets. Raises: BadRequest if there are none."""
    if scheme == "gs":
        return _gcs_secrets(environment)
    variables = {KEY_ID: "AWS_ACCESS_KEY_ID", SECRET_KEY: "AWS_SECRET_ACCESS_KEY", TOKEN: "AWS_SESSION_TOKEN"}
    secrets = {secret: environment[name] for secret, name in variables.items() if environment.get(name)}
    if KEY_ID not in secrets or SECRET_KEY not in secrets:
        raise BadRequest(
            "an import from S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; for a profile, run "
            f'`eval "$(aws configure export-credentials --format env)"`. {_PUBLIC}'
        )
    return secrets


def _gcs_secrets(environment: Mapping[str, str]) -> dict[str, str]:
    if token := environment.get("GOOGLE_OAUTH_ACCESS_TOKEN"):
        return {TOKEN: token}
    path = environment.get("GOOGLE_APPLICATION_CREDENTIALS")
    if not path:
        raise BadRequest(
            "an import from GCS needs a service account key in GOOGLE_APPLICATION_CREDENTIALS, or a token: "
            f"run `{_GCS_TOKEN}`. {_PUBLIC}"
        )
    try:
        account = json.loads(decode_text(Path(path).read_bytes(), path))
    except OSError as error:
        raise BadRequest(f"cannot read {path}, which GOOGLE_APPLICATION_CREDENTIALS names: {error.strerror}") from None
    except NotText as error:
        raise BadRequest(str(error)) from None
    except ValueError:
        account = None
    if not isinstance(account, dict) or not {"private_key", "private_key_id", "client_email"} <= account.keys():
        raise BadRequest(f"{path} is not a service account key: name such a key, or run `{_GCS_TOKEN}`")
    return {ACCOUNT: json.dumps(account)}
