"""Which processes of the host belong to a running task."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import psutil

from orch.common.interfaces import Driver, TaskHandle
from orch.common.platform import LINUX, processes


class TaskProcesses(NamedTuple):
    """The processes of the host that belong to one running task.

    `main` is 0 if the driver names no process. The `supervisor`, if any, is also the parent of exec sessions.
    """

    task_id: str
    main: int
    supervisor: int = 0

    @classmethod
    def of(cls, driver: Driver, handle: TaskHandle) -> TaskProcesses:
        """Raises: DriverError."""
        attributes = driver.inspect(handle).attributes
        return cls(handle.id, int(attributes.get("pid", 0)), int(attributes.get("supervisor_pid", 0)))

    def tree(self) -> tuple[int, ...]:
        """The processes that are found without a scan of the host."""
        return (self.main, *processes.descendants(self.supervisor or self.main)) if self.main else ()

    def has(self, pid: int) -> bool:
        """Whether a process is a descendant, or in the task's session, cgroup or PID namespace."""
        main = self.main
        if not main:
            return False
        try:
            if pid == main or main in (parent.pid for parent in psutil.Process(pid).parents()):
                return True
            if not LINUX:
                return False
            if Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[3] == b"%d" % main:
                return True
            groups = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
            if any(self.task_id in line.split("/") for line in groups):
                return True
            return _pid_namespace(pid) == _pid_namespace(main) != _pid_namespace("self")
        except psutil.Error, OSError:
            return False


def _pid_namespace(pid: int | str) -> Path:
    return Path(f"/proc/{pid}/ns/pid").readlink()
