"""Opens a bucket of S3 or GCS, for the run data store, the archive, imports and artifacts.

An import's run uploads this file, which therefore imports nothing of orch.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from obstore.store import GCSStore, RetryConfig, S3Store

_STATUS: Final = re.compile(r"status code: (\d{3})")
_ERROR_CODE: Final = re.compile(r"<Code>([\w.]{1,64})</Code>")

type Credential = dict[str, Any]
"""What `s3_key` or `gcs_token` returns."""


class Address(NamedTuple):
    """Where a bucket is. `scheme` is `s3` or `gs`, and an empty `endpoint` means the provider's."""

    scheme: str
    bucket: str
    endpoint: str = ""
    region: str = ""
    is_virtual_hosted: bool = False
    """Requests to S3 have the bucket's name in the host name, and not in the path."""


class ServiceAccount(NamedTuple):
    """A key of GCS, as JSON."""

    key: str


type Login = Callable[[], Credential | None] | ServiceAccount | None
"""A function is called again before its credential expires. With None, requests are unsigned."""


def s3_key(key_id: str, secret: str, token: str | None = None) -> Credential:
    return {"access_key_id": key_id, "secret_access_key": secret, "token": token or None, "expires_at": None}


def gcs_token(token: str) -> Credential:
    return {"token": token, "expires_at": None}


def open_bucket(
    address: Address,
    login: Login,
    *,
    retries: RetryConfig,
    http: Mapping[str, Any],
    prefix: str = "",
    s3_options: Mapping[str, Any] | None = None,
) -> S3Store | GCSStore:
    """A client of the bucket. `http` and `s3_options` are obstore's settings. Raises: ValueError."""
    from obstore.store import GCSStore, S3Store

    defaults = {"allow_http": address.endpoint.startswith("http://"), "connect_timeout": "10s", "timeout": "24h"}
    options: dict[str, Any] = {
        "prefix": prefix or None,
        "retry_config": retries,
        "client_options": {**defaults, **http},
    }
    if login is None:
        # Without a credential obstore would ask the cloud's metadata service, even for an unsigned request to GCS.
        empty = gcs_token("") if address.scheme == "gs" else s3_key("", "")
        options |= {"skip_signature": True, "credential_provider": lambda: empty}
    elif isinstance(login, ServiceAccount):
        options["service_account_key"] = login.key
    else:
        options["credential_provider"] = login

    if address.scheme == "gs":
        if address.endpoint:
            options["base_url"] = address.endpoint
        return GCSStore(address.bucket, **options)
    if address.endpoint:
        # A host's AWS_ENDPOINT_URL_S3 would take precedence over obstore's plain `endpoint`.
        options["aws_endpoint_url_s3"] = s3_endpoint(address)
    return S3Store(
        address.bucket,
        region=address.region,
        virtual_hosted_style_request=address.is_virtual_hosted,
        disable_bulk_delete=True,  # some compatible stores lack that request, and orch deletes objects one by one
        **options,
        **s3_options or {},
    )


def s3_endpoint(address: Address) -> str:
    """The endpoint as obstore takes it: a virtual-hosted endpoint has the bucket's name, which users may omit."""
    parts = urlsplit(address.endpoint)
    host = parts.hostname or ""
    if not address.is_virtual_hosted or host.startswith(f"{address.bucket.lower()}."):
        return address.endpoint
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return parts._replace(netloc=f"{address.bucket}.{parts.netloc}").geturl()
    raise ValueError(f"a virtual-hosted bucket needs an endpoint with a host name, and {host} is an IP address")


class Rejection(NamedTuple):
    """A store's response to a failed request. `status` is 0 if there was none, and `code` is like `SlowDown`."""

    status: int
    code: str

    @classmethod
    def of(cls, error: Exception) -> Rejection:
        """obstore has these facts only in an error's text."""
        status = _STATUS.search(str(error))
        code = _ERROR_CODE.search(str(error))
        return cls(int(status[1]) if status else 0, code[1] if code else "")

    @property
    def detail(self) -> str:
        """The code in parentheses, to follow other words."""
        return f" ({self.code})" if self.code else ""

    def __str__(self) -> str:
        return f"status {self.status}{self.detail}"
