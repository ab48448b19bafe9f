"""A run that fails on a disk which something else has filled moves without using a retry."""

import errno
import os
import subprocess
import sys

import pytest

from orch.model.allocs.exit_rules import REQUEUE, rule_of
from orch.task.calls.claims import exit_on_faulty_disk
from tests.node.mock_node import exit_task, messages, mock_job, mock_node, outcome, start
from tests.support import run_blocks
from tests.support.cases import cases

pytestmark = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="needs root")
RUN = run_blocks.script(FetchesUpload=True)


@pytest.fixture
def disk(tmp_path):
    """A small file system for a node's allocations."""
    path = tmp_path / "data/alloc"
    path.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,nr_inodes=1000", "tmpfs", path], check=True)
    yield path
    subprocess.run(["umount", "-l", path], check=True)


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
