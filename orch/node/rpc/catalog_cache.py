"""Serves the repeated reads of templates on the node, for as long as one blocking query says that they are current.

Templates check their services and variables every few seconds. A read that has given the same result twice joins the
query (`server/catalog_watch.py`). Data that changes all the time thus costs what it costs without the cache. In a
large fleet, where each call counts, a result that has a version joins at once. So do the results of a batch, which
would otherwise be read again one by one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, final

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import FindServices, ReadVariables
from orch.common.protocols.watch_messages import (
    LONG_WAIT_NODES,
    MOST_READS,
    SHORT_WAIT_MS,
    CatalogRead,
    CatalogResult,
    ReadCatalog,
    WatchCatalog,
    WatchedRead,
    long_wait_ms,
    version_of,
)
from orch.common.rpc.server_pool import Servers
from orch.common.tasks import drop_tasks, end_tasks
from orch.common.workers import fault
from orch.model.errors import OrchError

Read = FindServices | ReadVariables

UNUSED_SECONDS: Final = 20.0
"""A result that no template has read for this long is dropped."""
RESPONSE_GRACE: Final = 3.0
GATHER_SECONDS: Final = 1.0
"""The least time between two queries that only add reads."""


@dataclass(slots=True, eq=False)
class _Entry:
    result: Any
    used: float
    watched: WatchedRead | None = None
    """Set once the result may join the query."""
    server: str = ""
    """The server whose query covers the result."""


@final
class CatalogCache:
    """One for each node agent. Tasks' threads call `read`; all else runs on the event loop."""

    def __init__(self, servers: Servers, loop: asyncio.AbstractEventLoop) -> None:
        self._servers = servers
        self._loop = loop
        self._entries: dict[Read, _Entry] = {}
        self._has_new = asyncio.Event()
        self._wait_ms = SHORT_WAIT_MS
        self._task: asyncio.Task[None] | None = None
        self._is_closed = False

    async def close(self) -> None:
        """Stop the query. Later reads go to the servers."""
        self._is_closed = True
        await end_tasks([self._task] if self._task else [])
        self._entries.clear()

    def read[T](self, request: Read, fetch: Callable[[], T], metadata: Callable[[], object] | None = None) -> T:
        """The current result of `fetch`. A variable's items have no version, so their read also needs `metadata`.

        Raises: the errors of `fetch`, which are never cached.
        """
        if (current := self._current(request)) is not None:
            cached: T = current.result
            return cached
        server, known = self._servers.names[0], self._entries.get(request)
        result = fetch()
        entry = _Entry(result, self._loop.time())
        is_repeated = known is not None and known.result == result
        if is_repeated and known is not None and known.watched is not None:
            entry.watched = known.watched
        elif is_repeated or (metadata is None and self._servers.fleet_size >= LONG_WAIT_NODES):
            versioned: Any = result
            if metadata is not None and result is not None:
                versioned = metadata()
                result = entry.result = fetch()  # at least as new as the version, if the same server responds
            if self._servers.names[0] == server and (result is None) == (versioned is None):
                entry.watched = _watched(request, version_of(versioned))
        if not self._is_closed:
            self._loop.call_soon_threadsafe(self._add, {request: entry})
        return result

    def read_many(
        self, requests: Sequence[Read], fetch: Callable[[ReadCatalog], Sequence[CatalogResult | None]]
    ) -> dict[Read, object]:
        """The current results of the reads, without those that have failed."""
        entries = {one: entry for one in requests if (entry := self._current(one)) is not None}
        absent = [one for one in requests if one not in entries]
        fetched: dict[Read, _Entry] = {}
        with suppress(OrchError):  # as from a server of the previous release, which has no batches
            while absent:
                results = fetch(ReadCatalog(reads=tuple(map(_catalog_read, absent[:MOST_READS]))))
                fetched |= {one: self._entry(one, got) for one, got in zip(absent, results, strict=False) if got}
                del absent[: len(results)]
        if not self._is_closed:
            self._loop.call_soon_threadsafe(self._add, fetched)
        return {one: entry.result for one, entry in (entries | fetched).items()}

    def _current(self, request: Read) -> _Entry | None:
        known = self._entries.get(request)
        if known is None or known.server != self._servers.names[0]:
            return None
        known.used = self._loop.time()
        return known

    def _entry(self, request: Read, found: CatalogResult) -> _Entry:
        if isinstance(request, FindServices):
            return _Entry(found.services, self._loop.time(), _watched(request, version_of(found.services)))
        result = found.metadata if request.only_metadata else found.items
        return _Entry(result, self._loop.time(), _watched(request, version_of(found.metadata)))

    def _add(self, entries: Mapping[Read, _Entry]) -> None:
        self._entries.update(entries)
        if any(entry.watched is not None for entry in entries.values()):
            self._has_new.set()
        if not self._is_closed and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._run())

    async def _run(self) -> None:
        while self._entries:
            try:
                await self._watch()
            except Exception:
                fault("agent", "the query for the data of templates")
                self._entries.clear()

    async def _watch(self) -> None:
        """Make one query, or wait for reads that need a query."""
        self._has_new.clear()
        oldest = self._loop.time() - UNUSED_SECONDS
        self._entries = {request: entry for request, entry in self._entries.items() if entry.used > oldest}
        watched = {request: entry.watched for request, entry in self._entries.items() if entry.watched is not None}
        for request in watched:
            self._entries[request].server = self._servers.names[0]
        query = asyncio.create_task(self._query(watched) if watched else asyncio.sleep(UNUSED_SECONDS))
        additions = asyncio.create_task(self._await_additions())
        try:
            await asyncio.wait((query, additions), return_when=asyncio.FIRST_COMPLETED)
        finally:
            drop_tasks((query, additions))
        try:
            if query.done():
                query.result()
        except OrchError:
            self._entries.clear()

    async def _await_additions(self) -> None:
        await asyncio.sleep(GATHER_SECONDS)
        await self._has_new.wait()

    async def _query(self, watched: dict[Read, WatchedRead]) -> None:
        wait_ms = max(self._wait_ms, long_wait_ms(self._servers.fleet_size))
        query = WatchCatalog(reads=tuple(watched.values()), wait_ms=wait_ms)
        timeout = query.wait_ms / 1000 + RESPONSE_GRACE
        response = await self._servers.call(to_server.WATCH_CATALOG, query, timeout=timeout)
        self._wait_ms = response.wait_ms
        requests = list(watched)
        for place in response.changed:
            self._entries.pop(requests[place], None)


def _catalog_read(request: Read) -> CatalogRead:
    return CatalogRead(services=request) if isinstance(request, FindServices) else CatalogRead(variables=request)


def _watched(request: Read, version: int) -> WatchedRead:
    if isinstance(request, FindServices):
        return WatchedRead(version=version, services=request)
    return WatchedRead(version=version, variables=replace(request, only_metadata=bool(request.path)))
