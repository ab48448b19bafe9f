"""The benchmarks without published figures still run. They reach into internals, so a refactoring can break them."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended

SMALL_RUNS = (
    "path --jobs 5 --nodes 10",
    "scale --nodes 50 --jobs 3 --count 3 --single 3",
    "schedulers --nodes 300 --schedulers 2 --scale 0.05 --only mixed-1",
    "mixed --nodes 100 --runs 1 --scale 0.005 --only dispatch-1,similar-1",
    "footprint cycles --cycles 2 --dispatches 30 --settle 0",
    "large --nodes 50 --allocs 1000 --agents 1 --only single,lists,commands,save,scheduler",
    "http --nodes 50 --waiting 10 --readers 3 --events 50",
    "node --tasks 10 --single 3 --idle 5 --log-mb 1 --lines 5",
    "whole --single 3 --burst 10",
    "chunk_index --gigabytes 200 --generation-gigabytes 150 --migration-gigabytes 20",
    "overload --hosts 20 --only both --loads 3 --seconds 4 --capacity-seconds 4 --percent 100",
    "regions --regions 3 --nodes 50 --jobs 3 --count 3 --tokens 20 --samples 10",
    "gang_restart --restarts 1",
    "edit_loop --files 50 --edits 1 --large 50 --runs 1",
    "warm_starts --turns 1 --calls 1 --scripts 1",
    "waits --only dev,rollout,serve,lists --jobs 20 --systems orch",
    "run_data --checkpoint-mib 32 --dataset-mib 32 --input-mib 32 --files 200 --many-files 400",
    "named_data --shard-mib 16 --images 100 --shared-files 200 --listed-files 300 --many-files 400",
)


@pytest.mark.parametrize("command", SMALL_RUNS)
def test_a_small_run_reports_figures(command):
    words = f"benchmarks.{command}".split()
    root = Path(__file__).parents[2]
    done = subprocess.run([sys.executable, "-m", *words], cwd=root, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    figures = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    assert figures
    assert not [figure for figure in figures if figure["name"].endswith(("failed", "gave up")) and figure["value"]]
