"""A linearizability checker.

A history is linearizable if each operation could have taken effect at one instant between its call and its response.
The search is Wing and Gong's with Lowe's memoization: a set of operations that led to a state is never tried twice.
Keys are independent, so each key is checked separately.

An operation without a response may have taken effect at any time after its call, or never. A definitely rejected
operation belongs in the history only if the rejection reveals the state.

The checker is pure, so histories may come from the simulator or from real servers.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """One client operation. Times are from one clock, in any unit; `ended` is None without a response."""

    began: float
    ended: float | None
    kind: Literal["write", "read", "swap"]
    value: Hashable = None
    """The value written or read."""
    expected: Hashable = None
    """The value that a compare-and-swap expects."""
    done: bool = True
    """Whether a compare-and-swap found the expected value."""
    client: str = ""

    def __str__(self) -> str:
        what = {
            "write": f"wrote {self.value}",
            "read": f"read {self.value}",
            "swap": f"{'swapped' if self.done else 'did not swap'} {self.expected} for {self.value}",
        }[self.kind]
        return f"{self.client or 'a client'} {what} between {self.began:g} and {self.ended or 'ever'}"


def register(state: Hashable, operation: Operation) -> tuple[bool, Hashable]:
    """The model of a register: whether the operation is possible, and the register's value afterwards."""
    if operation.kind == "write":
        return True, operation.value
    if operation.kind == "read":
        return state == operation.value, state
    if operation.ended is None:  # the swap's result is unknown
        return True, operation.value if state == operation.expected else state
    return operation.done == (state == operation.expected), operation.value if operation.done else state


def contradiction(
    history: Iterable[Operation],
    initial: Hashable,
    step: Callable[[Hashable, Operation], tuple[bool, Hashable]] = register,
) -> Operation | None:
    """The operation at which every ordering fails; None if the history is linearizable.

    `step` returns whether an operation and its response are possible in a state, and the next state.
    """
    operations = tuple(history)
    following, before = _link(operations)
    left = sum(operation.ended is not None for operation in operations)
    order: list[tuple[int, Hashable]] = []
    seen: set[tuple[int, Hashable]] = set()
    state, done, furthest, culprit = initial, 0, -1, None
    at = following[0]
    while left:
        number = (at - 1) // 2
        if at % 2:  # a call
            possible, after = step(state, operations[number])
            if possible and (memory := (done | 1 << number, after)) not in seen:
                seen.add(memory)
                order.append((number, state))
                state, done = after, done | 1 << number
                left -= operations[number].ended is not None
                _take_out(number, operations, following, before)
                at = following[0]
            else:
                at = following[at]
            continue
        if len(order) > furthest:
            furthest, culprit = len(order), operations[number]
        if not order:
            return culprit
        number, state = order.pop()
        done &= ~(1 << number)
        left += operations[number].ended is not None
        _put_back(number, operations, following, before)
        at = following[2 * number + 1]
    return None


def _link(operations: Sequence[Operation]) -> tuple[list[int], list[int]]:
    """All calls and responses in time order, as a linked list: 0 is the head; 2n+1 and 2n+2 are operation n."""
    moments = [(operation.began, 0, 2 * number + 1) for number, operation in enumerate(operations)]
    moments += [
        (operation.ended, 1, 2 * number + 2)
        for number, operation in enumerate(operations)
        if operation.ended is not None
    ]
    moments.sort()  # at equal times, calls sort before returns, so the operations overlap
    following, before = [0] * (2 * len(operations) + 3), [0] * (2 * len(operations) + 3)
    last = 0
    for _, _, item in moments:
        following[last], before[item], last = item, last, item
    return following, before


def _take_out(number: int, operations: Sequence[Operation], following: list[int], before: list[int]) -> None:
    for item in (2 * number + 1, 2 * number + 2)[: 1 if operations[number].ended is None else 2]:
        following[before[item]] = following[item]
        before[following[item]] = before[item]


def _put_back(number: int, operations: Sequence[Operation], following: list[int], before: list[int]) -> None:
    for item in (2 * number + 2, 2 * number + 1)[1 if operations[number].ended is None else 0 :]:
        following[before[item]] = item
        before[following[item]] = item
