"""Translates between a plugin's Python values and the protocol: config specs, configurations and attributes."""

from __future__ import annotations

import dataclasses
import time
from types import NoneType, UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

import msgspec

from orch.plugin.base import Attribute, PluginError, Quantity

SECOND: Final = 1_000_000_000
_HCL_TYPES: Final[dict[object, str]] = {
    str: "string", int: "number", float: "number", bool: "bool",
    list[str]: "list(string)", list[int]: "list(number)", list[float]: "list(number)",
}  # fmt: skip


def _keys(kind: type) -> list[dataclasses.Field[Any]]:
    return [one for one in dataclasses.fields(kind) if one.init] if dataclasses.is_dataclass(kind) else []


def config_spec(kind: type) -> dict[str, Any]:
    """The spec of a block whose keys are a dataclass's fields. Raises: PluginError."""
    hints, specs = get_type_hints(kind), {}
    for key in _keys(kind):
        hint = hints[key.name]
        if get_origin(hint) in (Union, UnionType) and len(others := set(get_args(hint)) - {NoneType}) == 1:
            (hint,) = others
        required = key.default is dataclasses.MISSING and key.default_factory is dataclasses.MISSING
        if hint == dict[str, str]:
            specs[key.name] = {"block_attrs": {"name": key.name, "type": "string", "required": required}}
        elif hint in _HCL_TYPES:
            specs[key.name] = {"attr": {"name": key.name, "type": _HCL_TYPES[hint], "required": required}}
        else:
            raise PluginError(
                f"{kind.__name__}.{key.name} has the type {hint}: "
                "use str, int, float, bool, list[str], list[int], list[float] or dict[str, str]"
            )
    return {"object": {"attributes": specs}}


def read_config[T](kind: type[T], packed: bytes) -> T:
    """An instance from a block that the node has encoded, where an absent key is null. Raises: PluginError."""
    given = (msgspec.msgpack.decode(packed) if packed else None) or {}
    hints, values = get_type_hints(kind), {}
    for name in (key.name for key in _keys(kind) if given.get(key.name) is not None):
        try:
            values[name] = msgspec.convert(given[name], hints[name], strict=False)
        except msgspec.ValidationError as error:
            raise PluginError(f'"{name}" in the config block is invalid: {error}') from None
    return kind(**values)


def attribute_message(value: Attribute) -> dict[str, object]:
    """The fields of an `Attribute` message."""
    if isinstance(value, Quantity):
        return {**attribute_message(value.value), "unit": value.unit}
    kinds = ((bool, "bool_val"), (int, "int_val"), (float, "float_val"))
    return next(({field: value} for kind, field in kinds if isinstance(value, kind)), {"string_val": str(value)})


def now_message() -> dict[str, int]:
    """The current time as a `Moment` message."""
    seconds, nanos = divmod(time.time_ns(), SECOND)
    return {"seconds": seconds, "nanos": nanos}


def seconds_of(duration: Any) -> float:
    """The length of a `Moment` message that is a duration."""
    return float(duration.seconds + duration.nanos / SECOND)
