"""The pure cores."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).parents[2] / "orch"
PURE = (
    "federation",
    "acl",
    "model",
    "options",
    "spec",
    "raft",
    "state",
    "reconcile",
    "broker",
    "watch",
    "lifecycle",
    "scheduling",
    "requests",
    "rundata/core",
)
