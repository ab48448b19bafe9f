"""The routes of served endpoints: their status, their plots and their tokens."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.core.acl.principals import is_on
from orch.core.acl.run_owners import endpoint_secret, owner_token
from orch.core.acl.visible import state_for
from orch.core.job_state.condition import cause_of
from orch.core.operations.endpoints import CreateEndpointToken, RevokeEndpointToken, find_endpoint
from orch.core.operations.sizes import check_size
from orch.model.errors import BadRequest, OrchError
from orch.model.jobs.state import State
from orch.model.record import Record
from orch.model.serving.endpoint_load import EndpointQuery, EndpointStatus, EndpointTokenInfo, IngressInfo
from orch.model.spec.intake.networks import BRIDGE
from orch.model.work import WorkClass
from orch.server.api.connections.tls import files_of
from orch.server.api.http import permissions
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.runs.labels import may_see_exceptions
from orch.server.api.summaries.jobs import job_condition
from orch.server.server import Server

READ: Final = permissions.READ_JOB
WRITE: Final = permissions.spaces("submit-job")
SYNC_SECONDS: Final = 6.0
REPORT_LAG_SECONDS = 2.0
"""The time in which an ingress reports on new routes."""
POLL_SECONDS: Final = 0.02


class EndpointTokenRequest(Record):
    """A request for an endpoint's token. `digest` is the SHA-256 of the client's random secret, in hexadecimal."""

    digest: str = ""


class EndpointTokenResponse(Record, omit_defaults=False):
    """A token's change. The ingresses of the `unconfirmed` servers may lack the change while unreachable."""

    index: int
    unconfirmed: tuple[int, ...]


async def _sync(server: Server, index: int) -> tuple[int, ...]:
    """Wait until all ingresses have the state of this index. Returns the servers that did not confirm."""

    async def failure(server_id: int) -> int:
        try:
            await server.rpc.call_server(server_id, to_server.SYNC_INGRESS, index, timeout=SYNC_SECONDS)
        except OrchError:
            return server_id
        return 0

    return tuple(filter(None, await asyncio.gather(*map(failure, server.endpoints.servers))))


async def settled_status(read: Callable[[], Awaitable[EndpointStatus]]) -> EndpointStatus:
    """Read a status just after new routes, without the problems that only an outdated report of an ingress shows."""
    deadline = time.monotonic() + REPORT_LAG_SECONDS
    while (status := await read()).problems and time.monotonic() < deadline:
        await asyncio.sleep(POLL_SECONDS)
    return status


async def _with_job_state(server: Server, query: Query, status: EndpointStatus) -> EndpointStatus:
    state = state_for(server.replica.store.lasting(), query.principal, READ.shows)
    if (job := state.job(status.namespace, status.name)) is None:  # purged since the leader has described it
        return replace(status, job_state=State.STOPPED)
    now = time.time_ns()
    found = await in_time_slices(job_condition(state, job, now))
    cause = cause_of(state, found, now, with_exception=may_see_exceptions(query, job))
    return replace(status, job_state=found.state, cause=cause)


@call("/v1/ingress", methods=("GET",), needs=READ, gives=IngressInfo)
async def show_ingress(server: Server, query: Query) -> Any:
    """What the cluster offers to endpoints."""
    await server.replica.read_barrier()
    state = server.state()
    networks = (network for node in state.nodes() for network in node.node_resources.networks)
    has_bridge = any(network.mode == BRIDGE for network in networks)
    return msgspec.to_builtins(IngressInfo(needs_token=is_on(server.settings), has_bridge=has_bridge))


@call("/v1/endpoints", methods=("GET",), needs=READ, gives=list[EndpointStatus])
async def list_endpoints(server: Server, query: Query) -> Any:
    """The endpoints of a namespace, without the points of their plots."""
    await server.replica.read_barrier()
    if not server.state().endpoints():
        return []
    found = await server.rpc.call(to_server.ENDPOINTS, EndpointQuery(namespace=query.namespaces or ""))
    visible = (status for status in found if query.principal.acl.allows(status.namespace, *READ.shows))
    return msgspec.to_builtins([await _with_job_state(server, query, status) for status in visible])


@call(
    "/v1/endpoint/{name}",
    methods=("GET",),
    needs=READ,
    gives=EndpointStatus,
    params={"sync": bool},
    work=WorkClass.WAITING,
)
async def show_endpoint(server: Server, query: Query) -> Any:
    """An endpoint with its last hour of traffic. `sync` first waits until the ingresses have the present routes."""
    await server.replica.read_barrier()
    find_endpoint(server.state(), query.namespace, query.path["name"])

    async def read() -> EndpointStatus:
        (status,) = await server.rpc.call(to_server.ENDPOINTS, EndpointQuery(query.namespace, query.path["name"]))
        return await _with_job_state(server, query, status)

    if not query.flag("sync"):
        return msgspec.to_builtins(await read())
    await _sync(server, server.state().index)
    return msgspec.to_builtins(await settled_status(read))


@call("/v1/endpoint/{name}/tokens", methods=("GET",), needs=READ, gives=list[EndpointTokenInfo])
async def list_endpoint_tokens(server: Server, query: Query) -> Any:
    """The tokens that may call an endpoint, oldest first."""
    await server.replica.read_barrier()
    job = find_endpoint(server.state(), query.namespace, query.path["name"])
    tokens = sorted(server.state().endpoint_tokens(job.namespace, job.id), key=lambda token: token.create_time)
    return msgspec.to_builtins([EndpointTokenInfo(token.name, token.owner, token.create_time) for token in tokens])


@call("/v1/runs/endpoint-token", methods=("GET",), needs=WRITE, work=WorkClass.WAITING)
async def show_run_token(server: Server, query: Query) -> Any:
    """For a run: the `Token` with which it calls all endpoints of its namespace, until the run ends."""
    run = query.principal.run
    if run is None:
        raise BadRequest("only a run has such a token: create one with `orch endpoint token`")
    state = server.state()
    secret = endpoint_secret(state, run, owner_token(state, run, server.clock.now(), server.owner_secret))
    query.demand(bool(secret))
    await _sync(server, state.index)
    return {"Token": secret}


@call("/v1/runs/ingress-ca", methods=("GET",), needs=READ)
async def show_ca(server: Server, query: Query) -> Any:
    """The cluster's `CA` certificates as PEM, for a task that calls an endpoint; empty if the servers have none."""
    files = files_of(server.settings)
    if files is None or not files.ca:
        return {"CA": ""}
    certificates = x509.load_pem_x509_certificates(await asyncio.to_thread(Path(files.ca).read_bytes))
    return {"CA": "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)}


async def _change_token(server: Server, request: CreateEndpointToken | RevokeEndpointToken) -> Any:
    check_size(request)
    index = (await server.execute(request, request_id=name_of(request.NAME)))["Index"]
    return msgspec.to_builtins(EndpointTokenResponse(index, await _sync(server, index)))


@call(
    "/v1/endpoint/{name}/token/{token}",
    needs=WRITE,
    takes=EndpointTokenRequest,
    gives=EndpointTokenResponse,
    work=WorkClass.WAITING,
)
async def create_endpoint_token(server: Server, query: Query) -> Any:
    """Let a secret call the endpoint. The path has the token's name, by which the token is revoked."""
    if not is_on(server.settings):
        raise BadRequest("ACLs are disabled, so the ingress checks no token: call the endpoint without a token")
    request = CreateEndpointToken(
        namespace=query.namespace,
        job_id=query.path["name"],
        submitter=query.principal.accessor,
        name=query.path["token"],
        digest=query.read(EndpointTokenRequest).digest,
    )
    return await _change_token(server, request)


@call(
    "/v1/endpoint/{name}/token/{token}",
    methods=("DELETE",),
    needs=WRITE,
    gives=EndpointTokenResponse,
    work=WorkClass.WAITING,
)
async def revoke_endpoint_token(server: Server, query: Query) -> Any:
    """Delete a token by its name, and end its open requests."""
    request = RevokeEndpointToken(namespace=query.namespace, job_id=query.path["name"], name=query.path["token"])
    return await _change_token(server, request)
