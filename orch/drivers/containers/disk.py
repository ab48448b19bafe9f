"""The disk of a container daemon on this host: whose images it holds, and what containers have written."""

from __future__ import annotations

import logging
import os
import tomllib
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

import requests

from orch.drivers.containers.images import Images
from orch.model.errors import DriverError
from orch.model.tenants.shares import NO_NAMESPACE, Pool, eviction_order, furthest_over, why
from orch.node.fs.disk_space import Access, Space, Use, free_bytes
from orch.node.watchers.disk.gc import measure_disk

log: Final = logging.getLogger("orch.drivers")

TASK_LABEL: Final = "com.orch.task"
CONTAINERD_STORE: Final = ["driver-type", "io.containerd.snapshotter.v1"]
CONTAINERD_SOCKET: Final = "/run/containerd/containerd.sock"
CONTAINERD_CONFIG: Final = Path("/etc/containerd/config.toml")
CONTAINERD_ROOT: Final = "/var/lib/containerd"


@final
class ContainerDisk:
    """An image belongs to the namespace that pulled it. Images of an earlier agent belong to no namespace."""

    def __init__(self, client: Any, images: Images, root: Path, data_dir: Path) -> None:
        self.root = root
        self._client = client
        self._images = images
        self._data_dir = data_dir
        self._owners: dict[str, str] = {}

    def written(self) -> dict[str, Use]:
        """The writable layers of containers, by allocation ID."""
        sizes: Counter[str] = Counter()
        with suppress(requests.RequestException):
            for container in self._client.containers(all=True, size=True, filters={"label": [TASK_LABEL]}):
                sizes[container["Labels"][TASK_LABEL].partition(".")[0]] += container.get("SizeRw") or 0
        return {alloc_id: Use(bytes=size) for alloc_id, size in sizes.items()}

    def shared(self) -> dict[Access, Use]:
        """Containers share no writable layer."""
        return {}

    def abandon(self, directory: Path) -> None:
        """`shared` names no directory."""

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Remove unused images before their time while the disk `is_low`, those of the largest namespace first."""
        for name in eviction_order(self._images.removable(), self._owner, self._size, self._images.is_in_use):
            if not is_low():
                return
            self._images.remove(name)
            if name not in self._images.removable():
                log.warning("the unused image %s is removed: %s", name, why(Pool.IMAGES, self._owner(name)))
                self._owners.pop(name, None)

    def is_below(self, percent: float) -> bool:
        """Whether less than this part of the disk's bytes is used, and of its inodes."""
        try:
            use = measure_disk(self.root)
        except OSError:
            return False
        return max(use.bytes, use.inodes) < percent

    def check_pull(self, namespace: str, name: str, size: int) -> None:
        """Call while a pull adds layers. Raises: DriverError if the namespace must give way."""
        self._owners[name] = namespace
        if self._space().is_low:
            self.free_space(lambda: self._space().is_low)
        if not (space := self._space()).is_low:
            return
        use = Counter({namespace: size})
        for image, owner in self._owners.copy().items():
            use[owner] += self._size(image)
        if furthest_over(use) == namespace and use[namespace] > space.margin:
            raise DriverError(
                f"cannot pull the image {name}: on this node, {why(Pool.IMAGES, namespace)}. Use a smaller image, or "
                "stop jobs that use other images",
                recoverable=True,
            )

    def _space(self) -> Space:
        return free_bytes(self.root, self._data_dir)

    def _owner(self, name: str) -> str:
        return self._owners.get(name, NO_NAMESPACE)

    def _size(self, name: str) -> int:
        try:
            return int(self._client.inspect_image(name)["Size"])
        except requests.RequestException:  # also the daemon's errors, as for an image that is gone
            return 0


def open_disk(client: Any, address: str, images: Images, data_dir: Path) -> ContainerDisk | None:
    """None if the daemon's files are on another host, in a VM or at an unknown place. Raises: RequestException."""
    info = client.info() if address.startswith("unix://") else {}
    root = image_directory(info, _containerd_config)
    is_here = all(path and os.access(path, os.F_OK) for path in (info.get("DockerRootDir"), root))
    return ContainerDisk(client, images, Path(root), data_dir) if is_here else None


def image_directory(info: Mapping[str, Any], containerd_config: Callable[[], str]) -> str:
    """Where the daemon with this `info` keeps images and writable layers; empty if that is unknown.

    With the containerd image store, the default since Docker 29, the system's containerd has them, whatever `data-root`
    says. No API of Docker names that directory.
    """
    socket = (info.get("Containerd") or {}).get("Address") or CONTAINERD_SOCKET
    is_own_containerd = "docker/containerd/" in socket  # dockerd has started it, with a directory below `data-root`
    if is_own_containerd or CONTAINERD_STORE not in (info.get("DriverStatus") or ()):
        return str(info.get("DockerRootDir") or "")
    if socket.removeprefix("/var") != CONTAINERD_SOCKET:
        return ""
    try:
        return str(tomllib.loads(containerd_config()).get("root") or CONTAINERD_ROOT)
    except OSError, ValueError:
        return ""


def _containerd_config() -> str:
    try:
        return CONTAINERD_CONFIG.read_text("utf-8")
    except FileNotFoundError:
        return ""
