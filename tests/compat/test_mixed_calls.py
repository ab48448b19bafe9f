"""A task has its upload's task program beside the node's orch, and the two may be of different releases."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.releases import extract_commit, previous_commit

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]
TODAY = ("orch.sdk.launch.functions.bundle", "orch.sdk.launch.uploads.libraries", "orch_task.calls")
"""The modules that pickle a call and pack the task package, and the package of `Program` in a task."""
RELEASES = {
    "a73491ef": ("orch.sdk.bundle", "orch.sdk.libraries", "orch_task"),
    "0ca10a32": ("orch.runs.bundle", "orch.runs.libraries", "orch_task"),
    "f59b382b": (*TODAY[:2], "orch_task"),
}
MODULE = """
import dataclasses, orch
@dataclasses.dataclass
class Score:
    value: int
@orch.function
def double(n): return 2 * n
@orch.function(memory="200MiB")
def work(*public):
    return Score(double(2)), double, double.__wrapped__, double.options(cpu=100), orch.function(lambda: 7), public
"""
CALLER = """
import importlib, pathlib, sys, orch, own
bundle, libraries = map(importlib.import_module, sys.argv[1:])
call = ((orch.RemoteError, orch.JobHandle, orch.TLS(server_name="a")), {})
for name, content in {**bundle.pickle_calls(own.work.__wrapped__, [call]).entries, **libraries.task_package()}.items():
    path = pathlib.Path("local", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.read_bytes())
"""
TASK = """
import importlib, os, pathlib, sys
sys.path[:0] = [os.path.abspath("local/lib"), os.path.abspath("local/code")]
made = importlib.import_module(f"{sys.argv[1]}.program").Program()
arguments, _ = made.arguments(0)
assert sys.modules["orch"].__file__.startswith(os.environ["PYTHONPATH"])
pickled = made.pickled(made.function(*arguments))  # a release gives one piece, and not a list
pathlib.Path("result").write_bytes(pickled if isinstance(pickled, bytes) else b"".join(pickled))
"""
READER = """
import pathlib, orch, own
from orch.task.calls.pickling import loads
result = loads(pathlib.Path("result").read_bytes())
score, named, wrapped, changed, inner, public = result
assert public == (orch.RemoteError, orch.JobHandle, orch.TLS(server_name="a"))
print(score == own.Score(4), named is own.double, wrapped is own.double.__wrapped__, changed(3), inner())
"""


def run(program, *arguments, release, directory):
    command = [sys.executable, "-c", program, *arguments]
    environment = {**os.environ, "PYTHONPATH": str(release)}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def call_and_read(modules, *, caller, node, directory):
    """Today's SDK reads the result, whichever release has submitted the call."""
    (directory / "own.py").write_text(MODULE)
    run(CALLER, *modules[:2], release=caller, directory=directory)
    run(TASK, modules[2], release=node, directory=directory)
    return run(READER, release=ROOT, directory=directory)


@pytest.mark.parametrize("is_node_upgraded", [False, True])
@pytest.mark.parametrize("commit", RELEASES)
def test_the_upload_of_a_release_runs_and_its_result_loads_today(commit, is_node_upgraded, tmp_path):
    release = tmp_path / "release"
    extract_commit(commit, release, "orch")
    node = ROOT if is_node_upgraded else release
    assert call_and_read(RELEASES[commit], caller=release, node=node, directory=tmp_path) == "True True True 6 7\n"


def test_todays_upload_runs_on_a_node_of_the_previous_release(tmp_path):
    release = tmp_path / "release"
    extract_commit(previous_commit(), release, "orch")
    assert call_and_read(TODAY, caller=ROOT, node=release, directory=tmp_path) == "True True True 6 7\n"
