"""Checks and interprets the setting `globals`, which chooses the caller's or the node's value of a module's globals."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import TypeAlias

from orch.common.imported_files import is_installed
from orch.model.errors import BadRequest
from orch.task.calls.values import ABSENT, look_up
from orch.task.calls.variables import CALLER, NODE

Sides: TypeAlias = str | Mapping[str, str] | None
"""One side for all variables, or a side for each dotted name. With None, orch chooses."""


def check_form(sides: object) -> None:
    """Reject a value that is no `Sides`. Raises: TypeError."""
    if sides is None:
        return
    pairs = sides.items() if isinstance(sides, Mapping) else [("", sides)]
    if not all(isinstance(name, str) and side in (CALLER, NODE) for name, side in pairs):
        raise TypeError(f'globals is "caller", "node", or a dict such as {{"config.RATE": "node"}}, not {sides!r:.80}')


def check_names(sides: Sides) -> None:
    """Reject a name on which the setting would have no effect, such as a typo. Raises: BadRequest."""
    if not isinstance(sides, Mapping):
        return
    for name in sides:
        if not _exists_in_own_module(name):
            raise BadRequest(
                f"globals names {name!r}, which is not in an own module that this program has imported: "
                "write MODULE, MODULE.NAME or MODULE.CLASS.NAME"
            )


def _exists_in_own_module(name: str) -> bool:
    module = next((prefix for prefix in _prefixes(name) if prefix in sys.modules), "")
    file = getattr(sys.modules.get(module), "__file__", None)
    if module == "__main__" or (file and is_installed(file)):
        return False
    attributes = name.removeprefix(module).split(".")[1:]
    return look_up(module, attributes) is not ABSENT


def chosen_side(sides: Sides, name: str) -> str | None:
    """The side that the user has chosen for a dotted name, or None. The longest matching name decides."""
    if not isinstance(sides, Mapping):
        return sides
    return next((sides[prefix] for prefix in _prefixes(name) if prefix in sides), None)


def _prefixes(name: str) -> list[str]:
    """The dotted name and what contains it, longest first: `a.b.c`, `a.b` and `a`."""
    return [name.rsplit(".", count)[0] for count in range(name.count(".") + 1)]
