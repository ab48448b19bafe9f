"""The sweep's turns and table, and each of its sections at the smallest size."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks.sweep.__main__ import results_of
from benchmarks.sweep.rows import Elapsed, Row, measure, table


def row(name, ours, theirs, **more):
    return Row(name, "1 MB", lambda: Elapsed(ours), "cp", lambda: Elapsed(theirs), **more)


def test_the_table_begins_with_failures_and_ends_with_rows_that_were_not_run():
    rows = (
        row("absent", 1, 1, needs=("sh", "no-such-program")),
        row("fast", 0.5, 1),
        row("slow", 30, 5, per=10, extra_work="a durable write"),
        row("broken", 1, 1, before=lambda: {}["a|b"]),
    )
    assert table(measure("s", one, 1, lambda: 0) for one in rows).splitlines()[2:] == [
        "|  | s | broken | 1 MB |  |  | cp |  |  | failed: KeyError: 'a\\|b' |",
        "| 6.00 | s | slow | 1 MB | 3.00 s | 0 ms | cp | 500 ms | 0 ms | a durable write |",
        "| 0.50 | s | fast | 1 MB | 500 ms | 0 ms | cp | 1.00 s | 0 ms |  |",
        "|  | s | absent | 1 MB |  |  | cp |  |  | not run: the PATH has no no-such-program |",
    ]


def test_the_sides_take_turns_and_the_warm_up_does_not_count():
    order, seconds = [], iter((100, 9, 1, 2))

    def ours():
        order.append("orch")
        return Elapsed(next(seconds))

    def theirs():
        order.append("peer")
        return Elapsed(1)

    result = measure("s", Row("r", "", ours, "cp", theirs, warms_up=True), 3, lambda: 0)
    assert order == ["orch", "peer", "peer", "orch"] * 2
    assert result.ratio == 2


def test_a_section_without_its_peer_starts_nothing_and_says_why(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    (result,) = results_of("templates", re.compile(""), 0, 1, lambda: 0)
    assert (result.times, result.has_failed, result.remark) == (None, False, "not run: the PATH has no nomad")


@pytest.mark.extended
def test_every_section_runs_at_its_smallest_size():
    words = [sys.executable, "-m", "benchmarks.sweep", "--scale", "0", "--runs", "1"]
    done = subprocess.run(words, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-6000:]
    assert "not run" not in done.stdout
    assert len(done.stdout.splitlines()) > 100
