"""Files that never hold still, with and without the cgroup freezer."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from orch.core.run_data.pacing import Timing
from orch.node.processes import cgroups
from orch.node.processes.freezer import Freezer, freezer_of
from tests.support.marks import needs_isolation
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

TREES = [tree for tree in (cgroups.ROOT, cgroups.ROOT / "unified") if (tree / "cgroup.controllers").exists()]
TREES += [tree for tree in [cgroups.ROOT / "freezer"] if (tree / "tasks").exists()]
needs_freezer = pytest.mark.skipif(not any(os.access(tree, os.W_OK) for tree in TREES), reason="needs root")

PASSES = """
    import itertools, mmap
    write("c/model", "whole")
    with open("c/table", "w+b") as file:
        file.truncate(4 << 20)
        table = mmap.mmap(file.fileno(), 0)
    for step in itertools.count(1):
        for at in range(0, 4 << 20, 1 << 18):
            table[at : at + 8] = step.to_bytes(8)
"""
"""A real state never has a higher number after a lower number."""


@pytest.fixture(autouse=True)
def short_times(monkeypatch):
    timing = Timing(poll=0.1, quick_poll=0.05, quiet=0.1, interval=0.1, pause_share=0.5)
    monkeypatch.setattr("orch.node.run_data.tasks.storer.TIMING", timing)
    monkeypatch.setattr("orch.core.run_data.saves.LONG_SECONDS", 0.2)


@needs_freezer
def test_a_memory_map_is_stored_as_it_was_at_one_instant(run):
    run.start(PASSES)
    seen = set()
    while len(seen) < 3:
        wait_until(lambda: run.files().get("c/table") not in {None, *seen})
        seen.add(table := run.files()["c/table"])
        steps = [int.from_bytes(table[at : at + 8]) for at in range(0, len(table), 1 << 18)]
        assert (steps, steps[0] - steps[-1] <= 1) == (sorted(steps, reverse=True), True)
    assert not any(row.suspicion for row in run.generations())
    task = f"{run.allocs()[0]['ID']}.main"
    run.stop()
    wait_until(lambda: not cgroups.find(task))


def test_without_a_freezer_a_busy_file_is_named_and_blocks_no_other_file(run, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.polls.freezer_of", lambda *_: None)
    monkeypatch.setattr("orch.node.run_data.tasks.snapshot.Snapshot.matches_copy", lambda *_: False)  # on one core too
    run.start(PASSES)
    assert "c/table kept changing" in run.problem()
    assert (run.files(), "c/table kept changing" in run.generations()[0].suspicion) == ({"c/model": b"whole"}, True)


@needs_freezer
@needs_isolation
def test_an_isolated_task_is_paused(run):
    script = "exec 3>/local/code/c/open; echo 1 >/local/code/c/step; exec sleep 600"
    job = run.job("")
    job["TaskGroups"][0]["Tasks"][0] |= {"Driver": "exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
    run.world.submit(job)
    wait_until(lambda: "c/step" in run.files())
    driver, handle = run.runner().running("main")
    freezer = freezer_of(driver, handle)
    with freezer.frozen(60):
        assert freezer.is_frozen
    assert driver.inspect(handle).state == "running"


def test_a_restored_database_that_cannot_be_captured_keeps_its_journal(run, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.polls.freezer_of", lambda *_: None)
    monkeypatch.setattr("orch.node.run_data.tasks.snapshot.Snapshot.matches_copy", lambda *_: False)
    code = """
        os.listdir("c") or (write("c/db", "half"), write("c/db-journal", "undo"), wait("never"))
        file = open("c/db", "r+")
        os.remove("c/db-journal"), write("c/model"), wait("never")
    """
    run.start(code)
    wait_until(lambda: len(run.files()) == 2)
    run.move()
    wait_until(lambda: "c/model" in run.files())
    assert run.files() == {"c/db": b"half", "c/db-journal": b"undo", "c/model": b"x"}


@pytest.fixture(params=TREES, ids=lambda tree: tree.name)
def sleeper(request):
    group = request.param / f"orch-test-{os.getpid()}"
    group.mkdir()
    with subprocess.Popen(["sleep", "600"]) as process:
        (group / "cgroup.procs").write_text(str(process.pid))
        yield str(group)
        Freezer(str(group)).thaw()
        process.kill()
    cgroups.remove((str(group),))


@needs_freezer
def test_a_task_runs_again_after_an_error_and_after_the_death_of_its_agent(sleeper):
    freezer = Freezer(sleeper)
    with pytest.raises(ZeroDivisionError), freezer.frozen(60):
        assert freezer.is_frozen / 0
    assert not freezer.is_frozen
    code = f"""if True:
        import os
        from orch.node.processes.freezer import Freezer
        freezer = Freezer({sleeper!r})
        with freezer.frozen(1):
            print(freezer.is_frozen, flush=True), os.killpg(0, 9)
    """
    root = Path(__file__).parents[3]
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, start_new_session=True, cwd=root, check=False
    )
    assert done.stdout == b"True\n"
    wait_until(lambda: not freezer.is_frozen)
