"""The mounts of a container. Unless the node enables volumes, their sources stay inside the allocation."""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from orch.common.interfaces import TaskConfig
from orch.common.platform import LINUX, users
from orch.drivers.containers.api import DaemonMount, HostConfig
from orch.drivers.containers.policy import ContainerPolicy
from orch.drivers.containers.schema import ContainerConfig, MountConfig
from orch.drivers.read_only import pin_read_only
from orch.drivers.schema import config_of
from orch.model.errors import DriverError
from orch.node.fs import mounts
from orch.node.fs.confined import Confined, EscapesDirectory
from orch.task.environment import HAS_PACKAGES, HOST_PIP_CONFIG

PROPAGATION: Final = {"private": "rprivate", "host-to-task": "rslave", "bidirectional": "rshared"}
SAFE_OPTIONS: Final = frozenset((
    "", "ro", "rw", "z", "Z", "nocopy", "private", "rprivate", "slave", "rslave", "bind", "rbind", "noexec", "nosuid",
    "nodev", "consistent", "cached", "delegated",
))  # fmt: skip
"""Bind options without effect on the host. Podman's overlay options, for example, name host directories."""
LOGS: Final = "/alloc/logs"
PIP_CONFIG: Final = Path("/etc/pip.conf")


def container_mounts(task: TaskConfig, policy: ContainerPolicy) -> dict[str, object]:
    """The task's directories, the group's volumes, and the `volumes`, `mount` and `tmpfs` keys. Raises: DriverError."""
    config = config_of(task, ContainerConfig)
    if config.get("volume_driver") and not policy.allows_host_volumes:
        raise DriverError(policy.volumes_disabled(f'use volume driver "{config["volume_driver"]}"'))
    binds = [
        _bind(source, target, selinux_label(source, task, policy))
        for source, target in (
            (task.alloc_dir, "/alloc"),
            (f"{task.task_dir}/local", "/local"),
            (f"{task.task_dir}/secrets", "/secrets"),
        )
    ]
    for mount in task.mounts:
        propagation = PROPAGATION.get(mount.propagation, "rprivate")
        access = "ro" if mount.read_only else "rw"
        label = mount.selinux_label or policy.selinux_label
        binds.append(_bind(mount.host_path, mount.task_path, access, propagation, label))
    binds += [_volume(text, task, policy) for text in config.get("volumes", ())]
    blocks = [_mount(block, task, policy) for block in (*config.get("mount", ()), *config.get("mounts", ()))]
    taken = {posixpath.normpath(path) for path in (*(_fields(b)[1] for b in binds), *(b["Target"] for b in blocks))}
    network = task.network
    for source, target, access in (
        (f"{task.alloc_dir}/logs", LOGS, ""),  # a mount point cannot be renamed
        (network.hosts_file, "/etc/hosts", ""),
        (network.resolv_file, "/etc/resolv.conf", "ro" if network.dns else ""),
    ):
        if source and (target not in taken or target == LOGS):
            binds.append(_bind(source, target, access, selinux_label(source, task, policy)))
    # Isolated tasks can read this file too, unless its mode keeps it from them. A label would change the host's file.
    if task.env.get(HAS_PACKAGES) and PIP_CONFIG.is_file() and PIP_CONFIG.stat().st_mode & stat.S_IROTH:
        binds.append(_bind(str(PIP_CONFIG), HOST_PIP_CONFIG, "ro"))
    options = {
        "VolumeDriver": config.get("volume_driver"),
        "Binds": binds,
        "Mounts": blocks,
        "Tmpfs": dict(text.partition(":")[::2] for text in config.get("tmpfs", ())),
    }
    return {name: value for name, value in options.items() if value}


def selinux_label(source: str, task: TaskConfig, policy: ContainerPolicy) -> str:
    """The option that relabels a mount's source. A daemon without SELinux ignores the option.

    SELinux keeps a container from unlabelled files. The allocation's files get the label that its tasks can share. A
    label on the host's other files could lock out their users, so only an operator asks for that.
    """
    is_name_file = source in (task.network.hosts_file, task.network.resolv_file)
    is_own = is_name_file or Path(source).is_relative_to(Path(task.alloc_dir).parent)
    return policy.selinux_label or ("z" if LINUX and is_own else "")


def _fields(bind: str, limit: int = -1) -> list[str]:
    """`source:target[:options]`, split. On Windows the source may start with a drive, as in `C:\\data:/data`."""
    drive, rest = os.path.splitdrive(bind)
    source, *others = rest.split(":", limit)
    return [drive + source, *others]


def _bind(source: str, target: str, *options: str) -> str:
    for path in (source, target):
        if len(_fields(path)) > 1:
            raise DriverError(f'cannot mount "{path}": the path contains a colon')
    return ":".join(filter(None, (source, target, ",".join(filter(None, options)))))


def _volume(text: str, task: TaskConfig, policy: ContainerPolicy) -> str:
    """`source:target[:options]`. With `volume_driver`, a source without a slash is the name of a volume."""
    source, target, given = (*_fields(text, 2), "", "")[:3]
    if not source or not target:
        raise DriverError(f'invalid {policy.driver} volume: "{text}" (write host_path:container_path)')
    options = given.split(",")
    for option in options:
        if option not in SAFE_OPTIONS and not policy.allows_host_volumes:
            raise DriverError(policy.volumes_disabled(f'use the mount option "{option}"'))
    is_named = task.config.get("volume_driver") and "/" not in source and source not in (".", "..")
    source = source if is_named else _host_path(source, task, policy)
    label = "" if {"z", "Z"}.intersection(options) else selinux_label(source, task, policy)
    return _bind(source, target, *options, label)


def _host_path(path: str, task: TaskConfig, policy: ContainerPolicy) -> str:
    """A relative path starts at the task directory. Of another task of the group, `local` may be mounted."""
    full = Path(os.path.realpath(Path(task.task_dir) / path))
    own = (Path(task.task_dir).resolve(), Path(task.alloc_dir).resolve())
    is_sibling = full.is_relative_to(own[1].parent) and full.relative_to(own[1].parent).parts[1:2] == ("local",)
    if not (is_sibling or any(map(full.is_relative_to, own)) or policy.allows_host_volumes):
        raise DriverError(policy.volumes_disabled(f'mount host path "{path}"'))
    return str(full)


def _mount(mount: MountConfig, task: TaskConfig, policy: ContainerPolicy) -> DaemonMount:
    kind, source, target = mount.get("type") or "volume", mount.get("source", ""), mount["target"]
    made: DaemonMount = {"Type": kind, "Target": target, "ReadOnly": mount.get("readonly", False)}
    if kind == "tmpfs":
        tmpfs = mount.get("tmpfs_options", {})
        return made | {"TmpfsOptions": {"SizeBytes": tmpfs.get("size", 0), "Mode": tmpfs.get("mode") or 0o1777}}
    if kind == "bind":
        if not source:
            raise DriverError(f'the mount at "{target}" is of type bind, and needs a source')
        if propagation := mount.get("bind_options", {}).get("propagation"):
            if propagation not in SAFE_OPTIONS and not policy.allows_host_volumes:
                raise DriverError(policy.volumes_disabled(f'use the propagation mode "{propagation}"'))
            made["BindOptions"] = {"Propagation": propagation}
        return made | {"Source": _host_path(source, task, policy)}
    if not policy.allows_host_volumes:  # names are host-wide, and the local driver's options can bind any directory
        raise DriverError(policy.volumes_disabled(f'mount a volume at "{target}"'))
    if options := mount.get("volume_options"):
        driver = options.get("driver_config", {})
        made["VolumeOptions"] = {
            "NoCopy": options.get("no_copy", False),
            "Labels": options.get("labels", {}),
            "DriverConfig": {"Name": driver.get("name", ""), "Options": driver.get("options", {})},
        }
    return made | {"Source": source}


def pin_sources(host_config: HostConfig, task: TaskConfig, directory: Path) -> HostConfig:
    """`Binds` and `Mounts` with each source that a sibling can change replaced by a pin in `directory`.

    The daemon resolves a source after the policy check. In between, a sibling task could swap the source for a symlink
    to the host. Raises: DriverError.
    """
    shared = Confined(Path(task.alloc_dir).resolve().parent, follow=False)
    fixed = (task.alloc_dir, f"{task.task_dir}/local", f"{task.task_dir}/secrets", f"{task.alloc_dir}/logs")
    targets: Iterator[Path] = (directory / str(number) for number in range(1 << 30))

    def pinned(source: str, target: str, *, create: bool) -> str:
        if not source.startswith(f"{shared.root}/") or source in fixed or not (LINUX and users.is_root()):
            return source
        try:
            if create and not os.path.lexists(source):
                with shared.directory(source, create=True):
                    pass
            with shared.open(source) as opened:
                mounts.pin(opened.handle, pin := next(targets))
        except (OSError, EscapesDirectory) as error:
            raise DriverError(f'cannot mount "{source}" at "{target}": {error}') from None
        return str(pin)

    binds = [_fields(bind) for bind in host_config["Binds"]]
    return {
        "Binds": [":".join((pinned(source, rest[0], create=True), *rest)) for source, *rest in binds],
        "Mounts": [
            {**one, "Source": pinned(one["Source"], "", create=False)} if one["Type"] == "bind" else one
            for one in host_config.get("Mounts", ())
        ],
    }


def pin_read_only_binds(host_config: HostConfig, task: TaskConfig, directory: Path) -> HostConfig:
    """`Binds` with the group's read-only volumes read-only throughout; podman and Docker before 25 do not do that."""
    if not (LINUX and users.is_root()):
        return {}
    pins = zip(task.mounts, pin_read_only(task.mounts, directory), strict=True)
    sources = {(mount.host_path, mount.task_path): pin.host_path for mount, pin in pins}
    binds = map(_fields, host_config["Binds"])
    return {"Binds": [":".join((sources.get((source, rest[0]), source), *rest)) for source, *rest in binds]}
