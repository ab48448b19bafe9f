"""Which side the caller proposes for a global `X`, with a row for each rule of the manual's table."""

import importlib
import pickle
import sys

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.functions import module_state
from orch.sdk.launch.functions.global_sides import chosen_side
from orch.sdk.launch.functions.module_state import ModuleState, TaskEnvironment
from tests.support.cases import cases

HEAD = "import json, os, random, sys, threading, time, msgspec\nfrom pathlib import Path\n"
LAZY = "X = False\nDB = None\ndef connect():\n    global X, DB\n    X, DB = True, %s\ndef use(): return X, DB"


def pickled(value, limit):
    try:
        data = pickle.dumps(value)
    except TypeError:
        raise BadRequest("cannot be pickled") from None
    if len(data) > limit:
        raise BadRequest("is too large")
    return data


@pytest.fixture
def propose(tmp_path, monkeypatch):
    """Imports the module `conf`, and then `script`. Returns the variable `X` if it is sent, and the warnings."""
    warnings = []
    monkeypatch.setenv("APP_TOKEN", "sesame")
    monkeypatch.setattr(module_state, "log_once", warnings.append)
    monkeypatch.setattr(module_state, "MAX_UNSURE_BYTES", 1000)
    monkeypatch.syspath_prepend(tmp_path)

    def run(source, script="", sides=None):
        use = "" if "def use" in source else "\ndef use(): return X"
        (tmp_path / "conf.py").write_text(HEAD + source + use)
        (tmp_path / "script.py").write_text(f"import conf\n{script}")
        importlib.invalidate_caches()
        modules = {name: importlib.import_module(name) for name in ("conf", "script")}
        environment = TaskEnvironment(secrets={"APP_TOKEN": "sesame", "EMPTY": "", "UNUSED": "barley"}, sides=sides)
        _, variables, _, _ = ModuleState(modules, environment, pickled).for_task({"use"})
        return next((variable for variable in variables if variable.name == "conf.X"), None), " ".join(warnings)

    yield run
    for name in ("conf", "script"):
        sys.modules.pop(name, None)


@cases(
    "source, script, side, warning",
    environment=("X = os.getenv('HOME')", "", "caller", ""),
    arguments=("X = sys.argv[:1]", "", "caller", ""),
    file_that_is_tested_and_read=("X = os.path.exists('/no') and open('/no').read()", "", "caller", ""),
    file_that_is_only_tested=("X = os.path.exists('/no')", "", "node", ""),
    machine=("X = os.cpu_count()", "", "node", ""),
    machine_and_input=("X = Path(__file__).parent / os.getenv('RUN', '')", "", "node", ""),
    random_generator=("X = random.Random()", "", None, "is too large"),
    unchanged_literal=("X = 1", "", "node", ""),
    assigned_literal=("X = 1", "conf.X = 2", "caller", ""),
    filled_literal=("X = []", "conf.X.append(1)", "caller", ""),
    assigned_value_of_the_machine=("X = os.cpu_count()", "conf.X = 0", "caller", ""),
    assigned_object_of_the_machine=("X = [os.cpu_count()]", "conf.X = [0]", "node", ""),
    unknown_reason=("X = time.time()", "", "caller", ""),
    small_value_of_a_library=("X = msgspec.json.encode(1)", "", "caller", ""),
    large_value_of_a_library=("X = msgspec.json.encode('a' * 2000)", "", None, "is too large"),
    large_input_through_a_library=("X = msgspec.json.encode(os.getenv('NO', 'a' * 2000))", "", "caller", ""),
    large_assigned_value=("X = [msgspec.json.encode(1)]", "conf.X = ['a' * 2000]", "caller", ""),
    large_value_of_the_standard_library=("X = json.dumps('a' * 2000)", "", "caller", ""),
    value_that_cannot_be_pickled=("X = (n for n in sys.argv)", "", None, "cannot be pickled"),
    lock=("X = threading.Lock()", "", None, ""),
    open_file=("X = sys.__stdin__", "", None, ""),
    unused_global=("X = time.time()\ndef use(): return 1", "", None, ""),
    global_behind_reflection=("X = time.time()\ndef use(): return globals()['X']", "", "caller", ""),
    attribute_of_an_argument=("X = time.time()\ndef use(module): return module.X", "", "caller", ""),
    changed_literal_behind_a_computed_name=("X = []\ndef use(): return 1", "conf.X.append(1)", "caller", ""),
    assigned_global_behind_a_computed_name=("X = time.time()\ndef use(): return 1", "conf.X = 1", "caller", ""),
    assigned_in_a_notebook=("X = os.cpu_count()", "In = ['conf.X = 0']\nexec(In[0])", "caller", ""),
    assigned_through_another_module=("X = os.cpu_count()", "import script\nscript.conf.X = 0", "caller", ""),
    assigned_device=("class device: pass\nX = os.cpu_count() and device()", "conf.X = conf.device()", "caller", ""),
    name_of_a_secret_without_a_read=("X = 'APP_TOKEN'.lower()", "", "caller", ""),
    other_state_beside_a_connection=(
        "X = time.time()\nDB = None\ndef connect():\n    global DB\n    DB = (n for n in ())\ndef use(): return X, DB",
        "conf.connect()",
        "caller",
        "cannot be pickled",
    ),
    flag_beside_a_computed_value_that_cannot_travel=(
        LAZY % "[]" + ", G\nG = (n for n in sys.argv)",
        "conf.connect()",
        "caller",
        "cannot be pickled",
    ),
    flag_with_its_state=(LAZY % "[]", "conf.connect()", "caller", ""),
    flag_without_its_connection=(LAZY % "(n for n in ())", "conf.connect()", None, "may belong to another variable"),
)
def test_side_of(propose, source, script, side, warning):
    variable, warnings = propose(source, script)
    assert (variable and variable.side) == side
    assert warning in warnings and bool(warnings) == bool(warning)


@cases(
    "source, side, secret_names",
    secret=("X = os.environ['APP_TOKEN']", "caller", ["APP_TOKEN"]),
    secret_inside_another_value=("X = ['Bearer ' + 'ses' + 'ame']", "caller", ["APP_TOKEN"]),
    encoded_secret=("X = os.environ['APP_TOKEN'].upper()", "node", []),
)
def test_stored_value_never_has_a(propose, source, side, secret_names):
    variable, _ = propose(source)
    assert (variable.side, [piece for piece in variable.pieces if isinstance(piece, str)]) == (side, secret_names)
    assert not any(b"sesame" in piece.lower() for piece in variable.pieces if isinstance(piece, bytes))


@cases("sides, is_sent", caller=("caller", True), node=("node", False))
def test_chosen_side_beats_the_rules(propose, sides, is_sent):
    variable, warnings = propose("X = [os.cpu_count(), 'a' * 2000]", sides=sides)
    assert not warnings
    assert (variable.side, variable.is_chosen) == ("caller", True) if is_sent else variable is None


def test_chosen_value_that_cannot_travel_is_an_error(propose):
    with pytest.raises(BadRequest, match=r'cannot be pickled: set globals={"conf\.X": "node"}'):
        propose("X = (n for n in ())", sides={"conf.X": "caller"})


@cases(
    "name, side",
    variable=("app.conf.X", "caller"),
    module=("app.conf.Y", "node"),
    package=("app.other.X", "caller"),
    longer_name=("app.conf.XY", "node"),
    other_package=("apps.X", None),
)
def test_longest_name_decides_for_a(name, side):
    assert chosen_side({"app": "caller", "app.conf": "node", "app.conf.X": "caller"}, name) == side
