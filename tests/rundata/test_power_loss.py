"""Runs whose host loses the writes that were not on its disk yet."""

import os

import psutil
import pytest

from orch.client.run_data import resume
from orch.platform import disk
from tests.rundata.runs import GANG
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


def lose_power(run, newer, cut_short):
    """`newer` has what is left of the files that the task wrote after the last generation."""
    directory = run.runner().folders.root / "main/local/code"

    def meanwhile():
        task = psutil.Process(int((directory / "pid").read_text()))
        for process in (task.parent(), task):
            process.kill()
        for name, text in newer.items():
            (directory / name).write_text(text)
        for path in map(directory.joinpath, cut_short):
            modified = path.stat().st_mtime_ns
            os.truncate(path, 0)
            os.utime(path, ns=(modified, modified))

    run.restart_agent(meanwhile)


def test_a_restart_after_a_power_loss_gets_the_files_back_that_were_cut_short(run):
    code = """
        if os.path.exists('pid'):
            sys.exit(print(read('lib.py'), read('c/state'), read('edited'), read('c/newer'), os.path.exists('gone')))
        write('pid', str(os.getpid())); write('edited', 'e'); shutil.rmtree('gone')
        write('c/newer', 'stored'); write('c/state', 'step-1'); wait('never')
    """
    upload = {"lib.py": b"code", "edited": b"original", "gone/file": b"x"}
    run.start(code, upload, group={"RestartPolicy": {"Attempts": 1, "Delay": 10**8, "Mode": "fail"}})
    wait_until(lambda: run.files().get("c/state") == b"step-1")
    lose_power(run, newer={"c/newer": "n"}, cut_short=("lib.py", "c/state"))
    run.end()
    assert run.log() == "code step-1 e n False\n"


def test_a_save_that_a_power_loss_has_emptied_never_displaces_the_good_generation(run):
    code = """
        if os.path.exists('pid'):
            sys.exit('cannot load the model')
        write('pid', str(os.getpid())); write('c/model', 'weights'); write('c/state', 'step-1'); wait('never')
    """
    run.start(code, group={"RestartPolicy": {"Attempts": 1, "Delay": 10**8, "Mode": "fail"}})
    wait_until(lambda: run.files().get("c/state") == b"step-1")
    lose_power(run, newer={"c/model": ""}, cut_short=("c/state",))
    run.end("failed")
    run.name = "resumed"
    resume(run.client, (run.namespace, run.name), "run")
    run.start("print(read('c/model'), read('c/state'))")
    run.end()
    assert run.log() == "weights step-1\n"


def test_the_shards_of_other_ranks_are_on_the_disk_before_a_rank_starts(run, monkeypatch):
    """Otherwise a power loss changes those shards, which then count as this rank's writes and replace newer shards."""
    synced = []
    sync = disk.sync

    def recording(descriptor):
        sync(descriptor)
        status = os.fstat(descriptor)
        synced.append((status.st_ino, status.st_mtime_ns))

    run.start("os.listdir('c') and sys.exit(); write(f'c/{rank}'); signal.pause()", **GANG)
    wait_until(lambda: len(run.files()) == 2)
    monkeypatch.setattr(disk, "sync", recording)
    monkeypatch.setattr("orch.runtime.run_data.transfers.PROGRESS_SECONDS", 0)
    run.move()
    run.end()
    root = run.runner(1).folders.root
    statuses = [(root / path).stat() for path in ("main/local/code/c/0", ".main.baseline")]
    shard, baseline = (synced.index((status.st_ino, status.st_mtime_ns)) for status in statuses)
    assert shard < baseline
    assert "Writing the run's files to the disk" in run.log("stderr")
