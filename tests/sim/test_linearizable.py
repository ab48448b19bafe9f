"""The linearizability checker, on linearizable and non-linearizable histories."""

from __future__ import annotations

from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch.sim.linearizable import Operation, contradiction, register


def write(value: int, began: float, ended: float | None) -> Operation:
    return Operation(kind="write", value=value, began=began, ended=ended)


def read(value: int, began: float, ended: float | None) -> Operation:
    return Operation(kind="read", value=value, began=began, ended=ended)


def swap(expected: int, value: int, began: float, ended: float | None, *, done: bool = True) -> Operation:
    return Operation(kind="swap", expected=expected, value=value, began=began, ended=ended, done=done)


GOOD = {
    "nothing": [],
    "one after the other": [write(1, 0, 1), read(1, 2, 3)],
    "a read beside a write sees either": [write(1, 0, 9), read(0, 1, 2), read(1, 3, 4)],
    "a write without an answer may happen late": [write(1, 0, None), read(0, 1, 2), read(1, 3, 4)],
    "or never": [write(1, 0, None), read(0, 1, 2), read(0, 100, 101)],
    "writes that overlap go in any order": [write(1, 0, 5), write(2, 1, 4), read(1, 6, 7)],
    "only one swap wins": [swap(0, 1, 0, 5), swap(0, 2, 0, 5, done=False), read(1, 6, 7)],
    "a swap that nobody heard of": [swap(0, 1, 0, None), read(1, 1, 2)],
}
BAD = {
    "a stale read": ([write(1, 0, 1), read(0, 2, 3)], "read 0"),
    "a value that came and went": ([write(1, 0, 9), read(1, 1, 2), read(0, 3, 4)], "read 0"),
    "a value out of nowhere": ([read(7, 0, 1)], "read 7"),
    "two swaps win": ([swap(0, 1, 0, 5), swap(0, 2, 0, 5)], "swapped 0"),
    "a lost write": ([write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)], "read 1"),
}


@pytest.mark.parametrize("history", GOOD.values(), ids=GOOD)
def test_linearizable_history_is_accepted(history: list[Operation]) -> None:
    assert contradiction(history, 0) is None


@pytest.mark.parametrize(("history", "text"), BAD.values(), ids=BAD)
def test_non_linearizable_history_is_rejected(history: list[Operation], text: str) -> None:
    assert text in str(contradiction(history, 0))


def _is_possible(history: list[Operation]) -> bool:
    """Check linearizability by brute force: try every order, with and without each operation that got no response."""
    answered = [one for one in history if one.ended is not None]
    open_ones = [one for one in history if one.ended is None]
    for chosen in range(1 << len(open_ones)):
        taken = answered + [one for number, one in enumerate(open_ones) if chosen >> number & 1]
        for order in permutations(taken):
            state: object = 0
            for place, one in enumerate(order):
                if any(later.ended is not None and later.ended < one.began for later in order[place + 1 :]):
                    break
                possible, state = register(state, one)  # type: ignore[arg-type]
                if not possible:
                    break
            else:
                return True
    return False


operations = st.builds(
    lambda kind, value, expected, began, length, done: Operation(
        kind=kind, value=value, expected=expected, began=began, ended=None if length > 5 else began + length, done=done
    ),
    st.sampled_from(("write", "read", "swap")),
    st.integers(0, 2),
    st.integers(0, 2),
    st.integers(0, 8),
    st.integers(0, 7),
    st.booleans(),
)


@settings(max_examples=400, deadline=None)
@given(st.lists(operations, max_size=5))
def test_search_agrees_with_brute_force(history: list[Operation]) -> None:
    assert (contradiction(history, 0) is None) == _is_possible(history)
