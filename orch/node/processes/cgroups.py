"""One cgroup for each task, so that all of its processes can be counted, limited and killed.

Task cgroups are `orch/<task id>`, outside the agent's own cgroup: stopping the agent's service must not kill tasks.
In a container or a delegated unit, `orch` is below the cgroup of that container or unit (`cgroup_owner.py`).
With cgroup v1 a task has one such directory in the hierarchy of each controller. On other systems than Linux
there are no controllers, and these functions do nothing.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from orch.common.platform import LINUX, processes
from orch.node.processes.cgroup_owner import find_owned_cgroup
from orch.node.supervisor.kill import read_control, write_control

ROOT: Final = Path("/sys/fs/cgroup")
PARENT: Final = f"{find_owned_cgroup(ROOT)}/orch".removeprefix("/")
"""Of the tasks' cgroups, from the top of a hierarchy."""
CONTAINER_PARENT: Final = "orch.slice"
"""Of containers whose cgroups systemd manages, on cgroup v2."""
REMOVE_TIMEOUT: Final = 2.0
TASK_SHARE: Final = 4
"""By default a task may have one in this many of the host's process ids."""
SUPERVISORS: Final = "supervisors"
"""The cgroup of the zygote and the supervisors."""
MOUNTS: Final = Path("/proc/self/mounts")
INIT: Final = "init"
"""The leaf that takes the processes of the cgroup above `PARENT`."""
CONTROLLERS: Final = ("pids", "memory", "cpu", "cpuset")
MIN_SHARES, MAX_SHARES = 2, 262_144
_preparing: Final = threading.Lock()
_versions: Final[dict[Path, str]] = {}
_controllers: Final[dict[Path, frozenset[str]]] = {}
"""What probes have found, by root. A failure is never remembered, because later tasks would run without limits."""


class Limits(NamedTuple):
    """Limits of a cgroup; zero or "" means none. Memory is in bytes, `shares` as in cgroup v1."""

    memory: int = 0
    reservation: int = 0
    shares: int = 0
    cpuset: str = ""

    @property
    def weight(self) -> int:
        """`shares` on the scale of cgroup v2's `cpu.weight`."""
        return 1 + (self.shares - MIN_SHARES) * 9999 // (MAX_SHARES - MIN_SHARES)


NO_LIMITS: Final = Limits()


def is_unmounted() -> bool:
    """Whether the mount table has no cgroup file system. False if the table cannot be read."""
    try:
        lines = MOUNTS.read_bytes().splitlines()
    except OSError:
        return False
    return not any(line.split(b" ")[2:3] in ([b"cgroup"], [b"cgroup2"]) for line in lines)


def version(root: Path = ROOT) -> str:
    """`v2` for the unified hierarchy; `v1` for one hierarchy per controller, also in hybrid mode; else ""."""
    if not LINUX:
        return ""
    if root not in _versions:
        if (root / "cgroup.controllers").exists():
            _versions[root] = "v2"
        elif any((root / name / "tasks").exists() for name in CONTROLLERS):
            _versions[root] = "v1"
    return _versions.get(root, "v1")


@cache
def default_limit() -> int:
    """The default limit on a task's processes and threads, which leaves enough for other tasks and the agent."""
    return _host_limit() // TASK_SHARE if LINUX else 0


def _host_limit() -> int:
    return min(int(Path("/proc/sys/kernel", name).read_text()) for name in ("pid_max", "threads-max"))


def process_ids(root: Path = ROOT) -> tuple[int, int]:
    """The process IDs in use and their limit: the host's, or those of a tighter cgroup above the tasks."""
    if not LINUX:
        return 0, 0
    threads = _read("/proc/loadavg").partition("/")[2].partition(" ")[0]
    pools = [(int(threads or 0), _host_limit())]
    for group in (_owned(_pids_tree(root)), f"{_pids_tree(root)}/{PARENT}"):
        if (limit := _read(f"{group}/pids.max")).isdecimal():
            pools.append((int(_read(f"{group}/pids.current") or 0), int(limit)))
    return min(pools, key=lambda pool: pool[1] - pool[0])


def count_processes(name: str, root: Path = ROOT) -> int:
    """A task's processes and threads; 0 without a cgroup."""
    return int(_read(f"{_pids_tree(root)}/{PARENT}/{name}/pids.current") or 0)


def members(name: str, root: Path = ROOT) -> list[str]:
    """The IDs of a task's processes; none without a cgroup."""
    return _read(f"{_pids_tree(root)}/{PARENT}/{name}/cgroup.procs").split()


def _pids_tree(root: Path) -> str:
    return str(root) if version(root) == "v2" else f"{root}/pids"


def _owned(tree: Path | str) -> Path:
    """The cgroup above `PARENT` in a hierarchy. The node changes nothing further up."""
    return Path(tree, PARENT).parent


def _tree_of(group: str) -> str:
    """The hierarchy of a task's cgroup."""
    return group.rpartition(f"/{PARENT}/")[0]


def controllers(root: Path = ROOT) -> frozenset[str]:
    """The controllers that can limit tasks on this host. Each call tries again to set up the missing controllers."""
    if not LINUX:
        return frozenset()
    with _preparing:
        known = _controllers.get(root, frozenset())
        missing = [name for name in CONTROLLERS if name not in known]
        if version(root) == "v1":
            known |= {name for name in missing if _prepare_v1(root / name)}
        elif missing:
            known |= _prepare_v2(root)
        _controllers[root] = known
        return known


def _prepare_v2(root: Path) -> frozenset[str]:
    try:
        (root / PARENT / SUPERVISORS).mkdir(parents=True, exist_ok=True)
    except OSError:
        return frozenset()
    if not os.access(root / PARENT, os.W_OK):
        return frozenset()
    if _vacate(_owned(root)):
        for group in (_owned(root), root / PARENT):
            for name in set(CONTROLLERS) - set(_read(f"{group}/cgroup.subtree_control").split()):
                write_control(f"{group}/cgroup.subtree_control", f"+{name}")
    return frozenset(_read(f"{root}/{PARENT}/cgroup.subtree_control").split()).intersection(CONTROLLERS)


def _prepare_v1(tree: Path) -> bool:
    if not (tree / "tasks").exists():
        return False
    try:
        (tree / PARENT).mkdir(exist_ok=True)
    except OSError:
        return False
    for name in ("cpuset.cpus", "cpuset.mems") if tree.name == "cpuset" else ():
        if not _read(f"{tree}/{PARENT}/{name}"):  # a new v1 cpuset is empty, and accepts no process
            write_control(f"{tree}/{PARENT}/{name}", _read(f"{_owned(tree)}/{name}"))
    return os.access(tree / PARENT, os.W_OK)


def _vacate(root: Path) -> bool:
    """Move the processes of the owned cgroup into a leaf; return whether controllers can be enabled.

    Only the host's real root, which has no `cgroup.type`, may hold processes and enable controllers for its children.
    """
    if not (root / "cgroup.type").exists():
        return True
    for _ in range(10):  # processes fork during the move
        members = _read(f"{root}/cgroup.procs").split()
        if not members:
            return True
        with contextlib.suppress(OSError):
            (root / INIT).mkdir(exist_ok=True)
        for pid in members:
            write_control(f"{root}/{INIT}/cgroup.procs", pid)
    return False


def create(name: str, max_processes: int = 0, root: Path = ROOT, limits: Limits = NO_LIMITS) -> tuple[str, ...]:
    """Create a task's cgroup, with the limits that the host can enforce. Returns its directories; none without root.

    Raises: OSError if a controller that has worked before fails.
    """
    available = controllers(root)
    groups: list[str] = []
    for tree, files in _settings(root, max_processes, limits).items():
        if tree and tree not in available:
            continue
        group = f"{root}/{tree}/{PARENT}/{name}" if tree else f"{root}/{PARENT}/{name}"
        try:
            _make_group(group, root)
        except OSError as error:
            if not available:
                continue
            remove(tuple(groups))
            raise OSError(error.errno, f"cannot create the task's cgroup {group}: {error.strerror}") from None
        for file, value in files.items():
            write_control(f"{group}/{file}", str(value))
        groups.append(group)
    return tuple(groups)


def _make_group(group: str, root: Path) -> None:
    """Create a cgroup, and its parent if another program has removed the parent. Idempotent. Raises: OSError."""
    try:
        os.mkdir(group)  # noqa: PTH102  # on the path of every task start
    except FileExistsError:
        pass
    except FileNotFoundError:
        if (root / "cgroup.controllers").exists():
            _prepare_v2(root)
        else:
            _prepare_v1(Path(_tree_of(group)))
        Path(group).mkdir()


def _settings(root: Path, max_processes: int, limits: Limits) -> dict[str, dict[str, int | str]]:
    """Control files and their values, in the order of writing, by v1 hierarchy; "" is the unified hierarchy."""
    found: dict[str, dict[str, int | str]] = {"pids": {"pids.max": max_processes or "max"}}
    is_v2 = version(root) == "v2"
    memory: dict[str, int | str] = {}
    if limits.memory and is_v2:
        memory = {"memory.max": limits.memory, "memory.swap.max": 0}
    elif limits.memory:
        memory = {"memory.limit_in_bytes": limits.memory, "memory.memsw.limit_in_bytes": limits.memory}
    if limits.reservation:
        memory["memory.low" if is_v2 else "memory.soft_limit_in_bytes"] = limits.reservation
    if memory:
        found["memory"] = memory
    if limits.shares:
        found["cpu"] = {"cpu.weight": limits.weight} if is_v2 else {"cpu.shares": limits.shares}
    if limits.cpuset:
        found["cpuset"] = {"cpuset.cpus": limits.cpuset}
        if not is_v2:
            found["cpuset"]["cpuset.mems"] = _read(f"{root}/cpuset/{PARENT}/cpuset.mems")
    return {"": {name: value for files in found.values() for name, value in files.items()}} if is_v2 else found


def set_cpuset(name: str, cpuset: str, root: Path = ROOT) -> None:
    """Change the cores of a running task. With cgroup v1 most tasks start without a cpuset, and get theirs here."""
    group = cpuset_group(name, root)
    if not LINUX or write_control(f"{group}/cpuset.cpus", cpuset) or version(root) == "v2":
        return
    source = f"{root}/pids/{PARENT}/{name}"
    if "cpuset" not in controllers(root) or not _read(f"{source}/cgroup.procs"):
        return
    Path(group).mkdir(exist_ok=True)
    for file, value in _settings(root, 0, Limits(cpuset=cpuset))["cpuset"].items():
        write_control(f"{group}/{file}", str(value))
    _gather(source, group)


def _gather(source: str, group: str) -> bool:
    """Put the processes of a cgroup into a cgroup of another v1 hierarchy too. Returns whether all are there."""
    for _ in range(10):  # processes fork during the move
        missing = set(_read(f"{source}/cgroup.procs").split()) - set(_read(f"{group}/cgroup.procs").split())
        if not missing:
            return True
        for pid in missing:
            write_control(f"{group}/cgroup.procs", pid)
    return False


def freezable_group(name: str, root: Path = ROOT) -> str:
    """The cgroup whose freezer stops a task, or "". With v1, a task of the host joins the freezer only here."""
    source = f"{_pids_tree(root)}/{PARENT}/{name}"
    if not members(name, root):
        return ""
    if version(root) == "v2":
        return source
    if not _prepare_v1(root / "freezer"):
        return ""
    group = freezer_group(name, root)
    with contextlib.suppress(OSError):
        Path(group).mkdir(exist_ok=True)
    return group if _gather(source, group) else ""


def freezer_group(name: str, root: Path = ROOT) -> str:
    """With cgroup v1, the directory that `freezable_group` makes."""
    return f"{root}/freezer/{PARENT}/{name}"


def cpuset_group(name: str, root: Path = ROOT) -> str:
    """The directory that holds a task's cpuset, if the task has a cpuset."""
    return f"{root}/{PARENT}/{name}" if version(root) == "v2" else f"{root}/cpuset/{PARENT}/{name}"


def usable_cores(root: Path = ROOT) -> set[int]:
    """The cores that task cgroups can use."""
    text = _read(f"{_owned(root)}/cpuset.cpus.effective") or _read(f"{_owned(root / 'cpuset')}/cpuset.cpus")
    ranges = [[int(end) for end in part.split("-")] for part in text.split(",") if part]
    cores = {core for ends in ranges for core in range(ends[0], ends[-1] + 1)}
    if sys.platform == "linux":
        cores = cores or os.sched_getaffinity(0)
    return cores


def group_of(pid: int | str, controller: str, root: Path = ROOT) -> str:
    """The directory of a process's cgroup for one controller; "" if the process or the directory is not visible."""
    tree, wanted = (root, "") if version(root) == "v2" else (root / controller, controller)
    for line in _read(f"/proc/{pid}/cgroup").splitlines():
        _, names, path = line.split(":", 2)
        if wanted in names.split(",") and ".." not in path.split("/") and Path(f"{tree}{path}").is_dir():
            return f"{tree}{path}".rstrip("/")
    return ""


def home(root: Path = ROOT) -> str:
    """Where a supervisor returns to after it entered a task's cgroup to spawn the task there."""
    return f"{root}/{PARENT}/{SUPERVISORS}" if version(root) == "v2" else str(_owned(root / "pids"))


def homes(groups: tuple[str, ...], root: Path = ROOT) -> list[str]:
    """As `home`, for each directory that `create` returned."""
    return [_home_in(_tree_of(group), root) for group in groups]


@cache
def _home_in(tree: str, root: Path) -> str:
    controller = Path(tree).name
    if version(root) == "v2" or controller == "pids":
        return home(root)
    return group_of("self", controller, root) or str(_owned(tree))


def leave_service(pid: int, root: Path = ROOT) -> None:
    """Move a process out of the service that started it: systemd kills a stopped service's whole cgroup."""
    trees = (root,) if version(root) == "v2" else (root / "systemd", root / "unified")
    for tree in trees if LINUX else ():
        group = tree / PARENT / SUPERVISORS
        if (tree / "cgroup.procs").exists():
            with contextlib.suppress(OSError):  # needs root and a writable hierarchy
                group.mkdir(parents=True, exist_ok=True)
                (group / "cgroup.procs").write_text(str(pid))


def counts_swap(root: Path = ROOT) -> bool:
    """Whether this host can limit a cgroup's swap."""
    if version(root) == "v2":
        return (root / PARENT / "memory.swap.max").exists()
    return (root / "memory/memory.memsw.limit_in_bytes").exists()


def find(name: str, root: Path = ROOT) -> tuple[str, ...]:
    """The directories of an existing task cgroup."""
    places = (root / PARENT / name, *root.glob(f"*/{PARENT}/{name}")) if LINUX else ()
    return tuple(str(place) for place in places if place.exists())


def kill_members(name: str) -> None:
    """Kill every process whose cgroup path contains `name`, a container id."""
    for file in Path("/proc").glob("[0-9]*/cgroup") if LINUX else ():
        with contextlib.suppress(OSError):
            if name in file.read_text():
                processes.kill([int(file.parent.name)])


def remove(folders: tuple[str, ...]) -> None:
    """Remove a cgroup whose processes have exited; retries briefly while the kernel releases them."""
    deadline = time.monotonic() + REMOVE_TIMEOUT
    for directory in folders if LINUX else ():
        while True:
            try:
                os.rmdir(directory)  # noqa: PTH106
                break
            except FileNotFoundError, PermissionError:
                break
            except OSError:
                if time.monotonic() > deadline or not os.access(directory, os.W_OK):
                    break
                time.sleep(0.002)


def _read(path: str) -> str:
    try:
        return read_control(path).decode().strip() if LINUX else ""
    except OSError:
        return ""
