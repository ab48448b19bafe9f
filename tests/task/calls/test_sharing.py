"""Which places count as holding one object, and when a place may get another object."""

from collections import OrderedDict
from types import SimpleNamespace

from orch.task.calls.sharing import Sharer, shared_places
from tests.support.cases import cases

SHARED = []
A, IN_B = ("A", ()), ("B", (0,))


class Plain:
    def __init__(self):
        self.member = SHARED


def instance(**methods):
    return type("Kind", (Plain,), methods)()


def reordered():
    made = OrderedDict(other=0, member=SHARED)
    made.move_to_end("other")
    return made


@cases(
    "holder, is_found",
    list=([SHARED], True),
    plain_object=(Plain(), True),
    namespace=(SimpleNamespace(member=SHARED), True),
    dictionary_in_the_order_of_its_pickle=(reordered(), True),
    object_with_its_own_reduction=(instance(__reduce__=print), False),
    object_with_its_own_extended_reduction=(instance(__reduce_ex__=print), False),
    object_with_its_own_state=(instance(__getstate__=print), False),
    object_that_sets_its_state=(instance(__setstate__=print), False),
)
def test_member_of_a(holder, is_found):
    assert list(shared_places({"B": holder, "A": SHARED})) == [(IN_B, A)] * is_found


@cases("value", text="a", tuple=(1,), frozen_set=frozenset([1]), kind=Plain, function=instance)
def test_identity_does_not_matter_for_a(value):
    assert list(shared_places({"A": value, "B": [value]})) == []


@cases("holder, is_shared", equal=([[1]], True), different=([[2]], False), missing=([], False))
def test_sharing_with_a_member_that_is(holder, is_shared):
    sharer = Sharer({"A": [1], "B": holder})
    assert sharer.share(IN_B, A) == any(member is sharer.values["A"] for member in holder) == is_shared


@cases(
    "copy, is_separated",
    same_key=({"a": []}, True),
    other_key=({"b": []}, False),
    other_type=(OrderedDict(a=[]), False),
    no_member=({}, False),
)
def test_separation_in_place_from_a_copy_with(copy, is_separated):
    holder = {"a": SHARED}
    Sharer({"B": holder}).separate(IN_B, Sharer({"B": copy}))
    assert (holder["a"] is not SHARED) == is_separated
