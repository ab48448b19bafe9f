"""What the web UI shows of Ray itself: its nodes, its version and its dashboard."""

from __future__ import annotations

import sys
from typing import Final

from orch.common.rpc import ray_internals
from orch.common.rpc.head_query import HeadQuery
from orch.model.record import Record


class RayReport(Record):
    """Ray's version and node counts, for the web UI. `dashboard` is `HOST:PORT`, or empty if Ray has no dashboard."""

    version: str
    alive_nodes: int
    dead_nodes: int
    dashboard: str


def _report() -> RayReport | None:
    ray = sys.modules.get("ray")
    if ray is None or not ray.is_initialized():
        return None
    alive = [node["Alive"] for node in ray.nodes()]
    return RayReport(
        version=ray.__version__,
        alive_nodes=sum(alive),
        dead_nodes=len(alive) - sum(alive),
        dashboard=ray_internals.dashboard_address(),
    )


REPORT: Final = HeadQuery(_report)
"""The Ray cluster of this process; None if the process does not run on Ray."""
