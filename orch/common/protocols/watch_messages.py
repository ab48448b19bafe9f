"""The requests and responses that spare the servers a call for each node and period."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import blake2b
from typing import Final

from msgspec import msgpack

from orch.common.protocols.messages import FindServices, ReadVariables
from orch.model.jobs.service import ServiceRegistration
from orch.model.record import Record
from orch.model.tenants.security import StoredVariable

SHORT_WAIT_MS: Final = 7_000
LONG_WAIT_NODES: Final = 500
"""In a smaller fleet the queries are short, so that a node soon notices a hung server."""
WAIT_MS_PER_NODE: Final = 60
LONGEST_WAIT_MS: Final = 300_000
MOST_READS: Final = 256
"""The reads in one `ReadCatalog`."""


class HeardNodes(Record):
    """The response to a follower's batch of heartbeats, from the leader with this `epoch`.

    `ttl_ms` has the TTL for each heartbeat, or None if the follower must forward that poll. `unsure` has the
    positions of the polls that may wait, but must be forwarded at their end.
    """

    epoch: str
    ttl_ms: tuple[int | None, ...]
    unsure: tuple[int, ...] = ()


class WatchNodes(Record):
    """A follower's blocking query for changed nodes. `epoch` and `index` are those of the last `NodeChanges`."""

    server: int
    epoch: str = ""
    index: int = 0
    wait_ms: int = 0


class NodeChanges(Record):
    """The nodes whose allocations changed up to `index`, each with the index of its last change."""

    epoch: str = ""
    index: int = 0
    changed: Mapping[str, int] = {}
    servers: tuple[int, ...] = ()
    relays: tuple[int, ...] = ()


class CatalogRead(Record):
    """A read of services, or of one variable."""

    services: FindServices | None = None
    variables: ReadVariables | None = None


class ReadCatalog(Record):
    """The reads that a template is about to make. The response has the results of the first reads, at least one."""

    reads: tuple[CatalogRead, ...]


class CatalogResult(Record):
    """The instances of a service, or a variable's metadata with its items if those were requested."""

    services: tuple[ServiceRegistration, ...] = ()
    metadata: StoredVariable | None = None
    items: dict[str, str] | None = None


class WatchedRead(Record):
    """A read of services, or of a variable's metadata or of paths, with the `version_of` the node's result."""

    version: int
    services: FindServices | None = None
    variables: ReadVariables | None = None


class WatchCatalog(Record):
    """A node's blocking query for the data of its templates."""

    reads: tuple[WatchedRead, ...]
    wait_ms: int = 0


class CatalogChanges(Record):
    """The positions of the reads that the node must repeat, and how long its next query may block."""

    changed: tuple[int, ...] = ()
    wait_ms: int = SHORT_WAIT_MS


def long_wait_ms(nodes: int) -> int:
    """How long a query for the data of templates blocks in a large fleet; 0 in a small fleet.

    A node's heartbeat still notices a hung server, and takes the query to the next server.
    """
    if nodes < LONG_WAIT_NODES:
        return 0
    return min(nodes * WAIT_MS_PER_NODE, LONGEST_WAIT_MS)


def version_of(result: tuple[ServiceRegistration, ...] | list[str] | StoredVariable | None) -> int:
    """A number that changes with the result of a read, and is the same on all servers. It reveals no secret."""
    facts: object = result
    if isinstance(result, StoredVariable):
        facts = (result.modify_index, result.modify_time)
    elif isinstance(result, tuple):
        facts = sorted((service.id, service.modify_index) for service in result)
    elif isinstance(result, list):
        facts = sorted(result)
    return int.from_bytes(blake2b(msgpack.encode(facts), digest_size=7).digest())
