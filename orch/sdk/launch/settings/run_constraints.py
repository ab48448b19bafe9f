"""Turns the texts of `-constraint` into the constraint blocks of a run's task."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

_FORM: Final = re.compile(r"\s*(?:\$\{([\w.-]+)\}|([\w.-]+))\s*(==|!=|>=|<=|=|>|<)\s*([^\s=<>].*?)\s*")
_SHORT_NAMES: Final = {"host": "node.unique.name"}
_EXAMPLES: Final = "such as host=gpu-1,gpu-2 or host!=gpu-3 or meta.rack=r1"


def constraint_blocks(texts: Sequence[str]) -> list[dict[str, str]]:
    """Raises: TypeError."""
    return [block for text in texts for block in _blocks(text)]


def _blocks(text: object) -> list[dict[str, str]]:
    found = _FORM.fullmatch(text) if isinstance(text, str) else None
    if found is None:
        raise TypeError(f"a constraint is an attribute, a comparison and a value, {_EXAMPLES}; got {text!r:.80}")
    name = found[1] or _SHORT_NAMES.get(found[2], found[2])
    if not name.startswith(("node.", "attr.", "meta.")):
        raise TypeError(
            f"the constraint {text!r:.80} must start with host, or with node., attr. or meta., {_EXAMPLES}; "
            "`orch node status -verbose NODE` lists a node's attributes"
        )
    operator = "=" if found[3] == "==" else found[3]
    values = [value.strip() for value in found[4].split(",")]
    if not all(values) or any("=" in value for value in values):
        raise TypeError(f"the constraint {text!r:.80} needs values between its commas; repeat it for another attribute")
    if len(values) > 1 and operator == "=":
        operator, values = "set_contains_any", [",".join(values)]
    elif len(values) > 1 and operator != "!=":
        raise TypeError(f"the constraint {text!r:.80} has several values, which only = and != take")
    return [{"attribute": f"${{{name}}}", "operator": operator, "value": value} for value in values]
