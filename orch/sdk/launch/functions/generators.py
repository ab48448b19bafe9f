"""Finds the random generators from which all calls of a map would draw the same numbers.

Locally, the calls draw from one generator in turn. In a map, each process starts from its own copy of that generator.
"""

from __future__ import annotations

import ast
import random
from collections.abc import Collection, Sequence
from typing import Final

from orch.model.errors import BadRequest
from orch.task.calls.standin import by_name

_LIBRARY_KINDS: Final = (
    ("numpy.random", "Generator"),
    ("numpy.random", "RandomState"),
    ("numpy.random", "BitGenerator"),
    ("torch", "Generator"),
)
_SEEDED_BY_THE_SYSTEM: Final = ("Random", "default_rng", "RandomState")
"""Without arguments these take fresh entropy, while torch's generator has a fixed default seed."""
IN_SEVERAL_CALLS: Final = (
    "several calls have the same random generator in their arguments, and would draw the same numbers: pass each call "
    'a seed, or a generator of its own. If the calls may start from the same state, pass globals="caller"'
)


def is_generator(value: object) -> bool:
    kinds = [random.Random, *(kind for names in _LIBRARY_KINDS if isinstance(kind := by_name(*names), type))]
    return issubclass(type(value), tuple(kinds)) and not issubclass(type(value), random.SystemRandom)


def is_unseeded(code: Sequence[ast.AST]) -> bool:
    """Whether a global's statements only create a generator without a seed, which is then new in each process."""
    calls = [node for statement in code for node in ast.walk(statement) if isinstance(node, ast.Call)]
    return bool(calls) and all(
        not call.args and not call.keywords and ast.unparse(call.func).rpartition(".")[2] in _SEEDED_BY_THE_SYSTEM
        for call in calls
    )


def reject_shared(names: Collection[str]) -> None:
    """Raises: BadRequest if there are any names."""
    if names:
        raise BadRequest(
            f"the function uses a random generator that was created outside it ({', '.join(sorted(names))}), so all "
            "calls would draw the same numbers. Create the generator inside the function, from a seed that each call "
            'gets as an argument. If the calls may start from the same state, pass globals="caller"'
        )
