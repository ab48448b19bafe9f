"""What the blocking and async clients share: addresses, parameters, responses and errors."""

from __future__ import annotations

import codecs
import json
import math
import os
import socket
import ssl
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from http.client import BadStatusLine, responses
from typing import Any, Final, NamedTuple, Protocol

from orch.common.platform import WINDOWS
from orch.common.platform.tls import client_context
from orch.model.error_codes import CODE_HEADER, ErrorCode, code_of_response
from orch.model.errors import (
    BadRequest,
    ChunksMissing,
    Conflict,
    CopiesPending,
    DataLost,
    DiskFull,
    Forbidden,
    NoLeader,
    NotFound,
    OrchError,
    SystemFailure,
    Timeout,
    Unauthorized,
    Unavailable,
)
from orch.model.values import host_port
from orch.model.work import OVERLOAD_HEADER, WorkClass
from orch.sdk.client.environment import variable
from orch.sdk.client.overload import RetryBudget

DEFAULT_ADDRESS: Final = "http://127.0.0.1:4646"
DEFAULT_PORT: Final = 4646
WAIT_SECONDS: Final = 300
"""The longest wait of a blocking query."""
RESPONSE_SECONDS: Final = 30
"""The timeout of other requests."""
NEEDS_TLS: Final = 426
"""The status of a response to plain HTTP on a TLS port."""
TOO_MANY_REQUESTS: Final = 429
REDIRECTS: Final = (301, 302, 303, 307, 308)
"""No client follows these statuses, since the token would go wherever they lead."""
TOKEN_HEADER: Final = "X-Nomad-Token"
MISSING_HEADER: Final = "X-Orch-Missing-Permission"
BUSY_SECONDS: Final = 1.0
"""The pause of a wait after status 429, as the servers' `Retry-After` asks."""

_UNQUOTED: Final = "/%:?=&~-._*@"
_ERRORS: Final[Mapping[int, type[OrchError]]] = {
    400: BadRequest,
    401: Unauthorized,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
    410: DataLost,
    413: BadRequest,
    423: CopiesPending,
    424: ChunksMissing,
    TOO_MANY_REQUESTS: Unavailable,
    502: Unavailable,
    503: Unavailable,
    504: Timeout,
    507: DiskFull,
}


@dataclass(frozen=True, slots=True)
class Meta:
    """Response metadata.

    `index`: pass it to make a blocking query. `next_token`: the next page, empty after the last page.
    """

    index: int = 0
    next_token: str = ""
    known_leader: bool = True
    last_contact_ms: int = 0


class Reply(NamedTuple):
    """A response's data (None without a body) and its metadata."""

    data: Any
    meta: Meta


@dataclass(frozen=True, slots=True)
class TLS:
    """TLS settings of a client. Files are PEM; without `ca`, the system's CA certificates are trusted."""

    ca: str = ""
    ca_folder: str = ""
    cert: str = ""
    key: str = ""
    server_name: str = ""
    verify: bool = True

    def context(self) -> ssl.SSLContext:
        """The settings as an `ssl` context. Raises: BadRequest for invalid files."""
        try:
            context = client_context(ca_file=self.ca, ca_path=self.ca_folder, verifies=self.verify)
        except OSError as error:
            raise BadRequest(f"{self.ca or self.ca_folder} contains no CA certificates: {error}") from None
        if self.cert:
            try:
                context.load_cert_chain(self.cert, self.key or None)
            except OSError as error:
                files = " and ".join(filter(None, (self.cert, self.key)))
                raise BadRequest(f"{files} are not a certificate and its key: {error}") from None
        return context


def tls_of(environment: Mapping[str, str]) -> TLS:
    """The TLS settings from the environment."""
    read = partial(variable, environment)
    return TLS(
        ca=read("CACERT"),
        ca_folder=read("CAPATH"),
        cert=read("CLIENT_CERT"),
        key=read("CLIENT_KEY"),
        server_name=read("TLS_SERVER_NAME"),
        verify=read("SKIP_VERIFY").lower() not in ("1", "t", "true"),
    )


class Caller:
    """The server's address, and what the client sends with each request.

    `namespace` and `region` apply to every request that does not name its own.
    """

    def __init__(
        self,
        address: str = DEFAULT_ADDRESS,
        token: str = "",
        namespace: str = "",
        region: str = "",
        *,
        tls: TLS | None = None,
        timeout: float = RESPONSE_SECONDS,
    ) -> None:
        """Raises: BadRequest when the address is invalid."""
        self.address = (address if "://" in address else f"http://{address}").rstrip("/")
        self.token = token
        self.namespace = namespace
        self.region = region
        self.history = False
        """Whether reads of a garbage-collected batch job get its final record instead of status 404."""
        self.timeout = timeout
        self.tls = tls or TLS()
        self.plugin_secrets: Mapping[str, str] = {}
        """Secrets for the CSI plugin that the next request calls."""
        self._budget = RetryBudget()
        invalid = BadRequest(f"{address!r} is not a server address: use the form {DEFAULT_ADDRESS}")
        try:
            self.url = urllib.parse.urlsplit(self.address)
            self.port = self.url.port or DEFAULT_PORT
        except ValueError:
            raise invalid from None
        if self.url.scheme not in ("http", "https", "unix"):
            raise invalid
        if self.url.scheme == "unix" and WINDOWS:
            raise BadRequest(f"{address!r} is a Unix socket, which Python lacks on Windows: use an HTTP address")
        is_unix = self.url.scheme == "unix"
        host = self.url.hostname or ""
        self.socket_path = self.address.removeprefix("unix://") if is_unix else ""
        self.origin = "http://localhost" if is_unix else f"{self.url.scheme}://{host_port(host, self.port)}"
        """The scheme, the host and the port of each request's URL."""
        self.prefix = "" if is_unix else urllib.parse.quote(self.url.path, safe=_UNQUOTED)
        """The path of the address, under which a proxy serves the API."""
        self.base_url = self.origin + self.prefix
        """What comes before the API's paths, for a program that would not assume orch's default port."""

    def target(self, path: str, params: Mapping[str, object]) -> str:
        """The request target: the path of the address, then `path`, both quoted, and the query string."""
        given = {"namespace": self.namespace, "region": self.region, "history": self.history or "", **params}
        pairs = [(name, _text(one)) for name, value in given.items() for one in _each(value)]
        query = urllib.parse.urlencode([(name, value) for name, value in pairs if value or name in params])
        mark = "&" if "?" in path else "?"
        return self.prefix + urllib.parse.quote(path, safe=_UNQUOTED) + (mark + query if query else "")

    def headers(self) -> dict[str, str]:
        """The headers of every request. Raises: BadRequest."""
        return self._given_headers()

    def _given_headers(self) -> dict[str, str]:
        secrets = ",".join(f"{name}={value}" for name, value in self.plugin_secrets.items())
        for subject, value in (("the ACL token", self.token), ("a CSI secret", secrets)):
            if value and ("\r" in value or "\n" in value):  # the error of http.client would quote the value
                raise BadRequest(
                    f"{subject} has a line ending, perhaps from a file that was saved on Windows: remove it"
                )
        headers = {TOKEN_HEADER: self.token, "X-Nomad-CSI-Secrets": secrets}
        return {name: value for name, value in headers.items() if value}

    def headers_of(self, method: str, data: bytes | None) -> dict[str, str]:
        """The headers of one request, the same for each retry: the servers apply a write once per idempotency key."""
        headers = self._given_headers()
        if data:
            headers["Content-Type"] = "application/json"
        if method != "GET":
            headers["Idempotency-Key"] = os.urandom(16).hex()
        return headers

    def patience(self, params: Mapping[str, object]) -> float:
        """A blocking query's timeout includes the time for which the server holds the response."""
        return self.timeout + WAIT_SECONDS * 17 / 16 if params.get("index") else self.timeout

    def retry_pause(self, headers: Headers, retries: int, began: float, timeout: float | None) -> float | None:
        """Seconds until a request that an overloaded server did not start is repeated; None for any other response.

        Retries end with the budget, or with the request's `timeout`, counted from `began` on the monotonic clock.
        A stream has none, and gets the client's timeout. A download waits for others, however long those take.
        """
        if headers.get(OVERLOAD_HEADER) is None:
            self._budget.note_response()
            return None
        is_download = headers.get(OVERLOAD_HEADER) in (WorkClass.DOWNLOAD.label, WorkClass.SMALL_DOWNLOAD.label)
        until = began + (timeout or (None if is_download else self.timeout) or math.inf)
        return self._budget.pause(retries, headers.get("Retry-After"), until=until)

    def broken(self, error: Exception) -> OrchError:
        """The error for a failed connection."""
        if isinstance(error, TimeoutError):
            return Timeout(f"{self.address} did not respond in time")
        is_refused = isinstance(error, ConnectionRefusedError | FileNotFoundError)
        failure = self._connection_failure(error, is_refused=is_refused)
        failure.error_code = ErrorCode.NO_SERVER if is_refused else ErrorCode.CONNECTION_FAILED
        return failure

    def _connection_failure(self, error: Exception, *, is_refused: bool) -> SystemFailure:
        if is_refused:
            text = f"no server responds at {self.address}: is the cluster up, and is the address right?"
            if self.url.port is None and not self.socket_path:
                text += f" An address without a port means port {DEFAULT_PORT}."
            return SystemFailure(text)
        if isinstance(error, socket.gaierror):
            return SystemFailure(f"cannot resolve the host of {self.address}: is the address right?")
        if isinstance(error, BadStatusLine) and not isinstance(error, ConnectionError):
            return SystemFailure(
                f"{self.address} did not respond with HTTP: check that this is the port of orch's API (4646 by default)"
            )
        reason = getattr(error, "verify_message", "") or error or type(error).__name__
        text = f"the connection to {self.address} failed: {reason}"
        return SystemFailure(text + (self._tls_advice(error) if self.url.scheme == "https" else ""))

    def _tls_advice(self, error: Exception) -> str:
        """Advice for certificate errors. A server that rejects a client certificate may just close the connection."""
        if isinstance(error, ssl.SSLCertVerificationError):
            return ". Pass the server's CA with -ca-cert, or the name in its certificate with -tls-server-name"
        if getattr(error, "reason", "") == "WRONG_VERSION_NUMBER":
            return ". The server uses plain HTTP: write its address with http://"
        if isinstance(error, ssl.SSLError | ConnectionError) and not self.tls.cert:
            return ". The server may require a client certificate: pass -client-cert and -client-key"
        return ""


class Headers(Protocol):
    """Case-insensitive access to headers."""

    def get(self, name: str, /) -> str | None: ...


def read_reply(status: int, headers: Headers, body: bytes) -> Reply:
    """Decode a response. Raises: OrchError with the server's error message."""
    if status >= 300:
        raise error_of(status, body, headers)
    is_json = "json" in (headers.get("Content-Type") or "")
    data = None if not body else json.loads(body) if is_json else body.decode("utf-8", "replace")
    least = 0 if headers.get("X-Nomad-KnownLeader") is None else 1  # a query with index=0 would not block
    return Reply(
        data,
        Meta(
            index=max(int(headers.get("X-Nomad-Index") or 0), least),
            next_token=headers.get("X-Nomad-NextToken") or "",
            known_leader=headers.get("X-Nomad-KnownLeader") != "false",
            last_contact_ms=int(headers.get("X-Nomad-LastContact") or 0),
        ),
    )


def error_of(status: int, body: bytes, headers: Headers | None = None) -> OrchError:
    """The error for a response. Its class follows the status, even where the code says more."""
    text = body.decode("utf-8", "replace").strip() or responses.get(status, f"status {status}")
    if status in REDIRECTS:
        text = _redirect_text(headers.get("location") if headers else None)
    code = code_of_response(status, headers.get(CODE_HEADER.lower()) if headers else None, text)
    if code is ErrorCode.NO_LEADER:
        return NoLeader(text)
    error = _ERRORS.get(status, OrchError)(text)
    error.status = status
    error.error_code = code
    if isinstance(error, Forbidden) and headers is not None:
        error.missing = urllib.parse.unquote(headers.get(MISSING_HEADER.lower()) or "")
    return error


def _redirect_text(location: str | None) -> str:
    """The query is left out, because that of a sign-in page is long and may hold a secret."""
    place = (location or "another address").partition("?")[0]
    return f"the server redirects to {place}, and orch follows no redirect: use the address that serves the API itself"


def _each(value: Any) -> Iterable[Any]:
    if value is None:
        return ()
    return value if isinstance(value, list | tuple) else (value,)


def _text(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def as_body(value: Any) -> bytes | None:
    """A request body: bytes unchanged, and anything else as JSON."""
    return value if value is None or isinstance(value, bytes) else json.dumps(value).encode()


class Frames:
    """Splits a byte stream into JSON objects, regardless of chunk boundaries."""

    def __init__(self) -> None:
        self._text = ""
        self._letters = codecs.getincrementaldecoder("utf-8")("replace")
        self._decoder = json.JSONDecoder()

    def feed(self, part: bytes) -> Iterator[dict[str, Any]]:
        """Add a chunk, and yield the objects that it completes."""
        self._text += self._letters.decode(part)
        at = 0
        while self._text.find("}", at) >= 0:
            if self._text[at].isspace():
                at += 1
                continue
            try:
                value, at = self._decoder.raw_decode(self._text, at)
            except ValueError:
                break  # the object is incomplete
            yield value
        self._text = self._text[at:]
