"""Shared benchmark helpers: result reporting and job documents."""

from __future__ import annotations

import contextlib
import json
import os
import statistics
import subprocess
from functools import cache
from pathlib import Path
from typing import Any, final


@cache
def commit() -> str:
    """The commit that is measured."""
    response = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True, check=False)
    return response.stdout.strip()


def report(name: str, value: float, unit: str, **config: Any) -> None:
    """Print one figure with its configuration and commit."""
    line = {"name": name, "value": round(value, 3), "unit": unit, "config": config, "commit": commit()}
    print(json.dumps(line), flush=True)


def spread(name: str, seconds: list[float], **config: Any) -> None:
    """Report the median and the 99th percentile in ms."""
    report(f"{name}.p50", statistics.median(seconds) * 1e3, "ms", **config)
    report(f"{name}.p99", sorted(seconds)[int(len(seconds) * 0.99)] * 1e3, "ms", **config)


def job(
    job_id: str, *, count: int = 1, kind: str = "service", command: str = "/bin/sleep", **more: Any
) -> dict[str, Any]:
    """A job document with one group of one small task."""
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": command, "args": ["600"] if command == "/bin/sleep" else []},
        "Resources": {"CPU": 100, "MemoryMB": 128},
    }
    return {"ID": job_id, "Type": kind, "TaskGroups": [{"Name": "g", "Count": count, "Tasks": [task]}], **more}


@final
class Processor:
    """CPU time of this process and its future children, measured with a dedicated cgroup."""

    def __init__(self) -> None:
        root = Path("/sys/fs/cgroup")
        is_v2 = (root / "cgroup.controllers").exists()
        self._group = (root if is_v2 else root / "cpuacct") / f"orch-benchmark-{os.getpid()}"
        self._group.mkdir()
        (self._group / "cgroup.procs").write_text(str(os.getpid()))
        self._file = self._group / ("cpu.stat" if is_v2 else "cpuacct.usage")

    def seconds(self) -> float:
        """The CPU seconds used so far."""
        words = self._file.read_text().split()
        return int(words[1]) / 1e6 if words[0] == "usage_usec" else int(words[0]) / 1e9

    def close(self) -> None:
        """Leave the cgroup, and remove it if it is empty."""
        (self._group.parent / "cgroup.procs").write_text(str(os.getpid()))
        with contextlib.suppress(OSError):
            self._group.rmdir()
