"""Finds out whether an autoscaler really runs.

Ray's API does not tell: `ray up` and KubeRay label the workers of fixed clusters too, and every head runs a monitor.
So the monitor's command line and configuration on the head's host decide.
"""

from __future__ import annotations

import logging
import os
import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from math import inf
from pathlib import Path
from typing import Final, final

import psutil

from orch.actors.hosts.host_calls import try_on_hosts
from orch.actors.supervisor import Host
from orch.common.ledger import groups
from orch.model.options.node import RAY_IDLE_TIMEOUT

log: Final = logging.getLogger("orch.ledger")

CONFIG_FLAG: Final = "--autoscaling-config="
KUBERAY_VARIABLE: Final = "KUBERAY_GEN_RAY_START_CMD"
REFRESH_SECONDS: Final = 600.0


class Scaling(Enum):
    """Whether an autoscaler changes the number of workers."""

    ELASTIC = "elastic"
    FIXED = "fixed"
    UNKNOWN = "unknown"


def asks_for_parking(options: Mapping[str, str]) -> bool:
    """Whether the operator has set an idle timeout, which applies even if orch detects no autoscaler."""
    return RAY_IDLE_TIMEOUT.given(options) not in (None, inf)


@final
class ScalingCache:
    """The latest response of the head's host, which a background thread refreshes on use."""

    def __init__(self) -> None:
        self._known, self._asked_at = Scaling.UNKNOWN, -inf

    def get(self, node_type: str = "") -> Scaling:
        """The scaling of one worker type, or of any. Never blocks."""
        if time.monotonic() - self._asked_at >= REFRESH_SECONDS:
            self._asked_at = time.monotonic()
            threading.Thread(target=self._refresh, args=(node_type,), name="ledger-scaling", daemon=True).start()
        return self._known

    def _refresh(self, node_type: str) -> None:
        try:
            self._known = ask_head(node_type)
        except Exception as error:  # Ray's errors have no common base class
            log.warning("cannot tell whether Ray's autoscaler runs: %s", error)


def ask_head(node_type: str) -> Scaling:
    """Blocks. Raises: OrchError, and Ray's own exceptions."""
    import ray

    head = groups.node_record()["NodeID"]
    arguments = (node_type, ray.get_runtime_context().gcs_address)
    (result,) = try_on_hosts([(Host(groups.HEAD, "", head), _scaling_here, arguments)])
    if isinstance(result, Exception):
        raise result
    return Scaling(result)


def _scaling_here(node_type: str, gcs_address: str) -> Scaling:
    commands = (process.info["cmdline"] or () for process in psutil.process_iter(["cmdline"]))
    return scaling_of(node_type, gcs_address, commands, is_kuberay=KUBERAY_VARIABLE in os.environ)


def scaling_of(node_type: str, gcs_address: str, commands: Iterable[Sequence[str]], *, is_kuberay: bool) -> Scaling:
    """`commands` are the command lines of the processes on the head's host."""
    port = gcs_address.rpartition(":")[2]
    for words in commands:
        is_monitor = any(word.endswith("monitor.py") and "autoscaler" in Path(word).parts for word in words)
        if is_monitor and any(word.startswith("--gcs-address=") and word.endswith(f":{port}") for word in words):
            path = next((word.removeprefix(CONFIG_FLAG) for word in words if word.startswith(CONFIG_FLAG)), "")
            return Scaling.ELASTIC if path and _has_range(node_type, path) else Scaling.FIXED
    return Scaling.ELASTIC if is_kuberay else Scaling.UNKNOWN  # KubeRay's autoscaler is a sidecar, not a monitor


def _has_range(node_type: str, path: str) -> bool:
    """Whether a monitor's configuration lets the number of workers vary."""
    import yaml

    config = yaml.safe_load(Path(path).expanduser().read_text("utf-8"))
    types = config.get("available_node_types") or {node_type: config}
    most = config.get("max_workers", inf)
    chosen = [limits for name, limits in types.items() if node_type in ("", name)]
    return any(limits.get("min_workers", 0) < min(limits.get("max_workers", inf), most) for limits in chosen)
