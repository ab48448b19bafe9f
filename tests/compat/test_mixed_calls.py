"""A task has its upload's task program beside the node's orch, and the two may be of different releases."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.releases import extract_commit

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]
RELEASES = {"a73491ef": "orch.sdk", "0ca10a32": "orch.runs"}
"""Where each release has the code that packs a call. Today's code answers to both paths."""
MODULE = """
import dataclasses, orch
@dataclasses.dataclass
class Score:
    value: int
@orch.function
def double(n): return 2 * n
@orch.function(memory="200MiB")
def work(): return Score(double(2)), double, double.__wrapped__, double.options(cpu=100), orch.function(lambda: 7)
"""
CALLER = """
import importlib, pathlib, subprocess, sys, own
package, node = sys.argv[1:]
names = ("bundle", "libraries", "task.pickling")
bundle, libraries, pickling = (importlib.import_module(f"{package}.{name}") for name in names)
for name, content in {**bundle.pickle_calls(own.work.__wrapped__, []).entries, **libraries.task_package()}.items():
    path = pathlib.Path("local", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.read_bytes())
call = f'''
import sys
sys.path[:0] = ["lib", "code", {node!r}]
from orch_task.calls import process, program
made = program.Program()
assert sys.modules[process.DECORATOR].__file__.startswith({node!r})
sys.stdout.buffer.write(made.pickled(made.function()))
'''
result = subprocess.check_output([sys.executable, "-c", call], cwd="local")
score, named, wrapped, changed, inner = pickling.loads(result)
print(score == own.Score(4), named is own.double, wrapped is own.double.__wrapped__, changed(3), inner())
"""


@pytest.fixture(scope="module", params=RELEASES)
def release(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("release")
    extract_commit(request.param, directory, "orch")
    return directory, RELEASES[request.param]


@pytest.mark.parametrize("older", ["caller", "node"])
def test_decorated_functions_work_and_return(release, tmp_path, older):
    caller, package, node = (*release, ROOT) if older == "caller" else (ROOT, "orch.runs", release[0])
    (tmp_path / "own.py").write_text(MODULE)
    command = [sys.executable, "-c", CALLER, package, node]
    environment = {**os.environ, "PYTHONPATH": str(caller)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.stdout == "True True True 6 7\n", done.stderr
