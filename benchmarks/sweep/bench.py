"""What a section works with: its sizes, its directories, its clusters, and the commands that it runs on them."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final, final

from benchmarks.clusters import ORCH, TIMEOUT, orch_dev, poll
from benchmarks.streams import System, environment_of, nomad_dev
from benchmarks.support import job
from benchmarks.sweep.rows import Action, Row

DRIVERS: Final = "raw_exec,exec,python,java"
"""Other drivers would look for the host's daemons."""
Json = dict[str, Any]


@final
class Bench:
    """Lives for one section. `stack` stops what the section has started."""

    def __init__(self, stack: ExitStack, scale: float) -> None:
        self.stack = stack
        self._scale = scale
        self._root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="orch-sweep-")))
        self._root.chmod(0o755)  # tasks of other users read the files
        self._empty = self.directory()

    def size(self, small: int, large: int) -> int:
        """The large size at this scale, and no less than the small size."""
        return max(small, round(large * self._scale))

    def sizes(self, small: int, large: int) -> list[int]:
        """Both sizes, or one if they are equal at this scale."""
        return sorted({small, self.size(small, large)})

    def directory(self) -> Path:
        """A new and empty directory."""
        path = Path(tempfile.mkdtemp(dir=self._root))
        path.chmod(0o755)
        return path

    def orch(self, *flags: str, drivers: str = DRIVERS, port: int = 0, stack: ExitStack | None = None) -> System:
        """`orch dev`, until the end of the section or of `stack`."""
        dev = (stack or self.stack).enter_context(orch_dev(f"-option=driver.allowlist={drivers}", *flags, port=port))
        return with_nodes(System("orch", ORCH, dev.client, dev.process))

    def orch_and_nomad(self) -> tuple[System, System]:
        """Both development agents."""
        nomad = self.stack.enter_context(nomad_dev("nomad", self.directory()))
        return self.orch(), with_nodes(nomad)

    def sh(self, system: System | None, command: str, directory: Path | None = None) -> str:
        """The output of a shell command that must succeed. `$CLI` is the system's program."""
        variables = {**environment_of(system), "CLI": system.program} if system else os.environ
        words = ["timeout", "--kill-after=5", str(TIMEOUT), "bash", "-eo", "pipefail", "-c", command]
        done = subprocess.run(
            words, cwd=directory or self._empty, env=variables, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert not done.returncode, f"{command} exited with {done.returncode}: {(done.stderr or done.stdout)[-1000:]}"
        return done.stdout.strip()

    def command(
        self, system: System | None, command: str, directory: Path | None = None, prints: object = None
    ) -> Action:
        """An action that runs a shell command, and checks the output if `prints` is given."""

        def run() -> None:
            output = self.sh(system, command, directory)
            assert prints is None or output == str(prints), f"{command} printed {output[-200:]!r}, not {prints}"

        return run


def beside(
    systems: tuple[System, System], name: str, size: str, action: Callable[[System], object], **more: Any
) -> Row:
    """The same action on orch and on Nomad."""
    return Row(name, size, partial(action, systems[0]), "Nomad", partial(action, systems[1]), **more)


def repeated(count: int, action: Callable[[], object]) -> None:
    """Do the action `count` times."""
    for _ in range(count):
        action()


def with_nodes(system: System, count: int = 1) -> System:
    """The system, once that many nodes are ready."""

    def ready() -> int:
        return sum(node["Status"] == "ready" for node in system.client.get("/v1/nodes").data)

    poll(lambda: ready() >= count, f"{count} nodes of {system.name}", interval=0.3)
    return system


def shell_job(
    job_id: str,
    script: str = "exec sleep 3600",
    *,
    task: Mapping[str, Any] | None = None,
    group: Mapping[str, Any] | None = None,
    **more: Any,
) -> Json:
    """A job whose one task runs a script, and of which many fit on a node. `task` and `group` replace fields."""
    document = job(job_id, **more)
    (own_group,) = document["TaskGroups"]
    own_group["Tasks"][0] |= {
        "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": 100},
        "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
        **(task or {}),
    }
    own_group |= {"EphemeralDisk": {"SizeMB": 20}, **(group or {})}
    return document


def submit(system: System, document: Json) -> Json:
    """Register a job."""
    response: Json = system.client.put("/v1/jobs", {"Job": document}).data
    return response


def allocs(system: System, job_id: str, status: str = "running", count: int = 1) -> list[str]:
    """The IDs of the job's allocations, once `count` have this status."""

    def enough() -> list[str]:
        listed = system.client.get(f"/v1/job/{job_id}/allocations").data
        for failed in (one for one in listed if one["ClientStatus"] == "failed"):
            events = [event["DisplayMessage"] for event in failed["TaskStates"]["main"]["Events"]]
            raise AssertionError(f"{job_id} has failed on {system.name}: {'; '.join(events)}")
        found = [one["ID"] for one in listed if one["ClientStatus"] == status]
        return found if len(found) >= count else []

    return poll(enough, f"{count} {status} allocations of {job_id}", interval=0.1) or []


def put_variable(system: System, path: str) -> None:
    """Write a variable whose item `v` has 100 bytes."""
    system.client.put(f"/v1/var/{path}", {"Path": path, "Items": {"v": "x" * 100}})
