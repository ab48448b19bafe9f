"""Which objects may be changed through their attributes, and which parts of a value count as text."""

from types import ModuleType, SimpleNamespace

from orch.task.calls.values import has_only_attributes, is_same, scalars
from tests.support.cases import cases


def instance(*bases, **members):
    return type("Kind", bases, members)()


@cases(
    "value, expected",
    plain_object=(instance(), True),
    namespace=(SimpleNamespace(), True),
    object_with_inherited_slots=(instance(type("Base", (), {"__slots__": ("a",)})), False),
    object_without_attributes=(object(), False),
    subclass_of_a_container=(instance(list), False),
    object_that_pickles_itself=(instance(__reduce_ex__=print), False),
)
def test_state_of_a(value, expected):
    assert has_only_attributes(value) == expected


@cases(
    "node, caller, is_equal",
    functions_without_a_closure=(eval("lambda: 1"), eval("lambda: 1"), True),
    functions_with_other_code=(eval("lambda: 1"), eval("lambda: 2"), False),
    modules=(ModuleType("a"), ModuleType("a"), False),
    signed_zeros=(0.0, -0.0, True),
    views_of_classes=(type(vars(int))({"a": 1}), type(vars(int))({"a": 1}), True),
)
def test_comparison_of(node, caller, is_equal):
    assert is_same(node, caller) == is_equal


def test_code_and_bytes_have_no_scalars():
    assert scalars([lambda mode="full": mode, b"full", "own"]) == ["own"]
