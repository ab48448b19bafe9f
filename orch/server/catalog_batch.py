"""Serves many reads of a task's templates in one call. Any server answers from its own state."""

from __future__ import annotations

from typing import Final

from msgspec import msgpack

from orch.common.protocols.watch_messages import MOST_READS, CatalogRead, CatalogResult, ReadCatalog
from orch.core.state.snapshot import Snapshot
from orch.server.catalog import find_services
from orch.server.secrets import Secrets

MOST_BYTES: Final = 1 << 20
"""A response ends at this size, so that one call does not hold up the server's other work."""


def read_catalog(state: Snapshot, secrets: Secrets, request: ReadCatalog) -> tuple[CatalogResult | None, ...]:
    """The results of the first reads; None for a variable that the task may not read."""
    results, size = [], 0
    for read in request.reads[:MOST_READS]:
        results.append(result := _result(state, secrets, read))
        if (size := size + len(msgpack.encode(result))) >= MOST_BYTES:
            break
    return tuple(results)


def _result(state: Snapshot, secrets: Secrets, read: CatalogRead) -> CatalogResult | None:
    if read.services is not None:
        return CatalogResult(services=find_services(state, read.services))
    return None if read.variables is None else secrets.read_ahead(read.variables, state)
