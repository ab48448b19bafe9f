"""The adapter for device plugins."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, final

from orch.drivers.plugin import schema
from orch.drivers.plugin.process import PluginProcess
from orch.drivers.schema import Written
from orch.interfaces import DeviceNode, DeviceReservation, Mount
from orch.interfaces.drivers import Measurements
from orch.model.node import DeviceAttribute, DeviceGroup, DeviceInstance

_KINDS = {"int_val": "int_", "float_val": "float_", "string_val": "string", "bool_val": "bool_"}


@final
class PluginDevice:
    """A device provider that delegates every call to a plugin."""

    def __init__(self, plugin: PluginProcess, settings: Written | None = None) -> None:
        self._plugin = plugin
        self.name = plugin.introduce(settings)
        self._kinds: frozenset[tuple[str, str]] = frozenset()

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        found = self._plugin.first(schema.DEVICE, "Fingerprint", schema.make("Nothing"), "Devices")
        self._kinds = frozenset((group.vendor, group.device_type) for group in found.device_group)
        return tuple(_group(group) for group in found.device_group)

    def provides(self, vendor: str, type: str) -> bool:
        return (vendor, type) in self._kinds

    def reserve(self, device_ids: Sequence[str]) -> DeviceReservation:
        request = schema.make("Reserve", device_ids=list(device_ids))
        found = self._plugin.call(schema.DEVICE, "Reserve", request, "Reserved").container_res
        return DeviceReservation(
            env=dict(found.envs),
            mounts=tuple(
                Mount(host_path=mount.host_path, task_path=mount.task_path, read_only=mount.readonly)
                for mount in found.mounts
            ),
            devices=tuple(
                DeviceNode(host_path=one.host_path, task_path=one.task_path, permissions=one.permissions or "rwm")
                for one in found.devices
            ),
        )

    def stats(self) -> Measurements:
        request = schema.make("DeviceStatsRequest", collection_interval={"seconds": 1})
        found = self._plugin.first(schema.DEVICE, "Stats", request, "DeviceStatsAnswer")
        return {
            device: {
                name: value for name, stat in stats.stats.attributes.items() if (value := _measured(stat)) is not None
            }
            for group in found.groups
            for device, stats in group.instance_stats.items()
        }


def _measured(stat: Any) -> Any:
    """A string, a bool, a number, or a fraction with its unit. None if the plugin has set no value."""

    def first(*fields: str) -> Any:
        return next((getattr(stat, field).value for field in fields if stat.HasField(field)), None)

    part = first("int_numerator_val", "float_numerator_val")
    if part is None:
        return first("string_val", "bool_val")
    whole = first("int_denominator_val", "float_denominator_val")
    return f"{part} / {whole} {stat.unit}".rstrip() if whole else part


def _group(group: Any) -> DeviceGroup:
    return DeviceGroup(
        vendor=group.vendor,
        type=group.device_type,
        name=group.device_name,
        instances=tuple(
            DeviceInstance(
                id=one.id,
                healthy=one.healthy,
                health_description=one.health_description,
                locality={"PciBusID": one.hw_locality.pci_bus_id} if one.HasField("hw_locality") else None,
            )
            for one in group.devices
        ),
        attributes={name: _attribute(value) for name, value in group.attributes.items()},
    )


def _attribute(value: Any) -> DeviceAttribute:
    known = {_KINDS[field.name]: found for field, found in value.ListFields() if field.name in _KINDS}
    return DeviceAttribute(**known, unit=value.unit)
