"""Gateways of the service mesh: how traffic enters, leaves and crosses it."""

from pydantic import Field

from orch.model.document import Document, FreeMap, Items, StrMap
from orch.model.values import NIL, NIL_MAP, FrozenMap


class BindAddress(Document):
    """A gateway's listen address; port -1 is the port that the node assigns."""

    address: str = ""
    port: int = 0


class GatewayProxy(Document):
    """A gateway's proxy settings; the timeout is in nanoseconds."""

    connect_timeout: int | None = None
    envoy_gateway_bind_tagged_addresses: bool = False
    envoy_gateway_bind_addresses: StrMap[BindAddress] = FrozenMap()
    envoy_gateway_no_default_bind: bool = False
    envoy_dns_discovery_type: str = ""
    config: FreeMap = NIL_MAP


class GatewaySDS(Document):
    """The secret discovery service (SDS) source of a certificate."""

    cluster_name: str = ""
    cert_resource: str = ""


class GatewayTLS(Document):
    """A gateway's TLS settings."""

    enabled: bool = False
    tls_min_version: str = ""
    tls_max_version: str = ""
    cipher_suites: Items[str] = NIL
    sds: GatewaySDS | None = None


class HeaderModifiers(Document):
    """HTTP headers that a gateway adds, sets and removes."""

    add: StrMap[str] = NIL_MAP
    set: StrMap[str] = NIL_MAP
    remove: Items[str] = NIL


class IngressService(Document):
    """A service that an ingress gateway routes to."""

    name: str = ""
    hosts: Items[str] = NIL
    tls: GatewayTLS | None = None
    request_headers: HeaderModifiers | None = None
    response_headers: HeaderModifiers | None = None
    max_connections: int | None = None
    max_pending_requests: int | None = None
    max_concurrent_requests: int | None = None


class IngressListener(Document):
    """A listener of an ingress gateway. The protocol is tcp, http, http2 or grpc."""

    port: int = 0
    protocol: str = ""
    services: Items[IngressService] = NIL


class IngressGateway(Document):
    """A gateway for traffic from outside into the service mesh."""

    tls: GatewayTLS | None = None
    listeners: Items[IngressListener] = NIL


class LinkedService(Document):
    """A service outside the mesh that a terminating gateway routes to."""

    name: str = ""
    ca_file: str = Field(default="", alias="CAFile")
    cert_file: str = ""
    key_file: str = ""
    sni: str = ""


class TerminatingGateway(Document):
    """A gateway for traffic from the service mesh to external services."""

    services: Items[LinkedService] = NIL


class MeshGatewayEntry(Document):
    """A gateway for traffic between service meshes. The block has no settings."""


class Gateway(Document):
    """An ingress, terminating or mesh gateway, and its proxy configuration."""

    proxy: GatewayProxy | None = None
    ingress: IngressGateway | None = None
    terminating: TerminatingGateway | None = None
    mesh: MeshGatewayEntry | None = None
