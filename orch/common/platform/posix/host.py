"""The facts of a node's fingerprint that each OS reports in its own way. Only Linux reads files below `root`."""

from __future__ import annotations

import contextlib
import platform
import re
import subprocess
import sys
from pathlib import Path

import psutil


def os_release() -> tuple[str, str]:
    """The attributes `os.name` and `os.version`."""
    return platform.system().lower(), platform.mac_ver()[0] or platform.release()


def machine_id(root: Path) -> str:
    """A stable id of the host; "" if there is none."""
    return _ask_macos(r'"IOPlatformUUID" = "(.+)"', "/usr/sbin/ioreg", "-rd1", "-c", "IOPlatformExpertDevice")


def cpu_model(root: Path) -> str:
    """The processor's name; "" if it is unknown."""
    return _ask_macos(r"(.+)", "/usr/sbin/sysctl", "-n", "machdep.cpu.brand_string")


def cpu_mhz(root: Path) -> int:
    """MHz per core; 0 if that is unknown."""
    with contextlib.suppress(Exception):  # psutil fails in several ways on Apple processors and in virtual machines
        found = psutil.cpu_freq()
        mhz = int(found.max or found.current) if found else 0
        return mhz if mhz >= 100 else 0  # on some Apple processors psutil reports GHz
    return 0


def default_interface() -> str:
    """The interface of the default route; the loopback interface where there is none."""
    loopback = next((name for name in psutil.net_if_addrs() if re.fullmatch(r"lo\d*", name)), "lo0")
    return _ask_macos(r"interface: (\S+)", "/sbin/route", "-n", "get", "default") or loopback


def _ask_macos(pattern: str, *command: str) -> str:
    """The pattern's group in the output of a system program of macOS; "" if there is no match."""
    if sys.platform == "darwin":
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            output = subprocess.check_output(command, stderr=subprocess.DEVNULL, text=True, timeout=10)
            if found := re.search(pattern, output):
                return found[1]
    return ""
