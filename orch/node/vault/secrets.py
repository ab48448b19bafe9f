"""A cache of the Vault secrets that a task's templates read.

Leases are renewed, and a secret that cannot be renewed is read again shortly before it expires. While Vault is
unreachable, sealed or denies a request, templates keep the cached values.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.common.interfaces import VaultResponse
from orch.common.platform.jitter import JITTER
from orch.model.errors import Forbidden, NotFound, OrchError, UserError
from orch.model.util.backoff import delay_after
from orch.model.values import SECOND
from orch.node.vault.session import Found, VaultSession, part_of

NEVER: Final = 2**62
FIRST_DELAY: Final = SECOND // 2
MAX_DELAY: Final = 15 * SECOND
"""Backoff between failed reads."""


class Failure(NamedTuple):
    """Why a secret could not be read, and when to retry."""

    error: OrchError
    tries: int
    due: int


@final
class VaultSecrets:
    """The secrets of one task."""

    def __init__(self, session: VaultSession) -> None:
        self._session = session
        self._failures: dict[str, Failure] = {}
        self._mounts: dict[tuple[str, str], str] = {}
        """The KV v2 mount with which each request has succeeded."""
        self._asked: set[str] = set()

    def begin(self) -> None:
        """A poll of the templates begins."""
        self._asked = set()

    @property
    def next_read(self) -> int:
        """When the first of the secrets that the last poll used must be read again, in ns since the epoch."""
        entries = (self._failures.get(key) or self._session.login.found.get(key) for key in self._asked.copy())
        return min((entry.due for entry in entries if entry is not None), default=NEVER)

    def reset(self) -> None:
        """The task is starting: read every secret again, except leased secrets and the results of writes."""
        self._failures.clear()
        for key, found in self._session.login.found.items():
            if not found.answer.lease_id and not key.startswith("write "):
                self._session.remember(key, replace(found, due=0))

    def read(self, path: str) -> VaultResponse:
        """The secret at a path. Raises: OrchError until a read has succeeded."""

        def ask() -> VaultResponse:
            response = self._in_engine(path, "data", lambda place, _: self._session.ask("GET", place))
            if not (response.data or response.auth or response.wrap_info) or (
                response.data.get("data", "") is None and "metadata" in response.data
            ):
                raise NotFound("no secret exists at this path")
            return response

        return self._response(f"read {path}", ask)

    def list(self, path: str) -> VaultResponse:
        """The names below a path, as `keys`. Raises: OrchError until a read has succeeded."""

        def ask() -> VaultResponse:
            try:
                return self._in_engine(
                    path, "metadata", lambda place, _: self._session.ask("GET", f"{place.rstrip('/')}?list=true")
                )
            except NotFound:
                return VaultResponse()

        return self._response(f"list {path}", ask)

    def write(self, path: str, data: Mapping[str, str]) -> VaultResponse:
        """The response to writing this data. Raises: OrchError until a write has succeeded."""

        def ask(place: str, is_versioned: bool) -> VaultResponse:
            return self._session.ask("PUT", place, {"data": data} if is_versioned else data)

        key = f"write {path} {sorted(data.items())}"
        return self._response(key, lambda: self._in_engine(path, "data", ask), is_write=True)

    def _response(self, key: str, ask: Callable[[], VaultResponse], *, is_write: bool = False) -> VaultResponse:
        self._asked.add(key)
        now = time.time_ns()
        known, failure = self._session.login.found.get(key), self._failures.get(key)
        if known is not None and known.answer.lease_id and self._session.has_expired:
            known = replace(known, due=0)
        if known is not None and now < (failure.due if failure else known.due):
            return known.answer
        if failure is not None and now < failure.due:
            raise failure.error.with_traceback(None)
        try:
            self._session.need()
            found = self._session.renewed(key) or self._found(ask(), is_write=is_write)
        except OrchError as error:
            tries = failure.tries if failure else 0
            delay = delay_after(tries, FIRST_DELAY, MAX_DELAY)
            self._failures[key] = Failure(error, tries + 1, now + int(delay * JITTER.uniform(0.8, 1.2)))
            if isinstance(error, Forbidden):
                self._session.doubt()
            if known is None:
                raise
            return known.answer
        self._failures.pop(key, None)
        self._session.remember(key, found)
        return found.answer

    def _found(self, response: VaultResponse, *, is_write: bool) -> Found:
        now, data = time.time_ns(), response.data
        if response.token and response.seconds:  # a token that the template created; nothing renews it
            due = now + part_of(response.seconds, 0.9)
        elif response.lease_id:
            due = now + part_of(response.seconds, 0.5 if response.is_renewable else 0.9)
        elif "certificate" in data and isinstance(data.get("expiration"), int):
            due = now + part_of(data["expiration"] - now // SECOND, 0.9)
        elif "rotation_period" in data and isinstance(data.get("ttl"), int):  # a static role, which Vault rotates
            due = now + (data["ttl"] + 1) * SECOND
        elif is_write:
            due = NEVER
        else:
            period = min(self._session.vault.refresh, response.seconds * SECOND or NEVER)
            due = now + int(period * JITTER.uniform(0.9, 1.1))
        return Found(answer=response, due=due)

    def _in_engine(self, path: str, part: str, ask: Callable[[str, bool], VaultResponse]) -> VaultResponse:
        """Call `ask` with the API path, and with whether that path is in a KV v2 engine.

        The engine may have appeared or changed since the lookup. A path that has given data keeps its engine, because
        the other KV version has another layout, and the template would render empty values.
        """
        path = path.strip().lstrip("/")
        key = path, part
        mount = self._mounts[key] if key in self._mounts else self._look_up_mount(path, "")
        try:
            response = ask(_api_path(path, mount, part), bool(mount))
        except Forbidden, NotFound:
            if part == "data" and key in self._mounts:
                raise
            tried, mount = mount, self._look_up_mount(path, mount)
            if mount == tried:
                raise
            response = ask(_api_path(path, mount, part), bool(mount))
        self._mounts[key] = mount
        return response

    def _look_up_mount(self, path: str, default: str) -> str:
        """Where the KV v2 engine of a path is mounted; empty for another engine.

        Vault denies the lookup for a revoked token, a missing policy or a missing engine; the result is then `default`.
        """
        try:
            about = self._session.ask("GET", f"sys/internal/ui/mounts/{path.partition('?')[0]}").data
        except UserError:
            return default
        return str(about.get("path", "")) if (about.get("options") or {}).get("version") == "2" else ""


def _api_path(path: str, mount: str, part: str) -> str:
    """Below the mount of a KV v2 engine, users may omit `data` or `metadata`."""
    rest = f"{path}/".removeprefix(mount).rstrip("/")
    if not mount or rest.partition("/")[0] in ("data", "metadata"):
        return path
    return f"{mount}{part}/{rest}"
