"""Decodes one job file attribute to JSON: evaluates it, converts it to the field's type and checks its range."""

from __future__ import annotations

from fractions import Fraction
from typing import Any, Final

from orch.model.lang.hcl.convert import ConversionError, convert
from orch.model.lang.hcl.diagnostics import Diagnostics
from orch.model.lang.hcl.evaluate import evaluate
from orch.model.lang.hcl.scope import Scope
from orch.model.lang.hcl.start_ranges import start_range
from orch.model.lang.hcl.tree import Expression, Template
from orch.model.lang.hcl.types import BOOL, NUMBER, STRING, Kind, Type, Value, list_of, map_of, tuple_value
from orch.model.spec.files.durations import parse_duration
from orch.model.spec.schema import INTEGERS, Field, real_number
from orch.model.values import MILLISECOND

SUMMARY: Final = "Wrong attribute value"
DURATION: Final = "Wrong duration: "
NO_DURATION: Final = f"{DURATION}the value is null"
UNKNOWN: Final = "the value depends on an earlier error"
"""Reported with the error that made the value unknown. It is hidden when that error is shown."""
SHORTEST_BARE_DURATION: Final = 100 * MILLISECOND
"""A smaller number is meant as seconds or milliseconds. Even a day in milliseconds is below this many nanoseconds."""
_TYPES: Final = {"text": STRING, "bool": BOOL, "texts": list_of(STRING)}


def read_value(field: Field, expression: Expression, scope: Scope, *, into: Diagnostics, in_map: bool = False) -> Any:
    """The JSON value of an attribute. Errors are added to `into`, and the field is then unset.

    `in_map` means that the attribute is in a map block, where an object is treated as a one-element list.
    """
    value = evaluate(expression, scope, into=into)
    if isinstance(expression, Template) and not value.is_known:
        return field.absent  # the failing part is already reported, and Nomad adds no second error
    if in_map and value.type.kind in (Kind.OBJECT, Kind.MAP):
        value = tuple_value([value])
    try:
        return _to_field(field, value)
    except ValueError as error:
        detail = str(error)
        if not detail.startswith(DURATION):
            detail = f"Wrong value: {detail}"
        into.error(SUMMARY, detail, start_range(expression), expression.range)
        return field.absent


def _to_field(field: Field, value: Value) -> Any:
    if not value.is_wholly_known:
        raise ValueError(UNKNOWN)
    if field.item == "duration":
        return _duration(value)
    item = _TYPES.get(field.item, NUMBER)
    converted = _converted(value, {"one": item, "list": list_of(item), "map": map_of(item)}[field.shape])
    if converted.raw is None:
        if field.is_nullable or field.shape != "one":
            return None
        raise ValueError("null is not accepted")
    if field.shape == "list":
        return [_plain(field.item, one) for one in converted.raw]
    if field.shape == "map":
        return {name: _plain(field.item, one) for name, one in converted.raw.items()}
    return _plain(field.item, converted)


def _converted(value: Value, wanted: Type) -> Value:
    try:
        return convert(value, wanted)
    except ConversionError as error:
        raise ValueError(str(error)) from None


def _plain(item: str, value: Value) -> Any:
    if value.raw is None:
        raise ValueError("null is not accepted")
    if item in INTEGERS:
        return whole_number(item, value.raw)
    if item == "number":
        return real_number(value.raw)
    return [_plain("text", one) for one in value.raw] if item == "texts" else value.raw


def whole_number(item: str, number: int | Fraction | float) -> int:
    """The number as an integer in the range of the type `item`. Raises: ValueError."""
    least, most = INTEGERS[item]
    if isinstance(number, int) and least <= number <= most:
        return number
    raise ValueError(f"expected an integer from {least} to {most}")


def _duration(value: Value) -> int:
    if value.raw is None:
        raise ValueError(NO_DURATION)
    if value.type == STRING:
        try:
            return parse_duration(value.raw)
        except ValueError as error:
            raise ValueError(f"{DURATION}{error}") from None
    if value.type == NUMBER:
        number = whole_number("duration", value.raw)
        if 0 < number < SHORTEST_BARE_DURATION:
            raise ValueError(
                f'{DURATION}without a unit, {number} is that many nanoseconds; for seconds write "{number}s"'
            )
        return number
    raise ValueError(f'expected a duration such as "90s", got {value.type.name()}')
