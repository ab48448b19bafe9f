"""YAML as Go's `yaml.v2` writes and reads it: by the rules of YAML 1.1, so `yes` is true."""

from __future__ import annotations

import base64
import functools
import re
from collections.abc import Iterator
from itertools import takewhile
from typing import Any, Final

from orch.model.lang.gotemplate.errors import describe
from orch.model.lang.gotemplate.nodes import PublicError, TemplateError
from orch.model.lang.gotemplate.numbers import integer, real, shortest
from orch.model.lang.gotemplate.quoting import from_bytes, to_bytes
from orch.model.lang.gotemplate.values import (
    ANY,
    MAX_NUMBERS,
    Channel,
    Struct,
    Table,
    Uint64,
    basic,
    check_parts,
    is_nil,
    type_name,
)

_TAG: Final = "tag:yaml.org,2002:"
_WORDS: Final = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), float("nan")),
    **{sign + word: float(sign + "inf") for sign in ("", "+", "-") for word in (".inf", ".Inf", ".INF")},
}
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_TIME: Final = re.compile(
    r"\d{4}-(?:0?[1-9]|1[0-2])-(?:0?[1-9]|[12]\d|3[01])"
    r"(?:(?:[Tt]\d\d?:\d\d?:\d\d?(?:[.,]\d+)?(?:Z|[-+]\d\d:\d\d))| \d\d?:\d\d?:\d\d?(?:[.,]\d+)?)?",
    re.ASCII,
)
_BASE_60: Final = re.compile(r"[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?")
_MAP: Final = f"map[{ANY}]{ANY}"


def plain(text: str) -> Any:
    """The value of an unquoted scalar."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] == ".":
        value = real(text)
        return text if value is None else value
    if text[0] not in "+-0123456789" or _TIME.fullmatch(text):
        return text
    digits = text.replace("_", "")
    whole = integer(digits)
    if whole is not None and -(2**63) <= whole < 2**64:
        return whole if whole < 2**63 else Uint64(whole)
    value = real(digits) if _FLOAT.fullmatch(digits) else None
    return text if value is None else value


# --- writing -----------------------------------------------------------------------------------------------


def write_yaml(value: Any) -> str:
    """The document. Raises: TemplateError."""
    import yaml  # installed with Ray; only these functions need it

    check_parts(value)
    events = [
        yaml.StreamStartEvent(encoding=None),
        yaml.DocumentStartEvent(explicit=False),
        *_events(value, yaml),
        yaml.DocumentEndEvent(explicit=False),
        yaml.StreamEndEvent(),
    ]
    dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
    text: str = yaml.emit(events, Dumper=dumper, allow_unicode=True, width=2**31 - 1)
    return text[:-4] if text.endswith("\n...\n") else text


def _events(value: Any, yaml: Any) -> Iterator[Any]:
    if isinstance(value, Struct) and not value.is_nil and value.fields:
        yield yaml.MappingStartEvent(None, None, True, flow_style=False)
        for name, one in value.fields.items():
            yield from _events(name.lower(), yaml)
            yield from _events(one, yaml)
        yield yaml.MappingEndEvent()
    elif isinstance(value, dict) and not (is_nil(value) and type_name(value).startswith("*")):
        yield yaml.MappingStartEvent(None, None, True, flow_style=False)
        for key in sorted(value, key=functools.cmp_to_key(_order)):
            yield from _events(key, yaml)
            yield from _events(value[key], yaml)
        yield yaml.MappingEndEvent()
    elif isinstance(value, Channel):
        raise PublicError(f"YAML cannot represent {describe(value)}")
    elif isinstance(value, list | tuple):
        yield yaml.SequenceStartEvent(None, None, True, flow_style=False)
        for one in value:
            yield from _events(one, yaml)
        yield yaml.SequenceEndEvent()
    else:
        yield _scalar(value, yaml)


def _scalar(value: Any, yaml: Any) -> Any:
    """One value. A string is quoted if it would otherwise be parsed as another type."""
    text, style, tag = _written(value), None, None
    if isinstance(value, str):
        if any("\udc80" <= char <= "\udcff" for char in value):
            text, tag = base64.b64encode(to_bytes(value)).decode(), f"{_TAG}binary"
        elif _means_more(text):
            style = '"'
        if "\n" in text:
            style = "|"
    return yaml.ScalarEvent(None, tag, (tag is None, tag is None), text, style=style)


def _means_more(text: str) -> bool:
    """Whether an unquoted string would be parsed as something else."""
    if not text or text == "<<" or not isinstance(plain(text), str):
        return True
    return bool(_BASE_60.fullmatch(text) or _TIME.fullmatch(text))


def _written(value: Any) -> str:
    if value is None or is_nil(value):
        return "null"
    if isinstance(value, float):
        return {"+Inf": ".inf", "-Inf": "-.inf", "NaN": ".nan"}.get(text := shortest(value), text)
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, Struct) and value.json is not None:
        return str(value.json())
    return str(int(value)) if isinstance(value, int) else str(getattr(value, "text", value))


def _order(left: Any, right: Any) -> int:
    """Sort key: numbers by value and before strings; digits in strings by value too, so `a2` precedes `a10`."""
    numbers = [one if isinstance(one, int | float) else None for one in (left, right)]
    if None not in numbers:
        return -1 if left < right else int(left > right)
    if not (isinstance(left, str) and isinstance(right, str)):
        return -1 if basic(left) < basic(right) else 1
    return _text_order(left, right)


def _text_order(left: str, right: str) -> int:
    shared = len(list(takewhile(bool, map(str.__eq__, left, right, strict=False))))
    first = _rank(left, shared)
    second = _rank(right, shared)
    return (first > second) - (first < second)


def _rank(text: str, at: int) -> tuple[int, int, int, str]:
    """Orders strings that first differ at `at`: an end, then numbers by value and length, then letters."""
    char = text[at : at + 1]
    if not char or char.isalpha():
        return (2 if char else 0, 0, 0, char)
    before = "".join(takewhile(str.isdecimal, reversed(text[:at])))
    digits = before[::-1] + "".join(takewhile(str.isdecimal, text[at:]))
    return (1, int(digits or 0), len(digits), char)


# --- reading -----------------------------------------------------------------------------------------------


def read_yaml(text: str) -> Any:
    """The first document of a string. Raises: TemplateError."""
    import yaml

    reader = _Reader(yaml.parse(to_bytes(text), Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader)), yaml)
    try:
        return reader.document()
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        place = f"line {mark.line + 1}, column {mark.column + 1}: " if mark is not None else ""
        problem = "the string is not valid YAML"
        raise TemplateError(f"{problem}: {place}{getattr(error, 'problem', None) or error}", problem) from None


class _Reader:
    """Builds values from the parser's events."""

    def __init__(self, events: Iterator[Any], yaml: Any) -> None:
        self._events = events
        self._yaml = yaml
        self._anchors: dict[str, Any] = {}
        self._open: set[str] = set()
        self._parts = 0

    def document(self) -> Any:
        next(self._events)
        start = next(self._events)
        return self._value(next(self._events)) if isinstance(start, self._yaml.DocumentStartEvent) else None

    def _value(self, event: Any) -> Any:
        self._parts += 1
        if self._parts > MAX_NUMBERS:
            raise PublicError(f"the YAML has more than {MAX_NUMBERS} values")
        if isinstance(event, self._yaml.AliasEvent):
            if event.anchor in self._open:
                raise TemplateError(f"the YAML alias *{event.anchor} is inside the value that it refers to")
            if event.anchor not in self._anchors:
                raise TemplateError(f"the YAML alias *{event.anchor} has no anchor &{event.anchor} before it")
            return self._anchors[event.anchor]
        self._open.add(event.anchor or "")
        value = self._new(event)
        self._open.discard(event.anchor or "")
        if event.anchor:
            self._anchors[event.anchor] = value
        return value

    def _new(self, event: Any) -> Any:
        if isinstance(event, self._yaml.ScalarEvent):
            return self._scalar(event)
        if isinstance(event, self._yaml.SequenceStartEvent):
            items = []
            while not isinstance(item := next(self._events), self._yaml.SequenceEndEvent):
                items.append(self._value(item))
            return items
        return self._mapping()

    def _mapping(self) -> Table:
        found, merged = Table(_MAP), Table(_MAP)
        while not isinstance(event := next(self._events), self._yaml.MappingEndEvent):
            is_merge = isinstance(event, self._yaml.ScalarEvent) and event.value == "<<" and event.implicit[0]
            key = None if is_merge else self._value(event)
            value = self._value(next(self._events))
            if is_merge:
                for one in reversed(value) if isinstance(value, list) else [value]:
                    if not isinstance(one, dict):
                        raise PublicError("the YAML merge key << needs a map or a list of maps")
                    merged.update(one)
            elif isinstance(key, dict | list):
                raise PublicError(f"a YAML key cannot be {describe(key)}")
            else:
                found[key] = value
        for key, value in merged.items():
            found.setdefault(key, value)
        return found

    def _scalar(self, event: Any) -> Any:
        text, tag = event.value, (event.tag or "").removeprefix(_TAG)
        if tag == "binary":
            try:
                return from_bytes(base64.b64decode(text, validate=True))
            except ValueError:
                raise PublicError("a YAML value with the tag !!binary is not valid base64") from None
        if event.style in ("'", '"', "|", ">") and not tag:
            return text
        if tag in ("", "!", "bool", "int", "float", "null", "timestamp"):
            value = plain(text)
            return float(value) if tag == "float" and type(value) is int else value
        return text
