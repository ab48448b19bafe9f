"""Builds `fake_nvml.c` and changes the state of its GPUs."""

from __future__ import annotations

import ctypes
import shutil
import subprocess
from pathlib import Path

import pytest

LIBRARY = "libnvidia-ml.so.1"


class FakeNvml:
    """Fake GPUs whose state is in `directory`."""

    def __init__(self, directory: Path, gpus: int) -> None:
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        self.environment = {"FAKE_NVML_GPUS": str(gpus), "FAKE_NVML_DIR": str(directory)}

    def build(self) -> dict[str, str]:
        """Compile the library. Returns the environment in which other processes find it."""
        compiler = shutil.which("cc")
        if compiler is None:
            pytest.skip("a C compiler is needed to build the fake NVML")
        source = Path(__file__).with_name("fake_nvml.c")
        options = ["-std=gnu23", "-shared", "-fPIC", "-w", f"-Wl,-soname,{LIBRARY}"]
        subprocess.run([compiler, *options, "-o", self.directory / LIBRARY, source], check=True)
        return {**self.environment, "LD_LIBRARY_PATH": str(self.directory)}

    def load(self, monkeypatch: pytest.MonkeyPatch) -> FakeNvml:
        """Give this process the GPUs until the test ends. The library stays loaded, but then reports no driver."""
        try:
            library = ctypes.CDLL(LIBRARY)
        except OSError:
            self.build()
            library = ctypes.CDLL(str(self.directory / LIBRARY))
        if hasattr(library, "nvmlSystemGetNVMLVersion"):
            pytest.skip("this host has the real NVML")
        for name, value in self.environment.items():
            monkeypatch.setenv(name, value)
        return self

    def set(self, name: str, value: object | None) -> None:
        """Write one of the state files that `fake_nvml.c` lists; None removes the file."""
        if value is None:
            (self.directory / name).unlink()
        else:
            (self.directory / "draft").write_text(str(value))
            (self.directory / "draft").rename(self.directory / name)
