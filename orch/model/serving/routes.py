"""What a server tells its ingress about the endpoints. None of this is stored in the Raft log."""

from __future__ import annotations

from orch.model.record import Record


class Target(Record):
    """The relay of a replica."""

    host: str
    port: int
    key: bytes
    alloc_id: str = ""
    has_tls: bool = False
    """False if orch 0.6.0 may have started the relay."""


class Route(Record):
    """An endpoint. `digests` are those of its tokens."""

    path: str
    max_queue: int
    max_request_bytes: int
    wait_seconds: float
    is_stopped: bool = False
    targets: tuple[Target, ...] = ()
    digests: frozenset[str] = frozenset()
    concurrency: int = 0
    max_replicas: int = 0
    allowed_origins: tuple[str, ...] = ()
    has_affinity: bool = False
    host_header: str = ""
    """If set, the program gets this `Host` instead of the caller's."""


class Update(Record, tag=True):
    """The routes that have changed. With `is_whole`, all other routes are removed."""

    routes: tuple[Route, ...] = ()
    removed: tuple[str, ...] = ()
    is_whole: bool = False
