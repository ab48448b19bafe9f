"""cgroup v1 and v2 on the real kernel: no process of a task escapes its cgroup, and no cgroup is left behind."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from orch.node.processes import cgroups
from orch.node.processes.executor import Supervisors
from orch.node.supervisor.kill import start_time
from tests.support.wait import wait_until


@pytest.fixture(params=["v1", "v2"])
def root(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    """A cgroup hierarchy of the parametrized version."""
    directory = tmp_path / "cgroup"
    place = directory / "pids" if request.param == "v1" else directory
    place.mkdir(parents=True)
    options = ["-t", "cgroup", "-o", "pids"] if request.param == "v1" else ["-t", "cgroup2"]
    mounted = subprocess.run(["mount", *options, "none", place], capture_output=True, text=True)
    if mounted.returncode:
        pytest.skip(f"this kernel lends no control groups {request.param}: {mounted.stderr.strip()}")
    assert cgroups.version(directory) == request.param
    yield directory
    subprocess.run(["umount", place], check=True)


def test_a_task_is_in_its_cgroup_from_its_first_instruction(root: Path, tmp_path: Path) -> None:
    supervisors = Supervisors(tmp_path / "run")
    groups = cgroups.create("test-first", root=root)
    home = Path(cgroups.home(root))
    home.mkdir(parents=True, exist_ok=True)
    seen = tmp_path / "t.stdout.0"
    os.mkfifo(gate := tmp_path / "gate")  # holds the task, because a supervisor may exit with its task
    try:
        started = supervisors.start(
            "t",
            {
                "argv": ["cat", "/proc/self/cgroup", str(gate)],
                "path": "/bin/cat",
                "env": {},
                "cwd": "/",
                "cgroups": groups,
                "home_cgroups": [str(home)],
                "logs": {"folder": str(tmp_path), "name": "t", "max_files": 1, "max_bytes": 1 << 20},
            },
        )
        # Under cgroup v1, a read of cgroup.procs may omit a member while another member forks.
        assert cgroups.group_of(started["supervisor"], "pids", root) == str(home), "it stayed in the task's group"
        gate.write_text("")
        assert supervisors.wait("t", 60) is not None
        assert "/orch/test-first\n" in seen.read_text()
    finally:
        supervisors.destroy("t", groups)
        supervisors.quit_zygote()
        supervisors.close()
        cgroups.remove(groups)


IN_CONTAINER = """
import pathlib, sys
from orch.node.processes import cgroups
from orch.node.processes.cgroup_owner import find_owned_cgroup
root = pathlib.Path(sys.argv[1])
cgroups.PARENT = f"{find_owned_cgroup(root)}/orch".removeprefix("/")
groups = cgroups.create("task", root=root)
print(*groups, *cgroups.homes(groups, root), cgroups.group_of("self", "pids", root), *cgroups.find("task", root))
"""


def test_in_a_container_that_sees_the_hosts_tree_tasks_stay_in_the_container(root: Path) -> None:
    is_v2 = cgroups.version(root) == "v2"
    container = (root if is_v2 else root / "pids") / f"docker-{os.urandom(32).hex()}.scope"
    container.mkdir()
    enter = f'echo $$ > {container}/cgroup.procs && exec unshare --pid --fork --mount-proc "$@"'
    try:
        shown = subprocess.check_output(["sh", "-c", enter, "sh", sys.executable, "-c", IN_CONTAINER, root], text=True)
    finally:
        cgroups.remove(tuple(directory for directory, _, _ in os.walk(container, topdown=False)))
    places = ("orch/task", "orch/supervisors", "init", "orch/task") if is_v2 else ("orch/task", "", "", "orch/task")
    assert shown.split() == [str(container / place) for place in places]


def test_a_daemonized_child_is_killed_with_its_task(root: Path, tmp_path: Path) -> None:
    supervisors = Supervisors(tmp_path / "run")
    groups = cgroups.create("test-daemon", root=root)
    assert cgroups.find("test-daemon", root) == groups != ()
    daemon = "(setsid sh -c 'trap \"\" TERM; echo $$; while :; do sleep 0.1; done' &) ; sleep 1000"
    supervisors.start(
        "t",
        {
            "argv": ["sh", "-c", daemon],
            "path": "/bin/sh",
            "env": {"PATH": "/usr/bin:/bin"},
            "cwd": str(tmp_path),
            "cgroups": groups,
            "logs": {"folder": str(tmp_path), "name": "t", "max_files": 1, "max_bytes": 1 << 20},
        },
    )
    try:
        pid = int(wait_until(lambda: (tmp_path / "t.stdout.0").read_text()))
        supervisors.stop("t", signal.SIGTERM, 0.05)
        wait_until(lambda: start_time(pid) == 0, "the daemon to end")
        cgroups.remove(groups)
        assert cgroups.find("test-daemon", root) == ()
    finally:
        supervisors.destroy("t", groups)
        supervisors.quit_zygote()
        supervisors.close()


def test_a_task_whose_node_was_deleted_leaves_no_cgroup(root: Path, tmp_path: Path) -> None:
    supervisors = Supervisors(tmp_path / "run")
    groups = cgroups.create("test-deleted", root=root)
    started = supervisors.start(
        "t",
        {"argv": ["sleep", "1000"], "path": "/bin/sleep", "env": {}, "cwd": "/", "cgroups": groups},
    )
    supervisors.quit_zygote()
    supervisors.close()
    shutil.rmtree(tmp_path / "run")
    os.kill(started["pid"], signal.SIGKILL)
    wait_until(lambda: start_time(started["supervisor"]) == 0, "the supervisor to end")
    assert cgroups.find("test-deleted", root) == ()
