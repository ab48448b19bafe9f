"""HTTP downloads: length checked, retried with backoff, and resumed where the server supports ranges."""

from __future__ import annotations

import base64
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO, Final, final
from urllib.parse import unquote, urljoin, urlsplit

import urllib3
from urllib3 import exceptions

from orch.common.integrations.host_proxy import HostProxy, InvalidProxy
from orch.common.platform.jitter import JITTER
from orch.common.platform.tls import client_context
from orch.model.util.backoff import delay_after
from orch.node.artifacts.fetch.source import FetchFailed, Meter, report

TIMEOUT: Final = urllib3.Timeout(connect=30, read=300)
ATTEMPTS: Final = 5
FIRST_DELAY: Final = 0.25
MAX_DELAY: Final = 30.0
MAX_REDIRECTS: Final = 10
CHUNK: Final = 1 << 20
MAX_TEXT: Final = 1 << 24
RETRIED_STATUSES: Final = frozenset({408, 429, 500, 502, 503, 504})
PUBLIC_HEADERS: Final = frozenset({"accept", "accept-encoding", "user-agent", "range", "if-range"})
"""The only headers that are sent to another origin. Any other header may be a credential, such as `Private-Token`."""


class Transient(FetchFailed):
    """A failure that another attempt may not repeat. `delay` is the server's Retry-After in seconds."""

    def __init__(self, message: str, delay: float = 0) -> None:
        super().__init__(message)
        self.delay = delay


def with_retries[T](attempt: Callable[[], T], position: Callable[[], int] = lambda: 0) -> T:
    """Repeat after transient failures. An attempt that gets further than all earlier ones resets the backoff."""
    failures = furthest = 0
    while True:
        try:
            return attempt()
        except Transient as error:
            failures = 1 if position() > furthest else failures + 1
            furthest = max(furthest, position())
            if failures == ATTEMPTS:
                raise FetchFailed(f"{error} ({ATTEMPTS} attempts)") from None
            report(retry=str(error))
            backoff = delay_after(failures - 1, FIRST_DELAY, MAX_DELAY) * JITTER.uniform(0.8, 1.2)
            time.sleep(min(max(backoff, error.delay), MAX_DELAY))


def headers_for(url: str, origin: str, headers: Mapping[str, str]) -> dict[str, str]:
    """Which of the headers meant for `origin` may go to `url`. An upgrade to HTTPS on default ports keeps them all."""
    old, new = _origin(origin), _origin(url)
    is_trusted = old == new or (old, new) == (("http", old[1], 80), ("https", old[1], 443))
    return {name: value for name, value in headers.items() if is_trusted or name.lower() in PUBLIC_HEADERS}


def _origin(url: str) -> tuple[str, str, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)


def _split_login(url: str) -> tuple[str, dict[str, str]]:
    """The URL without `user:password@`, and that login as a basic authentication header."""
    parts = urlsplit(url)
    login, at, host = parts.netloc.rpartition("@")
    if not at:
        return url, {}
    pair = f"{unquote(parts.username or '')}:{unquote(login.partition(':')[2])}"
    return parts._replace(netloc=host).geturl(), {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}


@final
class Web:
    """An HTTP client. Create it outside the sandbox, because it loads the host's CA certificates.

    `authorities` are further CAs, as PEM.
    """

    def __init__(self, *, insecure: bool, meter: Meter, authorities: str = "") -> None:
        self.authorities = authorities
        self._meter = meter
        self._context = client_context(verifies=not insecure)
        if authorities:
            self._context.load_verify_locations(cadata=authorities)
        if insecure:
            urllib3.disable_warnings(exceptions.InsecureRequestWarning)
        self._direct = urllib3.PoolManager(ssl_context=self._context)

    def save(self, url: str, headers: Mapping[str, str], file: Path) -> None:
        """Write the complete response body to a file. Raises: FetchFailed."""
        file.parent.mkdir(parents=True, exist_ok=True)
        version = ""

        def attempt() -> None:
            nonlocal version
            resume = {"Range": f"bytes={output.tell()}-", "If-Range": version} if version and output.tell() else {}
            with self._open("GET", url, {**headers, **resume}) as response:
                if not (resume and response.status == 206):
                    self._meter.add(-output.tell())
                    output.truncate(output.seek(0))
                    version = _version(response)
                self._copy(response, output, is_resumed=bool(resume))

        with file.open("wb") as output:
            with_retries(attempt, lambda: output.tell() if version else 0)
        file.chmod(0o644)

    def text(
        self,
        url: str,
        headers: Mapping[str, str],
        *,
        method: str = "GET",
        body: str | None = None,
        probe: float | None = None,
    ) -> str:
        """A small response body. `probe`: make one attempt of so many seconds, without a proxy. Raises: FetchFailed."""

        def attempt() -> str:
            with self._open(method, url, headers, body, probe) as response:
                try:
                    return response.read(MAX_TEXT).decode(errors="replace")
                except exceptions.HTTPError as error:
                    raise _failure(error) from None

        return attempt() if probe else with_retries(attempt)

    def _copy(self, response: urllib3.BaseHTTPResponse, output: IO[bytes], *, is_resumed: bool) -> None:
        total = None if response.length_remaining is None else output.tell() + response.length_remaining
        if is_resumed and response.status == 206:
            found = re.fullmatch(r"bytes (\d+)-\d+/(\d+)", response.headers.get("Content-Range", ""))
            if found is None or int(found[1]) != output.tell():
                raise FetchFailed("the server resumed the download at the wrong offset")
            total = int(found[2])
        self._meter.expect(total or 0)
        try:
            while data := response.read1(CHUNK):
                output.write(data)
                self._meter.add(len(data))
        except exceptions.ProtocolError:
            total = total or -1
        except exceptions.HTTPError as error:
            raise _failure(error) from None
        if total is not None and output.tell() != total:
            announced = f" of {total}" if total > 0 else ""
            raise Transient(f"the download ended after {output.tell()}{announced} bytes")

    def _open(
        self, method: str, url: str, headers: Mapping[str, str], body: str | None = None, probe: float | None = None
    ) -> urllib3.BaseHTTPResponse:
        """A successful response whose body is unread. Only GET requests follow redirects."""
        for _ in range(MAX_REDIRECTS + 1):
            url, login = _split_login(url)
            headers = {**login, **headers}
            response = self._send(method, url, headers, body, probe)
            if 200 <= response.status < 300:
                return response
            response.close()
            location = response.get_redirect_location()
            if not location or method != "GET":
                raise _bad_status(response)
            target = urljoin(url, location)
            url, headers = target, headers_for(target, url, headers)
        raise FetchFailed(f"stopped after {MAX_REDIRECTS} redirects")

    def _send(
        self, method: str, url: str, headers: Mapping[str, str], body: str | None, probe: float | None
    ) -> urllib3.BaseHTTPResponse:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https"):
            raise FetchFailed(f"orch cannot download from '{parts.scheme}' sources")
        try:
            pool = self._direct
            if not probe and (proxy := HostProxy.of(os.environ).for_url(url)):
                pool = urllib3.ProxyManager(proxy.address, proxy_headers=proxy.headers, ssl_context=self._context)
            return pool.urlopen(
                method, url, body=body, headers=headers, timeout=probe or TIMEOUT,
                retries=False, redirect=False, preload_content=False, decode_content=False,
            )  # fmt: skip
        except (exceptions.HTTPError, ValueError) as error:
            raise _failure(error) from None


def _version(response: urllib3.BaseHTTPResponse) -> str:
    """The validator that guarantees a resumed download continues the same file; empty if it cannot be resumed."""
    if response.headers.get("Accept-Ranges") != "bytes":
        return ""
    tag = response.headers.get("ETag", "")
    return "" if tag.startswith("W/") else tag or response.headers.get("Last-Modified", "")


def _bad_status(response: urllib3.BaseHTTPResponse) -> FetchFailed:
    message = f"the server responded with status {response.status}"
    delay = response.headers.get("Retry-After", "")
    if response.status in RETRIED_STATUSES:
        return Transient(message, int(delay) if delay.isdecimal() else 0)
    return FetchFailed(message)


def _failure(error: BaseException) -> FetchFailed:
    """The reason for a failed request in our own words, because urllib3's messages quote the URL and headers."""
    cause = error.__cause__
    match error:
        case exceptions.ProxyError():
            return Transient("cannot connect through the proxy")
        case exceptions.SSLError():
            reason = error.args[0]
            if isinstance(reason, ssl.SSLCertVerificationError):
                return FetchFailed(f"TLS certificate verify failed: {reason.verify_message}")
            return Transient(f"TLS error: {getattr(reason, 'reason', None) or 'the connection was closed'}")
        case exceptions.NameResolutionError():
            is_temporary = getattr(cause, "errno", None) == socket.EAI_AGAIN
            return (Transient if is_temporary else FetchFailed)("cannot resolve the host name")
        case exceptions.NewConnectionError():
            return Transient(f"cannot connect: {str(getattr(cause, 'strerror', None) or 'no route').lower()}")
        case exceptions.TimeoutError():
            return Transient("the server did not respond in time")
        case InvalidProxy():
            return FetchFailed(str(error))
        case ValueError():
            return FetchFailed("the source URL or a header is invalid")
    return Transient("the server closed the connection")
