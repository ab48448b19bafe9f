"""Parses strings with `${...}` and `%{...}`, and heredocs.

The pieces are first read in sequence and trimmed as `~` or `<<-` specify. The directives are then matched into a tree.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from orch.lang.hcl import syntax_errors as e
from orch.lang.hcl import tokens as t
from orch.lang.hcl.cursor import Cursor
from orch.lang.hcl.diagnostics import Range
from orch.lang.hcl.source import split_graphemes
from orch.lang.hcl.suggest import did_you_mean
from orch.lang.hcl.text import SPACE, unescape_quoted, unescape_template
from orch.lang.hcl.tree import Conditional, Expression, For, Join, Template, Text, Unparsable, Wrap
from orch.lang.hcl.tree import Literal as LiteralExpression
from orch.lang.hcl.types import string

_DIRECTIVES: Final = ("if", "for", "else", "endif", "endfor")

PieceKind = Literal["text", "value", "if", "for", "else", "endif", "endfor", "end"]


class _Piece(msgspec.Struct, frozen=True):
    """One piece of a template: text, an interpolation, or a directive with its expression and names."""

    kind: PieceKind
    range: Range
    text: str = ""
    expression: Expression | None = None
    names: tuple[str, str] = ("", "")


class TemplateParser(Cursor):
    """Parses templates; a subclass implements `expression`."""

    def expression(self) -> Expression:
        raise NotImplementedError

    def quoted_template(self) -> Expression:
        """A quoted string or a heredoc, from its opening token."""
        opening = self.read()
        is_heredoc = self.kinds[opening] is t.OPEN_HEREDOC
        flush = is_heredoc and self.text(opening).startswith("<<-")
        closer = t.CLOSE_HEREDOC if is_heredoc else t.CLOSE_QUOTE
        pieces, _ = self._pieces(closer)
        return self._assemble(pieces, self.between(opening, self.last_read), flush=flush)

    def bare_template(self) -> Expression:
        """A template without quotes, up to the end of the source."""
        pieces, whole = self._pieces(t.END)
        return self._assemble(pieces, whole, flush=False)

    def _assemble(self, pieces: list[_Piece], whole: Range, *, flush: bool) -> Expression:
        if flush:
            pieces = strip_indent(pieces)
        pieces = _join_literals(pieces)
        first = pieces[0]
        if len(pieces) == 2 and first.kind == "value" and first.expression is not None:
            return Wrap(whole, first.expression)
        if len(pieces) == 2 and first.kind == "text":
            return Text(whole, string(first.text))
        return Template(whole, tuple(_TreeBuilder(self, pieces).all()))

    # -- pieces

    def _pieces(self, closer: str) -> tuple[list[_Piece], Range]:
        """The template's pieces up to the closing token, and their combined range."""
        start = self.mark(self.next())
        pieces: list[_Piece] = []
        trims_next = can_trim = False
        while True:
            token = self.read()
            kind = self.kinds[token]
            if kind is closer:
                break
            trims, trims_next = trims_next, False
            if kind in (t.QUOTED, t.LITERAL):
                text = self._literal(token)
                pieces.append(_Piece("text", self.range(token), text.lstrip(SPACE) if trims else text))
                can_trim = True
                continue
            if kind not in (t.INTERPOLATION, t.DIRECTIVE):
                self.complain(e.UNTERMINATED_TEMPLATE, self.mark(token), start.to(self.range(token)))
                token = self.recover(closer)
                break
            if can_trim and self.text(token).endswith("~") and pieces:
                pieces[-1] = replace(pieces[-1], text=pieces[-1].text.rstrip(SPACE))
            can_trim = False
            with self.newlines(skipped=True):
                read = self._interpolation if kind is t.INTERPOLATION else self._directive
                piece, trims_next = read(token, start, closer)
            if piece is not None:
                pieces.append(piece)
        if not pieces:
            pieces.append(_Piece("text", Range(self.source, start.last, start.last)))
        pieces.append(_Piece("end", self.range(token)))
        return pieces, start.to(self.range(token))

    def _literal(self, token: int) -> str:
        text = self.text(token)
        if self.kinds[token] is t.LITERAL:
            return unescape_template(text)
        first = self.firsts[token]

        def complain(sentence: str, start: int, end: int) -> None:
            self.fail(("Wrong escape", sentence), Range(self.source, first + start, first + end))

        return unescape_quoted(text, complain)

    def _interpolation(self, opening: int, start: Range, closer: str) -> tuple[_Piece | None, bool]:
        """`${ expression }`, and whether what follows is trimmed."""
        expression = self.expression()
        token = self.next()
        if self.kinds[token] is not t.SEQUENCE_END:
            self._unclosed(token, start, closer)
            trims, last = False, token
            self.recover(t.SEQUENCE_END)
        else:
            last = self.read()
            trims = self.text(last) == "~}"
        return _Piece("value", self.range(opening).to(self.mark(last)), expression=expression), trims

    def _unclosed(self, token: int, start: Range, closer: str) -> None:
        kind, here = self.kinds[token], self.mark(token)
        if kind is t.END:
            self.complain(e.UNCLOSED_INTERPOLATION, start)
        elif kind == ":":
            self.complain(e.COLON_IN_INTERPOLATION, here, start.to(here))
        elif kind in (t.CLOSE_QUOTE, t.OPEN_QUOTE, t.PLAIN) and closer is t.CLOSE_QUOTE:
            self.complain(e.UNCLOSED_IN_QUOTES, start)
        else:
            self.complain(e.EXTRA_IN_INTERPOLATION, here, start.to(here))

    def _directive(self, opening: int, start: Range, closer: str) -> tuple[_Piece | None, bool]:
        """A directive such as `%{ if condition }`, and whether the following text is trimmed."""
        word = self.next()
        if self.kinds[word] is not t.IDENT:
            self.complain(e.DIRECTIVE_WORD, self.mark(word), self.between(opening, word))
            self.recover(t.SEQUENCE_END)
            return None, False
        self.read()
        name = self.text(word)
        names, expression = ("", ""), None
        if name == "for":
            given = self._for_names(
                lambda problem: self.complain(problem, self.mark(self.next())),
                (e.DIRECTIVE_FOR_NAME, e.DIRECTIVE_FOR_VALUE, e.DIRECTIVE_FOR_IN),
            )
            if given is None:
                self.recover(t.SEQUENCE_END)
                return None, False
            names = given
        elif name not in _DIRECTIVES:
            problem = e.unknown_directive(name, did_you_mean(name, _DIRECTIVES))
            self.complain(problem, self.range(word), self.between(opening, word))
            self.recover(t.SEQUENCE_END)
            return None, False
        if name in ("if", "for"):
            expression = self.expression()
        end = self.next()
        piece = _Piece(name, self.range(opening).to(self.mark(end)), "", expression, names)  # type: ignore[arg-type]  # one of _DIRECTIVES
        if self.kinds[end] is not t.SEQUENCE_END:
            self.complain(e.extra_in_directive(name), self.mark(end), start.to(self.mark(end)))
            self.recover(t.SEQUENCE_END)
            return piece, False
        return piece, self.text(self.read()) == "~}"

    def _for_names(
        self, complain: Callable[[e.Problem], None], problems: tuple[e.Problem, e.Problem, e.Problem]
    ) -> tuple[str, str] | None:
        """Parse `key, value in`; the key is empty if only one name is given."""
        no_name, no_value, no_in = problems
        if self.peek() is not t.IDENT:
            complain(no_name)
            return None
        key, value = "", self.text(self.read())
        if self.peek() == ",":
            self.read()
            if self.peek() is not t.IDENT:
                complain(no_value)
                return None
            key, value = value, self.text(self.read())
        if not self.is_keyword("in"):
            complain(no_in)
            return None
        self.read()
        return key, value


def strip_indent(pieces: list[_Piece]) -> list[_Piece]:
    """For `<<-`, remove the common indentation from every line. Blank lines are ignored and left unchanged."""
    lines = [line for piece in pieces for line in _split_lines(piece)]
    starts = [0, *(i + 1 for i, one in enumerate(lines) if one.kind == "text" and one.text.endswith("\n"))]
    indented: list[int] = []
    smallest: int | None = None
    for i in starts:
        one = lines[i]
        if one.kind == "end":
            break
        width = 0
        if one.kind == "text":
            rest = one.text.lstrip(SPACE)
            if not rest and one.text.endswith("\n"):
                continue
            width = len(split_graphemes(one.text[: len(one.text) - len(rest)]))
            indented.append(i)
        smallest = width if smallest is None else min(smallest, width)
    for i in indented:
        cut = len("".join(split_graphemes(lines[i].text)[:smallest])) if smallest else 0
        lines[i] = replace(lines[i], text=lines[i].text[cut:])
    return lines


def _split_lines(piece: _Piece) -> Iterator[_Piece]:
    """Split a multi-line text piece into one piece per line."""
    if piece.kind != "text" or "\n" not in piece.text[:-1]:
        yield piece
        return
    for line in piece.text.split("\n")[:-1]:
        yield _Piece("text", piece.range, line + "\n")
    if rest := piece.text.rpartition("\n")[2]:
        yield _Piece("text", piece.range, rest)


def _join_literals(pieces: list[_Piece]) -> list[_Piece]:
    """Merge adjacent pieces of text."""
    joined: list[_Piece] = []
    run: list[_Piece] = []
    for piece in pieces:
        if piece.kind == "text":
            run.append(piece)
            continue
        if run:
            whole = run[0].range.to(run[-1].range)
            joined.append(run[0] if len(run) == 1 else _Piece("text", whole, "".join(one.text for one in run)))
            run = []
        joined.append(piece)
    return joined


class _TreeBuilder:
    """Matches `if`/`else`/`endif` and `for`/`endfor` into a tree."""

    def __init__(self, parser: Cursor, pieces: list[_Piece]) -> None:
        self._parser = parser
        self._pieces = pieces
        self._at = 0

    def all(self) -> Iterator[Expression]:
        while self._pieces[self._at].kind != "end":
            yield self._one()

    def _one(self) -> Expression:
        piece = self._pieces[self._at]
        self._at += 1
        if piece.kind == "text":
            return LiteralExpression(piece.range, string(piece.text))
        if piece.kind == "value" and piece.expression is not None:
            return piece.expression
        if piece.kind in ("if", "for") and piece.expression is not None:
            self._parser.descend()
            try:
                return self._if(piece) if piece.kind == "if" else self._for(piece)
            finally:
                self._parser.ascend()
        return self._reject(e.unexpected_directive(piece.kind), piece)

    def _reject(self, problem: e.Problem, piece: _Piece) -> Expression:
        self._parser.fail(problem, piece.range)
        return Unparsable(piece.range)

    def _if(self, opening: _Piece) -> Expression:
        branches: list[list[Expression]] = [[]]
        where = opening.range
        while True:
            piece = self._pieces[self._at]
            if piece.kind == "end":
                return self._reject(e.unexpected_end("if", where), piece)
            if piece.kind not in ("else", "endif", "endfor"):
                branches[-1].append(self._one())
                continue
            self._at += 1
            if piece.kind == "endif":
                break
            if piece.kind == "endfor":
                detail = f"The if at {where} is still open. Close it with %{{ endif }}."
                return self._reject(e.unexpected_directive("endfor", detail), piece)
            if len(branches) == 2:
                detail = f"The if at {where} already has an else."
                return self._reject(e.unexpected_directive("else", detail), piece)
            branches.append([])
        yes = _body(branches[0], Range(where.source, where.last, where.last))
        no = _body(branches[1] if len(branches) == 2 else [], Range(where.source, piece.range.first, piece.range.first))
        assert opening.expression is not None, "an if directive has its condition"
        return Conditional(where.to(piece.range), opening.expression, yes, no)

    def _for(self, opening: _Piece) -> Expression:
        content: list[Expression] = []
        where = opening.range
        while True:
            piece = self._pieces[self._at]
            if piece.kind == "end":
                return self._reject(e.unexpected_end("for", where), piece)
            if piece.kind not in ("else", "endif", "endfor"):
                content.append(self._one())
                continue
            self._at += 1
            if piece.kind == "endfor":
                break
            detail = f"The for at {where} is still open. Close it with %{{ endfor }}."
            if piece.kind == "else":
                detail = "A for has no else. Close it with %{ endfor }."
            return self._reject(e.unexpected_directive(piece.kind, detail), piece)
        body = _body(content, Range(where.source, where.last, where.last))
        assert opening.expression is not None, "a for directive has its collection"
        whole = where.to(piece.range)
        loop = For(whole, *opening.names, opening.expression, None, body, None, False, where, piece.range)
        return Join(whole, loop)


def _body(parts: list[Expression], empty: Range) -> Template:
    """The content between two directives; an empty string if there is none."""
    held = parts or [LiteralExpression(empty, string(""))]
    return Template(held[0].range.to(held[-1].range), tuple(held))
