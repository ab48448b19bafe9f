"""Fingerprints drivers, devices and plugins periodically, because each can fail or recover while the node runs."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final, final

from msgspec.structs import replace

from orch.common.platform import LINUX
from orch.model.nodes.node import DeviceGroup, DriverInfo, Node
from orch.model.options.drivers import RAW_EXEC_LIMITS
from orch.model.options.node import SHARE_GRACE, STOP_UNDER_PRESSURE
from orch.model.values import SECOND
from orch.node.background.repeat import repeat
from orch.node.config import Shared
from orch.node.describe import DEVICE_ERROR, device_errors, probe_devices, probe_drivers
from orch.node.fs.host_volumes import HostVolumes
from orch.node.networking.network import network_facts
from orch.node.processes import cgroups
from orch.node.watchers import cgroup_parents
from orch.node.watchers.device_watch import DeviceWatch
from orch.node.watchers.gpu_idle import IdleWatch
from orch.node.watchers.gpu_shares import ShareWatch
from orch.node.watchers.memory_watch import PERIOD as MEMORY_PERIOD
from orch.node.watchers.memory_watch import MemoryWatch
from orch.node.watchers.pid_watch import PidWatch
from orch.node.watchers.quiet_watch import QuietWatch

log: Final = logging.getLogger("orch.runtime")

PERIOD: Final = 30.0
"""Seconds between two fingerprints."""
SHARE_PERIOD: Final = 5 * SECOND
IDLE_PERIOD: Final = 5 * SECOND
QUIET_PERIOD: Final = SECOND
PID_PERIOD: Final = SECOND // 2
CGROUP_PERIOD: Final = 5 * SECOND
DISK_PERIOD: Final = 10 * SECOND
STARTER_PERIOD: Final = SECOND
STARTER_SECONDS: Final = 5.0
"""A start that takes longer, for whatever reason, no longer keeps other tasks from starting."""
TIMER: Final = "host/watch"
PLUGINS: Final = ("plugins.cni.", "plugins.host_volume.")

Picture = tuple[Mapping[str, DriverInfo], tuple[DeviceGroup, ...], Mapping[str, str]]


@final
class HostWatch:
    """Calls `changed` whenever a fingerprint differs from the node record."""

    def __init__(
        self,
        shared: Shared,
        devices: DeviceWatch,
        volumes: HostVolumes,
        changed: Callable[[], None],
        period: float = PERIOD,
    ) -> None:
        self._shared = shared
        self._devices = devices
        self._volumes = volumes
        self._changed = changed
        repeat(shared, TIMER, int(period * 1e9), self._poll)
        repeat(shared, "host/plugins", int(period * 1e9), self._poll_plugins)
        grace = SHARE_GRACE.of(shared.config.options)
        shares = ShareWatch(shared.devices, devices.runners, grace / SECOND)
        repeat(shared, "host/gpu-shares", min(grace // 4, SHARE_PERIOD), shares.check)
        repeat(shared, "host/idle-gpus", IDLE_PERIOD, IdleWatch(shared.devices, devices.runners).check)
        repeat(shared, "host/quiet-tasks", QUIET_PERIOD, QuietWatch(devices.runners).check)
        repeat(shared, "host/disk-health", DISK_PERIOD, self._check_disk)
        repeat(shared, "host/starters", STARTER_PERIOD, lambda: shared.starters.release_overdue(STARTER_SECONDS))
        if cgroups.version() == "v2":
            repeat(shared, "host/cgroups", CGROUP_PERIOD, lambda: cgroup_parents.update(devices.runners()))
        if STOP_UNDER_PRESSURE.of(shared.config.options):
            repeat(shared, "host/pids", PID_PERIOD, PidWatch(devices.runners).check, is_idle=self._is_idle)
            if LINUX and RAW_EXEC_LIMITS.of(shared.config.options):
                memory = MemoryWatch(shared.node, devices.runners)
                repeat(shared, "host/memory", MEMORY_PERIOD, memory.check, is_idle=self._is_idle)

    def _is_idle(self) -> bool:
        return all(runner.is_finished for runner in self._devices.runners())

    def _poll(self) -> None:
        known = _known(self._shared.node())
        groups, unresponsive = probe_devices(self._shared)
        self._devices.look(groups, unresponsive)
        found = _timeless(probe_drivers(self._shared)), groups, device_errors(unresponsive)
        if found != known:
            log.info("this host changed: %s", ", ".join(_differences(known, found)))
            self._changed()

    def _check_disk(self) -> None:
        """On a faulty disk, give up the allocations that wait for their start."""
        shared = self._shared
        shared.disk.check(shared.config.data_dir)
        if (fault := shared.disk.fault) is None:
            return
        for runner in self._devices.runners():
            if not runner.recovery.has_run and not runner.state.is_terminal:
                runner.state.host_failed(fault.message)
            if not runner.alloc.is_client_terminal:  # a report waits for the node database, which may be stalled
                shared.changed(runner.alloc.id)

    def _poll_plugins(self) -> None:
        """Has its own timer, so that a plugin that hangs does not delay the report of a failed GPU."""
        found = {**network_facts(self._shared.networks.cni)[0], **self._volumes.attributes()}
        changes = found.items() ^ self._shared.node().attributes.items()
        if names := sorted({name for name, _ in changes if name.startswith(PLUGINS)}):
            log.info("this host changed: %s", ", ".join(names))
            self._changed()


def _known(node: Node) -> Picture:
    errors = {name: value for name, value in node.attributes.items() if name.startswith(DEVICE_ERROR)}
    return _timeless(node.drivers), node.node_resources.devices, errors


def _timeless(drivers: Mapping[str, DriverInfo]) -> Mapping[str, DriverInfo]:
    return {name: replace(info, update_time=0) for name, info in drivers.items()}


def _differences(known: Picture, found: Picture) -> list[str]:
    """Describe the driver and device changes, for the log."""
    drivers = [
        f"driver {name}: {info.health_description or 'changed'}"
        for name, info in found[0].items()
        if info != known[0].get(name)
    ]
    return drivers + (["devices"] if known[1:] != found[1:] else [])
