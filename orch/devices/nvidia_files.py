"""The device files that a task needs for an NVIDIA GPU or MIG instance.

The driver creates `/dev/nvidia-uvm` and the MIG capability files only on first use, which an isolated task cannot
trigger. The node therefore creates them with `nvidia-modprobe`, the driver's setuid helper.
"""

from __future__ import annotations

import contextlib
import os
import re
import stat
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from orch.devices.pci_kinds import read
from orch.model.errors import DriverError

MODPROBE_TIMEOUT: Final = 30.0
CONTROL: Final = "/dev/nvidiactl"
UVM: Final = "/dev/nvidia-uvm"
_UVM_ARGUMENTS: Final = ("-u", "-c", "0")


def has_device_files(root: Path) -> bool:
    """Whether CUDA reaches the driver through NVIDIA's device files. Under WSL it uses /dev/dxg."""
    return _exists(root, CONTROL)


def provide_uvm(root: Path) -> bool:
    """Create /dev/nvidia-uvm if it is missing. Returns whether it exists."""
    if not _exists(root, UVM):
        _run("nvidia-modprobe", *_UVM_ARGUMENTS)
    if not _exists(root, UVM) and sys.platform == "linux":  # root needs no helper
        if (root / "proc/driver/nvidia").exists():
            _run("modprobe", "nvidia-uvm")
        if major := re.search(r"^ *(\d+) nvidia-uvm$", read(root / "proc/devices"), re.MULTILINE):
            with contextlib.suppress(OSError):
                os.mknod(path := root / UVM.lstrip("/"), stat.S_IFCHR, os.makedev(int(major[1]), 0))
                path.chmod(0o666)
    return _exists(root, UVM)


def device_files(root: Path, minors: Sequence[int], capabilities: Sequence[str]) -> tuple[list[str], list[str]]:
    """The required files that exist, and those that are missing.

    `capabilities` are MIG capability names such as `gpu0/gi1/access`. Raises: DriverError.
    """
    required = {CONTROL: ("-c", "255"), UVM: _UVM_ARGUMENTS}
    required |= {f"/dev/nvidia{minor}": ("-c", str(minor)) for minor in minors}
    known = _capability_minors(root) if capabilities else {}
    for name in capabilities:
        if name not in known:
            raise DriverError(f"the NVIDIA driver lists no MIG capability {name}", recoverable=True)
        gpu, _, rest = name.partition("/")
        proc = f"/proc/driver/nvidia/capabilities/{gpu}/mig/{rest}"
        required[f"/dev/nvidia-caps/nvidia-cap{known[name]}"] = ("-f", proc)
    for path, arguments in required.items():
        if not _exists(root, path):
            _run("nvidia-modprobe", *arguments)
    return [path for path in required if _exists(root, path)], [path for path in required if not _exists(root, path)]


def _exists(root: Path, path: str) -> bool:
    return (root / path.lstrip("/")).exists()


def _run(*command: str) -> None:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(command, capture_output=True, timeout=MODPROBE_TIMEOUT, check=False)


def _capability_minors(root: Path) -> dict[str, str]:
    lines = read(root / "proc/driver/nvidia-caps/mig-minors").splitlines()
    return {name: minor.strip() for name, _, minor in (line.partition(" ") for line in lines)}
