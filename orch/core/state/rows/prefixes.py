"""Lookup by ID prefix."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import pairwise
from operator import methodcaller
from typing import Any, Final

from orch.core.state.snapshot import Snapshot
from orch.model.errors import UserError

ID_LENGTH: Final = 36
MAX_HYPHENS: Final = 4
GROUPS: Final = (0, 8, 12, 16, 20, 32)
"""The digit offsets of the hyphen-separated groups of a UUID."""

LOOKUPS: Final[Mapping[str, Callable[[Snapshot], Any]]] = {
    "nodes": methodcaller("nodes"),
    "allocs": methodcaller("allocs"),
    "evals": methodcaller("evals"),
    "deployments": methodcaller("deployments"),
}
"""The tables whose keys are IDs, each with a function that lists its records."""


class BadPrefix(UserError):
    """The text is not a valid ID prefix."""

    status = 500


def id_digits(prefix: str) -> str:
    """The digits of an ID prefix, without hyphens.

    Raises: BadPrefix if the text is not hexadecimal or has an odd number of digits.
    """
    if len(prefix) > ID_LENGTH:
        raise BadPrefix(f"an ID has at most 36 characters, not {len(prefix)}")
    hyphens = prefix.count("-")
    if hyphens > MAX_HYPHENS:
        raise BadPrefix(f"an ID has at most 4 hyphens, not {hyphens}")
    digits = prefix.replace("-", "").lower()
    if len(digits) % 2:
        raise BadPrefix("an ID prefix needs an even number of digits")
    wrong = next((sign for sign in prefix.replace("-", "") if sign not in "0123456789abcdefABCDEF"), None)
    if wrong is not None:
        raise BadPrefix(f"an ID has only hex digits and hyphens, not '{wrong}'")
    return digits


def id_start(prefix: str) -> str:
    """The prefix as IDs spell it: in lower case, and with their hyphens. Raises: BadPrefix."""
    digits = id_digits(prefix)
    return "-".join([digits[start:end] for start, end in pairwise(GROUPS) if digits[start:]])


def even_prefix(prefix: str) -> str:
    """The prefix truncated to whole bytes; hyphens do not count."""
    return prefix[: len(prefix) - (len(prefix) - prefix.count("-")) % 2]


def find_by_prefix(view: Snapshot, table: str, prefix: str, namespace: str = "*") -> tuple[Any, ...]:
    """One table's records with this ID prefix, sorted by ID; `*` is all namespaces.

    Raises: BadPrefix.
    """
    beginning = id_start(prefix)
    found = [record for record in LOOKUPS[table](view) if record.id.startswith(beginning)]
    if table != "nodes" and namespace != "*":
        found = [record for record in found if record.namespace == namespace]
    return tuple(sorted(found, key=lambda record: str(record.id)))
