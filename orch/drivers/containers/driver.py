"""docker and podman: tasks as containers of a daemon.

A supervisor beside each container (`node.supervisor.follow`) copies its output into the task's log files and records
its exit code. The supervisor outlives the agent, so a container is recovered after a restart with no gap in its log.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

import requests
from docker.errors import APIError, DockerException, NotFound
from docker.tls import TLSConfig
from docker.utils import version_gte

from orch.common.interfaces import ExecResult, ExecSession, Sandbox, TaskConfig, TaskHandle, TaskStatus, TaskUsage
from orch.common.platform import WINDOWS
from orch.drivers.containers.api import CreateRequest, HostConfig
from orch.drivers.containers.cgroups import uses_host_systemd
from orch.drivers.containers.client import DaemonClient
from orch.drivers.containers.disk import ContainerDisk, open_disk
from orch.drivers.containers.files_limit import add_open_files, has_few_files
from orch.drivers.containers.images import Images, explain, image_name
from orch.drivers.containers.mounts import pin_read_only_binds, pin_sources
from orch.drivers.containers.network import driver_network, ignored_keys, with_own_files
from orch.drivers.containers.options import READABLE_LOGS, ContainerPolicy, container_request
from orch.drivers.containers.pause import IMAGE, PROGRAM, pause_archive
from orch.drivers.containers.schema import DOCKER, ContainerConfig
from orch.drivers.containers.session import ContainerSession
from orch.drivers.containers.stats import usage_of
from orch.drivers.cores import Cores
from orch.drivers.policy import check_user
from orch.drivers.processes.session import run_to_end
from orch.drivers.processes.supervised import WatchedDriver, check_log_directory, log_spec, signal_number
from orch.drivers.resources import nvidia_gpus
from orch.drivers.schema import Field, config_of, typed
from orch.model.errors import DriverError
from orch.model.nodes.node import DriverInfo
from orch.node.fs import mounts
from orch.node.processes import cgroups
from orch.node.processes.executor import Supervisors
from orch.node.processes.run_directory import is_supervised, read_exit
from orch.node.supervisor.follow import ContainerState, nanoseconds
from orch.node.supervisor.messages import Container

API_TIMEOUT: Final = 120
PROBE_TIMEOUT: Final = 5
MAX_CONNECTIONS: Final = 64
INSTALL_TOOLKIT: Final = "install the NVIDIA Container Toolkit on this node and restart the daemon"
GENERATE_CDI: Final = "run `nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml` on this node"
REMOVED: Final[ContainerState] = {"Running": False, "Pid": 0, "StartedAt": "", "FinishedAt": ""}
"""The state of a container that was removed outside orch. Its supervisor still has a record of the exit."""
REAP_GRACE: Final = 300.0
"""Seconds after which a container of this node that no task owns is removed."""


class ContainerDriver(WatchedDriver):
    """Containers of one daemon. `address`: `unix:///run/docker.sock`, `npipe:////./pipe/NAME` or `tcp://host:port`."""

    has_own_root = True
    is_isolated = True
    starts_quickly = False
    default_signal = "SIGTERM"
    fields: Mapping[str, Field] = DOCKER
    api_version = "auto"
    """The daemon's API version; `auto` negotiates it."""

    def __init__(
        self,
        supervisors: Supervisors,
        address: str,
        *,
        name: str = "docker",
        policy: ContainerPolicy | None = None,
        remove_images_after: float | None = 180.0,
        images_file: Path | None = None,
        cores: Cores | None = None,
    ) -> None:
        """`images_file` records the pulled images for the next agent."""
        super().__init__(supervisors, cores=cores)
        self.name = name
        self._address = address
        self._policy = policy or ContainerPolicy(driver=name)
        self._tls = self._policy.tls if address.startswith(("tcp://", "https://")) else ()
        self._remove_images_after = remove_images_after
        self._images_file = images_file
        self.files: ContainerDisk | None = None

    def _connect(self, **options: Any) -> DaemonClient:
        """Raises: DockerException, also for a TLS file that is missing."""
        if self._tls:
            ca, certificate, key = self._tls
            pair = (certificate, key or certificate) if certificate else None
            options["tls"] = TLSConfig(client_cert=pair, ca_cert=ca or None, verify=True)
        return DaemonClient(self._address, version=self.api_version, **options)

    @cached_property
    def _client(self) -> Any:  # half of the client's methods have no types
        try:
            return self._connect(timeout=API_TIMEOUT, num_pools=4, max_pool_size=MAX_CONNECTIONS)
        except DockerException as error:
            raise DriverError(f"the {self.name} daemon is unreachable: {error}", recoverable=True) from None

    @cached_property
    def _images(self) -> Images:
        return Images(
            self._client,
            self._address,
            remove_delay=self._remove_images_after,
            ledger=self._images_file,
            credentials=self._policy.credentials,
            idle_seconds=self._policy.pull_activity_seconds,
            tls=self._tls,
            has_room=self._has_room if self._policy.keep_images_below else None,
        )

    def _has_room(self) -> bool:
        """False for a daemon whose disk this host cannot see."""
        return self.files is not None and self.files.is_below(self._policy.keep_images_below)

    def fingerprint(self) -> DriverInfo:
        try:
            with self._connect(timeout=PROBE_TIMEOUT) as probe:
                facts = self.facts(probe)
        except (DockerException, requests.RequestException, OSError) as error:
            text = f"The {self.name} daemon is unreachable" + (f" with TLS: {error}" if self._tls else "")
            return DriverInfo(detected=False, healthy=False, health_description=text)
        if facts.get("os_type") == "windows":
            text = "Windows containers are not supported: switch the daemon to Linux containers"
            return DriverInfo(detected=True, healthy=False, health_description=text)
        with contextlib.suppress(DriverError, requests.RequestException):
            images = self._images  # also removes images that an earlier agent pulled
            if self.files is None and self._images_file is not None:
                self.files = open_disk(self._client, self._address, images, self._images_file.parent)
        prefix = f"driver.{self.name}"
        attributes = {
            prefix: "1",
            **{f"{prefix}.{name}": value for name, value in facts.items()},
        }
        if self._policy.allows_host_volumes:
            attributes[f"{prefix}.volumes.enabled"] = "true"
        if self._policy.allows_privileged:
            attributes[f"{prefix}.privileged.enabled"] = "enabled"
        return DriverInfo(attributes=attributes, detected=True, healthy=True, health_description="Healthy")

    def facts(self, daemon: Any) -> dict[str, str]:
        """The daemon's node attributes, without the driver's prefix."""
        info = daemon.info()
        bridges = (one for one in daemon.networks(names=["bridge"]) if one["Name"] == "bridge")
        subnets = (subnet for one in bridges for subnet in one["IPAM"].get("Config") or ())
        gateway = next(filter(None, (subnet.get("Gateway") for subnet in subnets)), "")
        return {
            **({"bridge_ip": gateway} if gateway else {}),
            "version": str(info.get("ServerVersion", "")),
            "os_type": str(info.get("OSType", "linux")),
            "runtimes": ",".join(sorted(info.get("Runtimes") or {})),
        }

    def start_task(self, task: TaskConfig) -> TaskHandle:
        return self.start_telling(task, lambda text: None, threading.Event())

    def start_telling(self, task: TaskConfig, tell: Callable[[str], None], cancellation: threading.Event) -> TaskHandle:
        problems = self.validate(task.config)
        if problems:
            raise DriverError("; ".join(problems))
        task = with_own_files(typed(task, self.fields))
        check_user(task.user, self._policy.denied_users)
        check_log_directory(task)
        reserved = task.resources.cpu.reserved_cores
        config = config_of(task, ContainerConfig)
        cpuset, image, name = self._cores.cpuset(reserved), image_name(config), f"{task.task_name}-{task.alloc_id}"
        request = self._request(task, cpuset)
        with contextlib.suppress(APIError, requests.RequestException, DriverError):  # the start reports an outage
            if self._has_systemd_cgroups:
                request["HostConfig"]["CgroupParent"] = cgroups.CONTAINER_PARENT
        for message in ignored_keys(task):
            tell(message)
        state = {"image": image} | ({} if config.get("cpuset_cpus") else {"cores": list(reserved)})
        unstarted = TaskHandle(driver=self.name, id=task.id, state={**state, "container": name})
        if gpus := nvidia_gpus(task):
            with self._asking(unstarted, "find GPUs for"):
                request["HostConfig"] |= self._gpu_settings(gpus, config.get("runtime", ""))
        try:
            config = {"image_pull_timeout": self._policy.pull_timeout, **config}
            check_space = partial(self.files.check_pull, task.namespace, image) if self.files else None
            request["Image"] = self._images.provide(
                config, task.task_dir, tell, cancellation, check_space, namespace=task.namespace
            )
            container = self._start_container(request, name, task)
            self._follow(task, container, self._has_log(container, request["HostConfig"]["LogConfig"]["Type"], tell))
            found = self._client.inspect_container(container)
            network = driver_network(task, found.get("NetworkSettings"))
        except (APIError, requests.RequestException) as error:
            self.destroy_task(unstarted)
            raise _start_failure(name, error) from None
        except DriverError, OSError:
            self.destroy_task(unstarted)
            raise
        handle = TaskHandle(driver=self.name, id=task.id, state={**state, "container": container}, network=network)
        self.share_cores(handle, cpuset)
        return handle

    def _gpu_settings(self, gpus: Sequence[str], runtime: str) -> HostConfig:
        """Host settings that make NVIDIA's container toolkit add the GPUs' driver libraries. Raises: DriverError."""
        if runtime == "nvidia" or (not runtime and "nvidia" in (self._client.info().get("Runtimes") or {})):
            return {"Runtime": "nvidia"}
        return {"DeviceRequests": [{"Driver": "nvidia", "DeviceIDs": list(gpus), "Capabilities": [["gpu"]]}]}

    def _start_container(self, request: CreateRequest, name: str, task: TaskConfig) -> str:
        """Create and start the container. Once running, the container has its own mounts and needs no pins."""
        pins = self._supervisors.pin_directory(task.id)
        try:
            mounts.unpin(pins)
            if not self._policy.allows_host_volumes:
                request["HostConfig"] |= pin_sources(request["HostConfig"], task, pins)
            request["HostConfig"] |= pin_read_only_binds(request["HostConfig"], task, pins)
            container = self._create(request, name)
            self._client.start(container)
        finally:
            mounts.unpin(pins)
        return container

    def set_cpuset(self, handle: TaskHandle, cpuset: str) -> None:
        with self._asking(handle, "update"), contextlib.suppress(NotFound):
            if self._is_running(handle):
                self._update_cpuset(_container(handle), cpuset)

    def _update_cpuset(self, container: str, cpuset: str) -> None:
        self._client.update_container(container, cpuset_cpus=cpuset)

    def _create(self, request: Mapping[str, object], name: str) -> str:
        """Create a container and return its id. A container with the same name is left from an earlier start."""
        if version_gte(self._client.api_version, "1.44"):  # it reads the network's address; 1.52 rejects this field
            request = {key: value for key, value in request.items() if key != "MacAddress"}
        try:
            return str(self._client.create_container_from_config(request, name)["Id"])
        except APIError as error:
            if "already in use" not in explain(error).lower():
                raise
        self._remove(name)
        return str(self._client.create_container_from_config(request, name)["Id"])

    def _remove(self, container: str) -> None:
        """Remove a container, running or not. Raises: APIError, RequestException.

        A daemon that was killed during a start may not know that the container runs, and would not kill it.
        """
        found = self._client.inspect_container(container)
        if found["State"]["Status"] == "created":
            cgroups.kill_members(found["Id"])
        self._client.remove_container(found["Id"], force=True, v=True)

    def _request(self, task: TaskConfig, cpuset: str = "") -> CreateRequest:
        """The create request; a subclass adapts it to its daemon."""
        request = container_request(task, self._policy, cpuset)
        with contextlib.suppress(APIError, requests.RequestException, DriverError):  # the start reports an outage
            if self._is_local_with_few_files:
                add_open_files(request)
        return request

    @cached_property
    def _is_local_with_few_files(self) -> bool:
        """Whether the daemon is on this host, whose limits it then has, and gives containers few open files."""
        return self._address.startswith("unix:") and has_few_files(self.facts(self._client)["version"])

    @cached_property
    def _has_systemd_cgroups(self) -> bool:
        is_local = self._address.startswith("unix:")
        return is_local and cgroups.version() == "v2" and uses_host_systemd(self._client.info())

    def _has_log(self, container: str, log_driver: str, report: Callable[[str], None]) -> bool:
        """Whether the daemon can return the container's output. Docker keeps a copy of what it sends elsewhere."""
        if not self._policy.collects_logs:
            return False
        try:
            if log_driver not in (*READABLE_LOGS, "none"):
                self._client.logs(container, tail=1)
        except APIError:
            report(f"The task's log files stay empty: the daemon keeps no copy of the output that goes to {log_driver}")
            return False
        return log_driver != "none"

    def _follow(self, task: TaskConfig, container: str, has_log: bool) -> None:
        spec: Container = {
            "daemon": self._address,
            "tls": list(self._tls),
            "container": container,
            "tty": task.config.get("tty", False),
            "state": {"container": container, "time": time.time_ns()},
            "logs": log_spec(task) if has_log else None,
        }
        self._supervisors.follow(task.id, spec)

    def create_sandbox(self, alloc_id: str, hostname: str) -> Sandbox:
        name = _sandbox(alloc_id)
        try:
            if not self._client.images(IMAGE):
                self._client.import_image_from_data(pause_archive(), *IMAGE.split(":"))
                with contextlib.suppress(APIError):  # only podman drops the tag of an import
                    self._client.tag(f"{IMAGE.partition(':')[0]}:latest", *IMAGE.split(":"))
            with contextlib.suppress(APIError):  # the container exists already
                request = {
                    "Image": IMAGE,
                    "Cmd": [f"/{PROGRAM}"],
                    "Hostname": hostname or alloc_id[:8],  # the name in the allocation's hosts file
                    "HostConfig": {"NetworkMode": "none"},
                }
                self._client.create_container_from_config(request, name)
            self._client.start(name)
            pid = self._client.inspect_container(name)["State"]["Pid"]
        except (APIError, requests.RequestException) as error:
            self.destroy_sandbox(alloc_id)
            raise DriverError(f"cannot create the allocation's network container: {error}", recoverable=True) from None
        if pid and not os.path.exists(f"/proc/{pid}/root/{PROGRAM}"):  # noqa: PTH110  (never raises)
            self.destroy_sandbox(alloc_id)  # the ID may be that of any other process here
            raise DriverError(
                "orch cannot reach the network of a container, because the daemon's processes are not visible here: "
                "run orch directly on the daemon's host"
            )
        return Sandbox(namespace=f"/proc/{pid}/ns/net", owner=name)

    def destroy_sandbox(self, alloc_id: str) -> None:
        with contextlib.suppress(APIError, requests.RequestException, DriverError):
            self._client.remove_container(_sandbox(alloc_id), force=True)

    def stop_task(self, handle: TaskHandle, signal: str, timeout: float) -> None:
        _check_signal(signal or self.default_signal)
        with self._asking(handle, "stop"), contextlib.suppress(NotFound):
            name = signal or self._image_signal(handle)
            if self._kill(handle, name) and self._supervisors.wait(handle.id, timeout) is None:
                self._kill(handle, "SIGKILL")

    def _image_signal(self, handle: TaskHandle) -> str:
        """The image's STOPSIGNAL, a name or a number."""
        config = self._client.inspect_container(_container(handle))["Config"]
        return str(config.get("StopSignal") or self.default_signal)

    def _kill(self, handle: TaskHandle, signal: str) -> bool:
        """Send a signal; False if the container has exited, which the daemon reports as an error."""
        try:
            self._client.kill(_container(handle), signal)
        except APIError:
            if self._is_running(handle):
                raise
            return False
        return True

    def destroy_task(self, handle: TaskHandle) -> None:
        with contextlib.suppress(APIError, requests.RequestException, DriverError):  # NotFound: gone already
            self._remove(_container(handle))
        self._supervisors.destroy(handle.id)
        mounts.unpin(self._supervisors.pin_directory(handle.id))
        self._cores.leave(handle.id)
        self._images.release(str(handle.state.get("image", "")))
        self._meter.forget(handle.id)

    def inspect(self, handle: TaskHandle) -> TaskStatus:
        state = REMOVED
        with self._asking(handle, "inspect"), contextlib.suppress(NotFound):
            state = self._client.inspect_container(_container(handle))["State"]
        if state["Running"] or is_supervised(self._supervisors.run_folder(handle.id)):
            attributes = {"pid": str(state["Pid"])}
            return TaskStatus(
                state="running",
                started_at=_nanoseconds(state["StartedAt"]),
                attributes=attributes,
                is_exiting=not state["Running"],
            )
        return TaskStatus(
            state="exited",
            started_at=_nanoseconds(state["StartedAt"]),
            finished_at=_nanoseconds(state["FinishedAt"]),
            exit=read_exit(self._supervisors.run_folder(handle.id)),
        )

    def stats(self, handle: TaskHandle) -> TaskUsage:
        with self._asking(handle, "measure"):
            try:
                found = self._client.stats(_container(handle), stream=False, one_shot=True)
            except requests.JSONDecodeError:  # podman sends an empty body for an exited container
                raise DriverError("the task is not running") from None
        return usage_of(found, self._meter, handle.id)

    def signal(self, handle: TaskHandle, signal: str) -> None:
        _check_signal(signal)
        with self._asking(handle, "signal"):
            self._client.kill(_container(handle), signal)

    def exec(self, handle: TaskHandle, command: Sequence[str], timeout: float) -> ExecResult:
        return run_to_end(self.exec_session(handle, command, tty=False), timeout)

    def exec_session(self, handle: TaskHandle, command: Sequence[str], tty: bool) -> ExecSession:
        if not command:
            raise DriverError("no command given")
        with self._asking(handle, "run a command in"):
            return ContainerSession(self._client, _container(handle), list(command), tty=tty)

    def reap(self, node_id: str, *, grace: float = REAP_GRACE) -> tuple[str, ...]:
        """Remove this node's orphaned containers and return their IDs. Other nodes may share the daemon."""
        known = set(self._supervisors.known())
        removed = []
        for found in self._client.containers(
            all=True, filters={"label": ["com.orch.task", f"com.orch.node_id={node_id}"]}
        ):
            if found["Labels"]["com.orch.task"] not in known and time.time() - found["Created"] >= grace:
                with contextlib.suppress(APIError):
                    self._remove(found["Id"])
                    removed.append(found["Id"])
        return tuple(removed)

    def _is_running(self, handle: TaskHandle) -> bool:
        return bool(self._client.inspect_container(_container(handle))["State"]["Running"])

    @contextlib.contextmanager
    def _asking(self, handle: TaskHandle, verb: str) -> Iterator[None]:
        """Convert the client's errors to DriverError."""
        try:
            yield
        except APIError as error:
            reason = "no such container" if isinstance(error, NotFound) and not error.explanation else explain(error)
            raise DriverError(f"cannot {verb} container {_container(handle)[:12]}: {reason}") from None
        except requests.RequestException as error:
            raise DriverError(f"the {self.name} daemon is unreachable: {error}", recoverable=True) from None


def _check_signal(name: str) -> None:
    """Windows does not know the signals of a Linux container, so there only the daemon checks the name."""
    if not WINDOWS:
        signal_number(name)


def _start_failure(name: str, error: APIError | requests.RequestException) -> DriverError:
    reason = explain(error) if isinstance(error, APIError) else str(error)
    if "could not select device driver" in reason or "failed to discover GPU vendor" in reason:
        return DriverError(f"the task has GPUs, but the daemon cannot provide them; {INSTALL_TOOLKIT} ({reason})")
    if "unresolvable CDI devices" in reason:
        return DriverError(f"the task has GPUs that no CDI specification describes; {GENERATE_CDI} ({reason})")
    is_server = not isinstance(error, APIError) or (error.status_code or 500) >= 500
    return DriverError(f"container {name} did not start: {reason}", recoverable=is_server)


def _sandbox(alloc_id: str) -> str:
    return f"orch-network-{alloc_id}"


def _container(handle: TaskHandle) -> str:
    """Id of a task's container, or its name if the node has lost the id."""
    alloc_id, _, task = handle.id.partition(".")
    return str(handle.state.get("container") or f"{task}-{alloc_id}")


def _nanoseconds(text: str) -> int:
    return nanoseconds(text.encode())
