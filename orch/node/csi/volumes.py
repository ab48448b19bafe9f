"""Mounts CSI volumes for this node's allocations, and unmounts them afterwards.

The servers first record the claim and attach the volume to this node. The node plugin then stages the volume, once for
all allocations on the node, and publishes it for each allocation:

    <base>/staging/<namespace>/<volume>/<use>
    <base>/per-alloc/<allocation>/<volume>/<use>

A mount is stored before the first RPC and deleted after the last, and every RPC is idempotent. If the agent or the
plugin dies in between, its successor continues.
"""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Final, final
from urllib.parse import quote

from msgspec.structs import replace

from orch.common.interfaces import NodeStore, Servers, Write
from orch.common.limits.deadlines import PathHangs, within_deadline
from orch.common.platform import processes
from orch.model.allocs.alloc import Allocation
from orch.model.errors import Conflict, DriverError, OrchError, SystemFailure, Timeout
from orch.model.jobs.job import TaskGroup
from orch.model.record import Record
from orch.model.volumes import csi
from orch.model.volumes.csi import Places, VolumeGrant
from orch.node.csi.plugins import NODE, RunningPlugin, StoragePlugins

log: Final = logging.getLogger("orch.runtime")
KIND: Final = "csi_volume"
RETRY_TIMEOUT: Final = 60.0
"""Seconds for which transient errors are retried, since a plugin may be restarting."""
TIMEOUTS: Final = 3
"""How many calls of one step may time out."""
UNMOUNT_TIMEOUT: Final = 10.0
"""The same for unmounting, which the servers request again later."""
PLUGIN_STOP_TIMEOUT: Final = 5.0
"""Seconds that stopping a plugin waits for its volumes to be unmounted."""
POLL_INTERVAL: Final = 0.05
PAUSE: Final = 0.5
LONGEST_PAUSE: Final = 5.0
"""The maximum backoff in seconds."""

Reporter = Callable[[str], None]


class MountedVolume(Record):
    """A volume of an allocation; `name` is the label of its `volume` block."""

    alloc_id: str
    name: str
    namespace: str
    volume_id: str
    plugin_id: str
    external_id: str
    use: str
    path: str
    """The volume's mount point on this host."""
    is_device: bool = False
    is_read_only: bool = False
    is_staged: bool = False
    boot: str = ""
    """The id of the host's boot in which the volume was mounted; empty until then."""
    staged_as: str = ""
    """The `use` in the staging path if another allocation staged the volume first. CSI allows one path per node."""


@final
class StorageVolumes:
    """The mounted CSI volumes of this node."""

    def __init__(self, plugins: StoragePlugins, store: NodeStore, servers: Servers) -> None:
        self._plugins = plugins
        self._store = store
        self._servers = servers
        self._known = store.read(KIND, MountedVolume)
        self._lock = threading.Lock()
        self._volume_locks: dict[tuple[str, str], threading.Lock] = {}
        self._boot = processes.boot_id()

    # --- allocation setup ------------------------------------------------------------------------------------

    def mount(
        self, alloc: Allocation, group: TaskGroup, cancellation: threading.Event, report: Reporter
    ) -> Mapping[str, MountedVolume]:
        """Mount a group's CSI volumes that are not mounted yet. Returns all of the group's volumes by label.

        Waits while another allocation holds a claim, and passes the reason to `report`. Raises: DriverError, leaving
        nothing mounted.
        """
        names = [name for name, request in group.volumes.items() if request.type == "csi"]
        try:
            return {name: self._mount(alloc.id, name, cancellation, report) for name in names}
        except (OrchError, OSError) as error:
            self.unmount(alloc.id)
            raise DriverError(str(error)) from error

    def _mount(self, alloc_id: str, name: str, cancellation: threading.Event, report: Reporter) -> MountedVolume:
        known = self._known.get(_key(alloc_id, name))
        if known is not None and known.boot == self._boot:
            return known
        grant = self._claim(alloc_id, name, cancellation, report)
        with self._volume_lock(grant.namespace, grant.volume_id):
            return _retry(
                lambda: self._stage_and_publish(alloc_id, name, grant), RETRY_TIMEOUT, cancellation.wait, report
            )

    def _claim(self, alloc_id: str, name: str, cancellation: threading.Event, report: Reporter) -> VolumeGrant:
        """Claim the volume, waiting while a previous allocation releases it."""
        pause, reported = PAUSE, ""
        while True:
            try:
                return _retry(
                    partial(self._servers.claim_volume, alloc_id, name), RETRY_TIMEOUT, cancellation.wait, report
                )
            except Conflict as error:
                if str(error) != reported:
                    reported = str(error)
                    report(f'Waiting for volume "{name}": {reported}')
            if cancellation.wait(pause):
                raise SystemFailure(f'the allocation was stopped while waiting for volume "{name}"')
            pause = min(pause * 1.5, LONGEST_PAUSE)

    def _stage_and_publish(self, alloc_id: str, name: str, grant: VolumeGrant) -> MountedVolume:
        plugin = self._plugins.find(grant.plugin_id, NODE)
        use = f"{'ro' if grant.read_only else 'rw'}-{grant.attachment_mode}-{grant.access_mode}"
        is_staged = plugin.info.node_info is not None and plugin.info.node_info.requires_node_stage_volume
        base = self._plugins.base(grant.plugin_id)
        volume = MountedVolume(
            alloc_id=alloc_id,
            name=name,
            namespace=grant.namespace,
            volume_id=grant.volume_id,
            plugin_id=grant.plugin_id,
            external_id=grant.external_id,
            use=use,
            path=str(base / _target(alloc_id, grant.volume_id, use)),
            is_device=grant.attachment_mode == csi.BLOCK_DEVICE,
            is_read_only=grant.read_only,
            is_staged=is_staged,
        )
        volume = replace(volume, staged_as=self._staged_as(volume))
        self._remember(volume)
        places = self._places(volume, plugin)
        if is_staged:
            _make_directory(base / _staging(volume))
            self._ask(volume, "NodeStageVolume", csi.stage_volume(grant, places))
        _make_directory(Path(volume.path).parent)
        self._ask(volume, "NodePublishVolume", csi.publish_volume(grant, places))
        mounted = replace(volume, boot=self._boot)
        self._remember(mounted)
        return mounted

    def _staged_as(self, volume: MountedVolume) -> str:
        identity = attrgetter("plugin_id", "namespace", "volume_id", "is_device")
        others = (one for one in list(self._known.values()) if one.is_staged and identity(one) == identity(volume))
        return next((one.staged_as or one.use for one in others), "")

    def _places(self, volume: MountedVolume, plugin: RunningPlugin) -> Places:
        staging = f"{plugin.base}/{_staging(volume)}" if volume.is_staged else ""
        return Places(staging, f"{plugin.base}/{_target(volume.alloc_id, volume.volume_id, volume.use)}")

    def _ask(self, volume: MountedVolume, method: str, request: Mapping[str, object]) -> None:
        self._plugins.ask(volume.plugin_id, method, request)

    # --- allocation teardown ---------------------------------------------------------------------------------

    def unmount(self, alloc_id: str) -> None:
        """Unmount an allocation's volumes. Failures are retried later. Idempotent."""
        for volume in self._of(alloc_id):
            try:
                _retry(partial(self._unpublish, volume), UNMOUNT_TIMEOUT, _sleep, lambda text: None, timeouts=1)
            except OrchError as error:
                log.warning("cannot unmount volume %s yet: %s", volume.volume_id, error)

    def release(self, alloc_id: str, namespace: str, volume_id: str) -> None:
        """Unmount one volume of a terminal allocation at the servers' request. Raises: OrchError."""
        for volume in self._of(alloc_id):
            if (volume.namespace, volume.volume_id) == (namespace, volume_id):
                self._unpublish(volume)

    def wait_until_given_back(self, plugin_id: str) -> None:
        """Before a plugin stops, wait briefly for allocations that are stopping to unmount its volumes."""
        deadline = time.monotonic() + PLUGIN_STOP_TIMEOUT
        while time.monotonic() < deadline and any(one.plugin_id == plugin_id for one in list(self._known.values())):
            time.sleep(POLL_INTERVAL)

    def expand(self, alloc_id: str, namespace: str, volume_id: str, least: int) -> None:
        """Expand a mounted volume to at least `least` bytes. Raises: OrchError."""
        for volume in self._of(alloc_id):
            if (volume.namespace, volume.volume_id) == (namespace, volume_id):
                places = self._places(volume, self._plugins.find(volume.plugin_id, NODE))
                request = {
                    "volume_id": volume.external_id,
                    "volume_path": places.target,
                    "staging_target_path": places.staging,
                    "capacity_range": {"required_bytes": least},
                }
                self._ask(volume, "NodeExpandVolume", request)

    def remove_leftovers(self, is_needed: Callable[[str], bool]) -> None:
        """Unmount the volumes of terminal or garbage-collected allocations."""
        for alloc_id in {volume.alloc_id for volume in list(self._known.values())}:
            if not is_needed(alloc_id):
                self.unmount(alloc_id)

    def _of(self, alloc_id: str) -> list[MountedVolume]:
        return [volume for volume in list(self._known.values()) if volume.alloc_id == alloc_id]

    def _unpublish(self, volume: MountedVolume) -> None:
        """Unpublish, and unstage after the last allocation."""
        with self._volume_lock(volume.namespace, volume.volume_id):
            if _key(volume.alloc_id, volume.name) not in self._known:
                return  # another thread unmounted it meanwhile
            plugin = self._plugins.find(volume.plugin_id, NODE)
            places = self._places(volume, plugin)
            base = self._plugins.base(volume.plugin_id)
            request = {"volume_id": volume.external_id, "target_path": places.target}
            self._ask(volume, "NodeUnpublishVolume", request)
            _remove_directories(Path(volume.path), base)
            if volume.is_staged and not self._is_shared(volume):
                request = {"volume_id": volume.external_id, "staging_target_path": places.staging}
                self._ask(volume, "NodeUnstageVolume", request)
                _remove_directories(base / _staging(volume), base)
            self._store.put(Write(KIND, _key(volume.alloc_id, volume.name), None))
            with self._lock:
                self._known.pop(_key(volume.alloc_id, volume.name), None)

    def _is_shared(self, volume: MountedVolume) -> bool:
        """Whether other allocations use the same staging directory."""
        return any(
            _staging(other) == _staging(volume) and other.plugin_id == volume.plugin_id
            for other in list(self._known.values())
            if _key(other.alloc_id, other.name) != _key(volume.alloc_id, volume.name)
        )

    # --- helpers ---------------------------------------------------------------------------------------------

    def _remember(self, volume: MountedVolume) -> None:
        self._store.put(Write(KIND, _key(volume.alloc_id, volume.name), volume))
        with self._lock:
            self._known[_key(volume.alloc_id, volume.name)] = volume

    def _volume_lock(self, namespace: str, volume_id: str) -> threading.Lock:
        """Serializes the RPCs for one volume."""
        with self._lock:
            return self._volume_locks.setdefault((namespace, volume_id), threading.Lock())


def _key(alloc_id: str, name: str) -> str:
    return f"{alloc_id}/{name}"


def _staging(volume: MountedVolume) -> str:
    use = volume.staged_as or volume.use
    return f"staging/{quote(volume.namespace, safe='')}/{quote(volume.volume_id, safe='')}/{use}"


def _target(alloc_id: str, volume_id: str, use: str) -> str:
    return f"per-alloc/{alloc_id}/{quote(volume_id, safe='')}/{use}"


def _make_directory(path: Path) -> None:
    """A staging directory may have the mount of another allocation. Raises: OSError, SystemFailure."""
    try:
        within_deadline(path, lambda: path.mkdir(parents=True, exist_ok=True))
    except PathHangs as error:
        raise SystemFailure(str(error)) from None


def _remove_directories(path: Path, base: Path) -> None:
    """Remove empty directories up to the base."""
    with contextlib.suppress(OSError):
        while path != base:
            if within_deadline(path, path.exists):
                path.rmdir()
            path = path.parent


def _sleep(seconds: float) -> bool:
    time.sleep(seconds)
    return False


def _retry[T](
    work: Callable[[], T], timeout: float, pause: Callable[[float], bool], report: Reporter, *, timeouts: int = TIMEOUTS
) -> T:
    """Retry transient errors with backoff. `pause` waits, and returns whether to give up. Raises: OrchError.

    A call that timed out may still be in progress in the plugin, so a timeout extends the deadline.
    """
    deadline, delay, reported = time.monotonic() + timeout, PAUSE, ""
    while True:
        try:
            return work()
        except SystemFailure as error:
            if isinstance(error, Timeout) and (timeouts := timeouts - 1) > 0:
                deadline = time.monotonic() + 2 * timeout
            elif isinstance(error, Timeout) or time.monotonic() > deadline:
                raise
            if str(error) != reported:
                reported = str(error)
                report(f"Retrying: {reported}")
        if pause(delay):
            raise SystemFailure(f"the allocation was stopped; the last error was: {reported}")
        delay = min(delay * 1.5, LONGEST_PAUSE)
