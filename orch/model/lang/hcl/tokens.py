"""The lexer.

One regular expression does nearly all the work: a quoted string without templates is a single `PLAIN` token, and a line
of a job file takes three or four matches. Strings with templates and heredocs switch the mode, and the brace that
closes a `${...}` inside them switches back to the mode in `_return`.

Tokens are stored as three parallel lists (kind, first, last), which is cheaper than one object per token.
"""

from __future__ import annotations

import re
from typing import Final, final

from orch.model.lang.hcl.limits import MAX_TEMPLATE_NESTING, MAX_TOKENS, TooDeep, TooLong
from orch.model.lang.hcl.source import Source

IDENT: Final = "name"
NUMBER: Final = "number"
PLAIN: Final = "plain string"
NEWLINE: Final = "newline"
COMMENT: Final = "comment"
OPEN_QUOTE: Final = "open quote"
CLOSE_QUOTE: Final = "close quote"
QUOTED: Final = "quoted text"
OPEN_HEREDOC: Final = "open heredoc"
CLOSE_HEREDOC: Final = "close heredoc"
LITERAL: Final = "heredoc text"
INTERPOLATION: Final = "${"
DIRECTIVE: Final = "%{"
SEQUENCE_END: Final = "template sequence end"
QUOTED_NEWLINE: Final = "newline in quotes"
INVALID: Final = "invalid"
BAD_UTF8: Final = "bad UTF-8"
END: Final = "end"

_MAIN = re.compile(
    r"""[ \t]*+(?:
    ([A-Za-z_][A-Za-z0-9_-]*)
    |("[^"\\$%\r\n\udc80-\udcff]*")
    |(\r?\n)
    |([0-9](?:(?:[0-9.]|[eE][+-]?[0-9])*(?:[0-9]|[eE][+-]?[0-9]))?)
    |((?:\#|//)[^\n]*\n?)
    |(/\*)
    |(<<-?[^\W\d][\w-]*\r?\n)
    |(==|!=|>=|<=|&&|\|\||::|\.\.\.|=>|~\}|[\[\]{}().,*/%+\-=<>!?:&|~^;`'])
    |(")
    |([\s\S])
    )""",
    re.VERBOSE,
)
_KINDS: Final = ("", IDENT, PLAIN, NEWLINE, NUMBER, COMMENT)
_BRACES: Final = frozenset({"{", "}", "~}"})
_BLOCK_COMMENT, _HEREDOC_MARK, _SYMBOL, _QUOTE = 6, 7, 8, 9

# Without a possessive quantifier, `re` keeps about a hundred bytes for each iteration of a group.
_QUOTED_TEXT = re.compile(
    r"""(?:[^"\\$%\r\n\udc80-\udcff]++|\\[^\r\n\udc80-\udcff]|\$\$\{~?+|\$(?=[^{])|%%\{~?+|%(?=[^{]))++"""
)
_HEREDOC_TEXT = re.compile(r"(?:[^$%\r\n\udc80-\udcff]++|\$\$\{~?+|\$(?=[^{])|%%\{~?+|%(?=[^{]))++")
_BARE_TEXT = re.compile(r"(?:[^$%\udc80-\udcff]++|\$\$\{~?+|\$(?!\{)|%%\{~?+|%(?!\{))++")
_SEQUENCE = re.compile(r"[$%]\{~?")
_NEWLINES = re.compile(r"[\r\n]+")


@final
class Tokens:
    """The tokens of one source; the last one is `END`."""

    __slots__ = ("firsts", "kinds", "lasts", "source")

    def __init__(self, source: Source) -> None:
        self.source = source
        self.kinds: list[str] = []
        self.firsts: list[int] = []
        self.lasts: list[int] = []

    def put(self, kind: str, first: int, last: int) -> None:
        self.kinds.append(kind)
        self.firsts.append(first)
        self.lasts.append(last)


def tokenize(source: Source, *, template: bool = False, comments: bool = False) -> Tokens:
    """Tokenize a source. With `template`, start inside an unquoted template.

    Comments are omitted unless requested; a line comment leaves its newline. Raises: TooDeep for templates that are
    nested too deeply, and TooLong.
    """
    scanner = _Scanner(source, comments=comments)
    scanner.run("bare" if template else "main")
    return scanner.tokens


@final
class _Scanner:
    """The scanner's state: the mode, the stack of modes to return to, and the brace depth."""

    def __init__(self, source: Source, *, comments: bool) -> None:
        self.text = source.text
        self.tokens = Tokens(source)
        self.comments = comments
        self._return: list[str] = []
        self._braces = 0
        self._sequence_braces: list[int] = []
        self._heredocs: list[str] = []
        self._line_start = False
        self._no_comment_end = False

    def run(self, mode: str) -> None:
        steps = {"main": self._main, "quoted": self._quoted, "heredoc": self._heredoc, "bare": self._bare}
        at, end = 0, len(self.text)
        self._return.append(mode)
        while at < end:
            at = steps[self._return[-1]](at)
            if len(self._return) > MAX_TEMPLATE_NESTING:
                raise TooDeep(at)
            if len(self.tokens.kinds) > MAX_TOKENS:
                raise TooLong(at)
        self.tokens.put(END, end, end)

    def _main(self, at: int) -> int:
        """Scan ordinary source until a string opens or a template sequence closes."""
        match, text = _MAIN.match, self.text
        kinds, firsts, lasts = self.tokens.kinds, self.tokens.firsts, self.tokens.lasts
        is_ascii = text.isascii()
        for _ in range(MAX_TOKENS + 1):
            found = match(text, at)
            if found is None:
                return len(text)
            group = found.lastindex or 0
            first, at = found.span(group)
            if group < _BLOCK_COMMENT:
                if group == 1 and not is_ascii:
                    at = _end_of_name(text, at)
                elif group == 5 and not self.comments:
                    if text[at - 1] != "\n":
                        continue
                    group = 3
                kinds.append(_KINDS[group])
                firsts.append(first)
                lasts.append(at)
            elif group == _SYMBOL:
                symbol = text[first:at]
                if symbol in _BRACES:
                    if self._brace(symbol, first, at):
                        return at
                else:
                    kinds.append(symbol)
                    firsts.append(first)
                    lasts.append(at)
            elif group == _BLOCK_COMMENT:
                at = self._block_comment(first)
            elif group == _QUOTE:
                self.tokens.put(OPEN_QUOTE, first, at)
                self._return.append("quoted")
                return at
            elif group == _HEREDOC_MARK:
                return self._open_heredoc(first, at)
            else:
                at = self._odd(first)
        return at  # the token limit is exceeded

    def _brace(self, symbol: str, first: int, last: int) -> bool:
        """Emit a brace; True when it ends a template sequence and the scan goes back into the string."""
        if symbol == "{":
            self._braces += 1
            self.tokens.put(symbol, first, last)
            return False
        ends = bool(self._sequence_braces) and self._sequence_braces[-1] == self._braces
        self.tokens.put(SEQUENCE_END if ends or symbol == "~}" else symbol, first, last)
        self._braces -= 1
        if ends:
            self._sequence_braces.pop()
            self._return.pop()
        return ends

    def _block_comment(self, first: int) -> int:
        end = -1 if self._no_comment_end else self.text.find("*/", first + 2)
        if end < 0:  # unterminated, so emit two symbols and do not search the whole file again
            self._no_comment_end = True
            self.tokens.put("/", first, first + 1)
            return first + 1
        if self.comments:
            self.tokens.put(COMMENT, first, end + 2)
        return end + 2

    def _odd(self, at: int) -> int:
        """Scan a character that no pattern matches: a non-ASCII letter starts a name, anything else is invalid."""
        char = self.text[at]
        if char.isidentifier():
            last = _end_of_name(self.text, at + 1)
            self.tokens.put(IDENT, at, last)
            return last
        self.tokens.put(BAD_UTF8 if "\udc80" <= char <= "\udcff" else INVALID, at, at + 1)
        return at + 1

    def _sequence(self, at: int) -> int | None:
        """`${` or `%{`, after which ordinary source follows."""
        found = _SEQUENCE.match(self.text, at)
        if found is None:
            return None
        self.tokens.put(INTERPOLATION if self.text[at] == "$" else DIRECTIVE, at, found.end())
        self._braces += 1
        self._sequence_braces.append(self._braces)
        self._return.append("main")
        self._line_start = False
        return found.end()

    def _quoted(self, at: int) -> int:
        """One piece of a quoted string."""
        text = self.text
        if text[at] == '"':
            self.tokens.put(CLOSE_QUOTE, at, at + 1)
            self._return.pop()
            return at + 1
        after = self._sequence(at)
        if after is not None:
            return after
        for pattern, kind in ((_QUOTED_TEXT, QUOTED), (_NEWLINES, QUOTED_NEWLINE)):
            if found := pattern.match(text, at):
                self.tokens.put(kind, at, found.end())
                return found.end()
        return self._stray(at)

    def _stray(self, at: int) -> int:
        """An invalid byte, or a trailing `\\` or `$`."""
        bad = "\udc80" <= self.text[at] <= "\udcff"
        self.tokens.put(BAD_UTF8 if bad else INVALID, at, at + 1)
        return at + 1

    def _open_heredoc(self, first: int, at: int) -> int:
        """`<<MARK`; without a template in it, the whole text is one token."""
        self.tokens.put(OPEN_HEREDOC, first, at)
        mark = self.text[first:at].lstrip("<").removeprefix("-").rstrip("\r\n")
        closing = re.compile(rf"^[ \t]*{re.escape(mark)}[ \t]*(?=\r?\n)", re.MULTILINE).search(self.text, at)
        if closing is not None:
            body = self.text[at : closing.start()]
            if "${" not in body and "%{" not in body and "\r" not in body and _is_clean(body):
                if body:
                    self.tokens.put(LITERAL, at, closing.start())
                self.tokens.put(CLOSE_HEREDOC, *closing.span())
                return closing.end()
        self._heredocs.append(mark)
        self._return.append("heredoc")
        self._line_start = True
        return at

    def _heredoc(self, at: int) -> int:
        """One line of a heredoc, or a piece of it up to the next template sequence."""
        after = self._sequence(at)
        if after is not None:
            return after
        text, first = self.text, at
        if found := _HEREDOC_TEXT.match(text, at):
            at = found.end()
        newline = 2 if text.startswith("\r\n", at) else 1 if text.startswith("\n", at) else 0
        if newline and self._line_start and text[first:at].strip() == self._heredocs[-1]:
            self.tokens.put(CLOSE_HEREDOC, first, at)
            self._heredocs.pop()
            self._return.pop()
            return at
        if newline or at > first:
            self.tokens.put(LITERAL, first, at + newline)
            self._line_start = newline > 0
            return at + newline
        if text[at] == "\r":  # a lone carriage return is an unrecoverable error
            self.tokens.put(INVALID, at, len(text))
            return len(text)
        return self._stray(at)

    def _bare(self, at: int) -> int:
        """Scan one piece of an unquoted template, such as the content of a JSON string."""
        after = self._sequence(at)
        if after is not None:
            return after
        if found := _BARE_TEXT.match(self.text, at):
            self.tokens.put(LITERAL, at, found.end())
            return found.end()
        return self._stray(at)


def _end_of_name(text: str, at: int) -> int:
    """The end offset of an identifier that contains non-ASCII letters."""
    while at < len(text) and (text[at] == "-" or ("a" + text[at]).isidentifier()):
        at += 1
    return at


def _is_clean(text: str) -> bool:
    """Whether the text was valid UTF-8."""
    if text.isascii():
        return True
    try:
        text.encode("utf-8")
    except UnicodeEncodeError:
        return False
    return True
