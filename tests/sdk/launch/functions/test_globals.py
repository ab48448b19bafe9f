"""The side of a module's globals, from a real caller to the task's program, without a cluster."""

import json
import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

import orch
from orch.sdk.launch.functions.global_sides import check_names

PACK = """
import json, pathlib, sys
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.uploads import libraries
made = bundle.pickle_calls(read, [((), {})], environment=bundle.TaskEnvironment(*json.loads(sys.argv[1])))
for name, content in {**made.entries, **libraries.task_package()}.items():
    path = pathlib.Path("../local", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.read_bytes())
"""
CALL = "import json; from orch_task.calls.program import Program; print(json.dumps(Program().function()))"
SETTING = "def setting(name): return os.environ.get('APP_' + name.upper(), 'unset')\n"
PREFIXED = "{k: v for k, v in os.environ.items() if k.startswith(%r)}"
POOL = "from concurrent.futures import ThreadPoolExecutor as Pool\n"
CASES = {
    # name: (the module, what the program does after the import, the value of X in a call, the named side)
    "glob": ("X = len(glob.glob(VOLUME + '/*.csv'))", "", 1, "node"),
    "derived": ("F = list(pathlib.Path(VOLUME).glob('*'))\nX = len(F)", "", 1, "node"),
    "exists": ("X = open('no').read() if not VOLUME else pathlib.Path(VOLUME, 'a.csv').exists()", "", True, "node"),
    "size": ("try: X = os.path.getsize(VOLUME + '/a.csv')\nexcept OSError: X = 0", "", 3, "node"),
    "walk": ("X = []\nfor _, _, names in os.walk(VOLUME): X += names", "", ["a.csv"], "node"),
    "child": ("import subprocess as s\nX = s.run(['ls', VOLUME], capture_output=True).returncode", "", 0, "node"),
    "shell": ("X = os.popen(f'ls {VOLUME} 2>&-').read()", "", "a.csv\n", "node"),
    "thread": (POOL + "X = len(Pool().submit(glob.glob, VOLUME).result())", "", 1, "node"),
    "cached": ("@functools.cache\ndef f(): return glob.glob(VOLUME)\nA = f()\nX = len(f())", "", 1, "node"),
    "replaced": ("X = glob.glob(VOLUME + '/*')", "M.X = ['mine']", ["mine"], "caller"),
    "beside": ("X = len(glob.glob(VOLUME + '-other'))", "", 0, "caller"),
    "computed": (SETTING + "X = setting('mode')", "", "full", "node"),
    "same_helper": (SETTING + "A = setting('mode')\nX = setting('rate')", "", "0.5", "caller"),
    "listed": ("X = " + PREFIXED % "APP_M", "", {"APP_MODE": "full"}, "node"),
    "listed_others": ("X = " + PREFIXED % "APP_R", "", {"APP_RATE": "0.5"}, "caller"),
    "copied": ("E = " + PREFIXED % "APP_" + "\nX = len(E.get('APP_MODE', ''))", "", 4, "node"),
    "from_copy": ("X = len(dict(os.environ).get('APP_MODE', ''))", "", 4, "node"),
    "language": ("import argparse\nX = len(argparse.ArgumentParser().parse_known_args()[1])", "", 1, "caller"),
    "setattr": ("X = os.path.abspath('/small')", "setattr(M, 'X', '/full')", "/full", "caller"),
    "helper": ("X = os.path.abspath('/small')", "def tune(c): c.X = '/full'\ntune(M)", "/small", "node"),
    "literal": ("X = 1\nglobals().update({'X': 2} if os.getenv('APP_MODE') else {})", "", 2, "node"),
    "secret": ("X = os.environ['APP_TOKEN']", "", "sesame", None),
    "computed_secret": (SETTING + "X = ['Bearer ' + setting('token')]", "", ["Bearer sesame"], None),
    "encoded_secret": ("X = os.environ['APP_TOKEN'].upper()", "", "SESAME", "node"),
}


def call(directory, modules, main, sides=None):
    """The volume exists only for the task."""
    volume = directory / "volume"
    project = directory / "project"
    for name, source in modules.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / f"{name}.py").write_text(f"import functools, glob, os, pathlib\nVOLUME = {str(volume)!r}\n{source}")
    (project / "main.py").write_text(main + PACK)
    given = {"APP_MODE": "full", "LANG": "C.UTF-8"}
    secrets = {"APP_TOKEN": "sesame"}

    def python(*words, cwd, **variables):
        env = {**os.environ, **secrets, **variables}
        return subprocess.run([sys.executable, *words], cwd=cwd, env=env, capture_output=True, text=True)

    caller = python("main.py", json.dumps([given, secrets, [str(volume)], sides]), cwd=project, APP_RATE="0.5")
    if caller.returncode:
        return SimpleNamespace(value=None, stderr=caller.stderr)
    volume.mkdir()
    (volume / "a.csv").write_text("1,2")
    (directory / "volume-other").touch()
    local = directory / "local"
    task = python("-c", CALL, cwd=local, PYTHONPATH=f"{local}/lib:{local}/code", **given)
    stored = (local / "lib/orch_calls/variables").read_bytes()
    return SimpleNamespace(value=json.loads(task.stdout or "null"), stderr=caller.stderr + task.stderr, stored=stored)


@pytest.fixture(scope="module")
def cases(tmp_path_factory):
    modules = {f"case_{name}": f"{case[0]}\ndef read(): return X" for name, case in CASES.items()}
    lines = [f"import case_{name}\n" + case[1].replace("M", f"case_{name}") for name, case in CASES.items()]
    readers = ", ".join(f"{name!r}: case_{name}.read()" for name in CASES)
    done = call(tmp_path_factory.mktemp("globals"), modules, "\n".join([*lines, f"def read(): return {{{readers}}}"]))
    assert done.value, done.stderr
    return done


@pytest.mark.parametrize("name", CASES)
def test_a_value_and_its_named_side(cases, name):
    named = re.search(rf"the (\w+)'s value of [^;]*case_{name}\.X", cases.stderr.partition("To choose")[0])
    assert (cases.value[name], named and named[1]) == CASES[name][2:]


def test_a_secret_is_neither_stored_nor_printed_in_the_single_line(cases):
    assert b"sesame" not in cases.stored.lower() + cases.stderr.lower().encode()
    assert cases.stderr.count("\n") == 1


def test_a_plain_project_gives_no_warning_and_calls_are_not_watched(tmp_path):
    source = (
        "import logging, re, urllib, xml\nHERE = pathlib.Path(__file__).parent\nLOG = logging.getLogger()\n"
        "WORD = re.compile('a')\nSIZES = [2**n for n in range(3)]\nNAME = xml.dom.__name__\n"
        "def read(): return [bool(HERE and LOG and WORD and SIZES), urllib.parse.quote(' '), repr(os.stat), "
        "type(os.environ).__module__]"
    )
    done = call(tmp_path, {"m": source}, "import xml.dom\nfrom m import read")
    assert (done.value, done.stderr) == ([True, "%20", repr(os.stat), "os"], "")


RATE = "os.getenv('APP_RATE')"
OBJECT = "class P: pass\nA = P()\n"
HOLDERS = {
    # name: (the module, what the program does after the import, an expression, its value in a call, the named variable)
    "function": (f"def f(): pass\nf.rate = {RATE}", "", "f.rate", "0.5", "f.rate"),
    "function_set": ("def f(): pass", "from M import f\nf.rate = 2", "f.rate", 2, "f.rate"),
    "counter": ("def f(): f.calls += 1\nf.calls = 0", "M.f()", "f.calls", 1, "f.calls"),
    "private": ("class C:\n  @classmethod\n  def fit(cls): cls._r = 2", "M.C.fit()", "C._r", 2, "C._r"),
    "mangled": (f"class C: __r = {RATE}", "", "C._C__r", "0.5", "C._C__r"),
    "underscores": (f"__r = {RATE}", "", "__r", "0.5", "__r"),
    "callable": (f"class C: act = min if {RATE} else max", "", "C.act(1, 2)", 1, "C.act"),
    "method": ("class C:\n  def f(self): return 1", "M.C.f = lambda self: 2", "C().f()", 2, "C.f"),
    "volume": ("class C: n = None\nC.n = len(glob.glob(VOLUME))", "", "C.n", 1, "C.n"),
    "keyword": (f"def make(r): return lambda *, r=r: r\nX = make({RATE})", "", "X()", "0.5", "X"),
    "enum": (f"import enum\nclass E(enum.Enum): A = {RATE}", "", "E.A.value", None, "E.A"),
    "struct": (f"import msgspec\nclass S(msgspec.Struct): r: str = {RATE}", "", "S().r", None, "S.r"),
    "default": (f"def f(r={RATE}): return r", "", "f()", "0.5", "f.__defaults__"),
    "keyword_default": (f"def f(*, r={RATE}): return r", "", "f()", "0.5", "f.__kwdefaults__"),
    "branch": (f"if {RATE}:\n  def f(): return 1\nelse:\n  def f(): return 2", "", "f()", 1, "f.__code__"),
    "replaced": ("def f(): return 1", "M.f = lambda: 2", "f()", 2, "f"),
    "equal_set": (OBJECT + "X = {A, 1}", "", "A in X", True, None),
    "set": (OBJECT + "X = {A}", "M.X.add(1)", "X == {A, 1}", True, "X"),
    "key": (OBJECT + "X = {A: 1}", "M.X[M.A] = 2", "X[A]", 2, "X"),
    "list": (OBJECT + "X = [A]", "M.X.append(1)", "X == [A, 1]", True, "X"),
    "paths": ("H = pathlib.Path(__file__).parent\nX = {1: H / 'a', 2: [str(H)]}", "", "len(X)", 2, None),
    "environ": ("E = os.environ", "", "E['APP_MODE'] + os.environ['APP_MODE'] + E['APP_RATE']", "fullfull0.5", "E"),
}


@pytest.fixture(scope="module")
def holders(tmp_path_factory):
    modules = {f"in_{name}": f"{case[0]}\ndef read(): return {case[2]}" for name, case in HOLDERS.items()}
    lines = [f"import in_{name}\n" + case[1].replace("M", f"in_{name}") for name, case in HOLDERS.items()]
    readers = ", ".join(f"{name!r}: in_{name}.read()" for name in HOLDERS)
    done = call(tmp_path_factory.mktemp("holders"), modules, "\n".join([*lines, f"def read(): return {{{readers}}}"]))
    assert done.value, done.stderr
    return done


@pytest.mark.parametrize("name", HOLDERS)
def test_a_value_is_found_wherever_the_module_keeps_it(holders, name):
    named = re.search(rf"in_{name}\.([\w.]*\w)", holders.stderr)
    assert (holders.value[name], named and named[1]) == HOLDERS[name][3:]


def test_class_attributes_have_their_own_sides(tmp_path):
    source = (
        "class C:\n  workers = os.cpu_count()\n  files = len(glob.glob(VOLUME))\n  rate = os.getenv('APP_RATE')\n"
        "def read(): return C.workers, C.files, C.rate"
    )
    assert call(tmp_path, {"m": source}, "from m import C, read\nC.workers = 777").value == [777, 1, "0.5"]


def test_an_imported_name_has_the_value_that_the_caller_has_imported(tmp_path):
    modules = {"c": "A = 1\nB = os.getenv('APP_RATE')", "m": "from c import A, B\ndef read(): return A, B"}
    assert call(tmp_path, modules, "import c\nc.A = 2\nfrom m import read\nc.B = 'later'").value == [2, "0.5"]


def test_a_global_behind_a_namespace_package_is_compared(tmp_path):
    modules = {
        "a/b/c": "X = os.getenv('APP_RATE')\ndef rate(): return X",
        "m": "import a.b.c\ndef read(): return a.b.c.rate()",
    }
    assert call(tmp_path, modules, "from m import read").value == "0.5"


def test_a_nested_function_finds_a_submodule(tmp_path):
    assert call(tmp_path, {"a/b": "X = 1"}, "import a.b\ndef read(): return (lambda: a.b.X)()").value == 1


def test_a_class_gets_an_attribute_that_the_node_cannot_compute(tmp_path):
    source = (
        "import dataclasses\n@dataclasses.dataclass\nclass C:\n  rate: str = os.environ['APP_RATE']\n"
        "  twice = rate * 2\ndef read(): return C().rate, C.twice"
    )
    done = call(tmp_path, {"m": source}, "from m import read")
    assert done.value == ["0.5", "0.50.5"] and "the caller's value of m.C.rate" in done.stderr


def test_a_bad_value_of_the_run_is_an_error(tmp_path):
    done = call(tmp_path, {"m": "X = int(os.getenv('APP_MODE', 1))\ndef read(): return X"}, "from m import read")
    assert done.value is None and "ValueError: invalid literal" in done.stderr


@pytest.mark.parametrize(
    ("sides", "expected"),
    [("caller", [None, "0.5"]), ("node", ["full", None]), ({"m": "node", "m.A": "caller"}, [None, None])],
)
def test_the_setting_chooses_the_side_in_silence(tmp_path, sides, expected):
    source = "A = os.getenv('APP_MODE')\nB = os.getenv('APP_RATE')\ndef read(): return A, B"
    done = call(tmp_path, {"m": source}, "from m import read", sides)
    assert (done.value, done.stderr) == (expected, "")


def test_a_chosen_value_that_cannot_travel_is_an_error(tmp_path):
    done = call(tmp_path, {"m": "X = (n for n in [])\ndef read(): return X"}, "from m import read", "caller")
    assert "BadRequest: the caller's value of m.X cannot be sent" in done.stderr


@pytest.mark.parametrize("sides", ["local", "", True, ["m.X"], {"m.X": "mine"}, {1: "node"}, {"m": "node", "m.X": ""}])
def test_a_wrong_setting_is_rejected(sides):
    with pytest.raises(TypeError, match="globals is"):
        orch.function(globals=sides)


@pytest.mark.parametrize("name", ["", "CASES", f"{__name__}.CASE", "json.loads", "__main__"])
def test_an_unknown_name_is_rejected(name):
    check_names({f"{__name__}.CASES": "node", __name__: "caller"})
    with pytest.raises(orch.BadRequest, match="globals names"):
        check_names({name: "node"})


SHARED = {
    # name: (the module, the caller's change, the two places of one dictionary)
    "nested": ("A = {'o': {'r': 1}}\nB = {'o': A['o']}", "M.A['o']['r'] = 2", "A['o']", "B['o']"),
    "later": ("Z = {'r': 1}\nA = [0, {'o': Z}]", "M.Z['r'] = 2", "A[1]['o']", "Z"),
    "joined": ("A = {'r': 2}\nB = {'r': 2}", "M.B = M.A", "A", "B"),
    "object": ("class C: pass\nA = C()\nA.o = {}\nB = [A.o]", "M.A.o['r'] = 2", "A.o", "B[0]"),
    "cycle": ("A = {}", "M.A.update(r=2, own=M.A)", "A['own']", "A"),
}


def test_an_object_that_globals_share_stays_shared(tmp_path):
    modules = {
        f"m_{name}": f"{source}\ndef read(): return [{one} is {other}, {one}['r']]"
        for name, (source, _, one, other) in SHARED.items()
    }
    lines = [f"import m_{name}\n" + case[1].replace("M.", f"m_{name}.") for name, case in SHARED.items()]
    readers = ", ".join(f"{name!r}: m_{name}.read()" for name in SHARED)
    done = call(tmp_path, modules, "\n".join([*lines, f"def read(): return {{{readers}}}"]))
    assert done.value == {name: [True, 2] for name in SHARED}, done.stderr
    assert "separate copies" not in done.stderr


def test_copies_that_a_tuple_keeps_apart_are_named(tmp_path):
    source = "A = ({},)\nB = (A[0], 1)\ndef read(): return [A[0], B[0]]"
    done = call(tmp_path, {"m": source}, "import m\nm.A[0]['r'] = 2\nfrom m import read")
    assert done.value == [{"r": 2}] * 2
    assert "separate copies of an object that is shared in m.A and m.B" in done.stderr


SEPARATE = {
    # name: (the module, the caller's change, the result after the call has run `A['n'] = 1`, as `[A, B]`)
    "rebound": ("A = {'r': 1}\nB = A", "M.B = {'r': 2}", [{"r": 1, "n": 1}, {"r": 2}]),
    "first": ("A = {'r': 1}\nB = A", "M.A = {'r': 2}", [{"r": 2, "n": 1}, {"r": 1}]),
    "both": ("A = {}\nB = A", "M.A = {'r': 1}\nM.B = {'r': 2}", [{"r": 1, "n": 1}, {"r": 2}]),
    "copied": ("A = {'r': 1}\nB = A", "M.B = dict(M.A)", [{"r": 1, "n": 1}, {"r": 1}]),
    "nested": ("A = {}\nB = [A]", "M.B[0] = {}", [{"n": 1}, [{}]]),
    "tuple": ("A = {}\nB = (A,)", "M.B = ({},)", [{"n": 1}, [{}]]),
    "holder": ("B = {'r': 1}\nA = {'o': B}", "M.B = {'r': 2}", [{"o": {"r": 1}, "n": 1}, {"r": 2}]),
    "member": ("A = {'o': [{'r': 1}]}\nB = A['o'][0]", "M.B = {'r': 2}", [{"o": [{"r": 1}], "n": 1}, {"r": 2}]),
    "early": ("B = [{'r': 1}]\nA = B[0]", "M.A = {'r': 2}", [{"r": 2, "n": 1}, [{"r": 1}]]),
    "inside": ("B = ({'r': 1},)\nA = B[0]", "M.A = {'r': 2}", [{"r": 2, "n": 1}, [{"r": 1}]]),
    "ordered": (
        "import collections\nB = collections.OrderedDict(a={}, b={})\nA = B['a']",
        "M.B.move_to_end('a')",
        [{"n": 1}, {"a": {"n": 1}, "b": {}}],
    ),
}


def test_objects_that_the_caller_keeps_apart_stay_apart(tmp_path):
    reader = "\ndef read():\n    A['n'] = 1\n    return [A, B]"
    modules = {f"m_{name}": case[0] + reader for name, case in SEPARATE.items()}
    lines = [f"import m_{name}\n" + case[1].replace("M.", f"m_{name}.") for name, case in SEPARATE.items()]
    readers = ", ".join(f"{name!r}: m_{name}.read()" for name in SEPARATE)
    done = call(tmp_path, modules, "\n".join([*lines, f"def read(): return {{{readers}}}"]))
    assert done.value == {name: case[2] for name, case in SEPARATE.items()}, done.stderr


def test_the_import_survives_a_missing_input_although_no_variable_is_sent(tmp_path):
    source = "UNUSED = os.environ['APP_RATE']\nimport xml\ndef other(): xml.of_the_caller\ndef read(): return 1"
    main = "import sys\nsys.modules['xml.of_the_caller'] = sys\nfrom m import read"
    done = call(tmp_path, {"m": source}, main)
    assert (done.value, done.stderr) == (1, "")
