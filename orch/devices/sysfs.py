"""Device plugins that read sysfs: AMD and Intel GPUs, TPUs and FPGAs on the PCI bus, and USB devices."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.devices.pci_kinds import KINDS, Kind, read
from orch.interfaces import DeviceNode, DeviceReservation
from orch.interfaces.drivers import Measurements
from orch.model.errors import DriverError
from orch.model.node import DeviceAttribute, DeviceGroup, DeviceInstance
from orch.model.sizes import MIB

INTEL_INTEGRATED: Final = "0000:00:02.0"
"""The fixed PCI address of the integrated graphics of an Intel CPU."""


class _PciDevice(NamedTuple):
    """`number` is the device's index in the vendor's runtime; None: `problem` makes the device unusable."""

    kind: Kind
    directory: Path
    files: tuple[str, ...]
    number: int | None
    problem: str


@final
class PciDevices:
    """Accelerators on the PCI bus, except NVIDIA's. A device's ID is its PCI address."""

    name = "pci"

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        groups: dict[tuple[str, str, str], list[_PciDevice]] = defaultdict(list)
        for device in self._all():
            groups[device.kind.vendor, device.kind.type, read(device.directory / "device")].append(device)
        return tuple(
            DeviceGroup(
                vendor=vendor,
                type=kind,
                name=name,
                instances=tuple(map(_instance, found)),
                attributes=_attributes(found),
            )
            for (vendor, kind, name), found in groups.items()
        )

    def provides(self, vendor: str, type: str) -> bool:
        return any((kind.vendor, kind.type) == (vendor, type) for kind in KINDS)

    def reserve(self, device_ids: Sequence[str]) -> DeviceReservation:
        """The files and environment for devices of one kind. Raises: DriverError."""
        usable = {device.directory.name: device for device in self._all() if device.number is not None}
        if missing := [name for name in device_ids if name not in usable]:
            raise DriverError(f"PCI device {missing[0]} is missing or has no kernel driver", recoverable=True)
        if not device_ids:
            return DeviceReservation()
        mine = [usable[name] for name in device_ids]
        kind = mine[0].kind
        total = sum(device.kind is kind for device in usable.values())
        files = dict.fromkeys(path for device in mine for path in device.files)
        return replace(
            kind.environment(sorted(device.number or 0 for device in mine), total),
            devices=tuple(DeviceNode(host_path=path, task_path=path) for path in files),
        )

    def stats(self) -> Measurements:
        return {device.directory.name: found for device in self._all() if (found := _statistics(device.directory))}

    def _all(self) -> Iterator[_PciDevice]:
        directories = sorted((self._root / "sys/bus/pci/devices").glob("*"))
        for kind in KINDS:
            usable = []
            for directory in filter(kind.matches, directories):
                own = kind.files(directory)
                files = tuple(path for path in (*kind.shared_files, *own) if self._exists(path))
                missing = [path for path in (*kind.shared_files, *own[:1]) if path not in files]
                order = kind.order(self._root, directory)
                if not own or order is None:
                    yield _PciDevice(kind, directory, (), None, "no kernel compute driver is bound to it")
                elif missing:
                    yield _PciDevice(kind, directory, (), None, f"{missing[0]} does not exist")
                else:
                    usable.append((order, directory, files))
            for index, (_, directory, files) in enumerate(sorted(usable)):
                yield _PciDevice(kind, directory, files, index, "")

    def _exists(self, path: str) -> bool:
        return (self._root / path.lstrip("/")).exists()


def _instance(device: _PciDevice) -> DeviceInstance:
    address = device.directory.name
    locality = {"PciBusID": address} if device.number is None else {"PciBusID": address, "Index": device.number}
    return DeviceInstance(id=address, healthy=not device.problem, health_description=device.problem, locality=locality)


def _number(path: Path) -> int | None:
    value = read(path)
    return int(value) if value.isdecimal() else None


def _attributes(devices: Sequence[_PciDevice]) -> dict[str, DeviceAttribute]:
    if devices[0].kind.vendor == "intel" and devices[0].directory.name == INTEL_INTEGRATED:
        return {"integrated": DeviceAttribute(bool_=True)}
    sizes = [size for device in devices if (size := _number(device.directory / "mem_info_vram_total"))]
    return {"memory": DeviceAttribute(int_=min(sizes) // MIB, unit="MiB")} if sizes else {}


def _statistics(directory: Path) -> dict[str, int | str]:
    """What the amdgpu driver and hwmon report."""
    used, total = _number(directory / "mem_info_vram_used"), _number(directory / "mem_info_vram_total")
    millidegrees = next(map(_number, sorted(directory.glob("hwmon/hwmon*/temp*_input"))), None)
    found = {
        "GPU utilization": _number(directory / "gpu_busy_percent"),
        "Memory state": f"{used // MIB} / {total // MIB} MiB" if used is not None and total else None,
        "Temperature": millidegrees // 1000 if millidegrees is not None else None,
    }
    return {name: value for name, value in found.items() if value is not None}


@final
class UsbDevices:
    """USB devices other than hubs. Their type is `usb`; vendor and name are the USB vendor and product IDs."""

    name = "usb"

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        groups: dict[tuple[str, str], list[DeviceInstance]] = defaultdict(list)
        for directory in self._all():
            name = (read(directory / "idVendor"), read(directory / "idProduct"))
            groups[name].append(DeviceInstance(id=read(directory / "serial") or directory.name, healthy=True))
        return tuple(
            DeviceGroup(vendor=vendor, type="usb", name=product, instances=tuple(instances))
            for (vendor, product), instances in groups.items()
        )

    def provides(self, vendor: str, type: str) -> bool:
        return type == "usb"

    def reserve(self, device_ids: Sequence[str]) -> DeviceReservation:
        nodes = []
        for directory in self._all():
            if (read(directory / "serial") or directory.name) in device_ids:
                path = f"/dev/bus/usb/{int(read(directory / 'busnum')):03d}/{int(read(directory / 'devnum')):03d}"
                nodes.append(DeviceNode(host_path=path, task_path=path))
        return DeviceReservation(devices=tuple(nodes))

    def stats(self) -> Measurements:
        return {}

    def _all(self) -> Iterator[Path]:
        for directory in sorted((self._root / "sys/bus/usb/devices").glob("*")):
            if (directory / "idVendor").exists() and read(directory / "bDeviceClass") != "09":
                yield directory
