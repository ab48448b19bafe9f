"""Reads a task's cgroup from a shell script."""

from __future__ import annotations


def in_cgroup(v2: str, v1: str) -> str:
    return f"cat /sys/fs/cgroup/{v2} 2>/dev/null || cat /sys/fs/cgroup/{v1}"
