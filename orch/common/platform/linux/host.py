"""The facts of a node's fingerprint, from /etc, /proc and /sys below `root`."""

from __future__ import annotations

import platform
import struct
from pathlib import Path


def os_release() -> tuple[str, str]:
    """The distribution and its version."""
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    return release.get("ID", "linux"), release.get("VERSION_ID", "")


def machine_id(root: Path) -> str:
    """systemd's id of the host."""
    return _read(root / "etc/machine-id")


def cpu_model(root: Path) -> str:
    """The first processor's name."""
    return _cpu_info(root, "model name")


def cpu_mhz(root: Path) -> int:
    """The base frequency if the kernel reports it, otherwise the current frequency, otherwise the firmware's."""
    directory = root / "sys/devices/system/cpu/cpu0/cpufreq"
    for name in ("base_frequency", "cpuinfo_max_freq"):
        text = _read(directory / name)
        if text.isdecimal():
            return int(text) // 1000
    return int(float(_cpu_info(root, "cpu MHz") or 0)) or _smbios_mhz(root)


def _smbios_mhz(root: Path) -> int:
    """The first processor's speed at boot, or else its maximum. Virtual Arm machines report no other speed."""
    try:
        maximum, current = struct.unpack_from("<HH", (root / "sys/firmware/dmi/entries/4-0/raw").read_bytes(), 0x14)
    except OSError, struct.error:
        return 0
    return int(current or maximum)


def default_interface() -> str:
    """The interface of the default route; the loopback interface where there is none."""
    routes = (line.split() for line in _read(Path("/proc/net/route")).splitlines()[1:])
    return next((fields[0] for fields in routes if fields[1] == "00000000"), "lo")


def _cpu_info(root: Path, key: str) -> str:
    lines = _read(root / "proc/cpuinfo").splitlines()
    return next((line.partition(":")[2].strip() for line in lines if line.startswith(key)), "")


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""
