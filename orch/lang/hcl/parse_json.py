"""HCL's JSON syntax: a JSON document whose strings are templates.

Only a schema distinguishes attributes from blocks.
"""

from __future__ import annotations

import json
import re
from typing import Final, final

from orch.lang.hcl.diagnostics import Diagnostics, Range
from orch.lang.hcl.limits import MAX_NESTING, MAX_TOKENS, BeyondLimit, TooDeep, TooLong
from orch.lang.hcl.numbers import parse_number
from orch.lang.hcl.source import Source
from orch.lang.hcl.suggest import did_you_mean
from orch.lang.hcl.syntax_errors import Problem, beyond
from orch.lang.hcl.text import end_of_run
from orch.lang.hcl.tree import Body, Expression, JsonObject, JsonText, Literal, Tuple, Unparsable
from orch.lang.hcl.types import FALSE, NULL, TRUE, number
from orch.lang.quoting import quoted

_TOKEN = re.compile(
    r"""[ \t\r\n]*+(?:([{}\[\],:=])|(")|([-+.0-9][-+.eE0-9]*)"""
    r"""|([A-Za-z][A-Za-z_]*)|([\s\S])|\Z)"""
)
_TEXT = re.compile(r'(?:[^"\\\x00-\x1f]++|\\.){1,1000}')
_VALID_TEXT = re.compile(r'(?:[^"\\]++|\\["\\/bfnrt]|\\u[0-9A-Fa-f]{4}){1,1000}')
_CUT_ESCAPE = re.compile(r"(?:\\(?:u[0-9A-Fa-f]{0,3})?)?")
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_END, _PUNCTUATION, _STRING, _NUMERIC, _WORD, _INVALID = 0, 1, 2, 3, 4, 5
_WORDS: Final = {"true": TRUE, "false": FALSE, "null": NULL}

_START: Final = "Write an object, array, string, number, true, false or null here."
_NO_START: Final[dict[str, Problem]] = {
    "}": ("No JSON value", _START),
    "]": ("No JSON value", _START),
}
_ROOT: Final = (
    "Wrong top-level JSON value",
    "The file must contain a JSON object, or an array of objects.",
)
_COMMA: Final = "No comma"


def parse_json_body(source: Source, *, into: Diagnostics) -> Body:
    """A whole file in JSON syntax."""
    parser = _JsonParser(source, into)
    whole = Range(source, 0, len(source.text))
    try:
        root = parser.value()
    except BeyondLimit as error:
        into.error(*beyond(error), Range(source, error.offset, error.offset + 1))
        return Body(whole)
    if not parser.errors and parser.kind != _END:
        parser.fail(("Text after the JSON value", "The JSON value has ended. Remove the text after it."), parser.here)
    if not isinstance(root, (JsonObject, Tuple)):
        parser.fail(_ROOT, root.range)
    if parser.errors:
        return Body(whole)
    return Body(root.range, json=root)


@final
class _JsonParser:
    """A recursive descent parser; `kind`, `text` and `here` describe the next token."""

    def __init__(self, source: Source, found: Diagnostics) -> None:
        self.source = source
        self.errors = 0
        self._found = found
        self._at = 0
        self._depth = 0
        self._tokens = 0
        self.kind, self.text, self.here = _END, "", Range(source, 0, 0)
        self.read()

    def fail(self, problem: Problem, where: Range) -> None:
        self.errors += 1
        self._found.error(*problem, where)

    def read(self) -> Range:
        """Consume the next token and return its range."""
        before = self.here
        if self.kind == _INVALID:  # the input after an invalid token is unreliable
            self.kind, self.text, self.here = _END, "", Range(self.source, before.last, before.last)
            return before
        self._tokens += 1
        if self._tokens > MAX_TOKENS:
            raise TooLong(self._at)
        found = _TOKEN.match(self.source.text, self._at)
        assert found is not None, "the pattern matches anything"
        group = found.lastindex or _END
        first, last = found.span(group) if group else (found.end(), found.end())
        if group == _STRING:
            last = end_of_run(_TEXT, self.source.text, last)
            last += self.source.text.startswith('"', last)
        self.kind, self.text, self.here = group, self.source.text[first:last], Range(self.source, first, last)
        self._at = last
        return before

    def value(self) -> Expression:
        """Parse any value; returns a placeholder after an error."""
        where = self.here
        if self.kind == _PUNCTUATION and self.text in "{[":
            self._depth += 1
            if self._depth > MAX_NESTING:
                raise TooDeep(where.first)
            result = self._object() if self.text == "{" else self._array()
            self._depth -= 1
            return result or Unparsable(where)
        if self.kind == _STRING:
            return self._string() or Unparsable(where)
        if self.kind == _NUMERIC:
            value = parse_number(self.text) if _NUMBER.fullmatch(self.text) else None
            self.read()
            if value is None:
                self.fail(("Malformed JSON number", "This is not a JSON number. Write it like 12, -0.5 or 1e3."), where)
                return Unparsable(where)
            return Literal(where, number(value))
        if self.kind == _WORD:
            return self._word()
        if self.kind == _END:
            self.fail(("No JSON value", "The file ends where a JSON value should follow."), where)
        else:
            self.fail(_NO_START.get(self.text, ("Not a JSON value", _START)), where)
        return Unparsable(where)

    def _string(self) -> JsonText | None:
        text = self.text
        where = self.read()
        try:
            value = json.loads(text)
        except ValueError:
            valid = _CUT_ESCAPE.match(text, end_of_run(_VALID_TEXT, text, 1))
            end = where.first + (valid.end() if valid is not None else 0) + 1
            fault = Range(self.source, min(end, where.last), min(end, where.last) + 1)
            self.fail(
                ("Malformed JSON string", "This is not a JSON string. Check its closing quote and its backslashes."),
                fault,
            )
            return None
        return JsonText(where, value.encode("utf-16", "surrogatepass").decode("utf-16", "replace"))

    def _word(self) -> Expression:
        word = self.text
        where = self.read()
        if word in _WORDS:
            return Literal(where, _WORDS[word])
        detail = (
            f"JSON has no word {quoted(word)}, and a string needs double "
            f"quotes.{did_you_mean(word, ('false', 'true', 'null'))}"
        )
        if word in ("undefined", "NaN", "Infinity"):
            detail = f"JSON has no {quoted(word)}. Use null, a number or a string."
        self.fail(("Unknown JSON word", detail), where)
        return Unparsable(where)

    def _object(self) -> Expression | None:
        opening = self.read()
        items: list[tuple[JsonText, Expression]] = []
        while self.text != "}" or self.kind != _PUNCTUATION:
            name = self.value()
            if not isinstance(name, JsonText):
                problem = ("Wrong JSON key", "Put the key in double quotes.")
                self.fail(problem, name.open_range if isinstance(name, (JsonObject, Tuple)) else name.range)
                return None
            if not self._colon():
                return None
            items.append((name, self.value()))
            if self.text == "," and self.kind == _PUNCTUATION:
                comma = self.read()
                if self.text == "}" and self.kind == _PUNCTUATION:
                    detail = "Remove the comma before the closing brace."
                    self.fail(("Surplus comma", detail), comma)
                    return None
            elif self.text != "}" or self.kind != _PUNCTUATION:
                self._unclosed_object(opening)
                return None
        closing = self.read()
        return JsonObject(opening.to(closing), tuple(items), opening, closing)

    def _colon(self) -> bool:
        """Step over the colon between name and value."""
        if self.text == ":" and self.kind == _PUNCTUATION:
            self.read()
            return True
        text = self.text if self.kind == _PUNCTUATION else ""
        where = self.read()
        self._recover("{", "}", text)
        if text in ("}", ","):
            detail = 'This key has no value. Write "key": value.'
            self.fail(("No JSON value", detail), where)
        else:
            detail = "Add a colon after the key."
            if text == "=":
                detail = "Replace the equals sign with a colon."
            self.fail(("No colon", detail), where)
        return False

    def _unclosed_object(self, opening: Range) -> None:
        if self.kind == _END:
            self.fail(("Object not closed", 'Add the "}" that closes this object.'), opening)
        elif self.text == "]" and self.kind == _PUNCTUATION:
            self.read()
            detail = 'Close this object with "}" instead of "]".'
            self.fail(("Wrong closing character", detail), self.here)
        else:
            self._skip("{", "}")
            self.fail((_COMMA, "Add a comma before the next key."), self.here)

    def _array(self) -> Expression | None:
        opening = self.read()
        items: list[Expression] = []
        while self.text != "]" or self.kind != _PUNCTUATION:
            items.append(self.value())
            if self.text == "," and self.kind == _PUNCTUATION:
                comma = self.read()
                if self.text == "]" and self.kind == _PUNCTUATION:
                    detail = "Remove the comma before the closing bracket."
                    self.fail(("Surplus comma", detail), comma)
                    return None
            elif self.text != "]" or self.kind != _PUNCTUATION:
                self._unclosed_array(opening)
                return None
        closing = self.read()
        return Tuple(opening.to(closing), tuple(items), opening)

    def _unclosed_array(self, opening: Range) -> None:
        text, at_end = self.text if self.kind == _PUNCTUATION else "", self.kind == _END
        self._skip("[", "]")
        if at_end:
            self.fail(("Object not closed", 'Add the "]" that closes this array.'), opening)
        elif text == ":":
            detail = "An array has no keys. Replace the colon with a comma, or use an object."
            self.fail(("Colon in an array", detail), self.here)
        elif text == "}":
            detail = 'Close this array with "]" instead of "}".'
            self.fail(("Wrong closing character", detail), self.here)
        else:
            self.fail((_COMMA, "Add a comma before the next element."), self.here)

    def _skip(self, opener: str, closer: str) -> None:
        text = self.text if self.kind == _PUNCTUATION else ""
        if self.kind != _END:
            self.read()
            self._recover(opener, closer, text)

    def _recover(self, opener: str, closer: str, text: str) -> None:
        """Skip to what seems to be the end of this object or array; `text` is the token just read."""
        open = 1
        while True:
            if text == opener:
                open += 1
            elif text == closer:
                open -= 1
                if open <= 1:
                    return
            if self.kind == _END:
                return
            text = self.text if self.kind == _PUNCTUATION else ""
            self.read()
