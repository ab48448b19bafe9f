"""The public classes of a task driver."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar, Literal

from orch.plugin.base import Attribute, DeviceFile, Mount, Plugin, PluginError


@dataclass(frozen=True, kw_only=True)
class Task[Config]:
    """A task to run. All values are interpolated, and all paths are the host's."""

    id: str
    name: str
    alloc_id: str
    config: Config
    env: Mapping[str, str]
    user: str
    directory: Path
    """The task's directory, with `local`, `secrets` and `tmp`."""
    shared_directory: Path
    """The directory `alloc`, which the tasks of the allocation share."""
    stdout: Path
    stderr: Path
    """FIFOs from which the node reads the task's logs."""
    cpu_mhz: int
    memory_mb: int
    mounts: Sequence[Mount]
    device_files: Sequence[DeviceFile]
    network_namespace: str
    """The path of the allocation's network namespace; empty for the host's network."""


@dataclass(frozen=True)
class Fingerprint:
    """Whether the driver can run tasks here. An attribute `KEY` becomes the node attribute `driver.NAME.KEY`."""

    health: Literal["healthy", "unhealthy", "undetected"] = "healthy"
    description: str = ""
    """By default the health as a word, such as `Healthy`."""
    attributes: Mapping[str, Attribute] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "description", self.description or self.health.capitalize())


@dataclass(frozen=True)
class Exit:
    """How a task exited. After a signal, `code` is 128 plus the signal's number."""

    code: int
    signal: int = 0
    oom_killed: bool = False


@dataclass(frozen=True)
class Usage:
    """The CPU time of all of a task's processes since its start, and their memory now."""

    cpu_seconds: float = 0.0
    memory_bytes: int = 0


@dataclass(frozen=True)
class Command:
    """A process for the plugin to start on the host. Without `env`, the process gets the plugin's environment."""

    argv: Sequence[str]
    env: Mapping[str, str] | None = None
    directory: Path | None = None


class RunningTask(ABC):
    """A started task. The task must keep running when the plugin's process exits."""

    state: Mapping[str, Any]
    """JSON data that the node stores when the task starts, and later passes to `TaskDriver.recover`."""

    @abstractmethod
    def wait(self) -> Exit:
        """Block until the task has exited. Called once, in a thread of its own."""

    @abstractmethod
    def signal(self, number: int) -> None:
        """Send a signal to the task. SIGKILL must end the task. Does nothing if the task has exited."""

    @abstractmethod
    def usage(self) -> Usage:
        """The task's resource usage."""

    def exec_command(self, argv: Sequence[str], tty: bool) -> Command:
        """The host process that runs `argv` inside the task, for `alloc exec` and script checks."""
        raise PluginError("this driver cannot run commands in a task")

    def destroy(self) -> None:
        """Remove what the exited task has left on the host. The node removes the task's directory."""
        return


class TaskDriver[Config](Plugin, ABC):
    """Starts and recovers tasks. Methods may run in several threads at once."""

    config_type: ClassVar[type]
    """A dataclass whose fields are the keys of a task's `config` block."""
    is_isolated: ClassVar[bool] = False
    """Whether tasks have their own root directory, into which the driver mounts /alloc, /local and /secrets."""
    joins_networks: ClassVar[bool] = False
    """Whether the driver starts a task in `Task.network_namespace`. If not, only the host's network is allowed."""

    def fingerprint(self) -> Fingerprint:
        """The driver's health and attributes."""
        return Fingerprint()

    @abstractmethod
    def start(self, task: Task[Config]) -> RunningTask:
        """Start a task, or raise `PluginError` and leave nothing behind."""

    @abstractmethod
    def recover(self, task: Task[Config], state: Mapping[str, Any]) -> RunningTask:
        """Find a task that an earlier process of the plugin started, or raise `PluginError`."""
