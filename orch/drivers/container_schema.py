"""The `config` keys of the docker and podman drivers. `container_policy` enforces the gates."""

from typing import Annotated, Final, Required, TypedDict

from orch.drivers.schema import HARMLESS, Field, Harmless, fields_of

_VOLUMES: Final = Field(gate="{driver}.volumes.enabled")
_PRIVILEGED: Final = Field(gate="{driver}.privileged.enabled")
_SECURITY: Final = Field(gate="{driver}.allow_security_opts")
_DEVICES: Final = Field(gate="{driver}.allow_devices")


class DeviceConfig(TypedDict, total=False):
    host_path: Required[Annotated[str, _DEVICES]]
    container_path: Harmless[str]
    cgroup_permissions: Harmless[str]


class VolumeDriver(TypedDict, total=False):
    name: Annotated[str, _VOLUMES]
    options: Annotated[dict[str, str], _VOLUMES]


class VolumeOptions(TypedDict, total=False):
    no_copy: Harmless[bool]
    labels: Harmless[dict[str, str]]
    driver_config: VolumeDriver


class BindOptions(TypedDict, total=False):
    propagation: Annotated[str, _VOLUMES]


class TmpfsOptions(TypedDict, total=False):
    size: Harmless[int]
    mode: Harmless[int]


class MountConfig(TypedDict, total=False):
    type: Annotated[str, _VOLUMES, Field(choices=("volume", "bind", "tmpfs"))]
    source: Annotated[str, _VOLUMES]
    target: Required[Harmless[str]]
    readonly: Harmless[bool]
    volume_options: VolumeOptions
    bind_options: BindOptions
    tmpfs_options: TmpfsOptions


class Auth(TypedDict, total=False):
    username: Harmless[str]
    password: Harmless[str]
    server_address: Harmless[str]
    email: Annotated[Harmless[str], Field(unsupported="registries do not use an email address to log in")]


class PodmanAuth(Auth, total=False):
    tls_verify: Annotated[Harmless[bool], Field(unsupported="list insecure registries in the host's registries.conf")]


class Logging(TypedDict, total=False):
    type: Harmless[str]
    driver: Harmless[str]
    config: Annotated[dict[str, str], _VOLUMES]
    options: Annotated[dict[str, str], _VOLUMES]


class Healthchecks(TypedDict, total=False):
    disable: Harmless[bool]


class CommonConfig(TypedDict, total=False):
    """Of two types, the second is podman's."""

    image: Required[Harmless[str]]
    args: Harmless[list[str]]
    auth: Auth
    auth_soft_fail: Harmless[bool]
    cap_add: Annotated[list[str], Field(gate="{driver}.caps.allowlist")]
    cap_drop: Harmless[list[str]]
    command: Harmless[str]
    cpu_cfs_period: Harmless[int]
    cpu_hard_limit: Harmless[bool]
    cpuset_cpus: Harmless[str]
    devices: list[DeviceConfig] | list[str]
    dns_options: Harmless[list[str]]
    dns_search_domains: Harmless[list[str]]
    dns_servers: Harmless[list[str]]
    entrypoint: Annotated[Harmless[list[str]], Field("string or list of strings")]
    extra_hosts: Harmless[list[str]]
    force_pull: Harmless[bool]
    hostname: Harmless[str]
    image_pull_timeout: Annotated[Harmless[str], Field("duration")]
    init: Harmless[bool]
    ipv4_address: Harmless[str]
    ipv6_address: Harmless[str]
    labels: Harmless[dict[str, str]]
    load: Harmless[str]
    logging: Logging
    mac_address: Harmless[str]
    network_mode: Annotated[str, Field(gate="{driver}.allowed_modes.network")]
    pids_limit: Annotated[int, Field(gate="task.max_processes")]
    port_map: Harmless[dict[str, str]]
    ports: Harmless[list[str]]
    privileged: Annotated[bool, _PRIVILEGED]
    readonly_rootfs: Harmless[bool]
    security_opt: Annotated[list[str], _SECURITY]
    shm_size: Harmless[int | str]
    sysctl: Harmless[dict[str, str]]
    tty: Harmless[bool]
    ulimit: Harmless[dict[str, str]]
    userns_mode: Annotated[str, Field(gate="{driver}.allowed_modes.userns")]
    volumes: Annotated[list[str], _VOLUMES]


class DockerConfig(CommonConfig, total=False):
    advertise_ipv6_address: Harmless[bool]
    cgroupns: Annotated[str, Field(choices=("host", "private"), gate="{driver}.allowed_modes.cgroupns")]
    container_exists_attempts: Annotated[
        Harmless[int], Field(unsupported="a leftover container with the task's name is always removed")
    ]
    group_add: Harmless[list[str]]
    healthchecks: Healthchecks
    interactive: Harmless[bool]
    ipc_mode: Annotated[str, Field(gate="{driver}.allowed_modes.ipc")]
    isolation: Annotated[Harmless[str], Field(unsupported="isolation modes exist only on Windows", is_fatal=True)]
    memory_hard_limit: Harmless[int]
    mount: list[MountConfig]
    mounts: list[MountConfig]
    network_aliases: Harmless[list[str]]
    oom_score_adj: Annotated[int, _PRIVILEGED]
    pid_mode: Annotated[str, Field(gate="{driver}.allowed_modes.pid")]
    runtime: Annotated[str, Field(gate="{driver}.allow_runtimes")]
    storage_opt: Harmless[dict[str, str]]
    uts_mode: Annotated[str, Field(gate="{driver}.allowed_modes.uts")]
    volume_driver: Annotated[str, _VOLUMES]
    work_dir: Harmless[str]


class PodmanConfig(CommonConfig, total=False):
    apparmor_profile: Annotated[str, _SECURITY]
    init_path: Annotated[Harmless[str], Field(unsupported="set init_path in the host's containers.conf")]
    memory_reservation: Harmless[str]
    memory_swap: Harmless[str]
    memory_swappiness: Harmless[int]
    selinux_opts: Annotated[list[str], _SECURITY]
    socket: Annotated[
        Harmless[str],
        Field(unsupported="a node uses one podman service, set by the node option podman.socket", is_fatal=True),
    ]
    tmpfs: Harmless[list[str]]
    userns: Annotated[str, Field(gate="{driver}.allowed_modes.userns")]
    working_dir: Harmless[str]


class ContainerConfig(DockerConfig, PodmanConfig):
    """The configuration of either driver, for the code that both share."""


DOCKER: Final = fields_of(DockerConfig)
PODMAN: Final = fields_of(PodmanConfig) | {
    "auth": Field("map", fields=fields_of(PodmanAuth)),
    "devices": _DEVICES._replace(kind="list of strings"),
    "shm_size": Field("string", gate=HARMLESS),
}
