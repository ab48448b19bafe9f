"""The grammar of filter expressions.

Clients show an error's text and some parse it, so the grammar's alternatives are in the same order as Nomad's: an error
lists what was expected at its position (`peg.py`).
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, TypeAlias

from orch.api.filtering.peg import (
    Piece,
    before,
    definite_error,
    discarded,
    either,
    many,
    maybe,
    read_all,
    row,
    rule,
    sign,
    unless,
    word,
)
from orch.model.errors import BadRequest


@dataclass(frozen=True, slots=True)
class Selector:
    """A path to a value in an object, and its source text."""

    path: tuple[str, ...]
    text: str


@dataclass(frozen=True, slots=True)
class Match:
    """A comparison. `operator` is equal, in, matches, empty or nil; `negated` inverts the result."""

    selector: Selector
    operator: str
    negated: bool = False
    value: str = ""


@dataclass(frozen=True, slots=True)
class Not:
    """The negation of an expression."""

    inner: Expression


@dataclass(frozen=True, slots=True)
class Both:
    """`and`, or `or` if `either` is set. Evaluation short-circuits."""

    left: Expression
    right: Expression
    either: bool


@dataclass(frozen=True, slots=True)
class Each:
    """A quantifier over a list or map: all items if `every`, otherwise any. `names` are bound to each item."""

    selector: Selector
    names: tuple[str, ...]
    inner: Expression
    every: bool


Expression: TypeAlias = Match | Not | Both | Each


# --- the grammar -----------------------------------------------------------------------------------------------------

SPACE: Final = discarded(many(sign(r"[ \t\r\n]"), least=1))
GAP: Final = maybe(SPACE)
END: Final = unless(sign(".", "."))


def _operator(name: str, *words: str, negated: bool = False, is_last: bool = True) -> Piece:
    """A keyword operator, with its required surrounding space."""
    parts: list[Piece] = [part for one in words for part in (SPACE, discarded(word(one)))]
    return row(*parts, *([SPACE] if is_last else []), make=lambda: (name, negated))


def _symbol(text: str, negated: bool) -> Piece:
    return row(GAP, discarded(word(text)), GAP, make=lambda: ("equal", negated))


def _unquoted(text: str) -> str:
    """Remove the quotes of a string literal; double-quoted strings support Go's escapes."""
    inner = text[1:-1]
    return _ESCAPE.sub(_escaped, inner) if text[0] == '"' else inner.replace("\r", "")


_ESCAPE: Final = re.compile(r"\\(?:x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-7]{3}|.)", re.DOTALL)
_SHORT: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\", '"': '"'}


def _escaped(found: re.Match[str]) -> str:
    code = found[0][1:]
    if code in _SHORT:
        return _SHORT[code]
    if code[0] in "xuU" and len(code) > 1:
        return chr(min(int(code[1:], 16), 0x10FFFF))
    return chr(int(code, 8)) if code.isdecimal() and len(code) == 3 else found[0]


def _path(first: str, rest: tuple[str, ...]) -> Selector:
    return Selector((first, *rest), ".".join((first, *rest)))


def _pointer(parts: tuple[str, ...]) -> Selector:
    names = tuple(part.replace("~1", "/").replace("~0", "~") for part in parts)
    return Selector(names, "".join(f"/{part}" for part in parts))


def _match(selector: Selector, how: tuple[str, bool], value: str = "") -> Match:
    operator, negated = how
    return Match(selector, operator, negated, value)


_EQUALS: Final = either(
    _symbol("==", False),
    _symbol("!=", True),
    _operator("in", "contains"),
    _operator("in", "not", "contains", negated=True),
    _operator("matches", "matches"),
    _operator("matches", "not", "matches", negated=True),
)
_STATES: Final = either(
    _operator("empty", "is", "empty", is_last=False),
    _operator("empty", "is", "not", "empty", negated=True, is_last=False),
    _operator("nil", "is", "nil", is_last=False),
    _operator("nil", "is", "not", "nil", negated=True, is_last=False),
)
_WITHIN: Final = either(_operator("in", "in"), _operator("in", "not", "in", negated=True))
_NAME: Final = either(rule("name"), word("_"))
_INTEGER: Final = row(
    either(word("0"), row(sign("[1-9]"), many(sign("[0-9]")))), maybe(row(word("."), many(sign("[0-9]"), least=1)))
)
_AFTER_NUMBER: Final = either(SPACE, END, word(")"), word("}"))
_RAW: Final = many(row(unless(word("`")), sign(".", ".")))
_QUOTED: Final = many(row(unless(word('"')), sign(".", ".")))
_OPEN: Final = discarded(word("("))
_CLOSE: Final = discarded(word(")"))

RULES: Final[dict[str, Piece]] = {
    "input": either(
        row(GAP, _OPEN, GAP, rule("or"), GAP, _CLOSE, GAP, END, make=lambda inner: inner),
        row(GAP, rule("or"), GAP, END, make=lambda inner: inner),
    ),
    "or": either(
        row(rule("and"), SPACE, discarded(word("or")), SPACE, rule("or"), make=lambda a, b: Both(a, b, either=True)),
        rule("and"),
        rule("each"),
    ),
    "and": either(
        row(rule("not"), SPACE, discarded(word("and")), SPACE, rule("and"), make=lambda a, b: Both(a, b, either=False)),
        rule("not"),
    ),
    "not": either(row(discarded(word("not")), SPACE, rule("not"), make=Not), rule("group")),
    "group": either(
        row(_OPEN, GAP, rule("or"), GAP, _CLOSE, make=lambda inner: inner),
        rule("match"),
        row(_OPEN, GAP, rule("or"), GAP, unless(word(")")), definite_error("grouping", "Unmatched parentheses")),
    ),
    "each": row(
        either(word("all"), word("any")), SPACE, rule("selector"), SPACE, discarded(word("as")), SPACE,
        row(_NAME, maybe(row(GAP, discarded(word(",")), GAP, _NAME)), make=lambda *names: names),
        GAP, discarded(word("{")), GAP, rule("or"), GAP, discarded(word("}")),
        make=lambda kind, selector, names, inner: Each(selector, names, inner, every=kind == "all"),
    ),
    "match": either(
        row(rule("selector"), _EQUALS, rule("value"), make=_match),
        row(rule("selector"), _STATES, make=_match),
        row(rule("value"), _WITHIN, rule("selector"), make=lambda value, how, s: _match(s, how, value)),
        row(rule("value"), _WITHIN, unless(rule("selector")), definite_error("match", "Expected the name of a field")),
    ),
    "selector": either(
        row(rule("name"), many(rule("step"), join=False), make=_path),
        row(
            discarded(word('"')),
            many(row(discarded(word("/")), many(sign(r"[\w.~:|-]", r"[\pL\pN-_.~:|]"), least=1)), join=False),
            discarded(word('"')),
            make=_pointer,
        ),
    ),
    "name": row(sign("[a-zA-Z]"), many(sign("[a-zA-Z0-9_/]"))),
    "step": either(
        row(discarded(word(".")), rule("name")),
        rule("index"),
        row(discarded(word(".")), many(sign("[0-9]"), least=1)),
    ),
    "index": either(
        row(discarded(word("[")), GAP, rule("string"), GAP, discarded(word("]"))),
        row(word("["), GAP, unless(rule("string")), definite_error("index", "Write the index as a quoted string")),
        row(word("["), GAP, rule("string"), GAP, unless(word("]")), definite_error("index", 'Add "]" after the index')),
    ),
    "value": either(row(rule("selector"), make=lambda selector: selector.text), rule("number"), rule("string")),
    "number": either(
        row(maybe(word("-")), _INTEGER, before(_AFTER_NUMBER)),
        row(maybe(word("-")), _INTEGER, unless(_AFTER_NUMBER), definite_error("number", "This is not a number")),
    ),
    "string": either(
        row(either(row(word("`"), _RAW, word("`")), row(word('"'), _QUOTED, word('"'))), make=_unquoted),
        row(either(row(word("`"), _RAW), row(word('"'), _QUOTED)), END,
            definite_error("string", "Add the string's closing quote")),
    ),
}  # fmt: skip


def parse_filter(text: str) -> Expression:
    """Parse a filter expression.

    Raises: BadRequest with the error and its position.
    """
    try:
        expression: Expression = read_all(text, RULES, "input")
    except ValueError as error:
        raise BadRequest(str(error)) from None
    return expression
