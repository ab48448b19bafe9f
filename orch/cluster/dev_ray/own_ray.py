"""Settings of every Ray that orch starts, and the private loopback Ray of `orch dev`."""

from __future__ import annotations

import os
import secrets
import site
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from orch.actors.supervisor import USER_HOME
from orch.cluster.dev_ray.forked_workers import ForkServer, fork_server
from orch.cluster.dev_ray.ray_daemons import LogForwarder, fewer_daemons, in_own_groups, without_ctrl_break
from orch.cluster.ray_job import environment, join_ray
from orch.common.rpc.ray_internals import reload_authentication, stay_on_loopback
from orch.config.settings.ray_settings import REQUIRED
from orch.model.errors import SystemFailure

RAY_ENVIRONMENT: Final[Mapping[str, str]] = {
    **REQUIRED,
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # the only setting that makes Ray listen on loopback only
    "RAY_enable_timeline": "0",
    "RAY_event_stats": "0",
    "RAY_enable_metrics_collection": "0",
    "RAY_task_events_report_interval_ms": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_USAGE_STATS_REPORT_URL": "off",  # a head reports even that reporting is disabled; this is no URL
}
"""Environment variables for a Ray cluster that orch starts itself."""
QUICK_START: Final[Mapping[str, str]] = {
    "RAY_enable_worker_prestart": "0",  # by default Ray keeps an idle worker of 50 MiB for each CPU
    "RAY_prestart_worker_first_driver": "0",  # `ray.init` would wait for a worker for each CPU
    "RAY_raylet_client_connect_timeout_milliseconds": "20",  # the raylet would wait a second for its object store
    "RAY_raylet_client_num_connect_attempts": "3000",
    "RAY_agent_register_timeout_ms": "300000",  # the raylet exits if its on-demand agent takes longer to start
    "RAY_worker_register_timeout_seconds": "300",  # a worker that takes longer is killed, and the next starts over
    "RAY_local_fs_monitor_interval_ms": "1000",  # Ray's 100 ms are for nodes that spill objects at a disk's full speed
    "RAY_raylet_check_gc_period_milliseconds": "1000",  # Ray collects garbage at most every 10 s anyway
}
"""Settings of the private Ray. The timeouts are long enough for an overloaded machine."""
OTHER_CLUSTER: Final = (
    "RAY_ADDRESS",
    "RAY_REDIS_ADDRESS",
    "RAY_gcs_storage",
    "RAY_GCS_SERVER_PORT",
    "RAY_OVERRIDE_RESOURCES",
    "RAY_OVERRIDE_LABELS",
    "RAY_CLOUD_INSTANCE_ID",
    "RAY_NODE_TYPE_NAME",
    "RAY_NODE_MARKET_TYPE",
)
"""On a host of another Ray cluster, these variables would give the private Ray that cluster's store, port or node."""


def set_ray_environment() -> None:
    """Call before Ray is imported, which reads its settings once. The token is never passed as an argument."""
    for name, value in RAY_ENVIRONMENT.items():
        os.environ[name] = value
    os.environ["RAY_AUTH_TOKEN"] = _own_token()


@cache
def _own_token() -> str:
    """One token for every Ray that this process starts, because Ray caches the first token."""
    return secrets.token_hex(32)


def private_home(directory: Path) -> dict[str, str]:
    """Environment variables that keep a Ray head from probing the cloud metadata addresses.

    The head probes them unless `~/ray_bootstrap_config.yaml` exists, so Ray gets a home directory with that file.
    orch's actors switch back to the user's home.
    """
    home = directory / "home"
    home.mkdir(mode=0o700, parents=True, exist_ok=True)
    (home / "ray_bootstrap_config.yaml").write_text("{}\n")
    variable = "USERPROFILE" if os.name == "nt" else "HOME"  # what `~` expands to
    return {variable: str(home), USER_HOME: str(Path.home()), "PYTHONUSERBASE": site.getuserbase()}


class PrivateRay(NamedTuple):
    """A running private Ray. `variables` are the environment variables that its processes have and this one lacks."""

    variables: Mapping[str, str]
    forks: ForkServer | None


@contextmanager
def private_ray(directory: Path, variables: Mapping[str, str]) -> Iterator[PrivateRay]:
    """A Ray with these further environment variables, which only this process uses. Raises: SystemFailure."""
    variables = {**variables, **private_home(directory), **QUICK_START}
    with ExitStack() as stack:
        with environment(variables):
            forks = stack.enter_context(fork_server(directory))  # first, so that both processes import Ray at once
        import ray

        stay_on_loopback()
        reload_authentication()
        logs = LogForwarder()
        try:
            with environment({**dict.fromkeys(OTHER_CLUSTER), **variables}):
                _start(directory, logs, stack, forks)
            yield PrivateRay(variables, forks)
        finally:
            logs.stop()
            with without_ctrl_break():
                ray.shutdown()


def _start(directory: Path, logs: LogForwarder, ports: ExitStack, forks: ForkServer | None) -> None:
    try:
        with fewer_daemons(logs, ports, forks), in_own_groups():
            join_ray(
                "local",
                num_cpus=max(os.cpu_count() or 1, 1),
                object_store_memory=100 * 1024 * 1024,
                include_dashboard=False,
                _temp_dir=str(directory),
            )
    except Exception as error:  # Ray raises plain exceptions here
        reason = " ".join(str(error).split())
        raise SystemFailure(
            f"Ray did not start: {reason}. Check that this machine has free CPU and memory, then try again"
        ) from error
