"""Fetches and caches the keys and discovery documents of identity providers.

Anyone can send a login token and so trigger a request to its issuer. A cached response is therefore refreshed early
only for an unknown key, and at most once in `PAUSE`. While an issuer is unreachable its keys stay valid for `LONGEST`,
so that a revoked key is not trusted forever.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, final

import aiohttp
import msgspec
from joserfc import jwk

from orch.common.integrations.outside_session import outside_session
from orch.core.acl.identities import Head, LoginSettings, keys_of_set, keys_of_strings, suits
from orch.model.errors import SystemFailure, Unauthorized
from orch.model.values import Json

DEADLINE: Final = 8.0
"""Request timeout in seconds."""
PAUSE: Final = 5.0
USUAL: Final = 600.0
"""Seconds for which a response is cached."""
LONGEST: Final = 3600.0
MAX_RESPONSE: Final = 1 << 20
MAX_KNOWN: Final = 1000
DISCOVERY: Final = "/.well-known/openid-configuration"


@dataclass(slots=True)
class _Known:
    """The cached response of one URL. Times are monotonic seconds."""

    answer: Json | None = None
    keys: tuple[jwk.Key, ...] = ()
    answered: float = 0.0
    tried: float = -LONGEST
    failure: str = ""
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)


@final
class Issuers:
    """A server's cache of identity providers."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._known: dict[tuple[str, str], _Known] = {}

    async def keys(self, settings: LoginSettings, head: Head) -> tuple[jwk.Key, ...]:
        """The keys that may have signed a token with this header.

        Raises: SystemFailure when the issuer is unreachable, Unauthorized when the issuer does not have the key.
        """
        if settings.public_keys:
            return keys_of_strings(settings.public_keys)
        address, ca_certificates = settings.jwks_url, settings.jwks_ca
        if not address:
            provider = await self.provider(settings)
            address, ca_certificates = str(provider.get("jwks_uri", "")), "\n".join(settings.discovery_ca)

        def fitting(known: _Known) -> tuple[jwk.Key, ...]:
            return tuple(key for key in known.keys if suits(key, head))

        keys = fitting(await self._describe(address, ca_certificates, lambda known: bool(fitting(known))))
        if not keys:
            raise Unauthorized(
                f"the login token is signed by a key that {address} does not know: {head.key_id[:100]!r}"
            )
        return keys

    async def provider(self, settings: LoginSettings) -> Json:
        """The discovery document of an OpenID provider. Raises: SystemFailure."""
        issuer = settings.discovery_url.removesuffix(DISCOVERY).rstrip("/")
        known = await self._describe(f"{issuer}{DISCOVERY}", "\n".join(settings.discovery_ca), lambda _: True)
        found = known.answer or {}
        if str(found.get("issuer", "")).rstrip("/") != issuer:
            raise SystemFailure(
                f"the issuer at {issuer} identifies as {found.get('issuer')!r}: set OIDCDiscoveryURL to that URL"
            )
        return found

    async def _describe(self, address: str, ca_certificates: str, is_enough: Callable[[_Known], bool]) -> _Known:
        if len(self._known) >= MAX_KNOWN:
            self._known.clear()
        known = self._known.setdefault((address, ca_certificates), _Known())
        if self._is_new(known) and is_enough(known):
            return known
        async with known.turn:  # a concurrent request may have filled the cache meanwhile
            if self._is_new(known) and is_enough(known):
                return known
            if self._clock() - known.tried >= PAUSE:
                await self._ask_again(known, address, ca_certificates)
        if known.answer is None or self._clock() - known.answered > LONGEST:
            raise SystemFailure(known.failure)
        return known

    def _is_new(self, known: _Known) -> bool:
        return known.answer is not None and self._clock() - known.answered < USUAL

    async def _ask_again(self, known: _Known, address: str, ca_certificates: str) -> None:
        try:
            known.answer = await ask("GET", address, ca_certificates)
            known.keys, known.answered = keys_of_set(known.answer), self._clock()
        except (SystemFailure, Unauthorized) as error:
            known.failure = str(error)
        finally:
            known.tried = self._clock()


async def ask(
    method: str, address: str, authorities: str, form: Mapping[str, str] | None = None, headers: Mapping[str, str] = {}
) -> Json:
    """One request to an issuer. `authorities`: CA certificates in PEM; "" for the host's.

    Raises: SystemFailure if it is unreachable, Unauthorized if it rejects a form.
    """
    try:
        async with (
            asyncio.timeout(DEADLINE),
            outside_session(authorities) as session,
            session.request(method, address, data=form, headers=headers, max_redirects=3) as response,
        ):
            data = b""
            async for piece in response.content.iter_chunked(64 << 10):
                data += piece
                if len(data) > MAX_RESPONSE:
                    raise SystemFailure(f"the response from {address} is larger than {MAX_RESPONSE >> 20} MiB")
    except TimeoutError as error:
        raise SystemFailure(f"the issuer did not respond within {DEADLINE:.0f} s: {address}") from error
    except (aiohttp.ClientError, ssl.SSLError, OSError, ValueError) as error:
        raise SystemFailure(f"cannot reach the issuer: {address}: {error}") from error
    try:
        found = msgspec.json.decode(data)
    except ValueError, RecursionError:
        found = None
    if response.status >= 400:
        said = found if isinstance(found, dict) else {}
        reason = " ".join(str(said[name])[:200] for name in ("error", "error_description") if name in said)
        kind = Unauthorized if response.status < 500 and form is not None else SystemFailure
        raise kind(f"the issuer responded with status {response.status}{reason and ': '}{reason} ({address})")
    if not isinstance(found, dict):
        raise SystemFailure(f"the response from {address} is not a JSON object; check the issuer's URL")
    return found
