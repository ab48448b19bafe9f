"""Reads NVIDIA GPUs through NVML, and classifies NVML's errors.

An error is one of three things. A hardware error means that the GPU has failed. An error from an optional query means
that the GPU or driver lacks the feature. Any other error says nothing about the GPU, and must not stop its tasks.
"""

from __future__ import annotations

import contextlib
import ctypes
import uuid
from collections.abc import Callable, Iterator
from typing import Any, Final

import pynvml as nvml

from orch.model.nodes.node import NVLINK_DOMAIN, DeviceAttribute
from orch.model.util.sizes import MIB

HARDWARE_ERRORS: Final = {
    8: "its power cables are not attached",
    11: "the kernel reports an interrupt problem",
    15: "it has fallen off the bus",
    16: "it needs a reset",
    28: "the driver does not find it",
}
"""By `nvmlReturn_t` value."""
FABRIC_CHECK: Final = "fabric_check"
NO_DRIVER: Final = (nvml.NVML_ERROR_DRIVER_NOT_LOADED, nvml.NVML_ERROR_LIBRARY_NOT_FOUND)
_ERROR_NAMES: Final = {value: name for name, value in vars(nvml).items() if name.startswith("NVML_ERROR_")}
_LANE_MB_PER_S: Final = {1: 250, 2: 500, 3: 985, 4: 1969, 5: 3938, 6: 7563}
"""Throughput of one PCIe lane, by generation."""
_FABRIC_COMPLETED: Final = 3
_OTHER_VERSION: Final = (13, 25)
"""The library lacks a function, or that version of its structure."""

NvmlError: Final = nvml.NVMLError


def error_name(error: Any) -> str:
    """The name that `nvml.h` gives the error. `str(error)` would call into the library that has just failed."""
    return str(_ERROR_NAMES.get(error.value, f"NVML error {error.value}"))


def optional(query: Callable[..., Any], *arguments: Any) -> Any:
    """The result of a query, or None if it is unavailable. Raises: NvmlError for a hardware error."""
    try:
        return query(*arguments)
    except NvmlError as error:
        if error.value in HARDWARE_ERRORS:
            raise
        return None


def text(value: Any) -> str:
    """Older bindings return bytes."""
    return value.decode() if isinstance(value, bytes) else str(value)


def mig_instances(handle: Any) -> list[Any] | None:
    """Handles of a GPU's MIG instances, or None if MIG is disabled. Raises: NvmlError."""
    try:
        if nvml.nvmlDeviceGetMigMode(handle)[0] != nvml.NVML_DEVICE_MIG_ENABLE:
            return None
    except nvml.NVMLError_NotSupported, nvml.NVMLError_FunctionNotFound:
        return None
    found = []
    for slot in range(nvml.nvmlDeviceGetMaxMigDeviceCount(handle)):
        with contextlib.suppress(nvml.NVMLError_NotFound):  # an empty slot
            found.append(nvml.nvmlDeviceGetMigDeviceHandleByIndex(handle, slot))
    return found


def attributes(handle: Any) -> dict[str, DeviceAttribute]:
    """What device constraints can test, under the names of Nomad's NVIDIA plugin."""
    memory = optional(nvml.nvmlDeviceGetMemoryInfo, handle)
    bar1 = optional(nvml.nvmlDeviceGetBAR1MemoryInfo, handle)
    power = optional(nvml.nvmlDeviceGetPowerManagementLimit, handle)
    lanes = optional(nvml.nvmlDeviceGetMaxPcieLinkWidth, handle)
    lane = _LANE_MB_PER_S.get(optional(nvml.nvmlDeviceGetMaxPcieLinkGeneration, handle))
    numbers = {
        "memory": (memory.total // MIB if memory else None, "MiB"),
        "power": (power // 1000 if power else None, "W"),
        "bar1": (bar1.bar1Total // MIB if bar1 else None, "MiB"),
        "cores_clock": (optional(nvml.nvmlDeviceGetMaxClockInfo, handle, nvml.NVML_CLOCK_GRAPHICS), "MHz"),
        "memory_clock": (optional(nvml.nvmlDeviceGetMaxClockInfo, handle, nvml.NVML_CLOCK_MEM), "MHz"),
        "pci_bandwidth": (lanes * lane if lanes and lane else None, "MB/s"),
    }
    found = {name: DeviceAttribute(int_=int(value), unit=unit) for name, (value, unit) in numbers.items() if value}
    if (version := optional(nvml.nvmlSystemGetDriverVersion)) is not None:
        found["driver_version"] = DeviceAttribute(string=text(version))
    if domain := nvlink_domain(handle):
        found[NVLINK_DOMAIN] = DeviceAttribute(string=domain)
    if problem := fabric_check_problem(handle):
        found[FABRIC_CHECK] = DeviceAttribute(string=problem)
    switches = {"display_state": nvml.nvmlDeviceGetDisplayMode, "persistence_mode": nvml.nvmlDeviceGetPersistenceMode}
    for name, query in switches.items():
        if (state := optional(query, handle)) is not None:
            found[name] = DeviceAttribute(string="Enabled" if state else "Disabled")
    return found


def memory_errors(handle: Any) -> int:
    """Uncorrected ECC errors since the driver was loaded."""
    kind = nvml.NVML_MEMORY_ERROR_TYPE_UNCORRECTED
    return int(optional(nvml.nvmlDeviceGetTotalEccErrors, handle, kind, nvml.NVML_VOLATILE_ECC) or 0)


class _Fabric(ctypes.Structure):
    """`nvmlGpuFabricInfo_t`. Some releases of the bindings give the UUID a wrong length, so orch has its own."""

    _fields_ = (
        ("cluster", ctypes.c_uint8 * 16),
        ("status", ctypes.c_uint),
        ("clique", ctypes.c_uint),
        ("state", ctypes.c_uint8),
    )


class _FabricV2(ctypes.Structure):
    """`nvmlGpuFabricInfo_v2_t`."""

    _fields_ = (("version", ctypes.c_uint), ("info", _Fabric), ("health", ctypes.c_uint))


def _query_fabric(handle: Any) -> tuple[_Fabric, int]:
    """The registration and NVML's return code. New drivers drop the plain call, and old drivers have no other."""
    versioned = _FabricV2(version=2 << 24 | ctypes.sizeof(_FabricV2))
    code = _call("nvmlDeviceGetGpuFabricInfoV", handle, versioned)
    if code not in _OTHER_VERSION:
        return versioned.info, code
    plain = _Fabric()
    return plain, _call("nvmlDeviceGetGpuFabricInfo", handle, plain)


def _call(name: str, handle: Any, into: ctypes.Structure) -> int:
    """Call the library itself, whatever functions the bindings know. Raises: NvmlError for a hardware error."""
    try:
        code = int(nvml._nvmlGetFunctionPointer(name)(handle, ctypes.byref(into)))
    except NvmlError as error:
        code = error.value
    if code in HARDWARE_ERRORS:
        raise NvmlError(code)
    return code


def fabric(handle: Any) -> _Fabric | None:
    """The GPU's registration with its NVLink fabric; None if there is none, or if unknown. Raises: NvmlError."""
    info, code = _query_fabric(handle)
    return info if code == nvml.NVML_SUCCESS and info.state else None


def fabric_check_problem(handle: Any) -> str:
    """Why the check of the NVLink fabric cannot run; empty if it can. Raises: NvmlError."""
    _, code = _query_fabric(handle)
    is_known = code in (nvml.NVML_SUCCESS, nvml.NVML_ERROR_NOT_SUPPORTED)
    return "" if is_known else f"could not run: {_ERROR_NAMES.get(code, code)}"


def cuda_problem(handle: Any, *, is_partitioned: bool) -> str:
    """Why a GPU that responds cannot start CUDA programs; empty if it can. Raises: NvmlError."""
    if optional(nvml.nvmlDeviceGetComputeMode, handle) == nvml.NVML_COMPUTEMODE_PROHIBITED:
        return "its compute mode is prohibited; run nvidia-smi -c DEFAULT"
    if (rows := optional(nvml.nvmlDeviceGetRemappedRows, handle)) and rows[3]:
        return "it could not remap a faulty row of its memory, and must be replaced"
    if is_partitioned or (info := fabric(handle)) is None:  # MIG instances use no NVLink
        return ""
    if info.state != _FABRIC_COMPLETED:
        return "it has not joined its NVLink fabric, so CUDA fails with error 802; start nvidia-fabricmanager"
    if info.status not in (nvml.NVML_SUCCESS, nvml.NVML_ERROR_NOT_SUPPORTED):
        reason = _ERROR_NAMES.get(info.status, info.status)
        return f"it could not join its NVLink fabric ({reason}); see the log of nvidia-fabricmanager"
    return ""


def nvlink_domain(handle: Any) -> str:
    """The name of the GPUs, on any host, that this GPU reaches through NVLink; empty without multi-node NVLink."""
    info = fabric(handle)
    if info is None or info.state != _FABRIC_COMPLETED:
        return ""
    cluster = bytes(info.cluster)
    return f"{uuid.UUID(bytes=cluster)}.{info.clique}" if any(cluster) else ""


def has_nvlink(first: Any, second: Any) -> bool:
    """Whether two GPUs are joined by NVLink, directly or through an NVSwitch."""
    try:
        status = nvml.nvmlDeviceGetP2PStatus(first, second, nvml.NVML_P2P_CAPS_INDEX_NVLINK)
    except NvmlError:
        return False
    return bool(status == nvml.NVML_P2P_STATUS_OK)


def statistics(handle: Any) -> dict[str, float | str]:
    """Current measurements, under the names of Nomad's NVIDIA plugin."""
    memory = optional(nvml.nvmlDeviceGetMemoryInfo, handle)
    usage = optional(nvml.nvmlDeviceGetUtilizationRates, handle)
    power = optional(nvml.nvmlDeviceGetPowerUsage, handle)
    found = {
        "Power usage": power / 1000 if power is not None else None,
        "Temperature": optional(nvml.nvmlDeviceGetTemperature, handle, nvml.NVML_TEMPERATURE_GPU),
        "GPU utilization": usage.gpu if usage else None,
        "Memory utilization": usage.memory if usage else None,
        "Memory state": f"{memory.used // MIB} / {memory.total // MIB} MiB" if memory else None,
    }
    return {name: value for name, value in found.items() if value is not None}


def process_memory(handle: Any) -> Iterator[tuple[int, int]]:
    """(PID, MiB) of the processes on a device. A process with compute and graphics contexts appears twice."""
    for query in (nvml.nvmlDeviceGetComputeRunningProcesses_v3, nvml.nvmlDeviceGetGraphicsRunningProcesses_v3):
        for process in optional(query, handle) or ():
            if process.usedGpuMemory is not None:
                yield process.pid, process.usedGpuMemory // MIB
