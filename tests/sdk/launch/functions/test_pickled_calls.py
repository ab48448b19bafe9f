"""What the input of a function run has for its function and its arguments."""

import json
import sys
from contextlib import nullcontext
from random import Random

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.functions.bundle import pickle_calls, pickle_kept_call
from orch.sdk.launch.functions.module_state import TaskEnvironment
from orch.task.calls import pickling
from tests.support.cases import cases

DATA = "lib/orch_calls"


def defined(source, **names):
    """The function `work` of a notebook's cell, which travels by value."""
    names["__name__"] = "notebook"
    exec(source, names)
    return names["work"]


def loaded(bundle):
    function, _, _ = pickling.loads(bundle.entries[f"{DATA}/function"])
    return function


@cases(
    "source",
    global_variable="import app.inner.leaf\ndef work(): return (lambda: app.inner.leaf.X)()",
    closure="def make():\n  import app.inner.leaf\n  return lambda: (lambda: app.inner.leaf.X)()\nwork = make()",
)
def test_a_task_imports_the_submodules_that_a_nested_function_reaches_from_a(load, source):
    load({"app.__init__": "", "app.inner.__init__": "", "app.inner.leaf": "X = 7"})
    bundle = pickle_calls(defined(source), [])
    for name in ("app", "app.inner", "app.inner.leaf"):
        del sys.modules[name]
    assert loaded(bundle)() == 7


def test_a_function_with_a_constant_slice_has_one_pickle():
    work = defined("def work(text): return text[1:3], (0.5, 'a constant')")
    first = pickle_calls(work, [])
    result = work("abcd")
    assert pickle_calls(work, []) == first
    assert loaded(first)("abcd") == result


def test_the_first_argument_that_cannot_be_pickled_is_named_with_its_call():
    calls = [((1, 2), {}), ((1, (n for n in ())), {})]
    with pytest.raises(BadRequest, match=r"^argument 2 of call 1 \(generator\) cannot be pickled"):
        pickle_calls(abs, calls)


class FailsOnce:
    has_failed = False

    def __reduce__(self):
        if self.has_failed:
            return int, ()
        self.has_failed = True
        raise KeyError("busy")


def kept_call(function, *arguments, working_dir=None):
    return pickle_kept_call(
        function, (arguments, {}), setup=None, working_dir=working_dir, environment=TaskEnvironment()
    )


def test_a_failure_that_no_single_argument_repeats_names_the_call():
    with pytest.raises(BadRequest, match="the arguments of call 0 cannot be pickled: 'busy'"):
        kept_call(abs, FailsOnce())


def test_a_kept_worker_gets_the_module_of_an_argument_but_not_the_argument(load, tmp_path):
    shapes = load({"shapes": "class Box: pass"})["shapes"]
    bundle, arguments = kept_call(repr, shapes.Box(), working_dir=tmp_path)
    assert (bundle.entries["code/shapes.py"], bundle.entries[f"{DATA}/arguments"]) == (b"class Box: pass", b"")
    (box,), keywords = pickling.loads(arguments)
    assert (type(box), keywords) == (shapes.Box, {})


def test_a_traceback_can_show_the_source_of_a_function_that_travels_by_value(load, tmp_path):
    source = "def make(): return lambda: 1\n"
    bundle = pickle_calls(load({"conf": source})["conf"].make(), [])
    assert json.loads(bundle.entries[f"{DATA}/sources"]) == {str(tmp_path / "conf.py"): [source]}


@pytest.mark.parametrize(
    ("source", "is_shared"),
    [
        ("X = random.Random(1)", True),
        ("X = random.Random()\nX.seed(1)", True),
        ("X = numpy.random.default_rng(1)", True),
        ("X = [numpy.random.RandomState(1)]", True),
        ("class Own(random.Random): pass\nX = Own(1)", True),
        ("X = numpy.random.default_rng()", False),
        ("X = random.random", False),
        ("X = 1\nUNUSED = random.Random(1)", False),
    ],
)
def test_a_map_is_rejected_if_each_import_creates_the_same_generator(load, source, is_shared):
    work = load({"conf": f"import random, numpy\n{source}\ndef work(): return X"})["conf"].work
    pickle_calls(work, [((), {})])
    pickle_calls(work, [((), {})] * 2, environment=TaskEnvironment(sides={"conf.X": "node"}))
    with pytest.raises(BadRequest, match=r"outside it \(conf.X\)") if is_shared else nullcontext():
        pickle_calls(work, [((), {})] * 2)


def test_calls_may_have_generators_of_their_own_but_not_the_same_one():
    pickle_calls(repr, [((Random(seed),), {}) for seed in range(2)])
    with pytest.raises(BadRequest, match="the same random generator"):
        pickle_calls(repr, [((), {"generator": Random(1)})] * 2)


@pytest.mark.parametrize("padding", [0, 10_000], ids=["pickled for each call", "pickled once"])
def test_calls_share_no_generator_inside_their_arguments(padding):
    def settings():
        return {"data": "x" * padding, "random": [Random(1)]}

    pickle_calls(repr, [((settings(),), {}) for _ in range(3)])
    shared = [((settings(),), {})] * 3
    with pytest.raises(BadRequest, match="the same random generator"):
        pickle_calls(repr, shared)
    pickle_calls(repr, shared, environment=TaskEnvironment(sides="caller"))
