"""The state that the hooks of one allocation, and of one task, share."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol, final

from orch.common.interfaces import DeviceReservation, Driver, NetworkSpec, TaskHandle
from orch.common.platform import users
from orch.core.lifecycle.redact import Redactor
from orch.model.allocs.alloc import Allocation, NetworkStatus, TaskEvent
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.jobs.mapped_user import mapped_user
from orch.model.jobs.resources import TaskResources
from orch.model.spec.tasks.task_env import TaskDirs, TaskEnvironment, Tokens, Workload, build
from orch.model.values import SECOND
from orch.node.config import Shared
from orch.node.csi.volumes import MountedVolume
from orch.node.fs.alloc_dir import AllocDir
from orch.node.fs.confined import Confined
from orch.node.fs.files import SHARED
from orch.node.networking.ports import readdressed
from orch.node.state.consul_tokens import TaskTokens
from orch.node.vault.session import VaultSessions

INSIDE: Final = TaskDirs(alloc="/alloc", local="/local", secrets="/secrets")
"""The task directories as a task with its own root file system sees them."""
PASSED_ON: Final = ("PATH", "HOME")
"""The only variables of the node's environment that a task on the host's file system inherits."""
SETTLING_TIME: Final = SECOND
"""How long a new task may install its signal handlers before an overdue renewal notifies it."""


class SetupFailed(Exception):
    """A task cannot be prepared. `event` gives the reason; None means that the start was cancelled."""

    def __init__(self, event: TaskEvent | None, *, recoverable: bool = False) -> None:
        self.event = event
        self.recoverable = recoverable
        super().__init__(event.display_message if event else "cancelled")


@final
@dataclass
class AllocContext:
    """One allocation. The runner replaces `alloc`, `job` and `group` on an in-place update; hooks set the rest."""

    alloc: Allocation
    job: Job
    group: TaskGroup
    directories: AllocDir
    shared: Shared
    network: NetworkSpec = field(default_factory=NetworkSpec)
    network_status: NetworkStatus | None = None
    volumes: Mapping[str, MountedVolume] = field(default_factory=dict)
    """Mounted CSI volumes, by their name in the group."""
    predecessor: AllocDir | None = None
    """The directory of the allocation that this allocation replaces, if that ran on this node."""
    has_run: bool = False
    """Whether a task had started before this agent took the allocation over."""
    fills_disk: bool = False
    """Whether the allocation was evicted for disk space, so that a purge must free its files soon."""
    is_migrating: bool = False
    """Whether the previous allocation's disk is being downloaded from another node."""
    cancellation: threading.Event = field(default_factory=threading.Event)
    """Set when the allocation is being stopped."""
    redactor: Redactor = field(default_factory=Redactor)
    new_addresses: Mapping[str, str] = field(default_factory=dict)
    """The host addresses that have replaced those of a batch allocation's ports, by old address."""

    @property
    def addressed_alloc(self) -> Allocation:
        """The allocation with the host addresses that its ports have now."""
        return readdressed(self.alloc, self.new_addresses)

    def workload(self, task: Task | None) -> Workload:
        """The inputs of an environment that do not depend on task hooks."""
        directories = TaskDirs(alloc=str(self.directories.shared))
        return Workload(
            node=self.shared.node(),
            alloc=self.addressed_alloc,
            job=self.job,
            group=self.group,
            task=task,
            region=self.shared.config.region,
            inside=directories,
            outside=directories,
            network=self.network_status,
        )

    def environment(self) -> TaskEnvironment:
        """The environment in which group-level fields are interpolated."""
        return build(self.workload(None))


class TaskControl(Protocol):
    """What hooks may do to a running task."""

    def running(self) -> tuple[Driver, TaskHandle]:
        """The task's driver and handle. Raises: DriverError if the task is not running."""

    def restart(self, event: TaskEvent) -> None:
        """Restart the task without using up a restart attempt."""

    def fail(self, event: TaskEvent) -> None:
        """Stop the task and mark it failed."""

    def environment_changed(self) -> None:
        """An env template was rewritten: interpolate the task's services again."""


@final
class TaskContext:
    """One task, for the life of its allocation. Each hook adds its part of the environment here."""

    def __init__(self, alloc: AllocContext, task: Task) -> None:
        self.alloc = alloc
        self.shared = alloc.shared
        self.task = task
        self.name = task.name
        self.note: Callable[[TaskEvent], None] = lambda event: None
        """Adds a task event."""
        self.cancellation = threading.Event()
        """Set when the current start is cancelled, or the current run has exited."""
        self.has_run = False
        """Whether the task has started before in this allocation."""
        self.is_held = False
        """Whether the task's present start is that of a hold, which must find all files as the program left them."""
        self.boot_id = alloc.shared.boot_id
        """The boot of the host in which the task last started, or else in which its allocation arrived."""
        self.transfer_steps = 0
        """Grows while the task's run data is transferred or awaited, so that the task does not count as quiet."""
        self.waiting_steps: set[object] = set()
        """The steps of transfers that have reported a problem, and are still repeated."""
        self.quiet_for = 0
        """The threshold of quiet time that this agent has seen the task reach."""
        self.namespace_index: int | None = None
        """The create index of the namespace, for a task that has asked the servers."""
        self.tokens = Tokens()
        self.secrets: Mapping[str, str] = {}
        """The values of `${secret.NAME.KEY}`."""
        self.hook_env: dict[str, str] = {}
        self.template_env: Mapping[str, str] = {}
        self.grants: dict[str, DeviceReservation] = {}
        """Mounts, device files and their variables, by the hook that provides them."""
        self.vaults = VaultSessions(alloc.alloc.id, alloc.directories, alloc.shared)
        self.consul = TaskTokens(alloc.alloc.id, alloc.directories.task, alloc.shared)

    @property
    def has_rebooted(self) -> bool:
        """Whether the host has booted since `boot_id`, so that the task's files may have lost unsynced writes."""
        return self.boot_id != self.shared.boot_id

    @property
    def directory(self) -> Path:
        """The task directory on the host."""
        return self.alloc.directories.task(self.name)

    @property
    def files(self) -> Confined:
        """The task directory, for writing secrets: no symlink in it is followed."""
        return Confined(self.directory, follow=False)

    @property
    def driver(self) -> Driver | None:
        """The task's driver, even if the node has disabled it since the task started."""
        return self.shared.drivers.get(self.task.driver) or self.shared.disabled_drivers.get(self.task.driver)

    @property
    def has_own_root(self) -> bool:
        """Whether the task's driver gives it a root file system of its own."""
        driver = self.driver
        return driver is not None and driver.has_own_root

    @property
    def is_isolated_process(self) -> bool:
        """Whether the task directory itself is the task's root, unlike in a container."""
        return self.task.driver in ("exec", "java", "python") and self.has_own_root

    @property
    def user(self) -> str:
        """The task's `user`, interpolated. Only the servers give a mapped user, so a variable cannot."""
        if "${" not in self.task.user:
            return self.task.user
        user = self.environment().replace(self.task.user)
        return self.task.user if mapped_user(user) else user

    @property
    def effective_user(self) -> str:
        """The host user that the task runs as, where that is known: an isolated process defaults to `nobody`."""
        return self.user or ("nobody" if self.is_isolated_process else "")

    @property
    def owner(self) -> tuple[int, int]:
        """The uid and gid that own the files written for the task."""
        return owner_of(self.user)

    @property
    def secret_mode(self) -> int:
        """The mode of token files. A container's user is unknown, and no host user can reach its directory."""
        return SHARED if self.has_own_root else 0o600

    @property
    def resources(self) -> TaskResources:
        """What the scheduler assigned to the task."""
        given = self.alloc.alloc.allocated_resources
        return (given.tasks.get(self.name) if given else None) or TaskResources()

    def timer(self, kind: str) -> str:
        """A key for the node's timers that is unique to this task."""
        return f"{self.alloc.alloc.id}/{kind}/{self.name}"

    def keep_secret(self, values: Iterable[str]) -> None:
        """Redact these values from all later task events of the allocation."""
        self.alloc.redactor.add(values)

    def environment(self, driver_ports: Mapping[str, int] | None = None) -> TaskEnvironment:
        """The task's environment, with what the hooks have added so far."""
        own = str(self.directory)
        outside = TaskDirs(str(self.alloc.directories.shared), f"{own}/local", f"{own}/secrets", own)
        is_isolated = self.has_own_root
        workload = self.alloc.workload(self.task)._replace(
            inside=INSIDE if is_isolated else outside,
            outside=outside,
            host={} if is_isolated else {name: os.environ[name] for name in PASSED_ON if name in os.environ},
            driver_ports=driver_ports or {},
            tokens=self.tokens,
            secrets=self.secrets,
            hooks=(self.hook_env,),
            devices={name: value for grant in self.grants.copy().values() for name, value in grant.env.items()},
            template=self.template_env,
        )
        return build(workload)


def owner_of(user: str) -> tuple[int, int]:
    """The uid and gid of a user; the agent's own for "" or an unknown user, which the driver then rejects."""
    found = users.find(user) if user else None
    return (found.uid, found.gid) if found else users.current()
