"""A virtual machine from start to shutdown, booting an image that the test writes itself."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from orch.drivers.qemu import QemuDriver, _monitor
from orch.model.errors import DriverError
from orch.model.resources import MemoryShare, TaskResources
from orch.runtime.executor import Supervisors
from tests.drivers.contract import Running

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(shutil.which("qemu-system-x86_64") is None, reason="qemu-system-x86 is needed"),
]

# A boot sector that prints READY on the serial port, waits for the power button, prints BYE and powers off.
# Interrupts are off (fa) while it prints: the BIOS flushes its own text to the same port from the timer interrupt.
_PRINT = "ac 84c0 7406 baf803 ee ebf5"
_PROGRAM = f"""
fa fc 31c0 8ed8 be407c {_PRINT}
ba0206 b80001 ef ba0006 fb f4 ed f6c401 74f8
fa be487c {_PRINT}
ba0406 b80020 ef f4 ebfd
"""


def boot_sector() -> bytes:
    code = bytes.fromhex("".join(_PROGRAM.split()))
    assert len(code) <= 0x40
    data = code.ljust(0x40, b"\x90") + b"READY\r\n\0" + b"BYE\r\n\0"
    return data.ljust(510, b"\0") + b"\x55\xaa" + bytes(1 << 20)


def test_a_vm_boots_and_shuts_down_on_the_power_button(supervisors: Supervisors, tmp_path: Path) -> None:
    driver = QemuDriver(supervisors, image_paths=[str(tmp_path)])
    assert driver.fingerprint().attributes["driver.qemu.version"]
    image = tmp_path / "disk.img"
    image.write_bytes(boot_sector())
    memory = TaskResources(memory=MemoryShare(memory_mb=128))
    running = Running(driver, tmp_path, {"image_path": str(image), "graceful_shutdown": True}, resources=memory)
    running.says("READY")
    driver.stop_task(running.handle, "", 20)
    result = driver.wait_task(running.handle, 30)
    assert result is not None
    assert (result.exit_code, result.signal) == (0, 0)
    assert "BYE" in running.output()
    driver.destroy_task(running.handle)
    assert not _monitor(running.task.id).exists()


def test_images_outside_allowed_paths_and_forbidden_arguments_are_rejected(
    supervisors: Supervisors, tmp_path: Path
) -> None:
    driver = QemuDriver(supervisors, allowed_args=["-smp"])
    memory = TaskResources(memory=MemoryShare(memory_mb=128))
    with pytest.raises(DriverError, match="image_path /etc/passwd is outside the directories"):
        Running(driver, tmp_path, {"image_path": "/etc/passwd"}, resources=memory)
    assert driver.validate({"image_path": "x", "args": ["-smp", "2", "-drive", "file=/x"]}) == (
        'the argument "-drive" is not allowed; add it to the node option qemu.args_allowlist',
    )
