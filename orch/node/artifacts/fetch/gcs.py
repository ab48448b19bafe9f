"""Google Cloud Storage: `gcs::https://www.googleapis.com/storage/v1/BUCKET/OBJECT`, one object or all below a prefix.

Credentials come from the first of: GOOGLE_OAUTH_ACCESS_TOKEN, the file in GOOGLE_APPLICATION_CREDENTIALS, the VM's
service account. They are the node's, and a job chooses the host, so they go only to Google or to STORAGE_EMULATOR_HOST.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final, final
from urllib.parse import quote, unquote, urlencode, urlsplit

import obstore

from orch.common.integrations.buckets import Address, Credential, Login, ServiceAccount, gcs_token, open_bucket
from orch.node.artifacts.fetch import buckets
from orch.node.artifacts.fetch.s3 import FORM, METADATA_TIMEOUT
from orch.node.artifacts.fetch.source import FetchFailed, Meter, Source
from orch.node.artifacts.fetch.web import Web

GOOGLE: Final = "https://storage.googleapis.com"
GOOGLE_HOSTS: Final = ("www.googleapis.com", "storage.googleapis.com")
SCOPE: Final = "https://www.googleapis.com/auth/cloud-platform"
KEY_VARIABLE: Final = "GOOGLE_APPLICATION_CREDENTIALS"


@final
class GCSGetter:
    """Create it outside the sandbox, because it reads the credentials file."""

    options = ()

    def __init__(self, web: Web, meter: Meter) -> None:
        self._web = web
        self._meter = meter
        self._environment = buckets.take_environment("GOOGLE_")
        try:
            self._account = _read_account(self._environment.get(KEY_VARIABLE, ""))
        except OSError, ValueError, LookupError, TypeError:
            raise FetchFailed(
                f"{KEY_VARIABLE} must name a readable service_account key, or an external_account with a token file"
            ) from None

    def download(self, source: Source, file: Path, headers: Mapping[str, str], *, insecure: bool) -> Path:
        """The object as `file`, or a directory. Raises: FetchFailed."""
        parts = urlsplit(source.url)
        bucket, key = (*unquote(parts.path).split("/", 4)[3:], "", "")[:2]
        if not bucket:
            raise FetchFailed("the source names no bucket; write gcs::https://www.googleapis.com/storage/v1/BUCKET/KEY")
        endpoint = GOOGLE if parts.netloc in GOOGLE_HOSTS else buckets.endpoint_of(source.url)
        emulator = self._environment.get("STORAGE_EMULATOR_HOST", "").rpartition("://")[2].rstrip("/")
        is_trusted = (endpoint == GOOGLE and not insecure) or (bool(emulator) and parts.netloc == emulator)
        login = self._login() if is_trusted else None
        store = open_bucket(
            Address("gs", bucket, endpoint),
            login,
            retries=buckets.RETRY,
            http=buckets.client_options(endpoint, headers, insecure=insecure, certificates=self._web.authorities),
        )

        def save_transcoded(name: str, target: Path) -> None:
            url, sent = f"{endpoint}/{quote(bucket)}/{quote(name)}", dict(headers)
            if isinstance(login, ServiceAccount):
                url = obstore.sign(store, "GET", name, timedelta(days=1))
            elif login is not None and (credential := login()):
                sent["Authorization"] = f"Bearer {credential['token']}"
            self._web.save(url, sent, target)

        return buckets.download(store, key, file, self._meter, unsized=save_transcoded)

    def _login(self) -> Login:
        """The node's credentials, if it has any."""
        provider: Callable[[], Credential | None] = self._instance_token
        if token := self._environment.get("GOOGLE_OAUTH_ACCESS_TOKEN"):
            return lambda: gcs_token(token)
        if self._account.get("type") == "external_account":
            provider = self._federated_token
        elif self._account:
            return ServiceAccount(json.dumps(self._account))
        first = [found] if (found := provider()) else []
        return (lambda: first.pop() if first else provider()) if found else None

    def _federated_token(self) -> Credential:
        """Workload identity federation: exchange the token (RFC 8693), then impersonate a service account if asked."""
        account = self._account
        try:
            form = {
                "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
                "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
                "scope": SCOPE,
                **{name: account[name] for name in ("audience", "subject_token_type", "subject_token")},
            }
            found = _credential(self._web.text(account["token_url"], FORM, method="POST", body=urlencode(form)))
            if url := account.get("service_account_impersonation_url"):
                headers = {"Authorization": f"Bearer {found['token']}", "Content-Type": "application/json"}
                given = json.loads(self._web.text(url, headers, method="POST", body=json.dumps({"scope": [SCOPE]})))
                found = {"token": given["accessToken"], "expires_at": datetime.fromisoformat(given["expireTime"])}
        except (FetchFailed, ValueError, LookupError) as error:
            raise FetchFailed(f"cannot get a token for the external_account in {KEY_VARIABLE}: {error}") from None
        return found

    def _instance_token(self) -> Credential | None:
        """None if the node may not contact the metadata service, or the instance has no service account."""
        host = self._environment.get("GCE_METADATA_HOST")
        if not host:
            return None
        url = f"http://{host}/computeMetadata/v1/instance/service-accounts/default/token"
        try:
            return _credential(self._web.text(url, {"Metadata-Flavor": "Google"}, probe=METADATA_TIMEOUT))
        except FetchFailed, ValueError, LookupError:
            return None


def _read_account(path: str) -> dict[str, Any]:
    if not path:
        return {}
    account = dict(json.loads(Path(path).read_text()))
    if account.get("type") != "external_account":
        return {"private_key_id": "", **account, "private_key": account["private_key"]}
    source = account["credential_source"]
    token = Path(source["file"]).read_text().strip()
    field = source.get("format", {}).get("subject_token_field_name")
    return {**account, "subject_token": json.loads(token)[field] if field else token}


def _credential(text: str) -> Credential:
    found = json.loads(text)
    expires_at = datetime.now(UTC) + timedelta(seconds=found.get("expires_in", 3600))
    return {"token": found["access_token"], "expires_at": expires_at}
