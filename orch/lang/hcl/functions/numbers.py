"""Functions of numbers."""

from __future__ import annotations

import math
import string as ascii
from collections.abc import Callable
from typing import Final

from orch.lang.hcl.arguments import list_like, machine_float, takes, whole
from orch.lang.hcl.calls import Function, FunctionError, Parameter
from orch.lang.hcl.numbers import from_float, rounded
from orch.lang.hcl.operators import add
from orch.lang.hcl.scope import Host
from orch.lang.hcl.types import DYNAMIC, NUMBER, STRING, Number, Value, number
from orch.lang.quoting import quoted

MAX_RANGE: Final = 1024
_DIGITS: Final = ascii.digits + ascii.ascii_lowercase + ascii.ascii_uppercase


def _round(by: Callable[[Number], int]) -> Function:
    def run(host: Host, one: Value) -> Value:
        return one if isinstance(one.raw, float) else number(by(one.raw))

    return Function(takes(("num", NUMBER)), run)


def _from_machine(result: float) -> Value:
    if math.isnan(result):
        raise FunctionError("the result is not a number")
    return number(from_float(result))


def _log(host: Host, value: Value, base: Value) -> Value:
    top, bottom = _natural_log(machine_float(value)), _natural_log(machine_float(base))
    if bottom == 0:
        return _from_machine(math.nan if top == 0 else math.copysign(math.inf, top) * math.copysign(1, bottom))
    return _from_machine(top / bottom)


_LOG_SERIES: Final = (
    6.666666666666735130e-01, 3.999999999940941908e-01, 2.857142874366239149e-01, 2.222219843214978396e-01,
    1.818357216161805012e-01, 1.531383769920937332e-01, 1.479819860511658591e-01,
)  # fmt: skip


def _natural_log(value: float) -> float:
    """The natural logarithm by FreeBSD's series. C libraries differ in the last digit, and results must be portable."""
    if value <= 0 or math.isinf(value):
        return -math.inf if value == 0 else math.nan if value < 0 else value
    mantissa, exponent = math.frexp(value)
    if mantissa < math.sqrt(2) / 2:
        mantissa, exponent = mantissa * 2, exponent - 1
    f = mantissa - 1
    s = f / (2 + f)
    s2 = s * s
    s4 = s2 * s2
    l1, l2, l3, l4, l5, l6, l7 = _LOG_SERIES
    odd = s2 * (l1 + s4 * (l3 + s4 * (l5 + s4 * l7)))
    even = s4 * (l2 + s4 * (l4 + s4 * l6))
    half = 0.5 * f * f
    low = s * (half + odd + even) + exponent * 1.90821492927058770002e-10
    return exponent * 6.93147180369123816490e-01 - ((half - low) - f)


def _pow(host: Host, value: Value, power: Value) -> Value:
    return _from_machine(_power(machine_float(value), machine_float(power)))


def _power(base: float, exponent: float) -> float:
    """A power by repeated squaring, so that the last digits are the same on every machine."""
    if base == 0 or math.isinf(base) or math.isinf(exponent) or abs(exponent) >= 2**63:
        try:
            return math.pow(base, exponent)
        except ValueError:  # zero to a negative power
            return math.inf
        except OverflowError:
            return math.inf
    if abs(exponent) == 0.5 and base > 0:
        return math.sqrt(base) if exponent > 0 else 1 / math.sqrt(base)
    fraction, whole_part = math.modf(abs(exponent))
    if fraction and base < 0:
        return math.nan
    result, scale = 1.0, 0
    if fraction:
        if fraction > 0.5:
            fraction, whole_part = fraction - 1, whole_part + 1
        result = math.exp(fraction * _natural_log(base))
    mantissa, binary = math.frexp(base)
    remaining = int(whole_part)
    while remaining:
        if abs(binary) > 1 << 12:
            scale += binary
            break
        if remaining & 1:
            result, scale = result * mantissa, scale + binary
        mantissa, binary = mantissa * mantissa, binary * 2
        if mantissa < 0.5:
            mantissa, binary = mantissa * 2, binary - 1
        remaining >>= 1
    if exponent < 0:
        result, scale = 1 / result, -scale
    try:
        return math.ldexp(result, scale)
    except OverflowError:
        return math.copysign(math.inf, result)


def _signum(host: Host, value: Value) -> Value:
    whole_number = whole(value)
    return number((whole_number > 0) - (whole_number < 0))


def _extreme(choose: Callable[[list[Number]], Number]) -> Function:
    def run(host: Host, *values: Value) -> Value:
        if not values:
            raise FunctionError("pass one or more numbers")
        return number(choose([one.raw for one in values]))

    return Function((), run, Parameter("numbers", NUMBER))


def _parse_int(host: Host, text: Value, base: Value) -> Value:
    if text.type != STRING:
        raise FunctionError(f"expected a string, got {text.type.name()}", 0)
    radix = whole(base, argument=1)
    if not 2 <= radix <= 62:
        raise FunctionError("the base must be an integer from 2 to 62", 1)
    digits = text.raw[1:] if text.raw[:1] in ("+", "-") else text.raw
    if radix <= 36:
        digits = digits.lower()
    result = 0
    for digit in digits:
        value = _DIGITS.find(digit)
        if not 0 <= value < radix:
            digits = ""
            break
        result = result * radix + value
    if not digits:
        raise FunctionError(f"{quoted(text.raw)} is not an integer in base {radix}", 0)
    return number(rounded(-result if text.raw[0] == "-" else result))


def _range(host: Host, *values: Value) -> Value:
    given = [one.raw for one in values]
    if not 1 <= len(given) <= 3:
        raise FunctionError("pass (end), (start, end) or (start, end, step)")
    start, end = (0, given[0]) if len(given) == 1 else given[:2]
    step = given[2] if len(given) == 3 else -1 if end < start else 1
    if step < 0 and end > start:
        raise FunctionError("a negative step needs an end below the start", 1)
    if step > 0 and end < start:
        raise FunctionError("a positive step needs an end above the start", 1)
    items: list[Value] = []
    while (start > end) if step < 0 else (start < end):
        if len(items) >= MAX_RANGE:
            raise FunctionError(f"the range is limited to {MAX_RANGE} values: narrow it, or use a larger step")
        items.append(number(start))
        start = add(start, step)
    return list_like(items, NUMBER)


NUMBER_FUNCTIONS: Final = {
    "abs": Function(takes(("num", NUMBER)), lambda host, one: number(abs(one.raw))),
    "ceil": _round(math.ceil),
    "floor": _round(math.floor),
    "log": Function(takes(("num", NUMBER), ("base", NUMBER)), _log),
    "max": _extreme(max),
    "min": _extreme(min),
    "parseint": Function(takes(("number", DYNAMIC), ("base", NUMBER)), _parse_int),
    "pow": Function(takes(("num", NUMBER), ("power", NUMBER)), _pow),
    "range": Function((), _range, Parameter("params", NUMBER)),
    "signum": Function(takes(("num", NUMBER)), _signum),
}
