"""Type tests, emptiness and defaults."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NoReturn

from orch.model.lang.gotemplate.errors import ArgumentError
from orch.model.lang.gotemplate.nodes import TemplateError
from orch.model.lang.gotemplate.signature import Function, go
from orch.model.lang.gotemplate.values import Slice, Struct, Table, basic, check_parts, is_nil, is_true, kind, type_name


def is_empty(value: Any) -> bool:
    """Whether the value is nil, zero, false or empty."""
    return is_nil(value) if isinstance(value, Struct) else not is_true(value)


def deep_equal(left: Any, right: Any) -> bool:
    """Of one type and equal in every part."""
    check_parts(left)
    check_parts(right)
    return _equal(left, right)


def _equal(left: Any, right: Any) -> bool:
    if left is right and not isinstance(left, float):
        return True
    if type_name(left) != type_name(right) or is_nil(left) != is_nil(right):
        return False
    if basic(left):
        return bool(left == right)
    if isinstance(left, dict):
        return left.keys() == right.keys() and all(_equal(one, right[key]) for key, one in left.items())
    if isinstance(left, list | tuple):
        return len(left) == len(right) and all(map(_equal, left, right, strict=True))
    if isinstance(left, Struct):
        return bool(left.text == right.text and left.data == right.data) and _equal(
            dict(left.fields), dict(right.fields)
        )
    return False


def copied(value: Any) -> Any:
    """A deep copy."""
    if isinstance(value, Table):
        return value if is_nil(value) else Table(value.type, {key: copied(one) for key, one in value.items()})
    if isinstance(value, dict):
        return {key: copied(one) for key, one in value.items()}
    if isinstance(value, Slice):
        return value if is_nil(value) else Slice(value.type, map(copied, value))
    return [copied(one) for one in value] if type(value) is list else value


def _copy(value: Any) -> Any:
    if value is None:
        raise ArgumentError("a value to copy", value)
    check_parts(value)
    return copied(value)


def _default(instead: Any, *value: Any) -> Any:
    return instead if not value or is_empty(value[0]) else value[0]


def _fail(message: str) -> NoReturn:
    raise TemplateError(message)


def _ternary(yes: Any, no: Any, test: bool) -> Any:
    return yes if test else no


KINDS: Final[Mapping[str, Function]] = {
    "all": go("...any -> bool", lambda *values: not any(map(is_empty, values))),
    "any": go("...any -> bool", lambda *values: not all(map(is_empty, values))),
    "coalesce": go("...any -> any", lambda *values: next((one for one in values if not is_empty(one)), None)),
    "deepCopy": go("any -> any", _copy),
    "deepEqual": go("any, any -> bool", deep_equal),
    "default": go("any, ...any -> any", _default),
    "empty": go("any -> bool", is_empty),
    "fail": go("string -> string", _fail),
    "kindIs": go("string, any -> bool", lambda name, value: name == kind(value)),
    "kindOf": go("any -> string", kind),
    "mustDeepCopy": go("any -> any", _copy),
    "ternary": go("any, any, bool -> any", _ternary),
    "typeIs": go("string, any -> bool", lambda name, value: name == type_name(value)),
    "typeIsLike": go("string, any -> bool", lambda name, value: type_name(value) in (name, f"*{name}")),
    "typeOf": go("any -> string", type_name),
}
