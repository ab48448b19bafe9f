"""Running external programs with a timeout."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from orch.common.limits.deadlines import PathHangs
from orch.node.processes import programs
from orch.node.processes.programs import run_program
from orch.node.supervisor.kill import start_time
from tests.support.wait import wait_until

PATHS = {"PATH": "/usr/bin:/bin"}


def test_input_output_and_exit_code() -> None:
    done = run_program(["sh", "-c", "cat; echo no >&2; exit 3"], PATHS, timeout=60, given=b"yes")
    assert (done.returncode, done.stdout, done.stderr) == (3, b"yes", b"no\n")


def test_a_program_that_times_out_is_killed_with_its_children(tmp_path: Path) -> None:
    script = f"sleep 1000 & echo $! > {tmp_path}/draft; mv {tmp_path}/draft {tmp_path}/child; wait"
    with pytest.raises(subprocess.TimeoutExpired):
        run_program(["sh", "-c", script], PATHS, timeout=3)
    child = int((tmp_path / "child").read_text())
    wait_until(lambda: start_time(child) == 0, "the child to end")


def test_a_program_on_a_hung_mount_is_not_started(monkeypatch):
    def hang(path):
        raise PathHangs(path)

    monkeypatch.setattr(programs, "probe", hang)
    with pytest.raises(PathHangs, match="/bin/sh"):
        run_program(["/bin/sh", "-c", ":"], PATHS, timeout=60)


def test_only_executable_files_are_plugins(tmp_path):
    (tmp_path / "directory").mkdir()
    (tmp_path / "readme").touch(0o644)
    (tmp_path / "plugin").touch(0o755)
    assert (programs.programs_in(tmp_path), programs.programs_in(tmp_path / "missing")) == ([tmp_path / "plugin"], [])
