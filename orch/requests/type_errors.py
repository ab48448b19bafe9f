"""Type errors in a job's JSON, in Go's wording, which Nomad's clients recognize."""

from __future__ import annotations

import string
from base64 import b64decode
from collections.abc import Mapping
from typing import Any, Final

from orch.spec.durations import parse_duration
from orch.spec.schema import INTEGERS, MAX_INT, SCHEMA, BlockType, Field

_TYPES: Final = {"text": "string", "bytes": "[]uint8", "duration": "time.Duration", "uint": "uint64", "texts": "string"}
_BASE64: Final = frozenset(string.ascii_letters + string.digits + "+/")
_NUMERIC: Final = ("int", "uint", "float", "time.Duration")
_KINDS: Final[Mapping[type, str]] = {bool: "bool", str: "string", list: "array", dict: "object"}


def first_misfit(document: Any, request: str = "JobRegisterRequest") -> str:
    """The first value of a job that is not of its field's type; empty if all are. `request`: what holds the job."""
    if not isinstance(document, Mapping):
        return _sentence(document, f"{request}.Job", "api.Job")
    return _block(SCHEMA["Job"], document, "Job")


def _block(block: BlockType, value: Mapping[str, Any], path: str) -> str:
    plain_types = block.plain_types
    for key, item in value.items():
        kind = type(item)
        if item is None or (kind is plain_types.get(key) and (kind is not int or 0 <= item <= MAX_INT)):
            continue
        field = block.by_json.get(key) or block.by_folded_json.get(key.lower())
        if field is not None and (problem := _field(block, field, item, f"{path}.{field.json}")):
            return problem
    return ""


def _field(block: BlockType, field: Field, value: Any, path: str) -> str:
    if field.shape == "one":
        return _item(block, field, value, path)
    if not isinstance(value, list if field.shape == "list" else (dict, Mapping)):
        container = "[]" if field.shape == "list" else "map[string]"
        return _sentence(value, f"{block.name}.{path}", container + _go_type(field))
    for item in value if isinstance(value, list) else value.values():
        if item is not None and (problem := _item(block, field, item, path)):
            return problem
    return ""


def _item(block: BlockType, field: Field, value: Any, path: str) -> str:
    if field.is_block:
        if isinstance(value, (dict, Mapping)):  # the test for dict is faster
            return _block(SCHEMA[field.item], value, path)
        return _sentence(value, f"{block.name}.{path}", _go_type(field).removeprefix("*"))
    if field.item == "bytes" and isinstance(value, str):
        return base64_problem(value)
    return "" if _fits(field.item, value) else _sentence(value, f"{block.name}.{path}", _go_type(field))


def base64_problem(text: str) -> str:
    """Why a string is not valid base64; empty if it is valid."""
    plain = text.replace("\n", "").replace("\r", "")
    try:
        b64decode(plain, validate=True)
    except ValueError:
        odd = next((at for at, sign in enumerate(plain) if sign not in _BASE64), len(plain) - len(plain) % 4)
        return f"illegal base64 data at input byte {odd}"
    return ""


def _fits(kind: str, value: Any) -> bool:
    if kind in ("text", "bytes"):
        return isinstance(value, str)
    if kind == "bool":
        return isinstance(value, bool)
    if kind == "number":
        return isinstance(value, int | float) and not isinstance(value, bool)
    if kind == "any":
        return isinstance(value, Mapping)
    if kind == "texts":
        return isinstance(value, list)
    if kind == "duration" and isinstance(value, str):
        try:
            parse_duration(value)
        except ValueError:
            return False
        return True
    least, most = INTEGERS[kind]
    return isinstance(value, int) and not isinstance(value, bool) and least <= value <= most


def _go_type(field: Field) -> str:
    if field.is_block:
        return f"*api.{field.item}"
    return "map[string]interface {}" if field.item == "any" else _TYPES.get(field.item, field.item)


def _sentence(value: Any, place: str, wanted: str) -> str:
    kind = _KINDS.get(type(value), "number")
    if kind == "number" and wanted.lstrip("*[]").startswith(_NUMERIC):
        kind = f"number {value}"
    return f"json: cannot unmarshal {kind} into Go struct field {place} of type {wanted}"
