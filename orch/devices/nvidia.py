"""The device plugin for NVIDIA GPUs. Each MIG instance is a device of its own."""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, final

import pynvml
from msgspec.structs import replace

from orch.common.interfaces import DeviceNode, DeviceReservation
from orch.common.interfaces.drivers import Measurements
from orch.devices import nvml
from orch.devices.nvidia_files import UVM, device_files, has_device_files, provide_uvm
from orch.model.errors import DriverError
from orch.model.nodes.node import STATE_UNKNOWN, UNIDENTIFIED, DeviceAttribute, DeviceGroup, DeviceInstance

log: Final = logging.getLogger("orch.devices")

LOCK_TIMEOUT: Final = 10.0
"""Seconds to wait for another thread's NVML call, which can hang on a failing GPU."""
SLOW_START: Final = 1.0
"""Seconds. Without persistence mode, each initialization of NVML starts every idle GPU, which takes far longer."""
NO_UVM: Final = f"{UVM} is missing, and CUDA needs it; install nvidia-modprobe, or load the module nvidia-uvm"


@dataclass(frozen=True, slots=True)
class _Problem:
    description: str
    is_unreadable: bool = False
    """The device keeps its tasks."""


@dataclass(frozen=True, slots=True)
class _Device:
    """A whole GPU or a MIG instance."""

    instance: DeviceInstance
    model: str
    attributes: Mapping[str, DeviceAttribute]
    minor: int | None = None
    capabilities: tuple[str, ...] = ()

    def unhealthy(self, problem: _Problem) -> _Device:
        instance = replace(
            self.instance, healthy=False, health_description=problem.description, is_unreadable=problem.is_unreadable
        )
        return _Device(instance, self.model, self.attributes, self.minor, self.capabilities)


@dataclass(frozen=True, slots=True)
class _Card:
    """A physical GPU, with its NVML index."""

    index: int
    devices: tuple[_Device, ...]


@final
class NvidiaDevice:
    """Discovers, reserves and measures GPUs. `ignored` are UUIDs that tasks never get.

    The plugin remembers every card that it has seen, because NVML cannot identify a card that has failed.
    """

    name = "nvidia"

    def __init__(self, *, ignored: Sequence[str] = (), root: Path = Path("/")) -> None:
        self._ignored = frozenset(ignored)
        self._root = root
        self._lock = threading.Lock()
        self._cards: dict[str, _Card] = {}
        self._is_kept_open = False
        self._has_warned = False

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        """Raises: DriverError if the host has an NVIDIA driver but NVML fails."""
        by_model: dict[str, list[_Device]] = defaultdict(list)
        with self._session() as has_driver:
            devices = self._scan() if has_driver else []
        self._warn_of_unchecked_fabric(devices)
        lacks_uvm = bool(devices) and has_device_files(self._root) and not provide_uvm(self._root)
        for device in devices:
            if lacks_uvm and device.instance.healthy:
                device = device.unhealthy(_Problem(NO_UVM, is_unreadable=True))
            if device.instance.id not in self._ignored:
                by_model[device.model].append(device)
        return tuple(
            DeviceGroup(
                vendor="nvidia",
                type="gpu",
                name=model,
                instances=tuple(device.instance for device in devices),
                attributes=_common_attributes([device.attributes for device in devices]),
            )
            for model, devices in by_model.items()
        )

    def _warn_of_unchecked_fabric(self, devices: Sequence[_Device]) -> None:
        problem = next(filter(None, (device.attributes.get(nvml.FABRIC_CHECK) for device in devices)), None)
        if problem is not None and not self._has_warned:
            self._has_warned = True
            log.warning("the check of the NVLink fabric %s; a stopped Fabric Manager goes unnoticed", problem.string)

    def provides(self, vendor: str, type: str) -> bool:
        return (vendor, type) == ("nvidia", "gpu")

    def reserve(self, device_ids: Sequence[str]) -> DeviceReservation:
        """Container runtimes read `NVIDIA_VISIBLE_DEVICES`; only a task that sees every card needs CUDA's mask.

        Raises: DriverError.
        """
        if not self._devices().keys() >= set(device_ids):
            self.fingerprint()
        known = self._devices()
        if missing := [name for name in device_ids if name not in known]:
            raise DriverError(f"the NVIDIA driver does not list GPU {missing[0]}", recoverable=True)
        mine = [known[name] for name in device_ids]
        present, absent = device_files(
            self._root,
            [device.minor for device in mine if device.minor is not None],
            [name for device in mine for name in device.capabilities],
        )
        if absent:
            log.warning("nvidia-modprobe did not create %s; CUDA fails in isolated tasks", ", ".join(absent))
        chosen = ",".join(device_ids)
        return DeviceReservation(
            env={"NVIDIA_VISIBLE_DEVICES": chosen},
            host_env={"CUDA_VISIBLE_DEVICES": chosen},
            devices=tuple(DeviceNode(host_path=path, task_path=path) for path in present),
        )

    def stats(self) -> Measurements:
        return self._query(nvml.statistics)

    def process_memory(self) -> Mapping[str, Mapping[int, int]]:
        """GPU memory in MiB, by device ID and host PID. Raises: DriverError."""
        return self._query(lambda handle: dict(sorted(nvml.process_memory(handle))))

    def _query[T](self, query: Callable[[Any], T]) -> dict[str, T]:
        """The query's result for each device that responds."""
        if not self._cards:
            self.fingerprint()
        found = {}
        with self._session() as has_driver:
            for name in self._devices() if has_driver else ():
                with contextlib.suppress(nvml.NvmlError):
                    found[name] = query(pynvml.nvmlDeviceGetHandleByUUID(name))
        return found

    def _devices(self) -> dict[str, _Device]:
        return {device.instance.id: device for card in self._cards.values() for device in card.devices}

    @contextlib.contextmanager
    def _session(self) -> Iterator[bool]:
        """Initialize NVML briefly, so that the agent blocks no driver reload. False: the host has no driver."""
        if not self._lock.acquire(timeout=LOCK_TIMEOUT):
            raise DriverError("NVML does not respond")
        try:
            if self._initialize():
                try:
                    yield True
                finally:
                    with contextlib.suppress(nvml.NvmlError):
                        pynvml.nvmlShutdown()
            else:
                yield False
        except nvml.NvmlError as error:
            self._close_kept_session()
            hint = "; reboot to finish the driver update" if error.value == 18 else ""
            raise DriverError(f"NVML failed with {nvml.error_name(error)}{hint}") from None
        finally:
            self._lock.release()

    def _initialize(self) -> bool:
        """NVML counts its initializations, so one more keeps a slow driver initialized between queries."""
        try:
            begun = time.monotonic()
            pynvml.nvmlInit()
            if time.monotonic() - begun > SLOW_START and not self._is_kept_open:
                pynvml.nvmlInit()
                self._is_kept_open = True
        except nvml.NvmlError as error:
            if error.value in nvml.NO_DRIVER and not self._cards and not (self._root / "proc/driver/nvidia").exists():
                return False
            raise
        return True

    def _close_kept_session(self) -> None:
        if self._is_kept_open:
            self._is_kept_open = False
            with contextlib.suppress(nvml.NvmlError):
                pynvml.nvmlShutdown()

    def _scan(self) -> list[_Device]:
        """Every device, including those of cards that have failed or disappeared."""
        handles: dict[str, tuple[int, Any]] = {}
        problems: dict[int, _Problem] = {}
        for index in range(pynvml.nvmlDeviceGetCount()):
            try:
                handle = pynvml.nvmlDeviceGetHandleByIndex(index)
                handles[nvml.text(pynvml.nvmlDeviceGetUUID(handle))] = index, handle
            except nvml.NvmlError as error:
                problems[index] = _problem(error)
        current: dict[str, _Card] = {}
        for uuid, (index, _) in handles.items():
            try:
                current[uuid] = _Card(index, _read_card(uuid, handles))
            except nvml.NvmlError as error:
                problems[index] = _problem(error)
        self._cards = {**self._cards, **current}
        found: list[_Device] = []
        explained = set()
        for uuid, card in sorted(self._cards.items(), key=lambda item: item[1].index):
            if uuid in current:
                found += card.devices
                continue
            index = handles[uuid][0] if uuid in handles else card.index
            explained.add(index)
            problem = problems.get(index, _Problem(nvml.HARDWARE_ERRORS[28]))
            found += [device.unhealthy(problem) for device in card.devices]
        for index in sorted(problems.keys() - explained):
            instance = DeviceInstance(id=f"{UNIDENTIFIED}{index}")
            found.append(_Device(instance, "unknown", {}).unhealthy(problems[index]))
        return found


def _problem(error: Any) -> _Problem:
    reason = nvml.HARDWARE_ERRORS.get(error.value)
    name = nvml.error_name(error)
    if reason:
        return _Problem(f"{reason} ({name})")
    return _Problem(f"{STATE_UNKNOWN}NVML failed with {name}", is_unreadable=True)


def _read_card(uuid: str, handles: Mapping[str, tuple[int, Any]]) -> tuple[_Device, ...]:
    """The card itself, or its MIG instances. Raises: NvmlError."""
    index, card = handles[uuid]
    errors = nvml.memory_errors(card)
    parts = nvml.mig_instances(card)
    problem = nvml.cuda_problem(card, is_partitioned=parts is not None)
    if errors:  # the driver itself ends the programs that an error reaches, and an uncontained error is an Xid
        problem = f"{errors} uncorrected memory errors since the driver was loaded"
    minor = nvml.optional(pynvml.nvmlDeviceGetMinorNumber, card)
    locality: dict[str, int | str | list[str]] = {"Index": index}
    if pci := nvml.optional(pynvml.nvmlDeviceGetPciInfo, card):
        locality["PciBusID"] = nvml.text(pci.busId)

    def device(handle: Any, more: Mapping[str, int | str | list[str]], capabilities: tuple[str, ...] = ()) -> _Device:
        name = nvml.text(pynvml.nvmlDeviceGetUUID(handle))
        instance = DeviceInstance(id=name, healthy=True, locality={**locality, **more})
        model = nvml.text(pynvml.nvmlDeviceGetName(handle))
        read = _Device(instance, model, nvml.attributes(handle), minor, capabilities)
        return read.unhealthy(_Problem(problem, is_unreadable=True)) if problem else read

    if parts is not None:
        return tuple(device(part, {"Parent": uuid}, _capabilities(part, minor)) for part in parts)
    peers = [other for other, (_, handle) in handles.items() if other != uuid and nvml.has_nvlink(card, handle)]
    return (device(card, {"NVLinks": peers} if peers else {}),)


def _capabilities(part: Any, minor: int | None) -> tuple[str, ...]:
    instance = f"gpu{minor}/gi{pynvml.nvmlDeviceGetGpuInstanceId(part)}"
    return f"{instance}/access", f"{instance}/ci{pynvml.nvmlDeviceGetComputeInstanceId(part)}/access"


def _common_attributes(each: Sequence[Mapping[str, DeviceAttribute]]) -> dict[str, DeviceAttribute]:
    """What holds for all cards of a model: the lowest of each number, and the strings on which the cards agree."""
    common = {}
    for name in dict.fromkeys(name for attributes in each for name in attributes):
        values = {attributes[name] for attributes in each if name in attributes}
        lowest = min(values, key=lambda value: value.int_ or 0)
        if len(values) == 1 or lowest.int_ is not None:
            common[name] = lowest
    return common
