"""Services, their health checks, and the service mesh (Connect)."""

from typing import Final

from pydantic import Field

from orch.model.document import FreeMap, Items, StrMap
from orch.model.gateway import Gateway
from orch.model.job_fields import Duration, JobBlock, UInt16, about
from orch.model.record import Record
from orch.model.resources import Resources
from orch.model.values import NIL, NIL_MAP
from orch.model.volume import VolumeMount

_ON_UPDATE: Final = ("require_healthy", "ignore_warnings", "ignore")


class Identity(JobBlock):
    """A workload identity: a signed token that identifies a task or service."""

    name: str = ""
    audience: Items[str] = about("Audiences of the token.", hcl="aud")
    change_mode: str = about("Action when the token is renewed.", choices=("noop", "restart", "signal"))
    change_signal: str = ""
    env: bool = about("Put the token in NOMAD_TOKEN.")
    file: bool = about("Write the token to the secrets directory.")
    filepath: str = ""
    service_name: str = about(unsupported="A service's identity gets the name of its service.")
    ttl: Duration = about("Lifetime of each token.")
    extra_claims: Items[str] = NIL


class CheckRestart(JobBlock):
    """Restarts a task after `limit` consecutive check failures, ignoring failures within `grace` of startup."""

    limit: int = about("Number of consecutive failures that cause a restart.")
    grace: Duration = about("Time after a start in which failures are not counted.", default="1s")
    ignore_warnings: bool = False


class ServiceCheck(JobBlock):
    """A health check. Type: http, tcp, grpc or script; times in nanoseconds."""

    INPUT_ORDER = """
        name type command args path protocol port_label expose address_mode advertise interval timeout initial_status
        notes tls_server_name tls_skip_verify header
    """

    name: str = ""
    type: str = about("Protocol of the check.", choices=("http", "tcp", "grpc", "script"))
    command: str = ""
    args: Items[str] = NIL
    path: str = about('Path of an HTTP check, such as "/health".')
    protocol: str = ""
    port_label: str = about("Port to check. Default: the service's port.", hcl="port")
    expose: bool = False
    address_mode: str = about("Which address is checked.", choices=("host", "driver", "alloc", "alloc_ipv6"))
    interval: Duration = about("Time between checks.")
    timeout: Duration = about("Time after which a check fails.")
    initial_status: str = about("Status before the first result.", choices=("passing", "warning", "critical"))
    notes: str = ""
    tls_server_name: str = ""
    tls_skip_verify: bool = False
    method: str = ""
    header: StrMap[Items[str]] = NIL_MAP
    check_restart: CheckRestart | None = about("Restarts the task when the check keeps failing.")
    grpc_service: str = ""
    grpc_use_tls: bool = False
    task_name: str = about(hcl="task")
    success_before_passing: int = 0
    failures_before_critical: int = 0
    failures_before_warning: int = 0
    body: str = ""
    on_update: str = about("How the result counts in a deployment.", choices=_ON_UPDATE)

    class Input:
        advertise: str = about(unsupported="Use `address_mode`.")


class LogConfig(JobBlock):
    """The number and size of the log files that are kept for a task's output."""

    INPUT_ORDER = "max_files max_file_size_mb enabled"

    max_files: int = about("Number of files kept for each of stdout and stderr.", default=10)
    max_file_size_mb: int = about("Size of each file in MiB.", hcl="max_file_size", default=10)
    disabled: bool = about("Discard the output.", default=False, replaces_tasks=True)

    class Input:
        enabled: bool | None = about(unsupported="Use `disabled`.")


class SidecarTask(JobBlock):
    """Overrides for the sidecar proxy task of a Connect service."""

    name: str = ""
    driver: str = ""
    user: str = ""
    config: FreeMap = about(drops_empty=True)
    env: StrMap[str] = about(drops_empty=True)
    resources: Resources | None = about(default={})
    meta: StrMap[str] = about(drops_empty=True)
    kill_timeout: Duration | None = about(default="5s")
    log_config: LogConfig | None = about(hcl="logs", default={})
    shutdown_delay: Duration | None = about(default="0s")
    kill_signal: str = ""
    volume_mounts: Items[FreeMap] = NIL
    identities: Items[Identity] = about(hcl="identity")

    class Input:
        volume_mounts: Items[VolumeMount] = about(
            hcl="volume_mount",
            unsupported="Copy the files that the proxy needs into the allocation's shared directory.",
        )


class MeshGateway(JobBlock):
    """How traffic leaves through a mesh gateway."""

    mode: str = ""


class Upstream(JobBlock):
    """A service that the proxy makes reachable on a local port."""

    INPUT_ORDER = """
        destination_name destination_namespace destination_peer destination_partition destination_type local_bind_port
    """

    destination_name: str = ""
    destination_namespace: str = ""
    destination_peer: str = ""
    destination_partition: str = ""
    destination_type: str = ""
    datacenter: str = ""
    local_bind_address: str = ""
    local_bind_port: int = 0
    local_bind_socket_path: str = ""
    local_bind_socket_mode: str = ""
    mesh_gateway: MeshGateway = MeshGateway.model_construct()
    config: FreeMap = about(drops_empty=True)


class ExposePath(JobBlock):
    """An HTTP path that the proxy serves outside the mesh."""

    path: str = ""
    protocol: str = ""
    local_path_port: int = 0
    listener_port: str = ""


class ExposeConfig(JobBlock):
    """The HTTP paths that the proxy serves outside the mesh."""

    paths: Items[ExposePath] = about(hcl="path")

    class Input:
        path: Items[ExposePath] = about(hcl="")


class TransparentProxy(JobBlock):
    """Transparent proxy settings, including the traffic that is not redirected through the proxy."""

    uid: str = about(json="UID")
    outbound_port: UInt16 = 0
    exclude_inbound_ports: Items[str] = NIL
    exclude_outbound_ports: Items[UInt16] = NIL
    exclude_outbound_cidrs: Items[str] = about(json="ExcludeOutboundCIDRs")
    exclude_uids: Items[str] = about(json="ExcludeUIDs")
    no_dns: bool = Field(default=False, alias="NoDNS")


class SidecarProxy(JobBlock):
    """The configuration of a service's sidecar proxy."""

    INPUT_ORDER = "local_service_address local_service_port expose expose_config"

    local_service_address: str = ""
    local_service_port: int = 0
    upstreams: Items[Upstream] = about(drops_empty=True)
    expose: ExposeConfig | None = None
    transparent_proxy: TransparentProxy | None = None
    config: FreeMap = about(drops_empty=True)

    class Input:
        expose_config: ExposeConfig | None = about(hcl="")


class SidecarService(JobBlock):
    """The service registration of a sidecar proxy."""

    tags: Items[str] = about(drops_empty=True)
    port: str = ""
    proxy: SidecarProxy | None = None
    disable_default_tcp_check: bool = Field(default=False, alias="DisableDefaultTCPCheck")
    meta: StrMap[str] = about(drops_empty=True)


class Connect(JobBlock):
    """A service in the mesh: native, with a sidecar, or a gateway."""

    INPUT_ORDER = "native gateway"

    native: bool = False
    sidecar_service: SidecarService | None = None
    sidecar_task: SidecarTask | None = None
    gateway: Gateway | None = None


class Weights(JobBlock):
    """A service's DNS weights while its checks are passing or warning."""

    passing: int = 0
    warning: int = 0


class Service(JobBlock):
    """A service, by which clients discover a task. Provider: `nomad` (orch's own service catalog) or `consul`."""

    INPUT_ORDER = """
        name tags canary_tags enable_tag_override port_label address_mode address checks check_restart connect meta
        canary_meta tagged_addresses task_name on_update identity weights
    """

    name: str = about("Name in the service catalog.")
    task_name: str = about(hcl="task")
    port_label: str = about("Port label or number.", hcl="port")
    address_mode: str = about(
        "Which address is registered.", if_empty="auto", choices=("auto", "host", "driver", "alloc", "alloc_ipv6")
    )
    address: str = ""
    enable_tag_override: bool = False
    tags: Items[str] = about("Tags in the service catalog.")
    canary_tags: Items[str] = NIL
    checks: Items[ServiceCheck] = about("Health checks.", hcl="check")
    connect: Connect | None = None
    meta: StrMap[str] = about(drops_empty=True)
    canary_meta: StrMap[str] = about(drops_empty=True)
    tagged_addresses: StrMap[str] = about(drops_empty=True)
    namespace: str = about(is_derived=True)
    on_update: str = about("How check results count in a deployment.", if_empty="require_healthy", choices=_ON_UPDATE)
    provider: str = about(
        "Service catalog; nomad is the built-in catalog.", if_empty="consul", choices=("consul", "nomad")
    )
    cluster: str = about(if_empty="default")
    identity: Identity | None = None
    weights: Weights | None = None
    kind: str = about(
        choices=("api-gateway", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway")
    )

    class Input:
        check_restart: CheckRestart | None = about()


class ServiceRegistration(Record):
    """A running instance of a service in orch's own service catalog."""

    id: str = ""
    service_name: str = ""
    namespace: str = ""
    node_id: str = ""
    datacenter: str = ""
    job_id: str = ""
    alloc_id: str = ""
    tags: tuple[str, ...] = ()
    address: str = ""
    port: int = 0
    health: str = ""
    """`passing`, `pending` or `failing`, by the worst of its checks; empty for a service without checks."""
    create_index: int = 0
    modify_index: int = 0

    @property
    def is_passing(self) -> bool:
        """Whether all checks pass, which they do for a service that has none."""
        return self.health in ("", "passing")
