"""Tables of GPUs and other devices, from the API's `DeviceStats`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from orch.cli.display.render import short
from orch.model import responses

HEAD: Final = ("Device", "Model", "Holder", "Utilization", "Memory", "Temperature", "Health")


def device_rows(groups: Iterable[responses.DeviceGroupStats] | None, jobs: Mapping[str, str]) -> list[tuple[str, ...]]:
    """One row under `HEAD` for each device. `jobs` has the job IDs that the user may see, by allocation ID."""
    return [
        (
            name,
            f"{group['Vendor']}/{group['Type']}/{group['Name']}",
            _users(device, jobs),
            *_measurements(device),
            "healthy" if device.get("Healthy", True) else device["HealthDescription"] or "unhealthy",
        )
        for group in groups or ()
        for name, device in group["InstanceStats"].items()
    ]


def _users(device: responses.DeviceStats, jobs: Mapping[str, str]) -> str:
    names = []
    for user in device.get("Holders") or ():
        share = f", {user['MemoryMB']} MiB" if user["MemoryMB"] else ""
        names.append(f"{jobs.get(user['AllocID'], 'allocation')} ({short(user['AllocID'])}{share})")
    return ", ".join(names) or ("Ray" if device.get("HeldByRay") else "-")


def _measurements(device: responses.DeviceStats) -> list[str]:
    """A device without a GPU's utilization shows its summary instead, unless another column has that value."""
    known = (device.get("Stats") or {}).get("Attributes") or {}
    values = [known.get(key) for key in ("GPU utilization", "Memory state", "Temperature")]
    if not values[0] and (summary := device.get("Summary")) not in values:
        values[0] = summary
    return [_measurement(value) if value else "-" for value in values]


def _measurement(value: Mapping[str, object]) -> str:
    keys = ("IntNumeratorVal", "FloatNumeratorVal", "IntDenominatorVal", "FloatDenominatorVal", "StringVal", "BoolVal")
    text = "/".join(str(value[name]) for name in keys if value.get(name) is not None)
    return " ".join(f"{text} {value.get('Unit') or ''}".split())
