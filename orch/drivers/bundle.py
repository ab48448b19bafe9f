"""The OCI configuration of an exec or java task: what the task sees of the host, and what it may do."""

from __future__ import annotations

import os
import resource
import stat
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from orch.drivers.container_mounts import LOGS, PROPAGATION
from orch.drivers.policy import ALL, DEFAULT_CAPS, capability_names
from orch.drivers.resources import limits_of, locked_memory, shared_memory
from orch.interfaces import TaskConfig
from orch.model.errors import DriverError
from orch.runtime import cgroups
from orch.runtime.executor import SYSTEM_PATH

assert sys.platform == "linux"

from orch.runtime.supervisor.launch import OPEN_FILES  # noqa: E402

SHOWN: Final = (
    "/bin", "/etc", "/lib", "/lib32", "/lib64", "/sbin", "/usr", "/run/resolvconf", "/run/systemd/resolve",
)  # fmt: skip
"""Host directories that every task sees, read-only."""
AMBIENT_CAPS: Final = ("NET_BIND_SERVICE",)
"""The default capabilities of a task that does not run as root."""
MASKED: Final = (
    "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/sched_debug", "/sys/firmware",
)  # fmt: skip
READ_ONLY: Final = ("/proc/asound", "/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


def bundle_config(
    task: TaskConfig,
    argv: Sequence[str],
    user: Mapping[str, Any],
    rootfs: Path,
    cgroup: str,
    shown: Sequence[str],
    *,
    cpuset: str = "",
    allowed_caps: Sequence[str] = DEFAULT_CAPS,
) -> dict[str, Any]:
    """The content of config.json; creates the symlinks in `rootfs` that mirror symlinks of the host."""
    config = task.config
    caps = _capabilities(config, user["uid"] == 0, allowed_caps)
    namespaces = [{"type": "mount"}]
    for kind in ("pid", "ipc"):
        if config.get(f"{kind}_mode") != "host":
            namespaces.append({"type": kind})
    if task.network.namespace:
        namespaces.append({"type": "network", "path": task.network.namespace})
    if task.network.hostname:
        namespaces.append({"type": "uts"})
    return {
        "ociVersion": "1.0.2",
        "process": {
            "user": {"uid": user["uid"], "gid": user["gid"], "additionalGids": list(user["groups"])},
            "args": list(argv),
            "env": [f"{name}={value}" for name, value in {"PATH": SYSTEM_PATH, **task.env}.items()],
            "cwd": str(Path("/", config.get("work_dir", ""))),
            "rlimits": _rlimits(task),
            "capabilities": caps,
            "noNewPrivileges": False,
        },
        "root": {"path": str(rootfs), "readonly": False},
        "hostname": task.network.hostname,
        "mounts": [*_system_mounts(task), *_shown_mounts(shown, rootfs), *_own_mounts(task)],
        "linux": {
            "namespaces": namespaces,
            "cgroupsPath": cgroup,
            "resources": _resources(task, cpuset),
            "devices": [_device(node.host_path, node.task_path, user) for node in task.devices],
            "maskedPaths": list(MASKED),
            "readonlyPaths": list(READ_ONLY),
            "rootfsPropagation": "rslave",
        },
    }


def _rlimits(task: TaskConfig) -> list[dict[str, Any]]:
    """The container runtime may lower the limit on open files that it inherits, so the limit is stated."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limits = [{"type": "RLIMIT_NOFILE", "soft": max(soft, min(hard, OPEN_FILES)), "hard": hard}]
    if task.resources.devices:
        locked = locked_memory() % 2**64
        limits.append({"type": "RLIMIT_MEMLOCK", "soft": locked, "hard": locked})
    return limits


def _capabilities(config: Mapping[str, Any], is_root: bool, allowed: Sequence[str]) -> dict[str, list[str]]:
    added, dropped = (capability_names(config.get(key, ())) for key in ("cap_add", "cap_drop"))
    default = {cap for cap in (DEFAULT_CAPS if is_root else AMBIENT_CAPS) if cap in allowed or ALL in allowed}
    if ALL in added:
        raise DriverError('cap_add = ["all"] is not supported by this driver; list the capabilities')
    held = [f"CAP_{cap}" for cap in sorted((set() if ALL in dropped else default - dropped) | added)]
    return dict.fromkeys(("bounding", "permitted", "inheritable", "ambient", "effective"), held)


def _system_mounts(task: TaskConfig) -> list[dict[str, Any]]:
    plain = ["nosuid", "noexec", "nodev"]
    return [
        _mount("/proc", "proc", "proc", plain),
        _mount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
        _mount("/dev/pts", "devpts", "devpts", ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620"]),
        _mount("/dev/shm", "tmpfs", "shm", [*plain, "mode=1777", f"size={shared_memory(task)}"]),
        _mount("/dev/mqueue", "mqueue", "mqueue", plain),
        _mount("/sys", "sysfs", "sysfs", [*plain, "ro"]),
        _mount("/tmp", "bind", f"{task.task_dir}/tmp", ["rbind", "rw", "nosuid", "nodev"]),
    ]


def _mount(target: str, kind: str, source: str, options: Sequence[str]) -> dict[str, Any]:
    return {"destination": target, "type": kind, "source": source, "options": list(options)}


def _shown_mounts(shown: Sequence[str], rootfs: Path) -> list[dict[str, Any]]:
    mounts = []
    for name in shown:
        host = Path(name)
        if host.is_symlink():  # on newer systems /bin links to usr/bin
            inside = rootfs / name.lstrip("/")
            if not inside.is_symlink():
                inside.parent.mkdir(parents=True, exist_ok=True)
                inside.symlink_to(host.readlink())
        elif host.exists():
            mounts.append(_mount(name, "bind", name, ["rbind", "ro", "nosuid"]))
    return mounts


def _own_mounts(task: TaskConfig) -> list[dict[str, Any]]:
    own = [
        _mount("/alloc", "bind", task.alloc_dir, ["rbind", "rw", "nosuid", "nodev"]),
        _mount(LOGS, "bind", f"{task.alloc_dir}/logs", ["bind", "ro", "nosuid", "nodev"]),
        _mount("/local", "bind", f"{task.task_dir}/local", ["rbind", "rw", "nosuid", "nodev"]),
        _mount("/secrets", "bind", f"{task.task_dir}/secrets", ["rbind", "rw", "nosuid", "nodev", "noexec"]),
        _mount("/private", "bind", f"{task.task_dir}/private", ["rbind", "rw", "nosuid", "nodev", "noexec"]),
    ]
    for mount in task.mounts:
        options = ["rbind", "ro" if mount.read_only else "rw", PROPAGATION.get(mount.propagation, "rprivate")]
        own.append(_mount(mount.task_path, "bind", mount.host_path, options))
    for file, place in ((task.network.hosts_file, "/etc/hosts"), (task.network.resolv_file, "/etc/resolv.conf")):
        if file:
            own.append(_mount(place, "bind", file, ["bind", "ro"]))
    return own


def _resources(task: TaskConfig, cpuset: str) -> dict[str, Any]:
    """CPU and process limits are left out where the host lacks the controller. The memory limit never is."""
    limits, available = limits_of(task, cpuset), cgroups.controllers()
    resources: dict[str, Any] = {
        "cpu": {},
        "devices": [
            {"allow": False, "access": "rwm"},
            *(_rule(node.host_path, node.permissions) for node in task.devices),
        ],
    }
    if "cpu" in available and cgroups.version() == "v2":  # runtimes differ in how they convert shares
        resources["unified"] = {"cpu.weight": str(limits.weight)}
    elif "cpu" in available:
        resources["cpu"]["shares"] = limits.shares
    if limits.cpuset and "cpuset" in available:
        resources["cpu"]["cpus"] = limits.cpuset
    memory = {"limit": limits.memory, "reservation": limits.reservation}
    if cgroups.counts_swap():  # otherwise the task could grow into swap
        memory["swap"] = limits.memory
    resources["memory"] = {name: value for name, value in memory.items() if value}
    if task.max_processes and "pids" in available:
        resources["pids"] = {"limit": task.max_processes}
    return resources


def _numbers(path: str) -> tuple[str, int, int]:
    try:
        found = Path(path).stat()
    except OSError as error:
        raise DriverError(f"cannot pass device {path} to the task: {error.strerror}") from None
    return "b" if stat.S_ISBLK(found.st_mode) else "c", os.major(found.st_rdev), os.minor(found.st_rdev)


def _rule(path: str, access: str) -> dict[str, Any]:
    kind, major, minor = _numbers(path)
    return {"allow": True, "type": kind, "major": major, "minor": minor, "access": access}


def _device(path: str, inside: str, user: Mapping[str, Any]) -> dict[str, Any]:
    kind, major, minor = _numbers(path)
    owner = {"uid": user["uid"], "gid": user["gid"]}
    return {"path": inside, "type": kind, "major": major, "minor": minor, "fileMode": 0o660, **owner}
