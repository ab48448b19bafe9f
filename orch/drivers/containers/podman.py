"""podman: the docker driver, adapted to podman's Docker-compatible API."""

from __future__ import annotations

import re
import resource
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, final

from orch.common.interfaces import TaskConfig
from orch.drivers.containers.api import CreateRequest, HostConfig, Ulimit
from orch.drivers.containers.cgroups import ignores_soft_limits
from orch.drivers.containers.driver import ContainerDriver
from orch.drivers.containers.options import (
    BINARY_LOGS,
    DEFAULT_LOGGING,
    ContainerPolicy,
    amount_of_memory,
    container_request,
)
from orch.drivers.containers.schema import PODMAN, PodmanConfig
from orch.drivers.cores import Cores
from orch.drivers.schema import config_of
from orch.model.errors import DriverError
from orch.model.options.drivers import PODMAN_SOCKET
from orch.node.processes import cgroups
from orch.node.processes.executor import Supervisors
from orch.node.supervisor.kill import write_control

assert sys.platform == "linux"

API_VERSION: Final = "1.41"
"""Fixed, because podman's version endpoint runs the system's package manager several times."""
OUR_LOGS: Final = "nomad"
"""The logging driver that selects the task's log files, which are the default."""
_BY_DEFAULT: Final = {"Type": DEFAULT_LOGGING["type"], "Config": DEFAULT_LOGGING["config"]}
CDI_SINCE: Final = (5, 4, 2)
"""The oldest version known to honour CDI requests in the Docker-compatible API; podman 4 silently ignores them."""
UNLIMITED_SWAP: Final = 1 << 62
"""The Docker-compatible API of podman 4 reads -1 as unset."""
LIMITS: Final = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}


@final
class PodmanDriver(ContainerDriver):
    """Runs containers through a Podman service."""

    fields = PODMAN
    api_version = API_VERSION

    def __init__(
        self,
        supervisors: Supervisors,
        address: str = PODMAN_SOCKET.default,
        *,
        policy: ContainerPolicy | None = None,
        remove_images_after: float | None = 180.0,
        images_file: Path | None = None,
        cores: Cores | None = None,
    ) -> None:
        super().__init__(
            supervisors,
            address,
            name="podman",
            policy=policy,
            remove_images_after=remove_images_after,
            images_file=images_file,
            cores=cores,
        )

    def facts(self, daemon: Any) -> dict[str, str]:
        """The version, from a header of the response to a ping, and what the kernel lacks."""
        response = daemon.get(f"{daemon.base_url}/_ping", timeout=daemon.timeout)
        response.raise_for_status()
        facts = {"version": response.headers.get("Libpod-API-Version", ""), "os_type": "linux"}
        if ignores_soft_limits():
            facts["memory_reservation"] = "false"
        return facts

    def _gpu_settings(self, gpus: Sequence[str], runtime: str) -> HostConfig:
        version = self.facts(self._client)["version"]
        if tuple(map(int, re.findall(r"\d+", version)[:3])) < CDI_SINCE:
            needed = ".".join(map(str, CDI_SINCE))
            raise DriverError(f"the task has GPUs, which need podman {needed} or newer; this node has podman {version}")
        return {"DeviceRequests": [{"Driver": "cdi", "DeviceIDs": [f"nvidia.com/gpu={uuid}" for uuid in gpus]}]}

    def _update_cpuset(self, container: str, cpuset: str) -> None:
        """Podman 4 has no Docker-compatible update request, so the container's cgroup is changed directly."""
        group = cgroups.group_of(self._client.inspect_container(container)["State"]["Pid"], "cpuset")
        scope = group.removesuffix("/container")  # crun puts the processes in a child of the limited cgroup
        if container not in scope or not write_control(f"{scope}/cpuset.cpus", cpuset):
            raise DriverError(f"the cpuset of container {container[:12]} is not writable")
        write_control(f"{group}/cpuset.cpus", cpuset)

    def _request(self, task: TaskConfig, cpuset: str = "") -> CreateRequest:
        """Set every ulimit: Podman raises unset limits to its own defaults, which not every host allows."""
        request = container_request(task, self._policy, cpuset)
        config, host = config_of(task, PodmanConfig), request["HostConfig"]
        given = {limit["Name"] for limit in host.get("Ulimits", ())}
        host["Ulimits"] = [*host.get("Ulimits", ()), *(_limit(name) for name in LIMITS if name not in given)]
        if host["LogConfig"] == _BY_DEFAULT or host["LogConfig"]["Type"] in (OUR_LOGS, BINARY_LOGS):
            host["LogConfig"] = {"Type": "k8s-file", "Config": {}}
        if "memory_swappiness" in config:
            host["MemorySwappiness"] = config["memory_swappiness"]
        if reservation := config.get("memory_reservation"):
            host["MemoryReservation"] = amount_of_memory("memory_reservation", reservation)
        if swap := config.get("memory_swap"):
            host["MemorySwap"] = amount_of_memory("memory_swap", swap)
        if host.get("MemorySwap", 0) < 0:
            host["MemorySwap"] = UNLIMITED_SWAP
        return request


def _limit(name: str) -> Ulimit:
    soft, hard = resource.getrlimit(LIMITS[name])
    if name == "nproc":  # Podman lowers its own limit to pid_max and cannot grant more
        highest = int(Path("/proc/sys/kernel/pid_max").read_text())
        soft, hard = min(soft, highest), min(hard, highest)
    return {"Name": name, "Soft": soft, "Hard": hard}
