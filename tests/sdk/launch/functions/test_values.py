"""When the node's value of a global equals the caller's, and which objects a merge keeps."""

import copy
import os
import re
from collections import OrderedDict, deque
from pathlib import PurePosixPath
from types import SimpleNamespace

from orch.task.calls.import_reads import describes_process
from orch.task.calls.values import ABSENT, is_same, merged, scalars
from tests.support.cases import cases


class Box:
    """Has no `__eq__`, and is hashed by its address."""

    def __init__(self, content):
        self.content = content


def cycle():
    items = []
    items.append(items)
    return items


def closure(value):
    return lambda: value


@cases(
    "node, caller, is_equal",
    equal_containers=({"a": [1, (2,)]}, {"a": [1, (2,)]}, True),
    other_item=({"a": [1]}, {"a": [2]}, False),
    other_key=({"a": 1}, {"b": 1}, False),
    other_length=([1], [1, 2], False),
    other_type=(1, 1.0, False),
    nan=(float("nan"), float("nan"), True),
    objects_without_eq=(Box(1), Box(1), True),
    other_attribute=(Box(1), Box(2), False),
    sets_of_objects=({Box(1), Box(2)}, {Box(2), Box(1)}, True),
    other_member=({1, 2}, {1, 3}, False),
    cycles=(cycle(), cycle(), True),
    equal_closures=(closure(1), closure(1), True),
    other_closure=(closure(1), closure(2), False),
    classes=(int, float, False),
    absent_value=(ABSENT, object(), False),
    values_that_cannot_be_taken_apart=((n for n in ()), (n for n in ()), False),
)
def test_comparison_of(node, caller, is_equal):
    assert is_same(node, caller) == is_equal


@cases(
    "node, caller, is_in_place",
    dictionary=({"a": 1, "gone": 2}, {"a": 3, "new": 4}, True),
    longer_list=([1], [2, 3], True),
    shorter_list=([1, 2], [3], True),
    set=({1, 2}, {2, 3}, True),
    plain_object=(Box(1), Box(2), True),
    tuple=((1,), (2,), False),
    longer_tuple=((1,), (1, 2), False),
    other_type=([1], {"a": 1}, False),
    path=(PurePosixPath("a"), PurePosixPath("b"), False),
)
def test_merge_of_a(node, caller, is_in_place):
    result = merged(node, copy.deepcopy(caller))
    assert is_same(result, caller) and (result is node) == is_in_place


def test_merge_keeps_the_nodes_equal_items_and_keys():
    key, item = Box("key"), Box("item")
    assert merged({key: item}, {Box("key"): Box("item"), "new": 1}) == {key: item, "new": 1}
    assert merged([item, 1], [Box("item"), 2]) == [item, 2]


def test_callers_environment_only_adds_to_that_of_the_task(monkeypatch):
    callers = copy.deepcopy(os.environ)
    vars(callers)["_data"] = {callers.encodekey(name): callers.encodevalue("caller") for name in ("APP_A", "APP_B")}
    monkeypatch.setenv("APP_A", "node")
    result = merged(os.environ, callers)
    assert (result["APP_A"], result["APP_B"], os.getenv("APP_B")) == ("node", "caller", None)


def test_scalars_are_equal_for_a_text_and_its_parsed_value():
    assert (
        scalars(["1", "True", Box("/Data")])
        == scalars([1.0, 1, Box(PurePosixPath("/data"))])
        != scalars([2, 1, Box("/data")])
    )


@cases(
    "name, is_of_node",
    name=("HOME", True),
    prefix=("NOMAD_JOB_ID", True),
    suffix=("LOCAL_RANK", True),
    bare_suffix=("RANK", True),
    suffix_inside_a_word=("PAGERANK", False),
    setting=("RATE", False),
)
def test_variable_describes_the_process_by_its(name, is_of_node):
    assert describes_process(name) == is_of_node


@cases(
    "make",
    default=lambda value: eval("lambda a=value: a", {"value": value}),
    keyword_default=lambda value: eval("lambda *, a=value: a", {"value": value}),
    pattern=re.compile,
    ordered_dictionary=lambda value: OrderedDict(a=value),
    deque=lambda value: deque([value]),
    frozen_set=lambda value: frozenset([Box(value), Box("other")]),
)
def test_the_content_decides_for_a(make):
    first = make("a")
    re.purge()  # or an equal pattern would be the same object
    assert (is_same(first, make("a")), is_same(first, make("b"))) == (True, False)


def test_merge_keeps_the_nodes_members_of_sets_tuples_and_attributes():
    first, second = Box(1), Box(2)
    assert merged({first, second}, {Box(2), Box(1), 3}) == {first, second, 3}
    assert merged((first, 1), (Box(1), 2)) == (first, 2)
    assert merged(SimpleNamespace(a=first, b=1), SimpleNamespace(a=Box(1), b=2)) == SimpleNamespace(a=first, b=2)


def test_keys_that_differ_only_in_their_containers_are_paired_in_order():
    first, second = Box([1]), Box([2])
    assert merged({first: 0, second: 0}, {Box([1]): 1, Box([2]): 2}) == {first: 1, second: 2}


def test_an_environment_inside_a_value_only_adds_to_that_of_the_task(monkeypatch):
    monkeypatch.setenv("APP_A", "caller")
    callers = copy.deepcopy(os.environ)
    monkeypatch.setenv("APP_A", "node")
    assert merged({"env": os.environ}, {"env": callers})["env"]["APP_A"] == "node"


def test_scalars_of_a_flag_that_is_off_and_of_a_cycle():
    assert scalars([cycle(), "False", (n for n in ())]) == scalars([0]) == scalars([False])


def test_the_variables_of_launchers_devices_and_the_system_describe_the_process():
    names = (
        "MASTER_ADDR MASTER_PORT HOSTNAME PATH PWD TMPDIR USER ORCH_ARRAY_INDEX OMPI_COMM_WORLD_SIZE OMPI_UNIVERSE_SIZE"
    )
    names += " PET_NNODES NCCL_DEBUG WORLD_SIZE CUDA_VISIBLE_DEVICES OMP_NUM_THREADS"
    assert [name for name in names.split() if not describes_process(name)] == []
