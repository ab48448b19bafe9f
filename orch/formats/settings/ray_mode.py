"""The mode of a host whose release stored no mode."""

from __future__ import annotations

from pathlib import Path

from orch.cluster.agent.node_starter import LOG_FILE


def was_dedicated(ray_dir: Path) -> bool:
    """Only a dedicated host has written this log."""
    return (ray_dir / LOG_FILE).exists()
