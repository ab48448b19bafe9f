"""The harness of every benchmark: arguments, clocks, statistics and output. Clusters are in `clusters.py`."""

from __future__ import annotations

import argparse
import contextlib
import json
import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Any, final

os.environ.setdefault("ORCH_CLOUD_METADATA_URL", "off")  # for every node that a benchmark starts


def argument_parser(description: str | None, **sizes: int) -> argparse.ArgumentParser:
    """A parser with an integer flag for each of `sizes`, whose values are the defaults."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in sizes.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default, help="default: %(default)s")
    return parser


def add_only(parser: argparse.ArgumentParser, names: Iterable[str], default: str = "") -> None:
    """Add `--only`, a list of the measurements to run. Without a default, all are run."""
    known = list(names)

    def selected(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(f"unknown name {min(unknown)!r}: choose from {', '.join(known)}")
        return text.split(",")

    parser.add_argument("--only", type=selected, default=default or ",".join(known), help=",".join(known))


def note(text: str) -> None:
    """Print a line for the reader to stderr, so that stdout has only figures."""
    print(text, file=sys.stderr, flush=True)


def progress(text: str) -> None:
    """Show progress on stderr, in place of the previous progress."""
    print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)


def seconds_of(action: Callable[[], object], clock: Callable[[], float] = time.perf_counter) -> float:
    """How long the action takes."""
    began = clock()
    action()
    return clock() - began


def best_cpu_seconds(action: Callable[[], object], runs: int) -> float:
    """The CPU time of the fastest run, on which other load has little effect."""
    return min(seconds_of(action, time.process_time) for _ in range(runs))


def percentile(values: Iterable[float], percent: float) -> float:
    """The smallest value that is at least as large as `percent` of the values (the nearest rank)."""
    ordered = sorted(values)
    return ordered[math.ceil(len(ordered) * percent / 100) - 1]


@cache
def commit() -> str:
    """The commit that is measured."""
    command = ["git", "rev-parse", "--short", "HEAD"]
    response = subprocess.run(command, cwd=Path(__file__).parent, capture_output=True, text=True, check=False)
    return response.stdout.strip()


def report(name: str, value: float, unit: str, **config: Any) -> None:
    """Print one figure with its configuration and commit."""
    line = {"name": name, "value": round(value, 3), "unit": unit, "config": config, "commit": commit()}
    print(json.dumps(line), flush=True)


def spread(name: str, seconds: list[float], **config: Any) -> None:
    """Report the median and the 99th percentile in ms."""
    report(f"{name}.p50", statistics.median(seconds) * 1e3, "ms", **config)
    report(f"{name}.p99", percentile(seconds, 99) * 1e3, "ms", **config)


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
