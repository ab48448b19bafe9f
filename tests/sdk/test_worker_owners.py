"""A kept worker belongs to the function object that has started it, and gets the globals that its caller sets again."""

import gc
import subprocess
import sys
from types import ModuleType

import pytest

import orch
from orch.sdk.kept_worker import joint_submissions
from orch.task.calls import kept_state, pickling
from tests.support.cases import cases
from tests.support.wait import wait_until

CELL = """
HISTORY = []
CACHE = {}
STATE = {"steps": [], "cache": CACHE}
LARGE = list(range(30_000))
TEXT = "-" * 50_000
def helper(): pass
def closure():
    items = []
    def reset():
        nonlocal items
        items = []
    return (lambda: items), reset
read, reset = closure()
def work(value):
    return HISTORY, CACHE, STATE, LARGE, TEXT, helper, read
class Left: pass
class Right: pass
"""


@pytest.fixture
def main(monkeypatch):
    """The globals of a notebook that has run `CELL`."""
    module = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", module)
    exec(CELL, vars(module))
    return module


@pytest.fixture
def kept(space, main):
    """Without the garbage collector, which must not be what lets a worker go."""
    gc.disable()
    yield lambda: orch.function(main.work, cluster=space.cluster, keep_warm="1h")
    gc.enable()


def takes_calls(call):
    submission = {"Key": f"probe {call.client.get('/v1/calls', job=call.id, namespace=call.namespace).data['Total']}"}
    submission["Arguments"] = "YQ=="
    return (
        call.client.put("/v1/calls/submit", submission, job=call.id, namespace=call.namespace).data["Call"] is not None
    )


def test_equal_functions_have_workers_of_their_own(kept, caplog):
    first, second = kept(), kept()
    calls = [function.submit(1) for function in (first, second, first, second)]
    assert [call.position for call in calls] == [0, 0, 1, 1]
    (line,) = caplog.messages
    assert line.startswith("work starts a new worker") and "another function object" in line


def test_a_worker_leaves_with_its_function(kept, main):
    main.step = kept()
    main.helper = main.step  # as in a recursive function
    call = main.step.submit(1)
    assert takes_calls(call)
    del main.step, main.helper
    wait_until(lambda: not takes_calls(call))


def test_a_worker_leaves_with_its_program_but_not_with_a_forked_child(space):
    code = (
        "import orch, os, sys\nf = orch.function(abs, keep_warm='1h')\n"
        f"orch.connect({space.client.address!r}, namespace={space.name!r})\nf.submit(1)\n"
        "if hasattr(os, 'fork'): os.wait() if os.fork() else sys.exit()\n"
        "call = f.submit(1)\nprint(call.id, call.position)"
    )
    job_id, position = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert position == "1" and not takes_calls(space.cluster.job(job_id))


def test_a_superseded_worker_leaves_and_the_call_says_why(kept, main, caplog):
    function = kept()
    first = function.submit(1)
    main.HISTORY.append(1)
    assert function.submit(1).id != first.id and not takes_calls(first)
    assert "a global, an uploaded file or an input has changed" in caplog.text


def test_a_call_says_that_its_worker_has_left(kept, space, caplog):
    function = kept()
    first = function.submit(1)
    space.cluster.job(first.id).stop()
    assert function.submit(1).id != first.id
    assert f"the worker of job {first.id} has left" in caplog.text


def test_copies_with_equal_settings_share_a_worker(kept):
    function = kept()
    assert [function.options(cpu=10).submit(1).position for _ in range(2)] == [0, 1]
    assert [function.submit(1).position, function.options(keep_warm="1h").submit(1).position] == [0, 1]
    copies = [function.options(setup=setup) for setup in (list, dict)]
    assert [copy.submit(1).position for copy in copies * 2] == [0, 0, 1, 1]


def test_a_copy_that_replaces_its_function_lets_the_earlier_worker_go(kept):
    function = kept()
    first = function.submit(1)
    function = function.options(cpu=10)
    second = function.submit(1)
    wait_until(lambda: not takes_calls(first))
    assert takes_calls(second)


def test_arguments_of_alternating_classes_come_to_share_a_worker(kept, main):
    function = kept()
    values = [main.Left(), main.Right(), main.Left(), 1, main.Right()]
    assert [function.submit(value).position for value in values] == [0, 0, 1, 2, 3]


@cases(
    "statement, variable",
    nothing=("", None),
    a_small_global=("HISTORY = []", None),
    a_long_string=("TEXT = '-' * len(TEXT)", None),
    a_large_global=("LARGE = list(LARGE)", "LARGE"),
    an_item=("STATE['steps'] = []", "a part of STATE"),
    a_global_that_shares_an_untouched_object=("STATE = {'steps': [], 'cache': CACHE}", "STATE"),
    a_variable_of_a_closure=("reset()", "items"),
    a_function=("helper = type(helper)(helper.__code__, globals())", "helper"),
)
def test_what_needs_a_new_worker_if_it_is_set_again(kept, main, caplog, statement, variable):
    function = kept()
    first = function.submit(1)
    caplog.clear()
    exec(statement, vars(main))
    assert (function.submit(1).id == first.id) == (variable is None)
    reasons = [line.rpartition(": ")[2] for line in caplog.messages]
    assert reasons == ([f"{variable} was set again"] if variable else [])


@pytest.fixture
def sent(monkeypatch):
    """The pickle of each call, which this process can load as a new process of the worker would."""
    pickles = []
    add_calls = joint_submissions.add_calls
    monkeypatch.setattr(
        joint_submissions, "add_calls", lambda job, calls: pickles.extend(calls) or add_calls(job, calls)
    )
    monkeypatch.setattr(kept_state, "_newest", None)
    monkeypatch.setattr(kept_state, "WARNINGS", [])
    return pickles


@pytest.mark.parametrize("start", [0, 1])
def test_a_process_that_starts_after_the_first_call_says_so_once(kept, sent, start):
    function = kept()
    shared = ["memoized"]
    for _ in range(3):
        function.submit([shared, shared])
    assert [pickling.loads(data) for data in sent[start:]] == [(([shared, shared],), {})] * (3 - start)
    assert len(kept_state.WARNINGS) == start


def test_a_worker_applies_an_assignment_once_even_if_the_first_call_is_cancelled(kept, main, sent):
    function = kept()
    for number in range(5):
        if number in (1, 4):
            main.HISTORY = []
        function.submit(number)

    histories = []
    main.CACHE["filled"] = True  # from here on, the module stands for the worker's
    for data in (sent[0], *sent[2:]):
        (number,), _ = pickling.loads(data)
        main.HISTORY.append(number)
        histories.append(list(main.HISTORY))
    assert (histories, main.CACHE) == ([[0], [2], [2, 3], [4]], {"filled": True})
