"""How the task program of a stored upload recognizes a function that the node's orch has decorated."""

from __future__ import annotations

from orch.task.calls.standin import LocalFunction


class RecognizedFunction(LocalFunction):
    """The programs of 0.3.0 to 0.6.0 look for a base class `LocalFunction`, and all of them accept this module."""

    __module__ = "orch.sdk.task.standin"


RecognizedFunction.__name__ = LocalFunction.__name__
