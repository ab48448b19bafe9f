"""Whose value a global has after a task's import, for each rule of the `Restorer`."""

import importlib
import os
import pickle
import re
import sys
from pathlib import Path

import pytest

from orch.task.calls.guarded_import import GuardingFinder
from orch.task.calls.import_reads import ImportReads
from orch.task.calls.pickling import WARNINGS
from orch.task.calls.sharing import shared_places
from orch.task.calls.variables import CALLER, NODE, Restorer, Variable, location_of
from tests.support.cases import cases
from tests.support.projects import write

MODULES = ("own_m", "own_other")
SPACE = "from types import SimpleNamespace as S; "
CALLERS_FILE = "/project/own_m.py"


def variable(value, side=CALLER, name="X", module="own_m", **fields):
    """By default, the whole module computes the variable."""
    made = Variable(module, tuple(name.split(".")), side)
    vars(made).update({"pieces": [pickle.dumps(value)], "sources": [(module, range(100))], **fields})
    return made


@pytest.fixture
def restore(local, monkeypatch):
    """Imports the source as `own_m`, whose line 1 is the source's first line. The run gives the variable `GIVEN`."""
    os.environ |= {"GIVEN": "full", "OTHER": "of the task"}
    monkeypatch.syspath_prepend(local / "code")
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))

    def restore(source, *variables, inputs=None, other=""):
        Path("own_m.py").write_text(f"{source}\n".replace("ENV", "__import__('os').environ"))
        Path("own_other.py").write_text(other)
        importlib.invalidate_caches()
        reads = ImportReads(MODULES, ["GIVEN", "MISSING"], ())
        with Restorer(list(variables), {"own_m": inputs} if inputs else {}, reads).importing():
            return importlib.import_module("own_m")

    yield restore
    WARNINGS.clear()
    for name in MODULES:
        sys.modules.pop(name, None)


def named_side(name="X"):
    found = re.search(rf"the (\w+)'s value of [^;]*own_m\.{name}\b", "".join(WARNINGS).partition("To choose")[0])
    return found and found[1]


DATA = "__file__.replace('own_m.py', 'data')"
AT_DATA = {"location": location_of("/project/data", CALLERS_FILE)}


@cases(
    "source, sent, value, side",
    equal_value=("X = 1", variable(1), 1, None),
    proposal_of_the_caller=("X = 1", variable(2), 2, CALLER),
    proposal_of_the_node=("X = 1", variable(2, NODE), 1, NODE),
    choice_of_the_user=("X = 1", variable(2, is_chosen=True), 2, None),
    name_that_the_node_lacks=("", variable(2, NODE), 2, CALLER),
    read_of_a_given_variable=("X = ENV['GIVEN']", variable("own"), "full", NODE),
    read_of_given_bytes=("import os; X = os.environb[b'GIVEN']", variable(b"own"), b"full", NODE),
    read_of_another_variable_of_the_task=("X = ENV['OTHER']", variable("own"), "of the task", NODE),
    read_of_an_unset_rank=("X = ENV.get('RANK')", variable("3"), None, NODE),
    read_of_an_unset_variable=("X = ENV.get('MISSING')", variable("own"), "own", CALLER),
    read_by_another_statement=("A = ENV['GIVEN']\nX = 1", variable(2, sources=[("own_m", range(2, 3))]), 2, CALLER),
    read_by_its_function=("def f(): return ENV['GIVEN']\nX = f()", variable(2, sources=[("own_m", "f")]), "full", NODE),
    read_by_the_standard_library=("import os; X = os.path.expandvars('$GIVEN')", variable(2), "full", NODE),
    listing_that_keeps_a_given_value=("X = [dict(ENV)['GIVEN']]", variable([]), ["full"], NODE),
    listing_with_that_value_on_both_sides=("X = [dict(ENV)['GIVEN']]", variable(["full", 1]), ["full", 1], CALLER),
    listing_that_keeps_nothing=("X = len(dict(ENV)) * 0", variable(2), 2, CALLER),
    listing_and_the_name_of_a_task_variable=("X = len(dict(ENV)) * 0", variable(2, names_task_variable=True), 0, NODE),
    name_of_a_task_variable_without_a_listing=("X = 0", variable(2, names_task_variable=True), 2, CALLER),
    given_value_without_a_listing=("X = 'full'", variable(2), 2, CALLER),
    value_from_a_secret=("X = 1", variable(None, pieces=()), 1, NODE),
    secret_in_the_value=("X = 1", variable(None, pieces=[b"\x8c\x04", "GIVEN", b"."]), "full", CALLER),
    same_place_in_the_upload=(f"X = {DATA}", variable("/project/data", **AT_DATA), "UPLOAD/data", None),
    other_place_in_the_upload=(f"X = {DATA} + '2'", variable("/project/data", **AT_DATA), "/project/data", CALLER),
    same_place_in_a_list=(f"X = [{DATA}]", variable(["/project/data"], file=CALLERS_FILE), ["UPLOAD/data"], None),
    other_place_in_a_list=(f"X = [{DATA}]", variable(["/project/a"], file=CALLERS_FILE), ["/project/a"], CALLER),
    relative_path=("X = 'data'", variable("/project/data", **AT_DATA), "/project/data", CALLER),
    other_text_beside_a_file=("X = ['a']", variable(["b"], file=CALLERS_FILE), ["b"], CALLER),
)
def test_value_and_named_side_after_a(local, restore, capsys, source, sent, value, side):
    found = restore(source, sent).X
    assert (repr(found).replace(f"{local}/code", "UPLOAD"), named_side()) == (repr(value), side)
    assert capsys.readouterr().err == "".join(f"orch: {warning}\n" for warning in WARNINGS)
    assert len(WARNINGS) == bool(side)


def test_what_is_computed_from_a_listing_with_a_given_value_is_the_nodes_too(restore):
    module = restore("E = dict(ENV)\nX = len(E['GIVEN'])", variable({}, name="E"), variable(0))
    assert module.X == 4


def test_a_value_that_cannot_be_restored_is_named_without_the_errors_text(restore):
    broken = variable(None, pieces=[b"csesame\nx\n."])
    module = restore("X = Y = Z = 1", variable(2, name="Y"), broken, variable(None, name="Z", pieces=()))
    assert (module.X, module.Y) == (1, 2)
    [warning] = WARNINGS
    assert "the caller's value of own_m.Y; and the node's value of own_m.X (restoring" in warning
    assert "raised ModuleNotFoundError), own_m.Z (computed from a secret" in warning and "sesame" not in warning
    assert warning.endswith('globals={"own_m.X": "node"}')


@pytest.mark.parametrize("is_literal", [False, True])
def test_a_module_that_the_function_imports_later_is_imported_unless_its_value_is_a_literal(restore, is_literal):
    late = variable(2, module="own_other", is_literal=is_literal)
    restore("", late, variable(2, module="own_missing"), other="X = 1")
    assert ("own_other" in sys.modules) != is_literal
    assert is_literal or sys.modules["own_other"].X == 2
    assert "own_missing" not in "".join(WARNINGS)


def test_an_imported_name_follows_the_variable_unless_it_was_rebound(restore):
    aliases = [("own_other", "SAME"), ("own_other", "REBOUND"), ("own_other", "ABSENT")]
    sent = [variable(2, aliases=aliases), variable(2, name="NEW", aliases=aliases)]
    restore("X = 1\nimport own_other", *sent, other="from own_m import X as SAME\nREBOUND = 5")
    other = sys.modules["own_other"]
    assert (other.SAME, other.REBOUND, hasattr(other, "ABSENT")) == (2, 5, False)


def test_an_object_changes_in_place_for_all_who_hold_it(restore):
    assert restore("X = {'a': 1}\ndef f(held=X): return held", variable({"a": 2})).f() == {"a": 2}


def test_an_object_changes_in_place_although_other_variables_are_separated(restore):
    source = "X = [1]\nHELD = [X]\nSECRET = X\nA = B = []"
    others = [variable([], name="A"), variable([], name="B"), variable(None, name="SECRET", pieces=())]
    assert restore(source, variable([2]), *others).HELD == [[2]]


def sent_together(values):
    """The variables with these values, which know of the objects that they share."""
    pairs = list(shared_places({f"own_m.{name}": value for name, value in values.items()}))
    return [
        variable(value, name=name, shared=[pair for pair in pairs if pair[0][0] == f"own_m.{name}"])
        for name, value in values.items()
    ]


@cases(
    "node, caller, is_shared",
    caller=("A = []; B = []", "A = B = [1]", "A is B"),
    caller_with_equal_values=("A = []; B = [[]]", "A = []; B = [A]", "A is B[0]"),
    caller_below_keys=("A = {}; B = {}", "A = {'x': 0, 'y': []}; B = {'z': A['y']}", "A['y'] is B['z']"),
    caller_in_a_namespace=("A = []; B = 0", f"{SPACE}A = []; B = S(a=A)", "A is B.a"),
    both=("A = []; B = [A]", "A = [1]; B = [A]", "A is B[0]"),
    both_below_a_shared_object=("C = []; A = B = [C]", "C = [1]; A = B = [C]", "A is B and A[0] is C"),
    node=("A = B = []", "A = [1]; B = [2]", "A is B"),
    node_as_an_instance=(f"{SPACE}A = B = S(a=0)", f"{SPACE}A = S(a=1); B = S(a=2)", "A is B"),
    node_with_equal_values=("A = []; B = {'a': A}", "A = []; B = {'a': []}", "A is B['a']"),
    node_in_two_places=("A = []; B = [A, A]", "A = []; B = [[]] * 2", "B[0] is B[1] is not A"),
    node_below_a_tuple=("A = []; B = (A,)", "A = []; B = ([],)", "A is B[0]"),
)
def test_calls_share_what_the_caller_shares_if_an_object_is_shared_by(restore, node, caller, is_shared):
    callers = {}
    exec(caller, callers)
    values = {name: value for name, value in callers.items() if name in ("A", "B", "C")}
    module = restore(node, *sent_together(values))
    assert {name: getattr(module, name) for name in values} == values
    assert eval(is_shared, vars(module)) == eval(is_shared, callers)
    assert "separate copies" not in "".join(WARNINGS)


def test_a_variable_of_the_nodes_side_is_not_shared(restore):
    shared = [1]
    first, second = sent_together({"A": shared, "B": shared})
    first.side = NODE
    module = restore("A = []; B = []", first, second)
    assert (module.A, module.B, len(WARNINGS)) == ([], [1], 1)


def test_copies_that_remain_are_named(restore):
    shared = []
    restore("A = []; B = ([],)", *sent_together({"A": shared, "B": (shared,)}))
    assert WARNINGS == ["calls have separate copies of an object that is shared in own_m.A and own_m.B"]


# --- statements that need the caller's inputs -------------------------------------------------------------------------


@cases(
    "statement",
    missing_file="X = open('missing').read()",
    exit="X = __import__('sys').exit(2)",
    bad_value_of_no_variable="X = int('a')",
    bad_value_beside_a_missing_variable="X = int(ENV['GIVEN'] + ENV.get('MISSING', ''))",
    missing_file_that_the_run_names="X = open(ENV['GIVEN'])",
    other_value="X = 1",
)
def test_later_statements_use_the_callers_value_after_a(restore, statement):
    module = restore(f"{statement}\nY = X * 2", variable(4), inputs={1: ["X"]})
    assert (module.X, module.Y, named_side()) == (4, 8, CALLER)


def test_a_missing_path_is_replaced_although_it_has_a_location(restore):
    assert restore("X = open('missing')", variable("/project/data", **AT_DATA), inputs={1: ["X"]}).X == "/project/data"


@cases(
    "source, inputs, error",
    bad_value_of_the_run=("X = int(\n    ENV['GIVEN'])", {1: ["X"]}, ValueError),
    interrupt=("X = exec('raise KeyboardInterrupt')", {1: ["X"]}, KeyboardInterrupt),
    other_statement=("X = 1\nopen('missing')", {1: ["X"]}, FileNotFoundError),
    class_attribute_that_was_not_sent=("class C:\n    a = open('missing')", {2: ["C.a"]}, FileNotFoundError),
    class_attribute_from_a_secret=("class C:\n    secret = open('missing')", {2: ["C.secret"]}, FileNotFoundError),
)
def test_the_import_fails_at_a(restore, source, inputs, error):
    with pytest.raises(error):
        restore(source, variable(4), variable(None, name="C.secret", pieces=()), inputs=inputs)


def test_a_variable_is_compared_only_after_its_last_statement(restore):
    assert restore("X = [1]\nX += [2]", variable([1, 2]), inputs={1: ["X"], 2: ["X"]}).X == [1, 2]
    assert WARNINGS == []


def test_a_value_whose_class_is_defined_later_is_restored_after_the_import(restore):
    sent = variable(None, pieces=[b"cown_m\nLater\n)R."])
    module = restore("X = open('missing')\nclass Later: pass", sent, inputs={1: ["X"]})
    assert (type(module.X), named_side()) == (module.Later, CALLER)


@pytest.mark.parametrize("use", ["X.a", "X[0]", "X()", "not X", "X == 1", "{X}", "str(X)", "X.__reduce_ex__(4)"])
def test_a_value_that_was_not_sent_fails_at_its_use_with_the_imports_error(restore, use):
    module = restore("X = open('missing')", inputs={1: ["X"]})
    with pytest.raises(RuntimeError, match=r"the node cannot compute own_m\.X") as caught:
        eval(use, vars(module))
    assert isinstance(caught.value.__cause__, FileNotFoundError)


def test_a_dataclass_keeps_a_field_whose_default_the_node_cannot_compute(restore):
    source = "import dataclasses\n@dataclasses.dataclass\nclass C:\n    a: str = open('missing')\n    b: int = 1"
    module = restore(source, variable("own", name="C.a"), inputs={4: ["C.a"]})
    assert (vars(module.C()), named_side("C.a")) == ({"a": "own", "b": 1}, CALLER)


def test_a_guarded_module_keeps_its_annotations_and_imports_other_modules(restore):
    source = (
        "import own_other\nX: int = open('missing')\nclass C:\n  class D:\n    a = open('missing')\ndef f(a: int): pass"
    )
    module = restore(source, variable(4), variable(5, name="C.D.a"), inputs={2: ["X"], 5: ["C.D.a"]}, other="Y = 6")
    assert (module.X, module.C.D.a, module.own_other.Y, module.f.__annotations__) == (4, 5, 6, {"a": int})


def test_only_a_listed_module_with_a_source_file_is_guarded(tmp_path):
    write(tmp_path, {"source.py": "", "other.py": "", "compiled.pyc": ""})
    finder = GuardingFinder({f"app.{name}": [1] for name in ("source", "compiled", "missing")}, pytest.fail)
    names = ("source", "other", "compiled", "missing")
    assert [name for name in names if finder.find_spec(f"app.{name}", [str(tmp_path)])] == ["source"]
