"""Derives from the state what an ingress must know: each endpoint's limits, tokens and replicas.

An ingress reaches a replica through its *relay*, a proxy on the replica's node. A route names every relay that may get
requests, ready or not, because each relay reports its own readiness to the ingress.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from orch.core.acl.run_owners import endpoint_secret, owner_token
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Forbidden
from orch.model.jobs.job import Job
from orch.model.serving.endpoints import DEFAULT_PORT, RELAY_PORT, TOKENS, endpoint_path, relay_key, token_digest
from orch.model.serving.routes import Route, Target, Update
from orch.model.spec.intake.endpoints import port_of
from orch.model.util.sizes import parse_bytes
from orch.model.values import SECOND

_MAX_REQUEST_BYTES: Final = 1 << 62
"""Caps `max_request_size` at a number that fits the 64-bit integers of MessagePack, in which a route travels."""


class _Indexes(NamedTuple):
    """The state indexes of what a route is made from, and the runs' tokens. While these stay, so does the route."""

    job: int
    allocs: int
    tokens: int
    run_digests: frozenset[str]


@final
class Routes:
    """Tells one ingress which routes have changed since its last update (stateful)."""

    def __init__(self, owner_secret: str = "") -> None:
        self._owner_secret = owner_secret
        self._expiry: int | None = None
        """When the first token expires whose run may call an endpoint."""
        self._sent: dict[str, Route] = {}
        """The routes that the ingress has, by the endpoint's path."""
        self._indexes: dict[str, _Indexes] = {}
        self._state_index: int | None = None
        """The last change of any job, allocation or token that `changes` has seen; None before the first call."""

    def changes(self, state: Snapshot, now: int = 0) -> Update | None:
        """The update to send; None if nothing has changed. The first call returns all routes."""
        state_index = state.table_index("jobs", "allocs", TOKENS, "acl_token", "acl_policy", "acl_roles")
        has_expired = self._expiry is not None and self._expiry <= now
        if state_index == self._state_index and not has_expired:
            return None
        self._expiry = None
        namespaces = {job.namespace for job in state.endpoints()}
        run_digests = {namespace: self._run_digests(state, namespace, now) for namespace in namespaces}
        is_first = self._state_index is None
        self._state_index = state_index
        tokens_index = state.table_index(TOKENS)
        indexes: dict[str, _Indexes] = {}
        changed: list[Route] = []
        for job in state.endpoints():
            path = endpoint_path(job.namespace, job.id)
            allocs_index = state.job_allocs_index(job.namespace, job.id)
            indexes[path] = _Indexes(job.modify_index, allocs_index, tokens_index, run_digests[job.namespace])
            if indexes[path] == self._indexes.get(path):
                continue
            route = _route(state, job, run_digests[job.namespace])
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

    def _run_digests(self, state: Snapshot, namespace: str, now: int) -> frozenset[str]:
        """The digests of the tokens with which the namespace's runs call its endpoints. Notes their first expiry."""
        digests = set()
        for run in state.owned_runs(namespace):
            try:
                token = owner_token(state, run, now, self._owner_secret)
            except Forbidden:
                continue
            if secret := endpoint_secret(state, run, token):
                digests.add(token_digest(secret))
            if token.expiration_time:
                self._expiry = min(self._expiry or token.expiration_time, token.expiration_time)
        return frozenset(digests)


def _route(state: Snapshot, job: Job, run_digests: frozenset[str]) -> Route:
    """An endpoint's route. A stopped endpoint keeps its route, without targets."""
    assert job.endpoint is not None, "the state lists only endpoints"
    # With `localhost`, the program gets the `Host` header of a local caller instead of the real caller's.
    host_header = f"localhost:{job.endpoint.port or DEFAULT_PORT}" if job.endpoint.localhost else ""
    tokens = state.endpoint_tokens(job.namespace, job.id)
    return Route(
        path=endpoint_path(job.namespace, job.id),
        max_queue=job.endpoint.max_queue,
        max_request_bytes=min(parse_bytes(job.endpoint.max_request_size), _MAX_REQUEST_BYTES),
        wait_seconds=job.endpoint.start_timeout / SECOND,
        concurrency=job.endpoint.concurrency,
        max_replicas=job.endpoint.max_replicas,
        allowed_origins=tuple(job.endpoint.allowed_origins),
        has_affinity=job.endpoint.sticky,
        host_header=host_header,
        is_stopped=job.stop,
        targets=() if job.stop else tuple(_targets(state, job)),
        digests=run_digests.union(token.digest for token in tokens),
    )


def _targets(state: Snapshot, job: Job) -> Iterator[Target]:
    """The relays that may get requests. A canary must be promoted first."""
    # The allocations of a purged job with the same ID are no replicas of this job.
    for alloc in state.allocs_by_job(job.namespace, job.id, any_create_index=False):
        if alloc.is_terminal or alloc.is_canary:
            continue
        port = port_of(alloc, RELAY_PORT)
        node = state.node(alloc.node_id)
        if port is not None and node is not None:
            key = relay_key(node.secret_id, alloc.id)
            yield Target(port.host_ip, port.value, key, alloc.id, has_tls=state.had_tls_at(alloc.create_index))
