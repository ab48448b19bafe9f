"""Long computations as generators, so that the caller can serve other requests between steps."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Final, TypeAlias, TypeVar

T = TypeVar("T")

Steps: TypeAlias = Generator[None, None, T]
"""Yields after each step, and returns the result."""
STEP: Final = 1_000
"""Records that a scan handles before other requests may run."""


def batches[T](items: Iterable[T]) -> Iterator[tuple[T, ...]]:
    """The items in batches of `STEP`. They are copied first, because the state can change between two batches."""
    copied = tuple(items)
    return (copied[start : start + STEP] for start in range(0, len(copied), STEP))


def in_steps[T, R](items: Iterable[T], convert: Callable[[T], R | None]) -> Steps[list[R]]:
    """The results that are not None, with one step for each item. The items are copied first."""
    found = []
    for item in tuple(items):
        if (result := convert(item)) is not None:
            found.append(result)
        yield
    return found


def finish[T](steps: Steps[T]) -> T:
    """Run all steps without a pause, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
