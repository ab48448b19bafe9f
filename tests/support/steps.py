"""Runs incremental work to completion, for tests that do not care about its steps."""

from __future__ import annotations

from orch.core.state.rows.steps import Steps


def at_once[T](steps: Steps[T]) -> T:
    """Run all steps and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: T = end.value
            return found
