"""The template lexer. Tokens are produced lazily, so an error is reported only when the parser reaches it."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from typing import Final, NamedTuple

from orch.lang.quoting import quoted

SPACE: Final = " \t\r\n"
_NUMBER: Final = re.compile(
    r"[+-]?(?:0[xX][0-9a-fA-F_]*(?:\.[0-9a-fA-F_]*)?(?:[pP][+-]?[0-9_]*)?|0[oO][0-7_]*(?:\.[0-7_]*)?"
    r"|0[bB][01_]*(?:\.[01_]*)?|[0-9_]*(?:\.[0-9_]*)?(?:[eE][+-]?[0-9_]*)?)i?"
)
_QUOTES: Final = {
    '"': (re.compile(r'"(?:[^"\\\n]|\\[^\n])*"', re.DOTALL), "string", "the string has no closing quote on its line"),
    "`": (re.compile(r"`[^`]*`"), "string", "the raw string has no closing backtick"),
    "'": (
        re.compile(r"'(?:[^'\\\n]|\\[^\n])*'", re.DOTALL),
        "char",
        "the character has no closing quote; put strings in double quotes",
    ),
}
_KEYWORDS: Final = frozenset(
    {"block", "break", "continue", "define", "else", "end", "if", "nil", "range", "template", "with"}
)


class Token(NamedTuple):
    """Kind: text, left, right, end, space, string, char, number, variable, field, dot, bool, keyword, name, mark,
    error."""

    kind: str
    value: str
    at: int

    def __str__(self) -> str:
        """The token as shown in errors."""
        if self.kind in ("end", "error"):
            return self.value
        return quoted(self.value) if len(self.value) <= 20 else f"{quoted(self.value[:20])}..."


def tokens(source: str, left: str, right: str) -> Iterator[Token]:
    """All tokens of a template, without comments and trimmed space. An error token ends the sequence."""
    at = 0
    while True:
        start = source.find(left, at)
        if start < 0:
            if at < len(source):
                yield Token("text", source[at:], at)
            yield Token("end", "end of the template", len(source))
            return
        inside = start + len(left)
        trims = source[inside : inside + 1] == "-" and source[inside + 1 : inside + 2] in tuple(SPACE)
        text = source[at:start].rstrip(SPACE) if trims else source[at:start]
        if text:
            yield Token("text", text, at)
        if source.startswith("/*", inside + 2 * trims):
            found = _after_comment(source, inside + 2 * trims, right)
            if isinstance(found, str):
                yield Token("error", found, inside + 2 * trims)
                return
            at = found
            continue
        yield Token("left", left, start)
        at = yield from _action(source, inside + 2 * trims, right)
        if at < 0:
            return


def _after_comment(source: str, at: int, right: str) -> int | str:
    """The offset after a comment and its delimiter, or the error."""
    end = source.find("*/", at + 2)
    if end < 0:
        return "the comment has no closing */"
    end += 2
    if source.startswith(right, end):
        return end + len(right)
    if source[end : end + 1] in tuple(SPACE) and source.startswith(f"-{right}", end + 1):
        return _past_space(source, end + 2 + len(right))
    return f"a comment must end with */{right}"


def _past_space(source: str, at: int) -> int:
    while at < len(source) and source[at] in SPACE:
        at += 1
    return at


def _action(source: str, at: int, right: str) -> Generator[Token, None, int]:
    """The tokens of one action. Returns the offset after the action, or -1 after an error."""
    depth = 0
    while True:
        trims = source[at : at + 1] in tuple(SPACE) and source.startswith(f"-{right}", at + 1)
        if trims or source.startswith(right, at):
            if depth:
                yield Token("error", "a ( has no matching )", at)
                return -1
            at += 2 * trims
            yield Token("right", right, at)
            at += len(right)
            return _past_space(source, at) if trims else at
        token = _token(source, at, right)
        depth += {"(": 1, ")": -1}.get(token.value, 0) if token.kind == "mark" else 0
        if depth < 0:
            token = Token("error", "a ) has no matching (", at)
        yield token
        if token.kind == "error":
            return -1
        at += len(token.value)


def _token(source: str, at: int, right: str) -> Token:
    char = source[at : at + 1]
    if not char:
        return Token("error", f"the action has no closing {right}", at)
    if char in SPACE:
        end = _past_space(source, at)
        if source.startswith(f"-{right}", end):
            end -= 1  # the last space belongs to the trim mark
        return Token("space", source[at:end], at)
    if char in _QUOTES:
        pattern, kind, problem = _QUOTES[char]
        found = pattern.match(source, at)
        return Token(kind, found[0], at) if found else Token("error", problem, at)
    after = source[at + 1 : at + 2]
    if char == "$" or (char == "." and not ("0" <= after <= "9")):
        return _name(source, at, at + 1, right)
    if char in "+-." or "0" <= char <= "9":
        return _number(source, at)
    if _is_letter(char):
        return _name(source, at, at, right)
    if char == ":":
        return Token("mark", ":=", at) if after == "=" else Token("error", "a colon must be part of :=", at)
    if " " <= char <= "~":
        return Token("mark", char, at)
    return Token("error", f"{_code(char)} is not allowed in an action", at)


def _name(source: str, at: int, end: int, right: str) -> Token:
    """A name, `$name`, `.name`, `$` or `.`."""
    while end < len(source) and _is_letter(source[end]):
        end += 1
    word, after = source[at:end], source[end : end + 1]
    if after and after not in f"{SPACE}.,|:)(" and not source.startswith(right, end):
        hint = "; read such a key with index" if word[0] == "." and after == "-" else ""
        return Token("error", f"{_code(after)} cannot follow {word}{hint}", at)
    if word[0] == "$":
        return Token("variable", word, at)
    if word[0] == ".":
        return Token("field" if len(word) > 1 else "dot", word, at)
    kind = "keyword" if word in _KEYWORDS else "bool" if word in ("true", "false") else "name"
    return Token(kind, word, at)


def _number(source: str, at: int) -> Token:
    found = _NUMBER.match(source, at)
    text = found[0] if found else ""
    after = source[at + len(text) : at + len(text) + 1]
    if after in ("+", "-") and (found := _NUMBER.match(source, at + len(text))):
        return Token("error", f"{quoted(text + found[0])} is not a number; use add or subtract to calculate", at)
    if after and _is_letter(after):
        return Token("error", f"{quoted(text + after)} is not a number", at)
    return Token("number", text, at)


def _is_letter(char: str) -> bool:
    return char == "_" or char.isalpha() or char.isdecimal()


def _code(char: str) -> str:
    """A character in quotes, with its code point unless it is ASCII: lookalikes are hard to tell apart."""
    return quoted(char) if char.isascii() else f"{quoted(char)} (U+{ord(char):04X})"
