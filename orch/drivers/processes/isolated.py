"""exec and java: processes with their own root, namespaces and limits, started by runc or crun.

A task's bundle is `<directory>/<task id>`. The OCI configuration and the runtime's state contain the task's
environment, so both are on a tmpfs at `<bundle>/memory`. A bundle without that directory keeps its state in
`<directory>/.state`.
"""

# ruff: noqa: E402

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

assert sys.platform == "linux"

from typing import cast

from msgspec.structs import replace

from orch.common.interfaces import ExecSession, LogFiles, TaskConfig, TaskHandle
from orch.common.limits.deadlines import PathHangs, probe_unless_recent, which
from orch.common.platform import users
from orch.common.platform.types import User
from orch.drivers.cores import Cores
from orch.drivers.hidden_paths import HiddenPaths
from orch.drivers.policy import (
    DEFAULT_USER,
    DENIED_USERS,
    RUNTIMES,
    UNPRIVILEGED_CAPS,
    DeniedIds,
    allowed_capabilities,
    capability_problems,
    denied_users,
    denies_root,
    work_dir_problems,
)
from orch.drivers.processes.bundle import bundle_config, capabilities
from orch.drivers.processes.java import java_arguments, java_info, java_problems
from orch.drivers.processes.schema import EXEC, JAVA, IsolationConfig
from orch.drivers.processes.session import SupervisedSession
from orch.drivers.processes.supervised import SupervisedDriver, make_executable, search_path
from orch.drivers.processes.task_root import SHOWN, HostView, prepare_root
from orch.drivers.read_only import pin_read_only
from orch.drivers.schema import Field, Written, config_of, convert
from orch.model.errors import DriverError
from orch.model.jobs.resources import MemoryShare, TaskResources
from orch.model.nodes.node import DriverInfo
from orch.model.options.drivers import EXEC_CAPS, EXEC_IPC_MODE, EXEC_IPC_MODES, EXEC_PID_MODE, EXEC_PID_MODES
from orch.model.options.option import renamed
from orch.node.fs import mounts
from orch.node.fs.confined import Confined
from orch.node.processes import cgroups
from orch.node.processes.executor import SYSTEM_PATH, Supervisors
from orch.node.supervisor.messages import Launch

OWN_PROGRAMS: Final = ("/usr/local/bin", "/usr/bin", "/bin")
"""The directories of the task's root in which a template or an artifact can provide a command."""
PROBE_TIMEOUT: Final = 30
PINS: Final = "pins"


@dataclass(frozen=True, kw_only=True)
class IsolationPolicy:
    """The node options of the exec or the java driver."""

    allowed_caps: tuple[str, ...] = UNPRIVILEGED_CAPS
    host_namespaces: tuple[str, ...] = ()
    denied_users: tuple[str, ...] = DENIED_USERS
    denied_ids: DeniedIds = field(default_factory=DeniedIds)
    default_modes: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, options: Mapping[str, str], driver: str) -> IsolationPolicy:
        """From the node's options."""
        own = renamed(options, f"{driver}.", "exec.")
        modes = {"pid": EXEC_PID_MODES.of(own), "ipc": EXEC_IPC_MODES.of(own)}
        defaults = {"pid": EXEC_PID_MODE.of(own), "ipc": EXEC_IPC_MODE.of(own)}
        denied, caps = denied_users(options, driver), EXEC_CAPS.given(own)
        return cls(
            allowed_caps=UNPRIVILEGED_CAPS if caps is None and denies_root(denied) else allowed_capabilities(caps),
            host_namespaces=tuple(kind for kind, allowed in modes.items() if "host" in (*allowed, defaults[kind])),
            default_modes={f"{kind}_mode": mode for kind, mode in defaults.items()},
            denied_ids=DeniedIds.of(options, driver),
            denied_users=denied,
        )


class IsolatedDriver(SupervisedDriver):
    """Runs a command inside a bundle. `shown`: the host directories that tasks see (`chroot_env`).

    `hidden`: orch's own files, which tasks do not see even there.
    """

    name = "exec"
    has_own_root = True
    is_isolated = True
    fields: Mapping[str, Field] = EXEC

    def __init__(
        self,
        supervisors: Supervisors,
        directory: Path,
        shown: Sequence[str] = SHOWN,
        *,
        hidden: Sequence[str] = (),
        policy: IsolationPolicy | None = None,
        cores: Cores | None = None,
    ) -> None:
        self._policy = policy or IsolationPolicy()
        super().__init__(supervisors, cores=cores, denied_users=self._policy.denied_users)
        self._directory = directory
        self._shown = tuple(shown)
        self._view = HostView(self._shown, HiddenPaths(hidden, directory / f".hidden-{self.name}.json"))
        self.host_paths = self._shown
        """What each start touches, for `node/tasks/task_paths.py`."""
        self._runtime: str | None = None
        self._looking = threading.Lock()

    def fingerprint(self) -> DriverInfo:
        if os.getuid() != 0:
            return _absent("requires root")
        with self._looking:  # concurrent task starts share one probe directory
            problems = "" if self._runtime is not None else self._find_runtime()
        if problems:
            return _absent(problems)
        return DriverInfo(
            attributes={f"driver.{self.name}": "1"}, detected=True, healthy=True, health_description="Healthy"
        )

    def _find_runtime(self) -> str:
        """Select the first container runtime that works. If none does, return the problem with each."""
        problems = []
        for name in RUNTIMES:
            path = shutil.which(name, path=SYSTEM_PATH)
            problem = "is not installed" if path is None else self._try(path)
            if not problem:
                self._runtime = path
                return ""
            problems.append(f"{name} {problem}")
        return "; ".join(problems)

    def _try(self, runtime: str) -> str:
        """Run `true` as a task. Returns an error message, or ""."""
        directory = self._directory / f".probe-{self.name}"
        probe = f"probe-{self.name}-{threading.get_native_id()}"  # names cgroups, and a process may run several nodes
        try:
            for path in self.host_paths:
                probe_unless_recent(path)
            self._remove_probe(runtime, directory)  # an earlier agent may have been killed during its probe
            for inner in ("alloc/logs", "task"):
                (directory / inner).mkdir(parents=True)
            logs = LogFiles(folder="", name="")
            task = TaskConfig(
                id=probe,
                alloc_id="",
                task_name="probe",
                task_dir=f"{directory}/task",
                alloc_dir=f"{directory}/alloc",
                logs=logs,
                resources=TaskResources(memory=MemoryShare(memory_mb=64)),
            )
            config = self._configure(task, ["/bin/true"], directory / PINS)
            (directory / "config.json").write_text(json.dumps(config))
            done = _run([runtime, "--root", f"{directory}/state", "run", "--bundle", str(directory), probe])
            return "" if done.returncode == 0 else f"does not work here: {_runtime_message(done.stderr)[-300:]}"
        except (DriverError, PathHangs) as error:
            return f"does not work here: {error}"
        except subprocess.TimeoutExpired:
            return f"did not finish its probe within {PROBE_TIMEOUT} s"
        finally:
            self._remove_probe(runtime, directory)
            _remove_groups(probe)

    @staticmethod
    def _remove_probe(runtime: str, directory: Path) -> None:
        """Remove the containers and files that a probe left."""
        for left in (directory / "state").glob("*"):
            with contextlib.suppress(subprocess.TimeoutExpired):
                _run([runtime, "--root", f"{directory}/state", "delete", "--force", left.name])
            _remove_groups(left.name)
        mounts.unpin(directory / PINS)
        Confined(directory.parent).remove(directory.name)

    def validate(self, config: Written) -> tuple[str, ...]:
        if problems := super().validate(config):
            return problems
        given = cast(IsolationConfig, convert(config, self.fields))
        modes = [
            f'{kind}_mode "host" is not allowed; add it to the node option {self.name}.allowed_modes.{kind}'
            for kind in ("pid", "ipc")
            if given.get(f"{kind}_mode") == "host" and kind not in self._policy.host_namespaces
        ]
        caps = capability_problems(given.get("cap_add", ()), self._policy.allowed_caps, f"{self.name}.allow_caps")
        return (*modes, *caps, *work_dir_problems(given.get("work_dir", "")))

    def command(self, task: TaskConfig) -> list[str]:
        """The program and its arguments, with the program's path as seen inside the task."""
        return [self.find_inside(task.config["command"], task), *(task.config.get("args") or ())]

    def find_inside(self, command: str, task: TaskConfig) -> str:
        """A program's path as the task sees it: in the task's directories, /alloc, a volume, or a shown directory."""
        relative, is_name = command.lstrip("/"), "/" not in command
        for inside in ("/local", "", *(OWN_PROGRAMS if is_name else ())):
            file = Path(f"{task.task_dir}{inside}", relative)
            if file.is_file() and not (inside in OWN_PROGRAMS and file.resolve() != file):  # a link to the host's file
                make_executable(file, task.task_dir)
                return f"{inside}/{relative}"
        for inside in ("", *(mount.task_path.rstrip("/") for mount in task.mounts if is_name)):
            if _mounted(f"{inside}/{relative}", task) is not None:
                return str(Path("/", inside, relative))
        found = command if command.startswith("/") else self._which(command, task.env.get("PATH", ""))
        if (
            found is None
            or not Path(found).exists()
            or not any(Path(found).is_relative_to(shown) for shown in self._shown)
        ):
            raise DriverError(f'the command "{command}" does not exist in the task\'s root directory')
        return found

    def _which(self, command: str, path: str = "") -> str | None:
        """Search the part of the PATH that tasks can see."""
        visible = [one for one in search_path(path).split(":") if any(map(Path(one).is_relative_to, self._shown))]
        return which(command, path=":".join(visible))

    def plan(self, task: TaskConfig, cpuset: str = "") -> Launch:
        self._require_runtime()  # before any file exists that only the runtime can clean up
        self._policy.denied_ids.check(task.user or DEFAULT_USER)
        modes = {key: task.config.get(key) or mode for key, mode in self._policy.default_modes.items()}
        task = replace(task, config={**task.config, **modes})
        bundle = self._bundle(task.id)
        self._remove_bundle(task.id)
        bundle.mkdir(parents=True)
        memory = bundle / "memory"
        config = self._configure(task, self.command(task), bundle / PINS, cpuset)
        mounts.mount_memory(memory)
        (memory / "config.json").write_text(json.dumps(config))
        run = ["run", "--detach", "--bundle", str(memory), "--pid-file", f"{memory}/pid", task.id]
        runtime = self._runtime_spec(task.id, ["--log", f"{memory}/log", *run])
        return {**runtime, "pid_file": f"{memory}/pid", "error_file": f"{memory}/log", "made_cgroups": _groups(task.id)}

    def _configure(self, task: TaskConfig, argv: Sequence[str], pins: Path, cpuset: str = "") -> dict[str, object]:
        """Prepare the task's root and mounts, and return its OCI configuration. Raises: DriverError."""
        user = self._user(task.user or DEFAULT_USER)
        caps = capabilities(config_of(task, IsolationConfig), user.uid == 0, self._policy.allowed_caps)
        shown = prepare_root(task, self._view, user.gid, can_change_user="SETUID" in caps)
        masked = self._view.masks((*shown, *task.mounts))
        pinned = pin_read_only((*shown, *task.mounts), pins)
        task = replace(task, mounts=pinned[len(shown) :])
        return bundle_config(task, argv, user, caps, shown=pinned[: len(shown)], masked=masked, cpuset=cpuset)

    def _user(self, name: str) -> User:
        """The account of a task. A member of root's group could read the files that root shares with its group."""
        user = users.find(name)
        if user is None:
            raise DriverError(f'the user "{name}" does not exist on this node')
        if denies_root(self._policy.denied_users) and 0 in users.groups(user):
            raise DriverError(f'the node option user.denylist forbids root, and the user "{name}" is in its group')
        return user

    def start_task(self, task: TaskConfig) -> TaskHandle:
        try:
            return super().start_task(task)
        except DriverError as error:
            raise DriverError(_runtime_message(str(error)), recoverable=error.recoverable) from None
        finally:
            mounts.unpin(self._bundle(task.id) / PINS)  # the running task has its own mounts

    def clean_up(self, handle: TaskHandle) -> None:
        super().clean_up(handle)
        self._remove_bundle(handle.id)

    def _remove_bundle(self, task_id: str) -> None:
        bundle = self._bundle(task_id)
        if bundle.exists():
            self._delete(task_id)
            _remove_groups(task_id)
            mounts.unpin(bundle / PINS)
            mounts.unmount(bundle / "memory")
            Confined(self._directory).remove(task_id)

    def exec_session(self, handle: TaskHandle, command: Sequence[str], tty: bool) -> ExecSession:
        if not command:
            raise DriverError("no command given")
        arguments = ["exec", *(["--tty", "--env", "TERM=xterm"] if tty else []), handle.id, *command]
        spec: Launch = {**self._runtime_spec(handle.id, arguments), "tty": tty}
        return SupervisedSession(self._supervisors, handle.id, spec)

    def _bundle(self, task_id: str) -> Path:
        return self._directory / task_id

    def _require_runtime(self) -> str:
        """The path of the container runtime, which is probed on first use. Raises: DriverError."""
        if self._runtime is None:
            info = self.fingerprint()
            if self._runtime is None:
                raise DriverError(f"the {self.name} driver does not work here: {info.health_description}")
        return self._runtime

    def _runtime_spec(self, task_id: str, arguments: Sequence[str]) -> Launch:
        """The launch of the container runtime for one task's container."""
        runtime = self._require_runtime()
        memory = self._bundle(task_id) / "memory"
        state = memory / "state" if memory.exists() else self._directory / ".state"
        argv = [runtime, "--root", str(state), *arguments]
        return {"argv": argv, "path": runtime, "env": {"PATH": SYSTEM_PATH}, "cwd": "/"}

    def reap(self, is_known: Callable[[str], bool]) -> None:
        """Remove the containers of unknown tasks, which stay behind when the runtime hangs."""
        with contextlib.suppress(DriverError):  # the runtime still hangs
            for bundle in self._directory.glob("[!.]*"):
                if not is_known(bundle.name):
                    self.clean_up(TaskHandle(driver=self.name, id=bundle.name))

    def _delete(self, task_id: str) -> None:
        """Delete a container if it exists. Raises: DriverError if the runtime hangs."""
        try:
            _run(self._runtime_spec(task_id, ("delete", "--force", task_id))["argv"])
        except (OSError, subprocess.TimeoutExpired) as error:
            raise DriverError(f"the container runtime is not responding: {error}", recoverable=True) from None


@final
class JavaDriver(IsolatedDriver):
    """Runs a jar or a class; the heap size is derived from the task's memory."""

    name = "java"
    fields = JAVA

    def fingerprint(self) -> DriverInfo:
        found = self._which("java")
        if found is None:
            return _absent("java is not installed")
        base = super().fingerprint()
        return java_info(found) if base.detected else base

    def validate(self, config: Written) -> tuple[str, ...]:
        return (*super().validate(config), *java_problems(config))

    def command(self, task: TaskConfig) -> list[str]:
        java, jar = self.find_inside("java", task), task.config.get("jar_path", "")
        if jar and not Path(task.task_dir, jar.lstrip("/")).is_file() and _mounted(jar, task) is None:
            raise DriverError(f"jar_path {jar} is not in the task directory")
        return [java, *java_arguments(task, jar)]


def _mounted(path: str, task: TaskConfig) -> Path | None:
    """The host file behind a path in /alloc or in a volume, if that file exists."""
    inside = Path("/", path)
    for place, directory in (
        ("/alloc", task.alloc_dir),
        *((mount.task_path, mount.host_path) for mount in task.mounts),
    ):
        if inside.is_relative_to(place) and (file := Path(directory, inside.relative_to(place))).is_file():
            return file
    return None


def _run(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Run the container runtime and wait for its exit. Raises: TimeoutExpired."""
    return subprocess.run(
        command, capture_output=True, text=True, timeout=PROBE_TIMEOUT, stdin=subprocess.DEVNULL, check=False
    )


def _runtime_message(log: str) -> str:
    """The last message of the runtime's log, without its timestamp, which would make every fingerprint differ."""
    messages = re.findall(r'msg="((?:[^"\\]|\\.)*)"', log)
    return messages[-1].replace('\\"', '"') if messages else re.sub(r"\d{4}-\d\d-\d\dT\S+ ", "", log.strip())


def _absent(reason: str) -> DriverInfo:
    return DriverInfo(detected=False, healthy=False, health_description=reason)


def _groups(task_id: str) -> list[str]:
    """The cgroups that the runtime creates for a task."""
    if cgroups.version() == "v2":
        return [f"{cgroups.ROOT}/{cgroups.PARENT}/{task_id}"]
    return [f"{cgroups.ROOT}/{name}/{cgroups.PARENT}/{task_id}" for name in ("memory", "freezer")]


def _remove_groups(task_id: str) -> None:
    cgroups.remove(cgroups.find(task_id))
