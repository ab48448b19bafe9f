"""Tables of GPUs and other devices, from the API's `DeviceStats`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from orch.cli.render import short
from orch.client import objects

HEAD: Final = ("Device", "Model", "Holder", "Utilization", "Memory", "Temperature", "Health")


def device_rows(
    groups: Iterable[objects.DeviceGroupStats] | None, allocs: Sequence[objects.Allocation]
) -> list[tuple[str, ...]]:
    """One row under `HEAD` for each device. `allocs` are the allocations whose jobs the user may see."""
    jobs = {alloc["ID"]: alloc["JobID"] for alloc in allocs}
    return [
        (
            name,
            f"{group['Vendor']}/{group['Type']}/{group['Name']}",
            _users(device, jobs),
            *(_measurement(device, key) for key in ("GPU utilization", "Memory state", "Temperature")),
            "healthy" if device.get("Healthy", True) else device["HealthDescription"] or "unhealthy",
        )
        for group in groups or ()
        for name, device in group["InstanceStats"].items()
    ]


def _users(device: objects.DeviceStats, jobs: Mapping[str, str]) -> str:
    names = []
    for user in device.get("Holders") or ():
        share = f", {user['MemoryMB']} MiB" if user["MemoryMB"] else ""
        names.append(f"{jobs.get(user['AllocID'], 'allocation')} ({short(user['AllocID'])}{share})")
    return ", ".join(names) or ("Ray" if device.get("HeldByRay") else "-")


def _measurement(device: objects.DeviceStats, key: str) -> str:
    value = ((device.get("Stats") or {}).get("Attributes") or {}).get(key)
    if not value:
        return "-"
    keys: Final = ("IntNumeratorVal", "FloatNumeratorVal", "IntDenominatorVal", "FloatDenominatorVal", "StringVal")
    return f"{'/'.join(str(value[name]) for name in keys if value.get(name) is not None)} {value['Unit']}".rstrip()
