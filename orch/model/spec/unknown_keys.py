"""Finds the keys that `read_json.py` would drop from a job that a user has written as JSON.

The HTTP API accepts such keys, because Nomad's clients send the fields of their own release. In a user's file or dict,
a key that orch does not know is a setting that the job would run without.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from orch.model.errors import Problem
from orch.model.lang.hcl.suggest import near_miss
from orch.model.spec.schema import SCHEMA, BlockType, Field

MOST_KEYS: Final = 50
"""The search for a near miss is slow, and a file may have any number of keys."""
_SET_BY_SERVERS: Final[Mapping[str, frozenset[str]]] = {
    "Job": frozenset({"owner", "rejectedgroups", "rollouttime"}),
    "Service": frozenset({"namespace"}),
}
"""The keys that only a stored job has, so that the output of `job inspect` is a valid file."""


def unknown_keys(document: Mapping[str, Any], filename: str = "") -> tuple[Problem, ...]:
    """An error for each unknown key of a job, or of `{"Job": ...}`. Values of the wrong type are left to the reader."""
    settings = {key: value for key, value in document.items() if key != "$schema"}  # that key is for editors
    found = islice(_in_document(settings), MOST_KEYS)
    return tuple(Problem(message, path=path, hint=hint, file=filename) for message, path, hint in found)


type _Finding = tuple[str, str, str]
"""A message, the key's path, and a hint."""


def _in_document(document: Mapping[str, Any]) -> Iterator[_Finding]:
    if "Job" in document:
        for key, value in document.items():
            if key != "Job" and value:
                hint = 'Move a field of the job into "Job". Options of the request are flags of `orch job run`.'
                yield f'"{key}" is outside the job, where it has no effect', "", hint
    yield from _in_block(SCHEMA["Job"], document.get("Job", document), "")


def _in_block(block: BlockType, written: object, path: str) -> Iterator[_Finding]:
    if not isinstance(written, Mapping):
        return
    for key, value in written.items():
        name = str(key).lower()
        field = block.by_folded_json.get(name)
        if field is not None and field.is_block:
            for label, inner in _blocks(field, value):
                yield from _in_block(SCHEMA[field.item], inner, f"{path}{field.json}{label}.")
        elif field is None and name not in _SET_BY_SERVERS.get(block.name, ()):
            meant = _meant(block, name)
            # Other releases of Nomad print their unset fields, but `"Cuont": 0` is a typo.
            if value or (value is not None and meant):
                hint = f'Did you mean "{meant}"?' if meant else "Remove the key."
                yield f'orch has no setting "{key}" here', f"{path}{key}", hint


def _blocks(field: Field, value: object) -> Iterable[tuple[str, object]]:
    """The field's blocks, each after its index or key in brackets."""
    if field.shape == "one":
        return [("", value)]
    if isinstance(value, Mapping):
        return [(f"[{key}]", block) for key, block in value.items()]
    if isinstance(value, list | tuple):
        return [(f"[{index}]", block) for index, block in enumerate(value)]
    return []


def _meant(block: BlockType, name: str) -> str:
    """The JSON name of the field that has this name in HCL, or else a similar name; empty if there is none."""
    if name in block.by_hcl:
        return block.by_hcl[name].json
    similar = near_miss(name, block.by_folded_json)
    return "" if similar is None else block.by_folded_json[similar].json
