"""The `config` keys of the docker and podman drivers. `policy` enforces the gates."""

from typing import Annotated, Final, Required, TypedDict

from orch.drivers.schema import HARMLESS, Field, Harmless, fields_of, is_true

_VOLUMES: Final = Field(gate="{driver}.volumes.enabled")
_PRIVILEGED: Final = Field(gate="{driver}.privileged.enabled")
_SECURITY: Final = Field(gate="{driver}.allow_security_opts")
_DEVICES: Final = Field(gate="{driver}.allow_devices")


class DeviceConfig(TypedDict, total=False):
    host_path: Required[Annotated[str, _DEVICES, "Device file of the host."]]
    container_path: Annotated[Harmless[str], "Path in the container. Default: `host_path`."]
    cgroup_permissions: Annotated[Harmless[str], "Any of `r` (read), `w` (write) and `m` (mknod)."]


class VolumeDriver(TypedDict, total=False):
    name: Annotated[str, _VOLUMES, "Volume driver of the daemon."]
    options: Annotated[dict[str, str], _VOLUMES, "Options for that volume driver."]


class VolumeOptions(TypedDict, total=False):
    no_copy: Annotated[Harmless[bool], "Do not fill a new volume with the image's files."]
    labels: Annotated[Harmless[dict[str, str]], "Labels of a new volume."]
    driver_config: Annotated[VolumeDriver, "The volume driver and its options."]


class BindOptions(TypedDict, total=False):
    propagation: Annotated[str, _VOLUMES, "Mount propagation, such as `rprivate` or `rslave`."]


class TmpfsOptions(TypedDict, total=False):
    size: Annotated[Harmless[int], "Size in bytes."]
    mode: Annotated[Harmless[int], "File mode as a decimal number. Default: 1023, which is 1777 in octal."]


class MountConfig(TypedDict, total=False):
    type: Annotated[str, _VOLUMES, Field(choices=("volume", "bind", "tmpfs")), "Kind of mount."]
    source: Annotated[str, _VOLUMES, "Name of a volume, or path of a bind mount."]
    target: Required[Annotated[Harmless[str], "Mount point in the container."]]
    readonly: Annotated[Harmless[bool], "Mount read-only."]
    volume_options: Annotated[VolumeOptions, "Settings for the type `volume`."]
    bind_options: Annotated[BindOptions, "Settings for the type `bind`."]
    tmpfs_options: Annotated[TmpfsOptions, "Settings for the type `tmpfs`."]


class Auth(TypedDict, total=False):
    username: Annotated[Harmless[str], "User name at the registry."]
    password: Annotated[Harmless[str], "Password or access token."]
    server_address: Annotated[Harmless[str], "Registry that the login is for."]
    email: Annotated[Harmless[str], Field(unsupported="registries do not use an email address to log in")]


class PodmanAuth(Auth, total=False):
    tls_verify: Annotated[
        Harmless[bool],
        Field(
            unsupported="list insecure registries in the host's registries.conf",
            changes_behaviour=lambda value: not is_true(value),
        ),
    ]


class Logging(TypedDict, total=False):
    type: Annotated[Harmless[str], "Log driver of the daemon. Default: `json-file`."]
    driver: Annotated[Harmless[str], "The same as `type`."]
    config: Annotated[dict[str, str], _VOLUMES, "Options of the log driver."]
    options: Annotated[dict[str, str], _VOLUMES, "The same as `config`."]


class Healthchecks(TypedDict, total=False):
    disable: Annotated[Harmless[bool], "Do not run the image's `HEALTHCHECK`."]


class CommonConfig(TypedDict, total=False):
    """The `config` keys that the docker and podman drivers share. Of two types, the second is podman's."""

    image: Required[
        Annotated[Harmless[str], "Image to run, or `oci-archive:PATH` or `docker-archive:PATH` for a file."]
    ]
    args: Annotated[Harmless[list[str]], "Arguments of `command`, or of the entrypoint."]
    auth: Annotated[Auth, "Login for a private registry."]
    auth_soft_fail: Annotated[Harmless[bool], "If the pull fails with a login, try again without the login."]
    cap_add: Annotated[list[str], Field(gate="{driver}.caps.allowlist"), "Linux capabilities to add."]
    cap_drop: Annotated[Harmless[list[str]], "Linux capabilities to drop."]
    command: Annotated[Harmless[str], "Replaces the image's `CMD`."]
    cpu_cfs_period: Annotated[Harmless[int], "Period of `cpu_hard_limit` in microseconds. Default: 100,000."]
    cpu_hard_limit: Annotated[Harmless[bool], "Limit the task to its reserved CPU even on an idle host."]
    cpuset_cpus: Annotated[Harmless[str], "CPUs that the container may run on, such as `0-3`."]
    devices: Annotated[list[DeviceConfig] | list[str], "Device files of the host that the container gets."]
    dns_options: Annotated[Harmless[list[str]], "Options of the container's `resolv.conf`."]
    dns_search_domains: Annotated[Harmless[list[str]], "DNS search domains."]
    dns_servers: Annotated[Harmless[list[str]], "Addresses of the name servers."]
    entrypoint: Annotated[Harmless[list[str]], Field("string or list of strings"), "Replaces the image's `ENTRYPOINT`."]
    extra_hosts: Annotated[Harmless[list[str]], "Entries for `/etc/hosts`, each as `NAME:ADDRESS`."]
    force_pull: Annotated[Harmless[bool], "Pull the image at every start."]
    hostname: Annotated[Harmless[str], "Hostname of a container outside a group's own network."]
    image_pull_timeout: Annotated[Harmless[str], Field("duration"), "Maximum time for the pull."]
    init: Annotated[Harmless[bool], "Run an init process that forwards signals and reaps children."]
    ipv4_address: Annotated[Harmless[str], "IPv4 address in the daemon's network of `network_mode`."]
    ipv6_address: Annotated[Harmless[str], "IPv6 address in the daemon's network of `network_mode`."]
    labels: Annotated[Harmless[dict[str, str]], "Labels of the container."]
    load: Annotated[Harmless[str], "Archive in the task's `local/` directory that holds the image."]
    logging: Annotated[Logging, "The daemon's log driver for the container."]
    mac_address: Annotated[Harmless[str], "MAC address of the container."]
    network_mode: Annotated[
        str,
        Field(gate="{driver}.allowed_modes.network"),
        "`bridge`, `host`, `none`, `container:NAME`, `task:NAME`, or a network of the daemon.",
    ]
    pids_limit: Annotated[int, Field(gate="task.max_processes"), "Maximum number of processes and threads."]
    port_map: Annotated[Harmless[dict[str, str]], "The container's port for each port label."]
    ports: Annotated[Harmless[list[str]], "Labels of the group's ports that the container publishes."]
    privileged: Annotated[bool, _PRIVILEGED, "Give the container all capabilities and devices of the host."]
    readonly_rootfs: Annotated[Harmless[bool], "Mount the image read-only."]
    security_opt: Annotated[list[str], _SECURITY, "The daemon's security options, such as `no-new-privileges`."]
    shm_size: Annotated[Harmless[int | str], "Size of `/dev/shm` in bytes. Default: the task's memory."]
    sysctl: Annotated[Harmless[dict[str, str]], "Kernel parameters of the container's namespaces."]
    tty: Annotated[Harmless[bool], "Give the container a pseudo-terminal."]
    ulimit: Annotated[Harmless[dict[str, str]], "Resource limits by name, each as `LIMIT` or `SOFT:HARD`."]
    userns_mode: Annotated[str, Field(gate="{driver}.allowed_modes.userns"), "User namespace, such as `host`."]
    volumes: Annotated[list[str], _VOLUMES, "Mounts, each as `SOURCE:TARGET` or `SOURCE:TARGET:ro`."]


class DockerConfig(CommonConfig, total=False):
    advertise_ipv6_address: Annotated[Harmless[bool], "Register services with the container's IPv6 address."]
    cgroupns: Annotated[
        str, Field(choices=("host", "private"), gate="{driver}.allowed_modes.cgroupns"), "cgroup namespace."
    ]
    container_exists_attempts: Annotated[
        Harmless[int], Field(unsupported="a leftover container with the task's name is always removed")
    ]
    group_add: Annotated[Harmless[list[str]], "Further groups of the container's user."]
    healthchecks: Annotated[Healthchecks, "Settings for the image's own health check."]
    interactive: Annotated[Harmless[bool], "Keep the container's stdin open."]
    ipc_mode: Annotated[
        str, Field(gate="{driver}.allowed_modes.ipc"), "IPC namespace, such as `host` or `container:NAME`."
    ]
    isolation: Annotated[Harmless[str], Field(unsupported="isolation modes exist only on Windows", is_fatal=True)]
    memory_hard_limit: Annotated[Harmless[int], "Memory limit in MiB; the task's `memory` becomes a reservation."]
    mount: Annotated[list[MountConfig], "A volume, bind mount or tmpfs."]
    mounts: Annotated[list[MountConfig], "The same as `mount`, written as a list."]
    network_aliases: Annotated[Harmless[list[str]], "Further names in the daemon's network of `network_mode`."]
    oom_score_adj: Annotated[int, _PRIVILEGED, "-1000 to 1000; the OOM killer prefers higher values."]
    pid_mode: Annotated[
        str, Field(gate="{driver}.allowed_modes.pid"), "PID namespace, such as `host` or `container:NAME`."
    ]
    runtime: Annotated[str, Field(gate="{driver}.allow_runtimes"), "OCI runtime of the daemon, such as `nvidia`."]
    storage_opt: Annotated[Harmless[dict[str, str]], "Options of the daemon's storage driver, such as `size`."]
    uts_mode: Annotated[str, Field(gate="{driver}.allowed_modes.uts"), "`host` shares the host's UTS namespace."]
    volume_driver: Annotated[str, _VOLUMES, "Volume driver for the named volumes in `volumes`."]
    work_dir: Annotated[Harmless[str], "Working directory in the container."]


class PodmanConfig(CommonConfig, total=False):
    apparmor_profile: Annotated[str, _SECURITY, "AppArmor profile of the container."]
    init_path: Annotated[
        Harmless[str], Field(unsupported="set init_path in the host's containers.conf", changes_behaviour=bool)
    ]
    memory_reservation: Annotated[Harmless[str], "Soft memory limit, such as `512m`."]
    memory_swap: Annotated[Harmless[str], "Limit of memory and swap together, such as `2g`."]
    memory_swappiness: Annotated[Harmless[int], "0 to 100; how readily the kernel swaps the container's pages."]
    selinux_opts: Annotated[list[str], _SECURITY, "SELinux label options, such as `disable`."]
    socket: Annotated[
        Harmless[str],
        Field(unsupported="a node uses one podman service, set by the node option podman.socket", is_fatal=True),
    ]
    tmpfs: Annotated[Harmless[list[str]], "Paths that get a tmpfs, each as `PATH` or `PATH:OPTIONS`."]
    userns: Annotated[str, Field(gate="{driver}.allowed_modes.userns"), "The same as `userns_mode`."]
    working_dir: Annotated[Harmless[str], "Working directory in the container."]


class ContainerConfig(DockerConfig, PodmanConfig):
    """The configuration of either driver, for the code that both share."""


DOCKER: Final = fields_of(DockerConfig)
PODMAN: Final = fields_of(PodmanConfig) | {
    "auth": DOCKER["auth"]._replace(fields=fields_of(PodmanAuth)),
    "devices": _DEVICES._replace(
        kind="list of strings", meaning="Device files of the host, each as `HOST[:CONTAINER[:PERMISSIONS]]`."
    ),
    "shm_size": Field("string", gate=HARMLESS, meaning="Size of `/dev/shm`, such as `1g`. Default: the task's memory."),
}
