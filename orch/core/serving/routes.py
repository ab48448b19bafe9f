"""Derives from the state what an ingress must know: each endpoint's limits, tokens and replicas."""

from __future__ import annotations

from collections.abc import Iterator
from typing import final

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.serving.endpoints import DEFAULT_PORT, RELAY_PORT, TOKENS, endpoint_path, relay_key
from orch.model.serving.routes import Route, Target, Update
from orch.model.spec.intake.endpoints import port_of
from orch.model.util.sizes import parse_bytes
from orch.model.values import SECOND


@final
class Routes:
    """Tells one ingress which routes have changed since its last update (stateful)."""

    def __init__(self) -> None:
        self._sent: dict[str, Route] = {}
        self._indexes: dict[str, tuple[int, int, int]] = {}
        """By endpoint: the indexes of all that its route is made from. While they stay, the route is not rebuilt."""
        self._state_index: int | None = None

    def changes(self, state: Snapshot) -> Update | None:
        """The update to send; None if nothing has changed. The first call returns all routes."""
        state_index = state.table_index("jobs", "allocs", TOKENS)
        if state_index == self._state_index:
            return None
        is_first = self._state_index is None
        self._state_index = state_index
        tokens_index = state.table_index(TOKENS)
        indexes, changed = {}, []
        for job in state.endpoints():
            path = endpoint_path(job.namespace, job.id)
            indexes[path] = (job.modify_index, state.job_allocs_index(job.namespace, job.id), tokens_index)
            if indexes[path] == self._indexes.get(path):
                continue
            route = _route(state, job)
            if route != self._sent.get(path):
                self._sent[path] = route
                changed.append(route)
        removed = tuple(self._indexes.keys() - indexes.keys())
        for path in removed:
            del self._sent[path]
        self._indexes = indexes
        if not (is_first or changed or removed):
            return None
        return Update(tuple(changed), removed, is_whole=is_first)


def _route(state: Snapshot, job: Job) -> Route:
    assert job.endpoint is not None, "the state lists only endpoints"
    return Route(
        path=endpoint_path(job.namespace, job.id),
        max_queue=job.endpoint.max_queue,
        max_request_bytes=min(parse_bytes(job.endpoint.max_request_size), 1 << 62),
        wait_seconds=job.endpoint.start_timeout / SECOND,
        concurrency=job.endpoint.concurrency,
        max_replicas=job.endpoint.max_replicas,
        allowed_origins=tuple(job.endpoint.allowed_origins),
        has_affinity=job.endpoint.sticky,
        host_header=f"localhost:{job.endpoint.port or DEFAULT_PORT}" if job.endpoint.localhost else "",
        is_stopped=job.stop,
        targets=() if job.stop else tuple(_targets(state, job)),
        digests=frozenset(token.digest for token in state.endpoint_tokens(job.namespace, job.id)),
    )


def _targets(state: Snapshot, job: Job) -> Iterator[Target]:
    """The relays that may get requests. A canary must be promoted first; each relay reports its own readiness."""
    for alloc in state.allocs_by_job(job.namespace, job.id, any_create_index=False):
        if alloc.is_terminal or alloc.is_canary:
            continue
        port, node = port_of(alloc, RELAY_PORT), state.node(alloc.node_id)
        if port is not None and node is not None:
            yield Target(port.host_ip, port.value, relay_key(node.secret_id, alloc.id), alloc.id)
