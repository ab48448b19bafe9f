"""Inspects the files and the workers of arrays."""

from __future__ import annotations

from contextlib import suppress

import psutil


def files(root):
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def worker_in(directory):
    """The process of the worker whose working directory this is."""
    for process in psutil.process_iter(["cmdline"]):
        words = process.info["cmdline"] or []
        with suppress(OSError):
            if words[-1:] == ["run"] and "entry.py" in words[-2] and directory.samefile(f"/proc/{process.pid}/cwd"):
                return process.pid
    raise AssertionError(f"no worker runs in {directory}")
