"""A subtree of the cgroups for each host, which the host sees as its root, as a container does."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Final

ROOT: Final = Path("/sys/fs/cgroup")
CONTROLLERS: Final = ("blkio", "cpu", "cpuacct", "cpuset", "devices", "freezer", "memory", "pids")
ONE_PROCESS: Final = {"cpu.shares": 1024, "cpu.weight": 100}
PROCESSES: Final = 20
"""A host's CPU weight, in processes. By default a whole host would get no more than one busy process of the machine."""


class HostCgroups:
    """With cgroup v1 the subtrees lie below this process's own cgroups, so that the limits of those still apply."""

    def __init__(self, name: str) -> None:
        self._is_unified = (ROOT / "cgroup.controllers").exists()
        self._directories = {"": ROOT / name}
        """By the hierarchy's controllers."""
        if not self._is_unified:
            rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
            self._directories = {
                controllers: ROOT / controllers / own.lstrip("/") / name
                for _, controllers, own in rows
                if set(controllers.split(",")) & set(CONTROLLERS)
            }

    def create(self) -> None:
        for controllers, directory in self._directories.items():
            directory.mkdir(exist_ok=True)
            for name in ("cpuset.cpus", "cpuset.mems") if controllers == "cpuset" else ():
                (directory / name).write_text((directory.parent / name).read_text())
            for name, weight in ONE_PROCESS.items():
                if (directory / name).exists():
                    (directory / name).write_text(str(weight * PROCESSES))

    def limit_writes(self, device: int, per_second: int) -> None:
        """Throttle the writes to a block device; 0 ends the limit."""
        number = f"{os.major(device)}:{os.minor(device)}"
        if self._is_unified:
            (self._directories[""] / "io.max").write_text(f"{number} wiops={per_second or 'max'}")
        else:
            (self._directories["blkio"] / "blkio.throttle.write_iops_device").write_text(f"{number} {per_second}")

    def freeze(self) -> None:
        """Stop all processes until `remove`. Signals would miss a child that starts after the processes are listed.

        A process that is inside a system call stops before that call returns, so the caller need not wait.
        """
        if self._is_unified:
            (self._directories[""] / "cgroup.freeze").write_text("1")
        else:
            (self._directories["freezer"] / "freezer.state").write_text("FROZEN")

    def entering(self) -> list[str]:
        """The command prefix that runs a program in these cgroups, and in a cgroup namespace."""
        moves = "".join(f"echo $$ > {directory}/cgroup.procs; " for directory in self._directories.values())
        return ["sh", "-ec", moves + 'exec unshare --cgroup "$@"', "sh"]

    def mounting(self) -> str:
        """The shell commands for the host's mount namespace. `ip netns exec` mounts a /sys without cgroups."""
        if self._is_unified:
            return f"mount -t cgroup2 none {ROOT}"
        commands = [f"mount -t tmpfs -o mode=755 none {ROOT}"]
        for controllers in self._directories:
            commands.append(f"mkdir {ROOT}/{controllers}; mount -t cgroup -o {controllers} none {ROOT}/{controllers}")
            if "," in controllers:
                commands += [f"ln -s {controllers} {ROOT}/{name}" for name in controllers.split(",")]
        return "; ".join(commands)

    def remove(self) -> bool:
        """Kill the host's remaining processes, also in frozen cgroups. Returns whether the subtrees are gone."""
        for top in self._directories.values():
            for directory, _, _ in os.walk(top, topdown=False):
                with suppress(OSError):
                    for pid in Path(directory, "cgroup.procs").read_text().split():
                        os.kill(int(pid), signal.SIGKILL)
                    if (state := Path(directory, "freezer.state")).exists():
                        state.write_text("THAWED")
                    Path(directory).rmdir()
        return not any(directory.exists() for directory in self._directories.values())
