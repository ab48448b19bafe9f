"""HCL's JSON syntax: a JSON document whose strings are templates.

Only a schema distinguishes attributes from blocks. Parsing ends at the first syntax error.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from orch.model.lang.hcl.diagnostics import Range
from orch.model.lang.hcl.limits import MAX_NESTING, MAX_TOKENS, TooDeep, TooLong
from orch.model.lang.hcl.numbers import parse_number
from orch.model.lang.hcl.source import Source
from orch.model.lang.hcl.suggest import did_you_mean
from orch.model.lang.hcl.syntax_errors import Malformed, Problem
from orch.model.lang.hcl.tree import Body, Expression, JsonObject, JsonText, Literal, Tuple
from orch.model.lang.hcl.types import FALSE, NULL, TRUE, number
from orch.model.lang.quoting import quoted

_TOKEN = re.compile(r"[ \t\r\n]*+([-+.0-9][-+.eE0-9]*|[A-Za-z][A-Za-z_]*|[\s\S]|\Z)")
_TEXT = re.compile(r'(?:[^"\\\x00-\x1f]++|\\.)++')
_VALID_TEXT = re.compile(r'(?:[^"\\]++|\\["\\/bfnrt]|\\u[0-9A-Fa-f]{4})++')
_CUT_ESCAPE = re.compile(r"(?:\\(?:u[0-9A-Fa-f]{0,3})?)?")
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_WORDS: Final = {"true": TRUE, "false": FALSE, "null": NULL}

_START: Final = "Write an object, array, string, number, true, false or null here."
_NO_VALUE: Final = ("No JSON value", 'This key has no value. Write "key": value.')
_UNEXPECTED: Final[dict[str, dict[str | None, Problem]]] = {
    "value": {
        "": ("No JSON value", "The file ends where a JSON value should follow."),
        "}": ("No JSON value", _START),
        "]": ("No JSON value", _START),
        None: ("Not a JSON value", _START),
    },
    ":": {
        "}": _NO_VALUE,
        ",": _NO_VALUE,
        "=": ("No colon", "Replace the equals sign with a colon."),
        None: ("No colon", "Add a colon after the key."),
    },
    "}": {
        "": ("Object not closed", 'Add the "}" that closes this object.'),
        "]": ("Wrong closing character", 'Close this object with "}" instead of "]".'),
        ",": ("Surplus comma", "Remove the comma before the closing brace."),
        None: ("No comma", "Add a comma before the next key."),
    },
    "]": {
        "": ("Object not closed", 'Add the "]" that closes this array.'),
        "}": ("Wrong closing character", 'Close this array with "]" instead of "}".'),
        ",": ("Surplus comma", "Remove the comma before the closing bracket."),
        ":": ("Colon in an array", "An array has no keys. Replace the colon with a comma, or use an object."),
        None: ("No comma", "Add a comma before the next element."),
    },
    "": {None: ("Text after the JSON value", "The JSON value has ended. Remove the text after it.")},
}
"""By what is expected, then by the token that stands there. The end is the empty token, and None is any other."""


def parse_json_body(source: Source) -> Body:
    """A whole file in JSON syntax. Raises: Malformed, BeyondLimit."""
    tokens = _tokens(source)
    root = _value(next(tokens), tokens, 1)
    _expect("", next(tokens))
    return Body(root.range, json=root)


def _tokens(source: Source) -> Iterator[Range]:
    """After the last token, the empty token repeats."""
    end = 0
    for _ in range(MAX_TOKENS):
        match = _TOKEN.match(source.text, end)
        assert match is not None, "the pattern matches anything"
        end = match.end()
        if match[1] == '"':
            if content := _TEXT.match(source.text, end):
                end = content.end()
            end += source.text.startswith('"', end)
        yield Range(source, match.start(1), end)
    raise TooLong(end)


def _problem(expected: str, token: Range) -> Problem:
    problems = _UNEXPECTED[expected]
    return problems.get(token.text, problems[None])


def _expect(text: str, token: Range) -> None:
    if token.text != text:
        raise Malformed(_problem(text, token), token)


def _value(first: Range, tokens: Iterator[Range], depth: int) -> Expression:
    """The value that starts with the token `first`. An object is read as an array whose elements have keys."""
    closer = {"{": "}", "[": "]"}.get(first.text)
    if closer is None:
        return _scalar(first)
    if depth > MAX_NESTING:
        raise TooDeep(first.first)
    keys: list[JsonText] = []
    values: list[Expression] = []
    while (token := next(tokens)).text != closer:
        if values:
            separator = token
            token = next(tokens)
            if separator.text != "," or token.text == closer:
                raise Malformed(_problem(closer, separator), separator if separator.text else first)
        if closer == "}":
            keys.append(_key(token))
            _expect(":", next(tokens))
            token = next(tokens)
        values.append(_value(token, tokens, depth + 1))
    if closer == "]":
        return Tuple(first.to(token), tuple(values), first)
    return JsonObject(first.to(token), tuple(zip(keys, values, strict=True)), first, token)


def _key(token: Range) -> JsonText:
    if not token.text:
        raise Malformed(_problem("value", token), token)
    if token.text[0] != '"':
        raise Malformed(("Wrong JSON key", "Put the key in double quotes."), token)
    return _string(token)


def _scalar(token: Range) -> Expression:
    text = token.text
    if text.startswith('"'):
        return _string(token)
    if text in _WORDS:
        return Literal(token, _WORDS[text])
    if _NUMBER.fullmatch(text) and (value := parse_number(text)) is not None:
        return Literal(token, number(value))
    if re.match("[-+.0-9]", text):
        raise Malformed(("Malformed JSON number", "This is not a JSON number. Write it like 12, -0.5 or 1e3."), token)
    if not re.match("[A-Za-z]", text):
        raise Malformed(_problem("value", token), token)
    detail = f"JSON has no word {quoted(text)}, and a string needs double quotes.{did_you_mean(text, _WORDS)}"
    if text in ("undefined", "NaN", "Infinity"):
        detail = f"JSON has no {quoted(text)}. Use null, a number or a string."
    raise Malformed(("Unknown JSON word", detail), token)


def _string(token: Range) -> JsonText:
    try:
        value = json.loads(token.text)
    except ValueError:
        content = _VALID_TEXT.match(token.text, 1)
        valid = _CUT_ESCAPE.match(token.text, content.end() if content else 1)
        fault = min(token.first + (valid.end() if valid else 0) + 1, token.last)
        problem = ("Malformed JSON string", "This is not a JSON string. Check its closing quote and its backslashes.")
        raise Malformed(problem, Range(token.source, fault, fault + 1)) from None
    return JsonText(token, value.encode("utf-16", "surrogatepass").decode("utf-16", "replace"))
