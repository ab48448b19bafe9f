"""Which variables the caller sends, and what the task learns about each. `test_proposed_sides.py` has the sides."""

import sys
from types import ModuleType, SimpleNamespace

import cloudpickle
import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.functions import module_state
from orch.sdk.launch.functions.global_sides import check_names
from orch.sdk.launch.functions.module_state import ModuleState, TaskEnvironment
from tests.support.cases import cases

HEAD = "import dataclasses, enum, functools, os, pathlib, random, time, typing\n"
"""Line 1 of the module `conf`."""


@pytest.fixture
def send(load, monkeypatch):
    """Imports `conf`, and then `script`. The function mentions `names`, and each pickle mentions `more_names`."""
    warnings = []
    monkeypatch.setattr(module_state, "log_once", warnings.append)

    def send(source, script="", *, names=("X",), more_names=(), **environment):
        mentioned = set(names)

        def pickled(value, limit):
            mentioned.update(more_names)
            try:
                data = cloudpickle.dumps(value)
            except TypeError:
                raise BadRequest("cannot be pickled") from None
            if len(data) > limit:
                raise BadRequest("is too large")
            return data

        modules = load({"conf": HEAD + source, "script": f"import conf\n{script}"})
        state = ModuleState(modules, TaskEnvironment(**environment), pickled)
        submodules, variables, inputs, watched = state.for_task(mentioned)
        by_name = {variable.name.removeprefix("conf."): variable for variable in variables}
        assert len(by_name) == len(variables), "no variable is sent twice"
        return SimpleNamespace(
            variables=by_name, inputs=inputs, submodules=submodules, watched=watched, warnings=warnings
        )

    return send


def mentions(words):
    """A global for each word, whose statement mentions the word."""
    return "\n".join(f"OF_{word} = 0 and random.{word}" for word in words)


def test_the_words_that_read_an_input(send):
    words = "argv parse_args parse_known_args stdin input open read read_csv load loadtxt genfromtxt fromfile listdir"
    words += " iterdir glob iglob rglob dotenv_values BaseSettings environ environb getenv expandvars"
    inputs = send(mentions([*words.split(), "loads", "ready", "reopen"])).inputs
    assert [name.removeprefix("OF_") for [name] in inputs["conf"].values()] == words.split()


def test_the_words_that_describe_the_node(send):
    words = "__file__ __path__ __spec__ __version__ cuda mps xpu accelerator is_available devices local_devices"
    words += " list_physical_devices device_count local_device_count get_rank get_world_size COMM_WORLD cpu_count"
    words += " sched_getaffinity psutil gethostname getfqdn uname platform getpid getuser getuid getcwd cwd abspath"
    words += " realpath resolve absolute home expanduser tempfile executable which find_spec ImportError isatty"
    words += " ModuleNotFoundError exists isdir is_dir isfile is_file ismount"
    sides = {**dict.fromkeys(words.split(), "node"), "homework": "caller", "resolver": "caller"}
    variables = send(mentions(sides), names=[f"OF_{word}" for word in sides]).variables
    assert {name.removeprefix("OF_"): variable.side for name, variable in variables.items()} == sides


@pytest.mark.parametrize(
    "name", ["globals", "eval", "exec", "import_module", "__import__", "getattr", "vars", "__dict__"]
)
def test_a_function_with_reflection_may_use_any_global(send, name):
    assert send("X = time.time()", "conf.NEW = 1", names=[name]).variables.keys() == {"X", "NEW"}


def test_the_name_of_a_module_reaches_only_the_mentioned_globals(send):
    assert send("X = time.time()\nY = time.time()", names=["conf", "X"]).variables.keys() == {"X"}


def test_a_function_may_use_a_global_under_its_imported_name(send):
    assert send("X = time.time()", "from conf import X as Y", names=["Y"]).variables.keys() == {"X"}


def test_the_code_in_a_value_reaches_further_globals(send):
    assert send("X = time.time()\nY = time.time()\nZ = time.time()", more_names=["Y"]).variables.keys() == {"X", "Y"}


NOW = "time.time()"
DATACLASS = "@dataclasses.dataclass\nclass X:\n  a: float = %s"
OTHER_TARGETS = """
import json
number = 1
def f():
    json.__version__ = json.JSONEncoder.a = number.a.b = unknown.a.b = conf.os = 1
"""
CONSTRUCTOR = ["X.__init__.__defaults__", "X.__init__.__kwdefaults__"]


@cases(
    "source, script, sent",
    constant_defaults=("def X(a=1, *, b, c=2): pass", "", []),
    decorated_function=(
        f"@functools.cache\n@functools.cache\ndef X(a={NOW}): pass",
        "",
        ["X.__wrapped__.__wrapped__.__defaults__"],
    ),
    function_that_is_defined_twice=(f"def X(a={NOW}): pass\ndef X(*, a={NOW}): pass", "", ["X.__kwdefaults__"]),
    function_with_a_new_docstring=("def X(): pass\nX.__doc__ = 'a'", "conf.X.__doc__ = 'b'", []),
    function_beside_another_assignment=("def X(): pass\ndef Y(): pass\nX.a = Y.b = 1", "", ["X.a", "Y.b"]),
    function_whose_attribute_is_not_set_yet=("def X(): X.a = 1", "", []),
    function_with_a_filled_attribute=("def X(): pass\nvars(X).update(a={})", "conf.X.a['b'] = 1", ["X.a"]),
    function_with_a_special_attribute=("def X(): pass\nX.__test__ = False", "", []),
    function_that_its_module_wraps=("def X(): pass\nX = functools.cache(X)", "", []),
    function_that_a_decorator_replaces=("@(lambda f: lambda: f())\ndef X(): pass", "", []),
    global_beside_a_function=("if time:\n  def f(): pass\n  X = 1", "", ["X"]),
    literal_that_is_not_used=("X = 1\nY = 1", "", ["X"]),
    script_that_assigns_to_other_things=("X = 1", OTHER_TARGETS, ["X"]),
    script_that_calls_setattr=("X = 1", "setattr(conf, 'Y', 1)", ["X", "Y"]),
    replaced_function=("def X(): pass", "from conf import X as OLD\nconf.X = len", ["X"]),
    method=(f"class X:\n  def f(self, a={NOW}): pass", "", ["X.f.__defaults__"]),
    inner_class=("class X:\n  class Inner: a = 1", "", ["X.Inner.a"]),
    property=("class X:\n  a = property(len)", "conf.X.a = property(abs)", []),
    private_attributes=("class X:\n  _a = 1\n  __match_args__ = ()\ntype.__setattr__(X, '_b', 1)", "", ["X._a"]),
    private_class=("class _C: __a = 1\ndef X(): return _C", "", ["_C._C__a"]),
    attribute_from_a_helper=("class X: pass\ntype.__setattr__(X, 'a', 1)", "", ["X.a"]),
    attribute_that_the_script_sets=("class X: pass", "from conf import X\nX._a = 1", ["X._a"]),
    enumeration=("class X(enum.Enum): A = 1", "", []),
    class_that_a_decorator_replaces=("@(lambda kind: kind())\nclass X: a = 1", "", []),
    dataclass_with_a_literal=(DATACLASS % "1", "", ["X.a"]),
    dataclass_with_a_required_field=("@dataclasses.dataclass\nclass X:\n  a: int", "", []),
    dataclass_with_a_computed_default=(DATACLASS % NOW, "", [*CONSTRUCTOR, "X.a"]),
    named_tuple=(
        f"class X(typing.NamedTuple):\n  a: float = {NOW}",
        "",
        [name.replace("init", "new") for name in CONSTRUCTOR],
    ),
    special_names=("__all__ = ['X']\n__version__ = '1'\ndef X(): return __all__, __version__", "", ["__version__"]),
    fallback_of_an_import=("try: from math import pi as X\nexcept ImportError: X = 3", "", []),
    importer_with_the_same_value=("X = []", "from conf import X", ["X"]),
    importer_with_an_earlier_value=("X = 1", "from conf import X as Y\nconf.X = 2", ["X", "script.Y"]),
    importer_with_its_own_value=("X = 1", "from conf import X\nX = 2", ["X", "script.X"]),
    importer_that_is_assigned_to=("X = 1", "from conf import X\nimport script\nscript.X = 2", ["X", "script.X"]),
    logger=("import logging\nX = logging.getLogger()", "", []),
    event=("import threading\nX = threading.Event()", "", []),
    pool=("import concurrent.futures\nX = concurrent.futures.ThreadPoolExecutor()", "", []),
    queue_of_a_loop=("import asyncio\nX = asyncio.Queue()", "", []),
    context_variable=("import contextvars\nX = contextvars.ContextVar('a')", "", []),
    type_variable=("X = typing.TypeVar('X')", "", []),
    client_of_orch=("import orch\nX = orch.Client('http://127.0.0.1:1')", "", []),
    deleted_global=("X = 1\ndel X", "", []),
)
def test_variables_of_a(send, source, script, sent):
    made = send(source, script)
    assert (sorted(made.variables), made.warnings) == (sent, [])


@cases(
    "source, script, side, is_literal",
    literal=("X = 1", "", "node", True),
    annotated_literal=("X: int = 1", "", "node", True),
    unpacked_literal=("X, = [[1]]", "conf.X[0] = [1]", "caller", False),
    literal_that_is_set_twice=("X = 1\nX = 1", "", "caller", False),
    random_generator=("X = random.Random()", "", "node", False),
    generator_of_numpy=("class Generator: pass\nX = Generator()", "", "node", False),
    old_generator_of_numpy=("class RandomState: pass\nX = RandomState()", "", "node", False),
    assigned_type_of_a_tensor=("class dtype: pass\nX = os.cpu_count()", "conf.X = conf.dtype()", "caller", False),
    attribute_assigned_through_its_class=(
        "class X: a = os.cpu_count()",
        "from conf import X\nX.a = 0",
        "caller",
        False,
    ),
    attribute_assigned_by_its_own_module=("class X: pass\nX.a = os.cpu_count()", "", "node", False),
)
def test_side_of_a(send, source, script, side, is_literal):
    [variable] = send(source, script).variables.values()
    assert (variable.side, variable.is_literal) == (side, is_literal)


@pytest.mark.parametrize("value", ["'a'", "b'a'", "0.5", "None", "conf.pathlib.Path()", "(1,)", "frozenset()"])
def test_an_assigned_immutable_value_is_the_callers(send, value):
    assert send("X = os.cpu_count()", f"conf.X = {value}").variables["X"].side == "caller"


def test_the_main_script_can_assign_a_value_but_has_no_side(send, tmp_path, monkeypatch):
    (tmp_path / "main.py").write_text("def tune():\n  import conf\n  conf.X = 0")
    main = ModuleType("__main__")
    main.__file__ = str(tmp_path / "main.py")
    monkeypatch.setitem(sys.modules, "__main__", main)
    assert send("X = os.cpu_count()").variables["X"].side == "caller"
    with pytest.raises(BadRequest, match="globals names '__main__'"):
        check_names({"conf.X": "node", "__main__": "node"})


@cases("source, script", literal=(f"X = '{'a' * 200}'", ""), assigned_text=("X = os.cpu_count()", "conf.X = 'a' * 200"))
def test_no_size_limit_holds_for_a(send, monkeypatch, source, script):
    monkeypatch.setattr(module_state, "MAX_UNSURE_BYTES", 100)
    assert send(source, script).variables.keys() == {"X"}


def lines(first, last=None):
    return "conf", range(first, (last or first) + 1)


@cases(
    "source, script, sources",
    own_statement=("X = [\n  time.time()]", "", {lines(2, 3)}),
    earlier_global=("A = 1\nB = 2\nX = A + 1", "", {lines(2), lines(4)}),
    plain_function=("def f(): return 1\nX = f()", "", {lines(2), lines(3)}),
    cached_function=("@functools.cache\ndef f(): return 1\nX = f()", "", {lines(3), lines(4), ("conf", "f")}),
    function_with_a_memory=("A = []\ndef f(): A.append(1)\nX = f()", "", {*map(lines, (2, 3, 4)), ("conf", "f")}),
    default=("def X(a=time.time()):\n  pass", "", {lines(2)}),
    replaced_value=("X = [time.time()]", "conf.X = []", set()),
    replaced_item=("X = [time.time()]", "conf.X[0] = 1", {lines(2)}),
)
def test_the_task_watches_the_code_behind_a(send, source, script, sources):
    [variable] = (variable for name, variable in send(source, script).variables.items() if name.startswith("X"))
    assert set(variable.sources) == sources


@cases("name, is_named", given=("MODE", True), of_the_process=("RANK", True), other=("RATE", False))
def test_the_task_learns_of_a_variable_that_is(load, name, is_named):
    modules = load({"conf": f"import os\nX = dict(os.environ).get({name!r}, 'unset')"})
    state = ModuleState(modules, TaskEnvironment(names=["MODE"]), lambda value, limit: b"")
    [variable] = state.for_task({"X"})[1]
    assert variable.names_task_variable == is_named


def test_a_path_from_the_modules_file_has_its_place_in_the_project(send, tmp_path):
    source = "X = pathlib.Path(__file__).parent / 'data'\nY = os.path.abspath('data')"
    variables = send(source, names="XY").variables
    assert (variables["X"].file, variables["X"].location) == (str(tmp_path / "conf.py"), "../data")
    assert (variables["Y"].file, variables["Y"].location) == ("", None)


def test_only_names_that_still_have_the_value_are_its_aliases(send):
    variables = send("X = 1", "from conf import X as OLD\nconf.X = 2\nfrom conf import X as NEW").variables
    assert variables["X"].aliases == [("script", "NEW")]


def test_only_stored_values_share_objects(send):
    source = "A = [0 and os.environ['KEY']]\nB = []\nC = [A, B]"
    variables = send(source, "conf.C = [conf.A, conf.B]\nconf.D = [conf.A, conf.B]", secrets={"KEY": "a-key"}).variables
    assert [name for name, variable in variables.items() if variable.pieces] == ["B", "D"]
    assert variables["D"].shared == [(("conf.D", (1,)), ("conf.B", ()))]


LAZY = (
    "DB = None\nFLAG = False\nSAME = 0\ndef X():\n  global DB, FLAG, SAME\n  DB, FLAG, SAME = (n for n in ()), True, 0"
)


@cases("sides, sent", proposed=(None, {"SAME"}), chosen=({"conf.FLAG": "caller"}, {"SAME", "FLAG"}))
def test_lazy_globals_beside_a_value_that_cannot_travel_if_their_side_is(send, sides, sent):
    script = "conf.X()\nOWN = []\ndef fill(): OWN.append(1)\nfill.__call__()"
    assert send(LAZY, script, sides=sides).variables.keys() == {*sent, "script.OWN"}


def test_a_filled_global_that_starts_as_no_literal_is_not_lazy(send):
    source = f"{LAZY}\nFILLED = list()\ndef fill(): FILLED.append(1)\nCHANGED = 1"
    variables = send(source, "conf.X()\nconf.CHANGED = 2", names=["X", "fill"]).variables
    assert variables.keys() == {"SAME", "FILLED", "CHANGED"}


def test_the_statements_that_need_an_input_are_listed_with_their_names(send):
    source = (
        "A = B = os.getenv('RATE')\nC = [A]\nC.append(1)\nD = 1\ndef f(): return A\n"
        "class E:\n  a = A\n  b = 1\n  class Inner:\n    c = os.getenv('RATE')"
    )
    inputs = send(source).inputs
    assert inputs.keys() == {"conf"}
    by_line = {line: sorted(names) for line, names in inputs["conf"].items()}
    assert by_line == {2: ["A", "B"], 3: ["C"], 4: ["C"], 8: ["E.a"], 11: ["E.Inner.c"]}


def test_the_task_learns_what_to_import_and_to_watch(send):
    made = send("import urllib\ndef X(): urllib.parse", names=["X"], secrets={"KEY": "a-key"}, volumes=["/in"])
    assert (made.submodules, made.watched) == (["urllib.parse"], ({"conf", "script"}, ["KEY"], ["/in"]))


ENUM = "class X(enum.Enum): A = %s"
RATE = "os.getenv('APP_RATE')"
META = "class X(metaclass=type('Meta', (type,), {})): %s"


@cases(
    "source, environment, warns",
    enumeration=(ENUM % RATE, {}, True),
    slot=(f"import msgspec\nclass X(msgspec.Struct): A: str = {RATE}", {}, True),
    removed_attribute=(META % f"A = {RATE}; del A", {}, True),
    attribute_that_a_metaclass_leaves=(META % f"A = {RATE}", {}, False),
    private_attribute_that_a_metaclass_leaves=(META % f"__a = __b__ = {RATE}", {}, False),
    removed_attribute_of_a_plain_class=(f"class X: A = {RATE}; del A", {}, False),
    chosen_side_of_the_node=(ENUM % RATE, {"sides": {"conf.X.A": "node"}}, False),
    secret=(ENUM % RATE, {"secrets": {"APP_RATE": "0.5"}}, False),
    variable_of_the_process=(ENUM % "os.getenv('RANK')", {}, False),
    unset_variable=(ENUM % "os.getenv('APP_UNSET')", {}, False),
    name_without_a_read=(ENUM % "'APP_RATE'", {}, False),
)
def test_warning_of_an_attribute_out_of_reach_with_a(send, monkeypatch, source, environment, warns):
    monkeypatch.setenv("APP_RATE", "0.5")
    monkeypatch.setenv("RANK", "0")
    warnings = send(source, **environment).warnings
    assert ["conf.X.A" in text and "Pass APP_RATE in" in text for text in warnings] == [True] * warns


def test_a_variable_of_the_runs_env_needs_no_warning_and_is_watched(load, monkeypatch):
    monkeypatch.setenv("APP_RATE", "0.5")
    monkeypatch.setattr(module_state, "log_once", pytest.fail)
    modules = load({"conf": f"import enum, os\n{ENUM % RATE}"})
    *_, watched = ModuleState(modules, TaskEnvironment(names=["APP_RATE"]), pytest.fail).for_task({"X"})
    assert watched == ({"conf"}, ["APP_RATE"], ())


def test_a_secret_that_starts_with_another_secret_is_cut_out_whole(send):
    secrets = {"SHORT": "se+same", "LONG": "se+same-seed"}
    pieces = send("X = 'se+same-seed se+same'", secrets=secrets).variables["X"].pieces
    assert pieces[1:-1] == ["LONG", b" ", "SHORT"]


def test_a_value_such_as_an_array_is_not_compared_with_the_secrets(send):
    source = "class Array:\n  def __eq__(self, other): raise ValueError\nX = Array()"
    assert send(source, secrets={"KEY": "a-key"}).variables["X"].side == "caller"
