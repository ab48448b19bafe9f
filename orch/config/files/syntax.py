"""Parser for agent configuration files: HCL 1 and JSON.

`lang.hcl` implements HCL 2, which rejects what these files contain: quoted keys, commas between attributes, several
blocks on a line, and `${...}` as plain text. Labels become nested blocks, as they do in JSON.
"""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from orch.model.errors import UserError

MAX_DEPTH: Final = 32


class ConfigError(UserError):
    """A configuration is invalid. The message has one line for each problem."""


class Number(str):
    """A number in decimal notation."""


class Item(NamedTuple):
    """An attribute or a block. None is JSON's null."""

    key: str
    value: Value
    line: int


class Block(NamedTuple):
    """The items between braces, in file order. A key may repeat."""

    items: tuple[Item, ...]


Value: TypeAlias = "str | bool | Block | list[Value] | None"


class _Token(NamedTuple):
    kind: str
    text: str
    line: int


_COMMON: Final = r"""
    (?P<skip>\s+|\#[^\n]*|//[^\n]*|/\*[\s\S]*?\*/)
  | (?P<heredoc><<-?\w+[ \t]*\n)
  | (?P<number>-?(?:0[xX][0-9a-fA-F]{1,16}|[0-9]{1,40}(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?)(?![\w.]))
  | (?P<name>[^\W\d][\w.-]*)
  | (?P<mark>[][{}=:,])
"""
_HCL_TOKEN: Final = re.compile(_COMMON + r'| (?P<string>"(?>\$\{[^{}\n]{0,200}\}|\\.|[^"\\\n])*+")', re.VERBOSE)
_JSON_TOKEN: Final = re.compile(_COMMON + r'| (?P<string>"(?>\\.|[^"\\\n])*+")', re.VERBOSE)
_JSON_START: Final = re.compile(r"(?>\s+|#[^\n]*|//[^\n]*)*+\{")
_ESCAPE: Final = re.compile(r"\\(?:x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-7]{3}|.)")
_SIMPLE_ESCAPES: Final = dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True))


def parse(text: str, file: str) -> Block:
    """Parse a file; it is JSON if it starts with a brace. Raises: ConfigError with the file and the line."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    return _Parser(text, file).document()


class _Parser:
    def __init__(self, text: str, file: str) -> None:
        self._file = file
        self._is_json = _JSON_START.match(text) is not None
        self._tokens = self._tokenize(text)
        self._next = next(self._tokens)

    def document(self) -> Block:
        if not self._is_json:
            return self._block(None, 0)
        block = self._block(self._take(), 0)
        if self._next.kind != "end":
            raise self._unexpected("the end of the file")
        return block

    def _tokenize(self, text: str) -> Iterator[_Token]:
        pattern = _JSON_TOKEN if self._is_json else _HCL_TOKEN
        at, line = 0, 1
        while at < len(text):
            match = pattern.match(text, at)
            if match is None:
                raise self._error(line, _unreadable(text[at : at + 40].partition("\n")[0]))
            kind, end = match.lastgroup, match.end()
            if kind == "heredoc":
                marker = match[0].strip("<- \t\n")
                closing = re.compile(rf"^[ \t]*{marker}[ \t]*$", re.MULTILINE).search(text, end)
                if closing is None:
                    raise self._error(line, f"the heredoc has no closing {marker}")
                body, end = text[end : closing.start()], closing.end()
                yield _Token("string", textwrap.dedent(body) if match[0].startswith("<<-") else body, line)
            elif kind == "string":
                yield _Token("string", self._unquote(match[0], line), line)
            elif kind != "skip":
                yield _Token(match[0] if kind == "mark" else str(kind), match[0], line)
            line += text.count("\n", at, end)
            at = end
        yield _Token("end", "", line)

    def _unquote(self, quoted: str, line: int) -> str:
        try:
            text: str = json.loads(quoted) if self._is_json else _ESCAPE.sub(_unescape, quoted[1:-1])
            text.encode()  # rejects lone surrogates
        except ValueError, KeyError, OverflowError:
            raise self._error(line, r"invalid escape sequence in a string; write a backslash as \\") from None
        if "\0" in text:
            raise self._error(line, "a string contains a NUL character")
        return text

    def _take(self) -> _Token:
        token = self._next
        self._next = next(self._tokens, token)
        return token

    def _block(self, opening: _Token | None, depth: int) -> Block:
        items = []
        while self._next.kind != ("}" if opening else "end"):
            if opening and self._next.kind == "end":
                raise self._error(opening.line, 'this "{" is never closed')
            items.append(self._item(depth))
            if self._next.kind == ",":
                self._take()
        self._take()
        return Block(tuple(items))

    def _item(self, depth: int, *, is_label: bool = False) -> Item:
        if self._next.kind not in ("name", "string"):
            raise self._unexpected("a key")
        key = self._take()
        self._check_depth(depth)
        if self._next.kind in ("name", "string") and not self._is_json:
            return Item(key.text, Block((self._item(depth + 1, is_label=True),)), key.line)
        assign = ":" if self._is_json else "="
        if self._next.kind == assign and not is_label:
            self._take()
        elif self._next.kind != "{" or self._is_json:
            if is_label:
                raise self._error(key.line, f'expected "=" before "{key.text[:40]}", or "{{" after it')
            raise self._unexpected(f'"{assign}" after "{key.text[:40]}"')
        return Item(key.text, self._value(depth + 1), key.line)

    def _value(self, depth: int) -> Value:
        self._check_depth(depth)
        kind, text, _ = self._next
        if kind == "{":
            return self._block(self._take(), depth)
        if kind == "[":
            return self._list(depth)
        if kind == "name" and text not in ("true", "false", "null"):
            raise self._error(self._next.line, f'the value {text[:40]} needs double quotes: "{text[:40]}"')
        if kind not in ("name", "number", "string"):
            raise self._unexpected("a value")
        self._take()
        if kind == "name":
            return None if text == "null" else text == "true"
        if kind == "number":
            return Number(int(text, 16) if "x" in text.lower() else text)
        return text

    def _list(self, depth: int) -> list[Value]:
        self._take()
        values = []
        while self._next.kind != "]":
            values.append(self._value(depth + 1))
            if self._next.kind == ",":
                self._take()
            elif self._next.kind != "]":
                raise self._unexpected('"," or "]"')
        self._take()
        return values

    def _check_depth(self, depth: int) -> None:
        if depth > MAX_DEPTH:
            raise self._error(self._next.line, f"blocks and lists are nested more than {MAX_DEPTH} deep")

    def _unexpected(self, wanted: str) -> ConfigError:
        found = "the end of the file" if self._next.kind == "end" else json.dumps(self._next.text[:40])
        return self._error(self._next.line, f"expected {wanted}, found {found}")

    def _error(self, line: int, message: str) -> ConfigError:
        return ConfigError(f"{self._file}:{line}: {message}")


def _unescape(match: re.Match[str]) -> str:
    code = match[0][1:]
    if len(code) == 1:
        return _SIMPLE_ESCAPES[code]
    return chr(int(code, 8) if code[0].isdigit() else int(code[1:], 16))


def _unreadable(rest: str) -> str:
    if rest.startswith('"'):
        return "the string has no closing quote on this line"
    if rest.startswith("/*"):
        return 'the comment has no closing "*/"'
    return f"unexpected character {rest[0]!r}; values other than numbers and booleans need straight double quotes"
