"""The environment with which a task that has `orch { ray_driver = true }` joins this Ray cluster."""

from __future__ import annotations

import os
from typing import Final

from orch.common.owner import ray_token
from orch.model.errors import DriverError
from orch.model.jobs.job import Task

INHERITED: Final = (
    "RAY_AUTH_MODE", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER", "RAY_USAGE_STATS_ENABLED",
    "RAY_USE_TLS", "RAY_TLS_CA_CERT", "RAY_TLS_SERVER_CERT", "RAY_TLS_SERVER_KEY",
    "RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL",
)  # fmt: skip
"""Settings on which a driver must agree with its cluster."""


def driver_environment(task: Task) -> dict[str, str]:
    """Ray's address and token for a task that opted in, and nothing for other tasks. Raises: DriverError."""
    if task.orch is None or not task.orch.ray_driver:
        return {}
    import ray

    if not ray.is_initialized():
        raise DriverError("ray_driver is set, but this node agent does not run on Ray")
    environment = {"RAY_ADDRESS": ray.get_runtime_context().gcs_address}
    environment |= {name: os.environ[name] for name in INHERITED if name in os.environ}
    if token := ray_token(os.environ):
        environment["RAY_AUTH_TOKEN"] = token
    return environment
