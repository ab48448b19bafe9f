"""python: runs the agent's own interpreter, with the packages of its environment, as `@orch.function` does.

The task is isolated as by `exec` and sees the environment read-only. A node that is not set up to isolate runs the task
as `raw_exec` would, if that driver is enabled. Each namespace has a package cache that only its own tasks can write.
"""

from __future__ import annotations

import json
import logging
import os
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from orch.common.interfaces import Driver, Mount, TaskConfig, TaskHandle
from orch.common.platform import LINUX, users
from orch.drivers.policy import DEFAULT_USER, RUNTIMES
from orch.drivers.processes.python_cache import PythonCaches
from orch.drivers.processes.python_interpreters import find_interpreters, prefix_of
from orch.drivers.processes.python_overlay import CacheOverlay
from orch.drivers.processes.schema import PYTHON
from orch.drivers.processes.supervised import user_identity
from orch.drivers.schema import Written, check_config, is_true
from orch.model.errors import DriverError
from orch.model.nodes.node import DriverInfo
from orch.model.options.drivers import PYTHON_CACHE_MB, PYTHON_DOWNLOADS, PYTHON_INTERPRETERS, PYTHON_ISOLATE
from orch.node.processes import cgroups
from orch.node.processes.executor import SYSTEM_PATH

log: Final = logging.getLogger("orch.drivers")
CACHE_INSIDE: Final = "/python-cache"
LAUNCHER: Final = Path(__file__).parents[2] / "task"
LAUNCHER_INSIDE: Final = "/python-launcher"


def _uv() -> str:
    with suppress(ImportError, FileNotFoundError):
        from uv import find_uv_bin

        return os.path.realpath(find_uv_bin())
    return ""


def _interpreter_paths() -> Iterator[Path]:
    """What the interpreter needs: its prefixes, installed packages, uv, and each link on the way to the binary."""
    yield from map(Path, (sys.base_prefix, sys.prefix))
    yield from (Path(one) for one in sys.path if one.endswith(("site-packages", "dist-packages")))
    yield LAUNCHER.parent  # orch itself, with which a run starts runs; an editable installation has it elsewhere
    link = Path(sys.executable)
    while link.is_symlink():
        link = Path(os.path.normpath(link.parent / link.readlink()))
        yield link.parent
    if uv := _uv():
        yield Path(uv)


def interpreter_mounts(others: Iterable[Path]) -> tuple[Mount, ...]:
    """Read-only mounts of these paths and of the other interpreters, without those that `exec` shows anyway."""
    chosen = [Path("/usr"), Path("/bin")]
    for path in sorted({*_interpreter_paths(), *map(prefix_of, others)}):
        if path.exists() and path != Path("/") and not any(path.is_relative_to(other) for other in chosen):
            chosen.append(path)
    return tuple(Mount(host_path=str(path.resolve()), task_path=str(path), read_only=True) for path in chosen[2:])


def _why_unisolated(record: Path) -> str:
    """Why this node is not set up to isolate, or "". Whether isolation works at the moment plays no part.

    The file `record` remembers that the node was set up, because a runtime may be missing later during its upgrade.
    """
    if not (LINUX and users.is_root()):
        return "the agent does not run as root on Linux"
    if record.exists():
        return ""
    if not any(shutil.which(name, path=SYSTEM_PATH) for name in RUNTIMES):
        return f"neither {' nor '.join(RUNTIMES)} is installed"
    if cgroups.is_unmounted():
        return "no cgroup file system is mounted"
    with suppress(OSError):  # an agent must start on a full disk
        record.touch()
    return ""


class PythonDriver:
    """Translates a task for `exec` or `raw_exec`, and leaves everything else to that driver."""

    name = "python"

    def __init__(self, isolated: Driver, plain: Driver | None, cache: Path, options: Mapping[str, str]) -> None:
        self._reason = _why_unisolated(cache.with_suffix(".isolated"))
        if not PYTHON_ISOLATE.of(options):
            self._reason = f"the node option {PYTHON_ISOLATE.name} is 0"
        self._runner = isolated
        if self._reason and plain is not None:
            log.warning("python tasks run without isolation, as the agent's user: %s", self._reason)
            self._runner = plain
        self._has_plain = plain is not None
        self.caches = PythonCaches(cache, PYTHON_CACHE_MB.of(options), is_isolated=self._runner.has_own_root)
        self.files = self.caches
        self._interpreters = find_interpreters(PYTHON_INTERPRETERS.of(options))
        self.host_paths = (*getattr(self._runner, "host_paths", ()), *map(str, self._interpreters.values()))
        self._downloads = str(int(PYTHON_DOWNLOADS.of(options) and bool(_uv())))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._runner, name)

    def fingerprint(self) -> DriverInfo:
        info = self._runner.fingerprint()
        if not info.healthy:
            advice = (
                f"; repair the host, or set the node option {PYTHON_ISOLATE.name}=0 to use raw_exec"
                if self._has_plain
                else ", and raw_exec is off"
            )
            return replace(info, health_description=f"cannot isolate tasks ({info.health_description}){advice}")
        version = "{}.{}.{}".format(*sys.version_info)
        attributes = {
            "driver.python": "1",
            "driver.python.version": version,
            "driver.python.versions": ",".join(dict.fromkeys([version, *self._interpreters])),
            "driver.python.downloads": self._downloads,
        }
        if not self._runner.has_own_root:
            info = replace(info, health_description=f"Healthy, but tasks are not isolated: {self._reason}")
        return replace(info, attributes=attributes)

    def validate(self, config: Written) -> tuple[str, ...]:
        return check_config(config, PYTHON)

    def start_task(self, task: TaskConfig) -> TaskHandle:
        if problems := self.validate(task.config):
            raise DriverError("; ".join(problems))
        is_isolated, cache = self._runner.has_own_root, self._own_cache(task)
        env = {
            "ORCH_PYTHON_CACHE": CACHE_INSIDE if is_isolated else str(cache),
            "ORCH_PYTHON_INTERPRETERS": json.dumps(self._interpreters, default=str),
            "ORCH_PYTHON_DOWNLOADS": self._downloads,
            "ORCH_UV": _uv(),
            **task.env,
        }
        mounts: tuple[Mount, ...] = ()
        if is_isolated:
            cache_mount = Mount(host_path=str(cache), task_path=CACHE_INSIDE)
            mounts = (*interpreter_mounts(self._interpreters.values()), cache_mount)
        arguments = list(task.config.get("args") or ())
        if plan := _plan(task.config):
            if "project" in plan and ("pip" in plan or "requirements" in plan):
                raise DriverError("a project names its own packages: remove pip and requirements")
            launcher = Path(LAUNCHER_INSIDE) if is_isolated else LAUNCHER
            if is_isolated:
                mounts += (Mount(host_path=str(LAUNCHER), task_path=LAUNCHER_INSIDE, read_only=True),)
            arguments = [str(launcher / "entry.py"), json.dumps({**plan, "script": arguments})]
        config = {"command": "/usr/bin/env", "args": [sys.executable, *arguments]}
        translated = replace(task, config=config, env=env, mounts=(*mounts, *task.mounts))
        if (plan.keys() - {"ray"} or task.env.get("ORCH_PYTHON_PACKAGES")) and LINUX and users.is_root():
            handle = self._start_on_overlay(translated, cache)
        else:
            handle = self._runner.start_task(translated)
        # After an upgrade, the agent has another interpreter than the one that the task can see.
        return replace(handle, driver=self.name, state={**handle.state, "python": sys.executable})

    def _start_on_overlay(self, task: TaskConfig, cache: Path) -> TaskHandle:
        overlay = CacheOverlay.of(task)
        try:
            overlay.mount(cache)
        except OSError as error:
            log.warning("task %s copies its Python environment, because the node has no overlay: %s", task.id, error)
            overlay.remove()
            return self._runner.start_task(task)
        try:
            handle = self._runner.start_task(overlay.shown_to(task, is_isolated=self._runner.has_own_root))
        except BaseException:
            overlay.remove()
            raise
        if self._runner.has_own_root:
            overlay.unmount()  # the running task has its own mounts
        return replace(handle, state={**handle.state, "overlay": str(overlay.directory)})

    def destroy_task(self, handle: TaskHandle) -> None:
        self._runner.destroy_task(handle)
        if directory := handle.state.get("overlay"):
            CacheOverlay(Path(directory)).remove()
        self.caches.release(handle.id)
        self.caches.trim_soon()

    def _own_cache(self, task: TaskConfig) -> Path:
        """The cache of the task's namespace and user. Tasks cannot change the directory above it."""
        user = task.user or (DEFAULT_USER if self._runner.has_own_root else "")
        owner = (found["uid"], found["gid"]) if (found := user_identity(user)) else None
        try:
            cache = self.caches.acquire(f"{task.namespace}/{user}", task.namespace_index, owner, task.id, task.task_dir)
        except OSError as error:
            raise DriverError(f"cannot create the package cache: {error}", recoverable=True) from error
        self.caches.trim_soon()
        return cache


def _plan(config: Written) -> dict[str, object]:
    """What the launcher of Python runs prepares for a task of a job file; empty if the task needs nothing."""
    files = [config["requirements"]] if config.get("requirements") else []
    plan = {"pip": config.get("pip"), "requirements": files, "project": config.get("project")}
    return {name: value for name, value in {**plan, "ray": is_true(config.get("ray"))}.items() if value}
