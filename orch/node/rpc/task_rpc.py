"""The server RPCs that running tasks need: blocking calls from worker threads, run on the agent's event loop."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from orch.common.interfaces import Lookup
from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import (
    AllocPlace,
    ClaimVolume,
    FindAlloc,
    FindServices,
    NodeResponse,
    ReadVariables,
    ReportAllocs,
    SignIdentity,
)
from orch.common.rpc.ordering import OrderedWrites
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transit import encrypted_call
from orch.common.rpc.transport import NoActor, send
from orch.common.rpc.tunnels import TASKS, TunnelListeners
from orch.model.errors import NotFound, Unavailable
from orch.model.jobs.service import ServiceRegistration
from orch.model.method import Method, Q, R
from orch.model.tenants.security import StoredVariable
from orch.model.tenants.shares import OverShare, Owner
from orch.model.volumes.csi import VolumeGrant
from orch.node.rpc.catalog_cache import CatalogCache, Read

TRY_SECONDS: Final = 20.0
BLOB_SECONDS: Final = 80.0
CLAIM_SECONDS: Final = 90.0
READ_SECONDS: Final = 10.0
"""How long one call waits for more data of a stream."""


class ServersForTasks:
    """Implements `interfaces.Servers` for one node."""

    def __init__(
        self,
        servers: Servers,
        loop: asyncio.AbstractEventLoop,
        proof: ReportAllocs,
        tunnels: TunnelListeners,
        writes: OrderedWrites,
        catalog: CatalogCache | None = None,
    ) -> None:
        """`proof` is an empty report of the node: it carries the node's ID, secret and epoch."""
        self._servers = servers
        self._loop = loop
        self._proof = proof
        self._tunnel_listeners = tunnels
        self._writes = writes
        self._catalog = catalog or CatalogCache(servers, loop)

    def register_services(self, services: Sequence[ServiceRegistration]) -> None:
        """Register or renew services in the service catalog."""
        self._report(services=tuple(services))

    def deregister_services(self, namespace: str, ids: Sequence[str]) -> None:
        """Remove services from the service catalog."""
        self._report(services_gone=tuple((namespace, service_id) for service_id in ids))

    def services(self, namespace: str, name: str) -> tuple[ServiceRegistration, ...]:
        """Running instances of a service."""
        request = FindServices(namespace=namespace, name=name)
        return self._catalog.read(request, partial(self._call, to_server.FIND_SERVICES, request))

    def variable(self, namespace: str, path: str, alloc_id: str, task: str) -> Mapping[str, str] | None:
        """A variable's items; None if the variable does not exist."""
        request = self._read_request(alloc_id, task, namespace, path=path)
        metadata = partial(self._call, to_server.VARIABLE_METADATA, replace(request, only_metadata=True))
        return self._catalog.read(request, partial(self._call, to_server.VARIABLE_ITEMS, request), metadata)

    def variable_metadata(self, namespace: str, path: str, alloc_id: str, task: str) -> StoredVariable | None:
        """A variable's indexes and times; None if the variable does not exist."""
        request = replace(self._read_request(alloc_id, task, namespace, path=path), only_metadata=True)
        return self._catalog.read(request, partial(self._call, to_server.VARIABLE_METADATA, request))

    def variables(self, namespace: str, prefix: str, alloc_id: str, task: str) -> tuple[str, ...]:
        """The paths of the variables with this prefix."""
        request = self._read_request(alloc_id, task, namespace, prefix=prefix)
        return tuple(self._catalog.read(request, partial(self._call, to_server.VARIABLE_PATHS, request)))

    def look_up_many(self, lookups: Sequence[Lookup], alloc_id: str, task: str) -> Mapping[Lookup, object]:
        """The results of many reads, without those that have failed."""

        def request_of(one: Lookup) -> Read:
            if one.kind == "services":
                return FindServices(namespace=one.namespace, name=one.name)
            request = self._read_request(alloc_id, task, one.namespace, path=one.name)
            return replace(request, only_metadata=one.kind == "metadata")

        wanted = {request_of(one): one for one in lookups}
        results = self._catalog.read_many(list(wanted), partial(self._call, to_server.READ_CATALOG))
        return {wanted[request]: result for request, result in results.items()}

    def has_ended(self, alloc_id: str) -> bool:
        """Whether an allocation of any node is terminal on that node, or garbage-collected."""
        return self._place_of(alloc_id).has_ended

    def alloc_data(self, alloc_id: str) -> Iterator[bytes]:
        """An allocation's ephemeral disk, streamed from the agent of its host. Raises: OrchError."""
        agent = self._place_of(alloc_id).agent
        if not agent:
            raise NotFound("the node of the previous allocation is unknown")
        flow = self._ask(agent, to_node.OPEN_SNAPSHOT, to_node.OpenStream(alloc_id=alloc_id))
        try:
            while True:
                parts = self._ask(agent, to_node.READ_STREAM, to_node.ReadStream(flow=flow, wait=READ_SECONDS))
                yield from parts.parts
                if parts.is_over:
                    return
        finally:
            self._ask(agent, to_node.CLOSE_STREAM, to_node.OfStream(flow=flow))

    def identity(self, alloc_id: str, task: str, name: str) -> str:
        """A workload identity token for the task."""
        request = SignIdentity(
            node_id=self._proof.node_id, secret_id=self._proof.secret_id, alloc_id=alloc_id, task=task, name=name
        )
        return self._call(to_server.SIGN_IDENTITY, request)

    def claim_volume(self, alloc_id: str, name: str) -> VolumeGrant:
        """Claim a CSI volume for an allocation. Attaching the volume may take long."""
        request = ClaimVolume(
            node_id=self._proof.node_id, secret_id=self._proof.secret_id, alloc_id=alloc_id, name=name
        )
        return self._call(to_server.CLAIM_VOLUME, request, within=CLAIM_SECONDS, timeout=CLAIM_SECONDS)

    def ask_store(self, method: Method[Q, R], request: Q, /) -> R:
        """Send a control message to the run data store."""
        if method.is_secret:
            return self._call(method, request)
        return self._call(method, request, within=BLOB_SECONDS, timeout=BLOB_SECONDS / 2)

    def answer_api(
        self, listener: socket.socket, owner: Owner, tell: Callable[[OverShare], None]
    ) -> Callable[[], None]:
        """Proxy this socket's connections to a server's API. The returned function closes the socket."""
        self._loop.call_soon_threadsafe(self._tunnel_listeners.open, listener, TASKS, owner, tell)

        def close() -> None:
            if not self._loop.is_closed():
                self._loop.call_soon_threadsafe(self._tunnel_listeners.shut, listener)

        return close

    def _read_request(
        self, alloc_id: str, task: str, namespace: str, *, path: str = "", prefix: str = ""
    ) -> ReadVariables:
        return ReadVariables(
            node_id=self._proof.node_id,
            secret_id=self._proof.secret_id,
            alloc_id=alloc_id,
            task=task,
            namespace=namespace,
            path=path,
            prefix=prefix,
        )

    def _call(
        self, method: Method[Q, R], request: Q, *, within: float = TRY_SECONDS, timeout: float = READ_SECONDS
    ) -> R:
        """Call any server, with retries."""
        if method.is_secret:
            call, decrypt = encrypted_call(method, request)
            return decrypt(self._call(to_server.ENCRYPTED, call, within=within, timeout=timeout))
        try:
            return self._run(self._servers.call_until(method, request, within=within, timeout=timeout))
        except NoActor as error:  # as a NotFound, a missing server would pass for missing data
            raise Unavailable(str(error)) from None

    def _place_of(self, alloc_id: str) -> AllocPlace:
        return self._call(to_server.FIND_ALLOC, FindAlloc(alloc_id=alloc_id))

    def _ask(self, agent: str, method: Method[Q, R], request: Q) -> R:
        """Make one call to the agent of another node."""
        return self._run(send(self._servers.peers, agent, method, request, timeout=READ_SECONDS + TRY_SECONDS))

    def _report(self, **parts: Any) -> None:
        async def call(stamped: ReportAllocs) -> NodeResponse:
            return await self._servers.call_until(to_server.REPORT_ALLOCS, stamped, within=TRY_SECONDS)

        self._run(self._writes.send(replace(self._proof, **parts), call))

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()
