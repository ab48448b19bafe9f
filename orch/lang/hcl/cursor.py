"""The parser's token cursor: lookahead, newline handling and error recovery."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from orch.lang.hcl import tokens as t
from orch.lang.hcl.diagnostics import Diagnostics, Range
from orch.lang.hcl.limits import MAX_NESTING, TooDeep

_CLOSERS: Final = {
    "{": "}",
    "[": "]",
    "(": ")",
    t.OPEN_QUOTE: t.CLOSE_QUOTE,
    t.OPEN_HEREDOC: t.CLOSE_HEREDOC,
    t.INTERPOLATION: t.SEQUENCE_END,
    t.DIRECTIVE: t.SEQUENCE_END,
}
_OPENERS: Final = {closer: opener for opener, closer in reversed(_CLOSERS.items())}


class Cursor:
    """A position in a list of tokens.

    Once `recovering` is set, the parser has had at least one syntax error, and suppresses errors that may only be its
    consequences. `errors` counts reported errors: a step failed if the count grew while the step ran.
    """

    def __init__(self, tokens: t.Tokens, found: Diagnostics) -> None:
        self.source = tokens.source
        self.kinds, self.firsts, self.lasts = tokens.kinds, tokens.firsts, tokens.lasts
        self.at = 0
        self.last_read = 0
        self.skips_newlines = False
        self.recovering = False
        self.errors = 0
        self._found = found
        self._depth = 0

    # -- lookahead and reading

    def next(self) -> int:
        """Index of the next significant token."""
        at = self.at
        if self.skips_newlines:
            while self.kinds[at] is t.NEWLINE:
                at += 1
        return at

    def peek(self) -> str:
        return self.kinds[self.next()]

    def read(self) -> int:
        """Consume the next token and return its index. The cursor never moves past the end."""
        at = self.next()
        self.last_read = at
        self.at = at + 1 if self.kinds[at] is not t.END else at
        return at

    def text(self, token: int) -> str:
        return self.source.text[self.firsts[token] : self.lasts[token]]

    def is_keyword(self, word: str) -> bool:
        token = self.next()
        return self.kinds[token] is t.IDENT and self.text(token) == word

    # -- ranges

    def range(self, token: int) -> Range:
        return Range(self.source, self.firsts[token], self.lasts[token])

    def mark(self, token: int) -> Range:
        """The range that an error about this token shows; for a string, its opening quote."""
        first = self.firsts[token]
        return Range(self.source, first, first + 1 if self.kinds[token] is t.PLAIN else self.lasts[token])

    def between(self, first: int, last: int) -> Range:
        return Range(self.source, self.firsts[first], self.lasts[last])

    # -- errors

    def fail(self, problem: tuple[str, str], subject: Range, context: Range | None = None) -> None:
        """Report a problem: its summary and its detail."""
        self.errors += 1
        self._found.error(*problem, subject, context)

    def complain(self, problem: tuple[str, str], subject: Range, context: Range | None = None) -> None:
        """Report a problem, unless it may only be a consequence of an earlier error."""
        if not self.recovering:
            self.fail(problem, subject, context)

    def lost(self, errors_before: int) -> bool:
        """Whether the step since that error count failed and left the cursor at an unreliable position."""
        return self.recovering and self.errors > errors_before

    # -- nesting

    @contextmanager
    def newlines(self, *, skipped: bool) -> Iterator[None]:
        """Set whether newlines are skipped, as they are inside brackets."""
        before, self.skips_newlines = self.skips_newlines, skipped
        try:
            yield
        finally:
            self.skips_newlines = before

    def descend(self) -> None:
        """Increase the nesting depth. Each call must be paired with `ascend`."""
        self._depth += 1
        if self._depth > MAX_NESTING:
            raise TooDeep(self.firsts[self.at])

    def ascend(self) -> None:
        self._depth -= 1

    # -- recovery

    def recover(self, closer: str) -> int:
        """Skip past the given closing token, including any nested pairs of the same kind."""
        self.recovering = True
        opener, nested = _OPENERS.get(closer), 0
        while True:
            token = self.read()
            kind = self.kinds[token]
            if closer is t.SEQUENCE_END and kind is t.DIRECTIVE:
                kind = t.INTERPOLATION
            if kind is t.END:
                return token
            if kind == opener:
                nested += 1
            elif kind == closer:
                if nested < 1:
                    return token
                nested -= 1

    def recover_over(self, opener: str) -> None:
        """Skip past the next bracket pair that starts with `opener`."""
        while self.kinds[self.read()] not in (opener, t.END):
            pass
        self.recover(_CLOSERS[opener])

    def recover_item(self) -> None:
        """Skip to the line after this attribute or block, passing over newlines inside brackets."""
        self.recovering = True
        open: list[str] = []
        while True:
            kind = self.kinds[self.read()]
            if kind is t.END or (kind is t.NEWLINE and not open):
                return
            if kind in _CLOSERS:
                open.append(_CLOSERS[kind])
            elif kind in _OPENERS:
                while open and open.pop() != kind:
                    pass
