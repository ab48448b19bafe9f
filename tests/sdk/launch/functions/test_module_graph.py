"""Which statements set a module's global, and what those statements read."""

import importlib
import urllib.parse
import xml.dom.minidom
from pathlib import Path

from orch.sdk.launch.functions.module_graph import graph_of
from tests.support.cases import cases


def reads_of(graph, name="X"):
    return graph.reads([("conf", graph.name(name))])


def dotted_names(keys):
    return {".".join(key) for key in keys}


@cases(
    "source, lines",
    assignments=("X = 1\nY = X\nX += 1", [1, 3]),
    method=("X = []\nX.append(1)", [1, 2]),
    method_whose_result_is_used=("X = []\nY = X.copy()", [1]),
    item=("X = {}\nX['a'] = 1", [1, 2]),
    method_of_an_item=("X = [[]]\nX[0].append(1)", [1, 2]),
    attribute=("class X: pass\nX.a = 1", [1, 2]),
    message_to_a_logger=("import logging\nX = logging.getLogger('conf')\nX.debug('a')\nX.info('a')", [2]),
    branch=("X = 1\nif X:\n  X = 2", [1, 2]),
    main_guard=("X = 1\nif __name__ == '__main__':\n  X = 2", [1]),
    asynchronous_function=("async def X(): pass", [1]),
    called_function=("def f():\n  global X\n  X = 1\nf()", [4]),
    function_behind_a_function=("X = []\ndef f(): X.append(1)\ndef g(): f()\ng()", [1, 4]),
    function_that_is_called_twice=("X = []\ndef f(): X.append(1)\nf()\nf()", [1, 3, 4]),
    recursive_function=("X = []\ndef f(n):\n  X.append(n)\n  n and f(n - 1)\nf(1)", [1, 5]),
    function_that_is_not_called=("def f():\n  global X\n  X = 1", []),
    local_variable=("X = 1\ndef f(): X = 2\nf()", [1]),
    parameter=("X = []\ndef f(X): X.append(1)\nf([])", [1]),
    attribute_of_a_class=("X = 1\nclass C: X = 2", [1]),
    variable_of_a_comprehension=("X = 1\nY = [X for X in ()]", [1]),
)
def test_writers_of_a_global_with_a(load, source, lines):
    writers = dict(graph_of(load({"conf": source})).writers)
    assert [statement.lineno for statement in writers["conf", "X"]] == lines


CLASS = "A = 1\nclass C:\n  def %s(self): self.a = A\n"


@cases(
    "source, is_read",
    name=("A = 1\nX = A", True),
    chain_of_globals=("A = 1\nB = A\nX = B", True),
    other_statement=("A = 1\nB = A\nX = 2", False),
    index=("A = 0\nB = [1]\nX = B[A].real", True),
    function=("A = 1\ndef X(): return A", True),
    inner_function=("A = 1\ndef X():\n  def inner(): return A\n  return inner", True),
    name_after_a_star_of_a_library=("from os.path import *\nA = 1\nX = A", True),
    parameter_of_that_name=("A = 1\ndef X(A): return A", False),
    local_variable_of_that_name=("A = 1\ndef X():\n  A = 2\n  return A", False),
    variable_of_the_outer_function=("A = 1\ndef X(A):\n  def inner(): return A", False),
    local_variable_of_the_calling_function=("A = 1\ndef f(): return A\ndef X(A): return f()", True),
    default_of_that_name=("A = 1\ndef X(A=A): pass", True),
    global_declaration=("A = 1\ndef X():\n  global A\n  A += 1", True),
    method_that_is_not_mentioned=(CLASS % "fit" + "X = C()", False),
    method_of_a_name=(CLASS % "fit" + "X = C.fit", True),
    method_of_a_computed_value=(CLASS % "fit" + "X = C().fit()", True),
    method_behind_a_method=(CLASS % "fit" + "  def run(self): self.fit()\nX = C().run()", True),
    special_method=(CLASS % "__init__" + "X = C()", True),
)
def test_read_of_a_global_through_a(load, source, is_read):
    assert (("conf", "A") in reads_of(graph_of(load({"conf": source}))).globals) == is_read


@cases(
    "source, names",
    name=("from app.base import A\nX = A", "A"),
    renamed_name=("from app.base import A as C\nX = C", "A"),
    star=("from app.base import *\nX = A", "A"),
    package=("import app.base\nX = app.base.A", "A"),
    renamed_module=("import app.base as base\nX = base.A.real", "A"),
    module_from_its_package=("from app import base\nX = base.A", "A"),
    relative_import_of_another_module=("from app.relay import A\nX = A", "A"),
    package_inside_a_function=("def X():\n  import app.base\n  return (lambda: app.base.A)()", "A"),
    renamed_module_inside_a_function=("def X():\n  import app.base as base\n  return base.A", "A"),
    computed_module=("base = __import__('app.base').base\nX = base.A", "A"),
    module_as_a_value=("from app import base\nX = str(base)", "AB"),
    relative_import_without_a_package=("def f(): from .. import no\nfrom app.base import A\nX = A", "A"),
)
def test_globals_of_another_module_behind_an_imported(load, source, names):
    modules = load({"app.base": "A = 1\nB = 2", "app.relay": "from .base import A", "conf": source})
    found = dotted_names(reads_of(graph_of(modules)).globals)
    assert found == {"conf.X", *(f"app.base.{name}" for name in names)}


def test_modules_may_import_a_name_from_each_other(load):
    graph = graph_of(load({"other": "def f(): from conf import A", "conf": "def X():\n  from other import A\n  A"}))
    assert dotted_names(reads_of(graph).globals) == {"conf.X"}
    assert graph.origin(("conf", "A")) in graph.imports


@cases(
    "source, word, libraries",
    built_in=("X = open", "open", set()),
    attribute=("import os.path\nX = os.path.sep", "sep", {"os"}),
    library_as_a_value=("import json\nX = str(json)", "json", {"json"}),
    renamed_member=("from os import environ as variables\nX = variables", "environ", {"os"}),
    part_of_a_modules_name=("from xml.dom import Node\nX = Node", "dom", {"xml"}),
    special_name_after_a_star=("from other import *\nX = __file__", "__file__", set()),
    path_of_the_processes=("X = '/proc/meminfo'", "platform", set()),
    path_of_the_system=("X = '/sys/class'", "platform", set()),
    path_of_a_device=("X = '/dev/shm'", "platform", set()),
)
def test_word_and_libraries_of_a(load, source, word, libraries):
    reads = reads_of(graph_of(load({"other": "", "conf": source})))
    assert (word in reads.words, reads.libraries) == (True, libraries)


def test_only_string_literals_are_noted(load):
    reads = reads_of(graph_of(load({"conf": "X = ['RATE', '/data/proc/', b'/proc/', 1]"})))
    assert (reads.strings, "platform" in reads.words) == ({"RATE", "/data/proc/"}, False)


def test_a_function_may_reach_every_method_and_what_the_imports_effects_read(load):
    source = CLASS % "fit" + "import json\nSEED = 1\nUNUSED = 1\njson.dumps(SEED)\nSHOWN = 1\nrepr(SHOWN)"
    reads = graph_of(load({"conf": source})).reachable([("conf", "C")])
    assert dotted_names(reads.globals) == {"conf.C", "conf.A", "conf.SEED", "conf.SHOWN"}


def test_functions_and_methods_that_change_a_global_are_known(load):
    source = "A = []\nB = []\ndef f(): return B\nclass C:\n  def fill(self): A.append(1)"
    graph = graph_of(load({"conf": source}))
    assert (graph.changeable, graph.stateful) == ({("conf", "A")}, {("conf", "fill")})


@cases(
    "source, submodules",
    submodule_without_an_import=("import urllib\ndef f(): urllib.parse.quote", [urllib.parse]),
    submodule_of_an_imported_name=("from xml import dom\ndef f(): dom.minidom", [xml.dom.minidom]),
    imported_submodule=("import urllib.parse\ndef f(): urllib.parse.quote", []),
    submodule_of_a_library=("import orch\ndef f(): orch.sdk", []),
)
def test_implicit_imports_for_a(load, source, submodules):
    assert graph_of(load({"conf": source})).implicit_submodules() == [module.__name__ for module in submodules]


def test_the_graph_is_kept_until_a_module_is_reloaded(load):
    modules = load({"conf": "X = 1", "broken": "A = 1", "deleted": "B = 1"})
    graph = graph_of(modules)
    for name, source in (("conf", "Y = 10"), ("broken", "A =")):
        Path(modules[name].__file__).write_text(source)
    Path(modules["deleted"].__file__).unlink()
    assert graph_of(modules) is graph
    importlib.reload(modules["conf"])
    assert set(graph_of(modules).writers) == {("conf", "Y"), ("broken", "A"), ("deleted", "B")}
