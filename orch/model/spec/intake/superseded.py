"""Translates the fields of older job files to the fields that have replaced them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from orch.model.spec.schema import SCHEMA

Json = dict[str, Any]


class Successor(NamedTuple):
    """The field that replaces an old field: in the same block, or in its inner block `block`."""

    block: str
    field: str
    translate: Callable[[Any], object]
    """The successor's value for an old value that is not null; None if the old value asks for nothing."""


SUCCESSORS: Final[Mapping[tuple[str, str], Successor]] = {
    ("TaskGroup", "MaxClientDisconnect"): Successor("Disconnect", "LostAfter", lambda time: time or None),
    ("TaskGroup", "StopAfterClientDisconnect"): Successor("Disconnect", "StopOnClientAfter", lambda time: time or None),
    ("TaskGroup", "PreventRescheduleOnLost"): Successor(
        "Disconnect", "Replace", lambda is_on: False if is_on else None
    ),
    ("LogConfig", "Enabled"): Successor("", "Disabled", lambda is_on: not is_on),
}
"""By block type and JSON name."""


def successor_values(block: Mapping[str, Any], kind: str, name: str) -> tuple[object, object]:
    """What an old field asks of its successor, and what the block itself says there. None means nothing."""
    successor = SUCCESSORS[kind, name]
    home = block.get(successor.block) if successor.block else block
    stated = home.get(successor.field) if home else None
    is_zero_time = type(stated) is int and stated == 0  # what clients send for an unset duration
    old = block.get(name)
    return None if old is None else successor.translate(old), None if is_zero_time else stated


def translated(block: Json, kind: str) -> Json:
    """A canonical block in which each old field has given its value to its successor, and is null."""
    for (owner, name), successor in SUCCESSORS.items():
        if owner != kind or block.get(name) is None:
            continue
        value = successor.translate(block[name])
        block = {**block, name: None}
        if value is not None and successor.block:
            inner = block[successor.block] or _defaults(kind, successor.block)
            block[successor.block] = {**inner, successor.field: value}
        elif value is not None:
            block[successor.field] = value
    return block


def _defaults(kind: str, name: str) -> Json:
    """The canonical form of an inner block that sets nothing."""
    inner = SCHEMA[SCHEMA[kind].by_json[name].item]
    return {field.json: field.absent if field.default is None else field.default for field in inner.fields}
