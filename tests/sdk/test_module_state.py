"""Calls see the caller's or the node's value of a module's globals, and one line names those that differ."""

import json
import os
import re
import subprocess
import sys

import pytest

from tests.support.projects import write

pytestmark = pytest.mark.slow

CASES = {
    # name: (the module's top level, what the program does after the import, an expression, its value, the named side)
    "environment": ('X = float(os.environ.get("RATE", "0.1"))', "", "X", 0.5, "caller"),
    "required": ('X = os.environ["RATE"]\nassert X', "", "X", "0.5", "caller"),
    "helper": ('def env(name): return os.getenv(name)\nX = env("RATE")', "", "X", "0.5", "caller"),
    "imported": ("from case_required import X\nY = X * 2", "", "[X, Y]", ["0.5", "0.50.5"], None),
    "arguments": (
        'def parse():\n  p = argparse.ArgumentParser()\n  p.add_argument("--epochs", type=int, required=True)\n'
        "  return p.parse_args()\nX = parse()",
        "", "X.epochs", 30, "caller",
    ),
    "file": ('X = json.load(open("config.json"))\nY = X["layers"] + 1', "", "Y", 13, "caller"),
    "unused_file": ('UNUSED = open("config.json").read()', "", "1", 1, None),
    "fitted": (
        "class S:\n  def fit(self): self.mean = 20\n  def move(self): self.cuda()\nX = S()",
        "M.X.fit()", "X.mean", 20, "caller",
    ),
    "dataclass": ('@dataclasses.dataclass\nclass C:\n  lr: str = os.getenv("RATE")', "", "C().lr", "0.5", "caller"),
    "attribute": ("class C:\n  size = 8", "M.C.size = 64", "C.size", 64, "caller"),
    "default": ('def f(x=os.getenv("RATE")): return x', "", "f()", "0.5", "caller"),
    "branch": ('if os.getenv("RATE"):\n  def f(): return 1\nelse:\n  def f(): return 2', "", "f()", 1, "caller"),
    "optional": ('X = 0\nif os.path.exists("config.json"): X = len(open("config.json").read())', "", "X", 14, "caller"),
    "probe": ('X = os.path.exists("config.json")', "", "X", False, "node"),
    "created": ("def init():\n  global X\n  X = 4", "M.init()", "X", 4, "caller"),
    "patched": ("def f(): return 1", "M.f = lambda: 2", "f()", 2, "caller"),
    "sentinel": ("S = object()\nX = {'a': S}", "M.X['b'] = 1", "[X['a'] is S, X['b']]", [True, 1], "caller"),
    "array": ("import numpy\nX = numpy.arange(3.0)\nR = re.compile('a')", "", "[X.sum(), R.pattern]", [3, "a"], None),
    "lock": ("X = threading.Lock()", "", "X.locked()", False, None),
    "device": ('import gpu\nX = "cuda" if gpu.cuda.is_available() else "cpu"', "", "X", "cuda", "node"),
    "forced": ('import gpu\nX = "cuda" if gpu.cuda.is_available() else "cpu"', "M.X = 'cpu'", "X", "cpu", "caller"),
    "path": ("X = os.path.dirname(__file__)", "", "X == os.path.dirname(__file__)", True, None),
    "rank": ('X = os.environ.get("RANK", "0")', "", "X", "0", "node"),
    "given": ('X = os.environ.get("MODE")', "", "X", "remote", "node"),
    "secret": ('X = os.environ["TOKEN"]', "", "X", "sesame", None),
    "mixed": ('X = os.getenv("MODE", "") + os.getenv("RATE", "")', "", "X", "remote", "node"),
    "chosen": ("X = os.getpid() > 0", "vars(case_chosen).update(X=5)", "X", 5, None),
    "unknown": ("X = [time.time()]", "M.X.clear()", "X", [], "caller"),
    "connection": ("X = sqlite3.connect(':memory:')", "", "X.total_changes", 0, "node"),
}  # fmt: skip
IMPORTS = "import argparse, dataclasses, json, os, re, sqlite3, threading, time"
GPU = "import os\nclass cuda:\n  def is_available(): return 'ORCH_CALL' in os.environ"
SUBMIT = """
sides = {"case_chosen.X": "caller"}
remote = orch.function(cpu=100, memory="400MiB", env={"MODE": "remote"}, secrets=["TOKEN"], globals=sides)
print(json.dumps(remote(lambda: {name: read() for name, read in readers.items()}).submit().result(120)))
"""


def run(running, directory, *arguments):
    cluster = {"ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    environment = {**os.environ, **cluster, "RATE": "0.5", "RANK": "7", "TOKEN": "sesame"}
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stderr
    return done


@pytest.fixture(scope="module")
def program(running, tmp_path_factory):
    directory = tmp_path_factory.mktemp("state")
    lines = ["import json, orch", "readers = {}"]
    for name, (source, change, expression, _, _) in CASES.items():
        module = f"case_{name}"
        write(directory, {f"{module}.py": f"{IMPORTS}\n{source}\ndef value(): return {expression}"})
        lines += [f"import {module}", change.replace("M.", f"{module}."), f"readers[{name!r}] = {module}.value"]
    files = {"main.py": "\n".join([*lines, SUBMIT]), "config.json": '{"layers": 12}', "gpu.py": GPU}
    write(directory, files)
    return run(running, directory, "main.py", "--epochs", "30")


def test_each_variable_has_the_value_of_the_right_side(program):
    assert json.loads(program.stdout) == {name: case[3] for name, case in CASES.items()}


def test_one_line_names_the_variables_that_differ_with_their_side(program):
    named = set()
    for side, names in re.findall(r"the (\w+)'s value of ([^;\n]+?)(?:;|To choose)", program.stderr):
        named.update((name, side) for name in re.findall(r"case_(\w+)", names))
    assert named == {(name, case[4]) for name, case in CASES.items() if case[4]}
    assert program.stderr.count("globals differ") == 1
    assert "sesame" not in program.stderr


def test_secrets_and_unused_variables_are_not_uploaded(running, tmp_path):
    core = """
        import os
        UNUSED = "unused" + os.environ["RATE"]
        HEADERS = {"token": os.environ["TOKEN"]}
        def work(item): return HEADERS
    """
    main = """
        import core
        from orch.sdk.launch.functions.bundle import TaskEnvironment, pickle_calls
        environment = TaskEnvironment(secrets={"TOKEN": "sesame"})
        files = pickle_calls(core.work, [((1,), {})] * 2, environment=environment).entries.values()
        data = b"".join(file if isinstance(file, bytes) else file.read_bytes() for file in files)
        print(b"sesame" in data, b"unused0.5" in data)
    """
    write(tmp_path, {"core.py": core, "main.py": main})
    done = run(running, tmp_path, "main.py")
    assert done.stdout == "False False\n"


def test_a_result_is_read_by_a_process_without_the_modules_of_its_classes(running, tmp_path):
    scores = """
        import dataclasses, enum, units
        class Grade(enum.Enum):
            GOOD = 1
        @dataclasses.dataclass
        class Score:
            value: int
            grade: Grade
            def scaled(self): return units.scale(self.value)
        def score(value): return Score(value, Grade.GOOD)
    """
    main = "import orch, scores\nprint(orch.function(scores.score, cpu=100).map([2, 2], max_parallel=1).id)"
    write(tmp_path, {"scores.py": scores, "units.py": "def scale(value): return 10 * value", "main.py": main})
    first, second = running.cluster.job(run(running, tmp_path, "main.py").stdout.strip()).results(120)
    assert (first.scaled(), first.grade.name) == (20, "GOOD")
    assert first == second
    assert "scores" not in sys.modules
