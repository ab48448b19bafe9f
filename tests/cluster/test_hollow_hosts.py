"""`benchmarks.hosts` still runs. Its hollow hosts reach into the node agent, so a refactoring can break them."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.extended, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]


def figures_of(*flags):
    command = [sys.executable, "-m", "benchmarks.hosts", "--hosts=20", "--seconds=4", *flags]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-5000:]
    return {line["name"]: line["value"] for line in map(json.loads, done.stdout.splitlines())}


def test_every_task_outlasts_the_loss_of_the_head():
    figures = figures_of("--only=head-loss")
    assert figures["hosts.head_loss.tasks_replaced"] == 0
    assert figures["hosts.head_loss.tasks_adopted"] == 20


def test_every_case_runs_on_a_small_fleet(tmp_path):
    figures = figures_of("--regions=1", "--rate=5", "--upload-mib=1", f"--picture={tmp_path}/hosts.svg")
    assert {f"hosts.{case}.seconds" for case in ("join", "dead", "system", "failover", "gang")} <= figures.keys()
    assert figures["hosts.busy.started"] > 0
    assert figures["hosts.failover.elections"] >= 1
    assert figures["hosts.gang.chunks.all_servers"] >= 19  # the case `dead` has killed a host
    assert "<polyline" in (tmp_path / "hosts.svg").read_text()
