"""The environment variables that orch needs in any Ray cluster, and how long that cluster tolerates a partition.

Ray's head declares a host dead after five failed health checks, and the host's raylet exits when it learns that. Ray
restarts a host's actors only after that declaration, so a higher failure threshold would keep a restarted host without
its server and its node agent. The long limits therefore raise only timeouts: a check of a partitioned host stays open,
while checks of a raylet that has exited are refused and fail at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

REQUIRED: Final[Mapping[str, str]] = {
    "RAY_AUTH_MODE": "token",
    "RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL": "minor",  # hosts get patch releases of Python at different times
    "RAY_worker_niceness": "0",  # a CPU-starved leader misses heartbeats and loses leadership
    "RAY_memory_monitor_refresh_ms": "0",  # tasks are not Ray workers, so the monitor could only kill orch's actors
    "RAY_worker_oom_score_adjustment": "0",  # the default of 1000 makes the kernel kill actors before any task
}
LONG_MS: Final = 900_000
"""Ten minutes of partition, two minutes until TCP's next retransmission, and a margin."""
SHORT_LIMITS: Final[Mapping[str, int]] = {
    "health_check_timeout_ms": 10_000,
    "grpc_client_keepalive_time_ms": 300_000,
    "grpc_client_keepalive_timeout_ms": 120_000,
    "subscriber_timeout_ms": 300_000,
}
"""Ray's defaults. The keepalive limits count because checks fail at once when gRPC has closed the connection. After the
subscriber timeout, the head never again tells a process the address of a restarted actor."""
GRPC_INFINITE: Final = 2**31 - 1
LONG_LIMITS: Final[Mapping[str, int]] = {
    **dict.fromkeys(SHORT_LIMITS, LONG_MS),
    "grpc_client_keepalive_time_ms": GRPC_INFINITE,
}
"""With any finite keepalive time, gRPC closes a connection whose flow-control ping stays unanswered for a minute."""
LOAD_PERIOD: Final = "gcs_pull_resource_loads_period_milliseconds"
"""How often the head asks every raylet which work waits there. Only the autoscaler and the ledger read the result."""
DEFAULT_LOAD_PERIOD_MS: Final = 1000
MAX_LOAD_CALLS_PER_SECOND: Final = 2000
QUIET: Final[Mapping[str, str]] = {
    f"RAY_{LOAD_PERIOD}": "3600000",
    "RAY_health_check_period_ms": "60000",  # a returning host unregisters its earlier raylet itself
    "RAY_grpc_keepalive_time_ms": "300000",
    "RAY_gcs_resource_broadcast_max_batch_size": "512",
    "RAY_gcs_resource_broadcast_max_batch_delay_ms": "500",
}
"""On dedicated hosts: the head's periodic work for each raylet becomes rare."""
SILENT: Final[Mapping[str, str]] = {"RAY_raylet_report_resources_period_milliseconds": "0"}
"""On dedicated client hosts: the raylet never publishes its resources, which the head would send to every raylet.
Only a process on that host can then start an actor there. A task that is pinned to the raylet's ID still runs."""


def load_period_ms(hosts: int, given: int = DEFAULT_LOAD_PERIOD_MS) -> int:
    """The given period if the head can afford it with this many shared hosts, or else a millisecond for each host."""
    return given if hosts * 1000 <= MAX_LOAD_CALLS_PER_SECOND * given else hosts


def health_checks(text: str) -> str:
    """Validate a choice of health-check limits. Raises: ValueError that names the choices."""
    if text not in ("long", "short"):
        raise ValueError("long or short")
    return text


def ray_variables(limits: str = "long") -> dict[str, str]:
    """The variables to set before `ray start`. Short limits are explicit, so they replace earlier long limits."""
    chosen = LONG_LIMITS if health_checks(limits) == "long" else SHORT_LIMITS
    return {
        **REQUIRED,
        "RAY_gcs_rpc_server_reconnect_timeout_s": "3600",  # actors keep working until there is a new head
        **{f"RAY_{name}": str(value) for name, value in chosen.items()},
    }
