"""A run that fails on a disk which something else has filled moves without using a retry."""

import errno
import os
import subprocess
import sys
from contextlib import contextmanager

import pytest

from orch.model.allocs.exit_rules import HOST_FAULT, REQUEUE, rule_of
from orch.task.calls.claims import exit_on_faulty_disk
from tests.node.mock_node import exit_task, messages, mock_job, mock_node, outcome, start
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.history import world_of
from tests.support.steered_run import Run
from tests.support.wait import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="needs root")
RUN = run_blocks.script(FetchesUpload=True)


@contextmanager
def small_disk(path):
    path.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,nr_inodes=1000", "tmpfs", path], check=True)
    try:
        yield path
    finally:
        subprocess.run(["umount", "-l", path], check=True)


@pytest.fixture
def disk(tmp_path):
    """A small file system for a node's allocations."""
    with small_disk(tmp_path / "data/alloc") as path:
        yield path


def fill(directory, size):
    """Write files of this size until the disk rejects a write."""
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        for number in range(2000):
            (directory / f"filler-{number}").write_bytes(bytes(size))


@cases(
    "orch, filler, size, requeued",
    run_whose_disk_another_program_has_filled=(RUN, "other", 1 << 20, True),
    run_whose_inodes_another_program_has_taken=(RUN, "other", 0, True),
    run_that_has_filled_the_disk=(RUN, "own", 1 << 20, False),
    run_that_has_taken_the_inodes=(RUN, "own", 0, False),
    run_on_a_disk_with_room=(RUN, "", 0, False),
    job_file=(None, "other", 1 << 20, False),
)
def test_the_failure_of_a(tmp_path, disk, orch, filler, size, requeued):
    with mock_node(tmp_path, options={"stop_under_pressure": "false"}) as node:
        runner = start(node, mock_job(orch=orch))
        if filler:
            fill(runner.folders.root if filler == "own" else disk, size)
        exit_task(runner, 1)
        assert (outcome(runner), rule_of([runner.report()]) == REQUEUE) == ("failed", requeued)
        assert (f"{disk} is full" in messages(runner), node.client.disk.fault) == (requeued, None)


def test_a_worker_on_a_full_disk_exits_and_blames_no_call(disk, monkeypatch):
    (disk / "tmp").mkdir()
    monkeypatch.setenv("NOMAD_ALLOC_DIR", str(disk))
    fill(disk, 1 << 20)
    with pytest.raises(SystemExit, match="No space left"):
        exit_on_faulty_disk()


@pytest.mark.slow
def test_a_run_without_retries_continues_on_another_node(tmp_path):
    code = """
        if os.path.exists("c/first"):
            sys.exit(print("continues"))
        write("c/first")
        print("has saved")
        wait("full")
        write("c/second", "x" * 100_000)
    """
    with (
        small_disk(tmp_path / "cluster/n1/alloc"),
        small_disk(tmp_path / "cluster/n2/alloc"),
        world_of(tmp_path / "cluster", {}, nodes=2) as world,
    ):
        run = Run(world, tmp_path)
        run.start(code, {"train.py": b""})
        wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running" and run.log())
        disk = run.runner().folders.root.parent
        assert disk.is_mount()
        fill(disk, 1 << 20)
        run.release("full")
        run.end()
        second, first = run.allocs()
        assert (run.log(), second["NodeName"] != first["NodeName"]) == ("continues\n", True)
        assert HOST_FAULT in [event["Type"] for event in first["TaskStates"]["main"]["Events"]]
