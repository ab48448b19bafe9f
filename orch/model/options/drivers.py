"""Node options for task drivers and allocation networks."""

from ipaddress import IPv4Network
from posixpath import isabs
from typing import Final

from orch.model.options.kinds import COUNT, DELAY, DURATION, Kind, listed, matching, number, one_of
from orch.model.options.option import Option, declared, switch

_DOCKER: Final = "plugin.docker.config"
_OPTIONAL_COUNT: Final = Kind(COUNT.allowed, lambda text: COUNT(text) if text else None)
_INTERFACE: Final = matching(r"[A-Za-z0-9_.-]{1,15}", "an interface name of at most 15 characters")
_SUBNET: Final = Kind("an IPv4 subnet such as 172.26.64.0/20", IPv4Network, lambda subnet: subnet.prefixlen <= 30)
_MODE: Final = one_of("private", "host")


def _ranges(text: str) -> tuple[range, ...]:
    ends = (part.partition("-") for part in listed(text))
    return tuple(range(COUNT(low.strip()), COUNT((high if dash else low).strip()) + 1) for low, dash, high in ends)


_IDS: Final = Kind("comma-separated IDs and ranges, such as 0,10-15", _ranges, all)

RAW_EXEC = switch(
    "driver.raw_exec.enable",
    "0",
    "`1`: enable `raw_exec`, whose tasks run without isolation as the agent's user",
    nomad=("plugin.raw_exec.config.enabled",),
)
RAW_EXEC_LIMITS = switch(
    "raw_exec.resource_limits", "1", "`0`: `raw_exec` tasks get no memory limit, CPU weight or cpuset"
)
MOCK_DRIVER = switch("driver.mock_driver.enable", "0", "`1`: enable `mock_driver`, for tests")
DRIVER_DENYLIST = Option(
    "driver.denylist",
    listed,
    "",
    "Comma-separated drivers that this node does not offer",
    nomad=("client.options.driver.blacklist",),
)
DRIVER_ALLOWLIST = Option(
    "driver.allowlist",
    listed,
    "",
    "Comma-separated drivers that this node may offer; default all",
    nomad=("client.options.driver.whitelist",),
)
NO_REMOTE_EXEC = switch("disable_remote_exec", "0", "`1`: reject `orch alloc exec` and actions on this node")
DENIED_FUNCTIONS = Option(
    "template.function_denylist",
    listed,
    "",
    "Patterns of the functions that templates may not call, such as `file,sprig_*`",
    nomad=("client.template.function_blacklist",),
)
DENIED_VARIABLES = Option(
    "raw_exec.denied_envvars", listed, "", "Patterns of the environment variables that no `raw_exec` task gets"
)
DENIED_UIDS = Option("exec.denied_host_uids", _IDS, "", "User IDs that exec tasks may not have, such as `0,10-15`")
DENIED_GIDS = Option("exec.denied_host_gids", _IDS, "", "Group IDs whose members may not run exec tasks")
RAW_EXEC_IDS = tuple(one.copy("raw_exec", one.help.replace("exec", "raw_exec")) for one in (DENIED_UIDS, DENIED_GIDS))
USER_DENYLIST = Option(
    "user.denylist",
    listed,
    "root",
    "Users that tasks of the checked drivers may not name",
    nomad=("client.options.user.blacklist",),
)
CHECKED_DRIVERS = Option("user.checked_drivers", listed, "exec,java,qemu", "Drivers to which `user.denylist` applies")
MAX_PROCESSES = Option(
    "task.max_processes",
    _OPTIONAL_COUNT,
    "",
    "Limit on one task's processes and threads; default a quarter of the host's limit",
    nomad=(f"{_DOCKER}.pids_limit",),
)
PLUGIN_DIR = Option(
    "plugin_dir",
    str,
    "",
    "Directory of driver and device plugins, written for orch or for Nomad",
    nomad=("plugin_dir",),
)

HOST_VOLUMES = switch(
    "docker.volumes.enabled", "0", "`1`: containers may mount host paths and named volumes, and use volume drivers"
)
SELINUX_LABEL = Option(
    "docker.volumes.selinuxlabel",
    matching("[zZ]?", "z or Z"),
    "",
    "SELinux label for all bind mounts of containers: `z` or `Z`. By default only the allocation's own files get `z`",
)
PRIVILEGED = switch(
    "docker.privileged.enabled",
    "0",
    "`1`: containers may be privileged; also allows every mode, device and security option",
    nomad=(f"{_DOCKER}.allow_privileged",),
)
CONTAINER_CAPS = Option(
    "docker.caps.allowlist",
    listed,
    "",
    "Capabilities that containers may hold, or `all`; default Docker's set without `NET_RAW`",
    nomad=(f"{_DOCKER}.allow_caps", "client.options.docker.caps.whitelist"),
)
ALLOW_DEVICES = Option(
    "docker.allow_devices",
    listed,
    "",
    "Patterns of the host devices that `devices` may name, such as `/dev/fuse,/dev/dri/*`",
)
ALLOW_SECURITY_OPTS = Option(
    "docker.allow_security_opts",
    listed,
    "",
    "Patterns of allowed security options, such as `seccomp=*`; `no-new-privileges` needs none",
)
AUTH_CONFIG = Option(
    "docker.auth.config",
    str,
    "",
    "File with registry credentials or helpers, in the format of Docker's `config.json`",
    is_private=True,
)
AUTH_HELPER = Option(
    "docker.auth.helper",
    str,
    "",
    "Credential helper for other registries: `NAME` runs `docker-credential-NAME` from the agent's PATH",
)
EXTRA_LABELS = Option(
    "docker.extra_labels",
    listed,
    "",
    "Patterns of the labels to add to containers: `job_name`, `job_id`, `parent_job_id`, `namespace`, "
    "`task_group_name`, `task_name`, `node_name`, `node_id`",
)


def _modes(namespace: str, key: str, default: str = "") -> Option[tuple[str, ...]]:
    description = f"Patterns of the shared namespaces that `{key}` may name, such as `host`"
    return Option(f"docker.allowed_modes.{namespace}", listed, default, description)


PULL_TIMEOUT = Option(
    "docker.image_pull_timeout",
    DURATION,
    "",
    "Maximum time for a pull, unless the task sets `image_pull_timeout`; default no limit",
)
PULL_ACTIVITY_TIMEOUT = Option(
    "docker.pull_activity_timeout",
    DELAY,
    "0s",
    "How long a pull may make no progress before it fails; `0s`: until `image_pull_timeout`, or 5m without one",
)
NO_LOG_COLLECTION = switch("docker.disable_log_collection", "0", "`1`: do not copy containers' output to log files")
OOM_SCORE = Option("docker.oom_score_adj", number(0, 1000), "0", "The `oom_score_adj` of containers that set none")
CONTAINER_MODES = (_modes("network", "network_mode", "host"), _modes("userns", "userns_mode"))
PODMAN = tuple(
    one.copy("podman", f"As `{name}`, which is the default")
    for name, one in declared(globals()).items()
    if name.startswith("docker.")
)
"""The docker options above this line apply to podman too."""
PODMAN_SOCKET = Option(
    "podman.socket",
    str,
    "unix:///run/podman/podman.sock",
    "Address of the podman service",
    nomad=("plugin.podman.config.socket_path",),
    may_be_empty=True,
)
PODMAN_LOG_DRIVER = Option("podman.logging.driver", str, "", "Logging driver of podman tasks without a `logging` block")
PODMAN_LOG_OPTIONS = Option("podman.logging.options.NAME", str, "", "An option of `podman.logging.driver`")
PODMAN_DNS_SERVERS = Option("podman.dns_servers", listed, "", "The `dns_servers` of podman tasks that set none")

DOCKER_LOG_DRIVER = Option(
    "docker.logging.type", str, "", "Logging driver of docker tasks without a `logging` block; default `json-file`"
)
DOCKER_LOG_OPTIONS = Option("docker.logging.config.NAME", str, "", "An option of `docker.logging.type`")
DOCKER_TLS = (
    Option("docker.tls.ca", str, "", "CA certificate that verifies a `tcp://` endpoint; default the host's CAs"),
    Option("docker.tls.cert", str, "", "Client certificate that the node presents to a `tcp://` endpoint"),
    Option("docker.tls.key", str, "", "Private key of `docker.tls.cert`", is_private=True),
)
DOCKER_MODES = (*(_modes(name, f"{name}_mode") for name in ("pid", "ipc", "uts")), _modes("cgroupns", "cgroupns"))
DOCKER_ENDPOINT = Option(
    "docker.endpoint", str, "", "Address of the Docker daemon; default `unix:///var/run/docker.sock`"
)
ALLOW_RUNTIMES = Option("docker.allow_runtimes", listed, "runc,nvidia", "Container runtimes that `runtime` may name")
CLEANUP_IMAGES = switch(
    "docker.cleanup.image", "1", "`0`: keep images that no task uses", nomad=(f"{_DOCKER}.gc.image",)
)
IMAGE_DELAY = Option(
    "docker.cleanup.image.delay",
    DELAY,
    "3m",
    "How long an image is unused before it is removed. Unless this option is set, the image then stays while the "
    "disk [has room](drivers.md#containers-and-images)",
    nomad=(f"{_DOCKER}.gc.image_delay",),
)

CHROOT_ENV = Option("chroot_env", listed, "", "Comma-separated host directories that `exec` and `java` tasks see")
EXEC_CAPS = Option(
    "exec.allow_caps",
    listed,
    "",
    "Capabilities that exec tasks may hold, or `all`; default `audit_write,kill,net_bind_service,sys_chroot`, "
    "or Docker's set without `NET_RAW` where tasks may run as root",
)
EXEC_PID_MODES = Option("exec.allowed_modes.pid", listed, "", '`host`: exec tasks may set `pid_mode = "host"`')
EXEC_IPC_MODES = Option("exec.allowed_modes.ipc", listed, "", '`host`: exec tasks may set `ipc_mode = "host"`')
EXEC_PID_MODE = Option("exec.default_pid_mode", _MODE, "private", "The `pid_mode` of exec tasks that set none")
EXEC_IPC_MODE = Option("exec.default_ipc_mode", _MODE, "private", "The `ipc_mode` of exec tasks that set none")
JAVA = tuple(
    one.copy("java", one.help.replace("exec", "java"))
    for one in (EXEC_CAPS, EXEC_PID_MODES, EXEC_IPC_MODES, EXEC_PID_MODE, EXEC_IPC_MODE)
)
PYTHON_ISOLATE = switch("python.isolate", "1", "`0`: `python` tasks run unisolated where `raw_exec` is enabled")
PYTHON_INTERPRETERS = Option(
    "python.interpreters",
    Kind("comma-separated absolute paths or globs", listed, lambda paths: all(map(isabs, paths))),
    "/usr/local/bin/python3*,/usr/bin/python3*",
    "Further Pythons that runs may ask for, such as `/opt/pyenv/versions/*/bin/python3`",
)
PYTHON_DOWNLOADS = switch("python.downloads", "1", "`0`: runs do not download a Python that the node lacks")
PYTHON_CACHE_MB = Option(
    "python.cache_mb",
    COUNT,
    "51200",
    "MiB of packages and models that `python` tasks cache for each namespace",
    may_be_empty=True,
)

QEMU_IMAGE_PATHS = Option("qemu.image_paths", listed, "", "Host directories whose images virtual machines may boot")
QEMU_ARGS = Option(
    "qemu.args_allowlist", listed, "", "Flags that a qemu task's `args` may contain, such as `-smp,-vnc`, or `*`"
)
QEMU_EMULATORS = Option(
    "qemu.emulators_allowlist", listed, "x86_64,aarch64", "Architectures that `emulator` may name", may_be_empty=True
)

CNI_PATH = Option("cni_path", str, "/opt/cni/bin:/usr/libexec/cni:/usr/lib/cni", "Directories of CNI plugins")
CNI_CONFIG_DIR = Option(
    "cni_config_dir", str, "/opt/cni/config", 'Directory of the network configurations for `mode = "cni/NAME"`'
)
BRIDGE_NAME = Option("bridge_network_name", _INTERFACE, "orch0", 'Name of the bridge for `mode = "bridge"`')
BRIDGE_SUBNET = Option("bridge_network_subnet", _SUBNET, "172.26.64.0/20", "IPv4 subnet of the bridge")
