"""The parser: whole files, single expressions and bare templates.

It is a recursive descent parser. After an error it recovers (`Cursor`) and continues, so that one run reports every
error.
"""

from __future__ import annotations

from orch.lang.hcl import syntax_errors as e
from orch.lang.hcl import tokens as t
from orch.lang.hcl.bad_tokens import report_bad_tokens
from orch.lang.hcl.diagnostics import Diagnostic, Diagnostics, Range
from orch.lang.hcl.limits import MAX_SOURCE_BYTES, BeyondLimit
from orch.lang.hcl.parse_expressions import ExpressionParser
from orch.lang.hcl.parse_json import parse_json_body
from orch.lang.hcl.source import Source
from orch.lang.hcl.text import unescape_quoted
from orch.lang.hcl.tree import Attribute, Block, Body, Expression, Unparsable

Problems = tuple[Diagnostic, ...]


def parse_hcl(source: bytes, filename: str) -> tuple[Body, Problems]:
    """Parse a whole file, as HCL's JSON syntax if the first non-space byte is `{`."""
    found = Diagnostics()
    if len(source) > MAX_SOURCE_BYTES:
        whole = Range(Source(filename, ""), 0, 0)
        mib = MAX_SOURCE_BYTES // (1024 * 1024)
        found.error("File too large", f"This file has {len(source)} bytes; up to {mib} MiB are read.", whole)
        return Body(whole), found.freeze()
    held = Source.of(filename, source)
    if source.lstrip(b" \t\r\n").startswith(b"{"):
        held = Source(filename, held.text, held.origin, is_json=True)
        return parse_json_body(held, into=found), found.freeze()
    try:
        parser = BodyParser(_tokens(held, found), found)
        body = parser.body(t.END)
    except BeyondLimit as error:
        return Body(_beyond(held, error, found)), found.freeze()
    return body, found.freeze()


def parse_expression(source: Source) -> tuple[Expression, Problems]:
    """Parse a standalone expression, ignoring newlines."""
    found = Diagnostics()
    try:
        parser = BodyParser(_tokens(source, found), found)
        parser.skips_newlines = True
        expression = parser.expression()
        if parser.peek() is not t.END:
            parser.complain(e.EXTRA_AFTER_EXPRESSION, parser.mark(parser.next()))
    except BeyondLimit as error:
        return Unparsable(_beyond(source, error, found)), found.freeze()
    return expression, found.freeze()


def parse_template(source: Source) -> tuple[Expression, Problems]:
    """A template without quotes around it."""
    found = Diagnostics()
    try:
        expression = BodyParser(_tokens(source, found, template=True), found).bare_template()
    except BeyondLimit as error:
        return Unparsable(_beyond(source, error, found)), found.freeze()
    return expression, found.freeze()


def _tokens(source: Source, found: Diagnostics, *, template: bool = False) -> t.Tokens:
    tokens = t.tokenize(source, template=template)
    report_bad_tokens(tokens, into=found)
    return tokens


def _beyond(source: Source, error: BeyondLimit, found: Diagnostics) -> Range:
    where = Range(source, error.offset, min(error.offset + 1, len(source.text)))
    found.error(*e.beyond(error), where)
    return where


class BodyParser(ExpressionParser):
    """Reads attributes and blocks."""

    def body(self, end: str) -> Body:
        """Everything up to the closing token, which is consumed."""
        self.descend()
        start = self.last_read if self.at else self.next()
        attributes: dict[str, Attribute] = {}
        blocks: list[Block] = []
        while True:
            token = self.next()
            kind = self.kinds[token]
            if kind is end or kind == end:
                self.read()
                break
            if kind is t.NEWLINE:
                self.read()
            elif kind is t.IDENT:
                self._body_item(attributes, blocks)
            else:
                self.read()
                self._misplaced(token, start)
                self.recover(end)
                break
        self.ascend()
        return Body(self.between(start, self.last_read), tuple(attributes.values()), tuple(blocks))

    def _misplaced(self, token: int, start: int) -> None:
        kind = self.kinds[token]
        if kind in (t.PLAIN, t.OPEN_QUOTE):
            self.complain(e.QUOTED_NAME, self.mark(token))
        elif kind is t.END:
            self.complain(e.UNCLOSED_BLOCK, self.range(start))
        else:
            self.complain(e.ITEM_REQUIRED, self.range(token))

    def _body_item(self, attributes: dict[str, Attribute], blocks: list[Block]) -> None:
        """Parse one attribute or block, and add it to the current body's `attributes` or `blocks`."""
        name = self.read()
        kind = self.peek()
        if kind == "=":
            attribute = self._attribute(name)
            earlier = attributes.get(attribute.name)
            if earlier is None:
                attributes[attribute.name] = attribute
            else:
                self.fail(e.attribute_redefined(attribute.name, earlier.name_range), attribute.name_range)
        elif kind in (t.PLAIN, t.OPEN_QUOTE, "{", t.IDENT):
            blocks.append(self._block(name))
        else:
            self.recover_item()
            self.fail(e.ITEM_WITHOUT_VALUE, self.range(name))

    def _attribute(self, name: int, *, alone: bool = False) -> Attribute:
        """`= value`, followed by a newline unless the attribute is `alone` between braces."""
        self.read()
        before = self.errors
        expression = self.expression()
        last = self.last_read
        if self.lost(before):
            self.recover_item()
        elif not alone:
            end = self.next()
            kind = self.kinds[end]
            if kind is t.NEWLINE or kind is t.END:
                self.read()
            else:
                here = self.mark(end)
                problem = e.COMMA_AFTER_ARGUMENT if kind == "," else e.MISSING_NEWLINE
                self.complain(problem, here, self.range(name).to(here))
                self.recover_item()
        return Attribute(self.between(name, last), self.text(name), expression, self.range(name))

    def _block(self, name: int) -> Block:
        """`type "label" {`, the body, and the end of the line."""
        labels: list[tuple[str, Range]] = []
        while (kind := self.peek()) != "{":
            if kind is t.IDENT or kind is t.PLAIN:
                token = self.read()
                text = self.text(token)
                labels.append((text if kind is t.IDENT else text[1:-1], self.range(token)))
            elif kind is t.OPEN_QUOTE:
                labels.append(self._label())
            else:
                return self._headless(name, labels)
        opening = self.read()
        if self.peek() in (t.NEWLINE, t.END, "}"):
            body = self.body("}")
        else:
            body = self._single_line(name, opening)
        closing = self.last_read
        end = self.next()
        if self.kinds[end] is t.NEWLINE or self.kinds[end] is t.END:
            self.read()
        else:
            here = self.mark(end)
            self.complain(e.MISSING_NEWLINE_AFTER_BLOCK, here, self.range(name).to(here))
            self.recover_item()
        return self._finish(name, labels, body, self.range(opening), self.range(closing))

    def _finish(self, name: int, labels: list[tuple[str, Range]], body: Body, opening: Range, closing: Range) -> Block:
        type_range = self.range(name)
        header = type_range.to(labels[-1][1]) if labels else type_range
        ranges = tuple([where for _, where in labels])
        strings = tuple([text for text, _ in labels])
        return Block(header, self.text(name), strings, body, type_range, ranges, opening, closing)

    def _headless(self, name: int, labels: list[tuple[str, Range]]) -> Block:
        """Handle a block type that is followed by neither a label nor a brace."""
        token = self.next()
        kind, here = self.kinds[token], self.mark(token)
        context = self.range(name).to(here)
        if kind == "=":
            self.fail(e.BLOCK_WITH_EQUALS, here, context)
        elif kind is t.NEWLINE:
            self.fail(e.BLOCK_WITH_NEWLINE, here, context)
        else:
            self.complain(e.BLOCK_LABEL_OR_BRACE, here, context)
        self.recover_item()
        where = self.range(name)
        return self._finish(name, labels, Body(where), where, where)

    def _single_line(self, name: int, opening: int) -> Body:
        """`{ name = value }` on one line: a single attribute and nothing else."""
        before = self.errors
        body = self._single_attribute(opening)
        token = self.next()
        kind, here = self.kinds[token], self.mark(token)
        if kind == "}":
            self.read()
            return body
        if kind == ",":
            self.fail(e.ONE_LINE_COMMA, here)
        elif kind is t.NEWLINE:
            self.fail(e.ONE_LINE_NEWLINE, here)
        elif kind is t.END:
            self.complain(e.UNCLOSED_BLOCK, self.range(opening), self.between(name, opening))
        else:
            self.complain(e.ONE_LINE_OTHER, here)
        self.recover("}")
        assert self.errors > before or self.recovering, "something was wrong"
        return body

    def _single_attribute(self, opening: int) -> Body:
        token = self.read()
        empty = Body(self.range(opening))
        if self.kinds[token] is not t.IDENT:
            self.recover_item()
            self.fail(e.ITEM_REQUIRED, self.mark(token))
            return empty
        following = self.next()
        kind = self.kinds[following]
        if kind == "=":
            attribute = self._attribute(token, alone=True)
            return Body(attribute.range, (attribute,))
        self.recover_item()
        if kind in (t.PLAIN, t.OPEN_QUOTE, "{", t.IDENT):
            where = self.range(token).to(self.mark(following))
            self.fail(e.second_argument_in_line(self.text(token)), where)
        else:
            self.fail(e.ITEM_WITHOUT_VALUE, self.range(token))
        return empty

    def _label(self) -> tuple[str, Range]:
        """A quoted label that is not a plain string. Templates are not allowed in a label."""
        opening = self.read()
        text = ""
        while True:
            token = self.read()
            kind = self.kinds[token]
            if kind is t.CLOSE_QUOTE:
                break
            context = self.range(opening).to(self.range(token))
            if kind is t.QUOTED:
                text += self._literal(token)
            elif kind in (t.INTERPOLATION, t.DIRECTIVE):
                sign = kind[0]
                self.fail(e.template_in_label(sign), self.range(token), context)
                text += sign + "{ ... }"
                self.recover(t.SEQUENCE_END)
            elif kind is t.END:
                self.fail(e.UNTERMINATED_STRING, self.range(token), context)
                break
            else:
                self.fail(e.NOT_IN_STRING, self.range(token), context)
                self.recover(t.CLOSE_QUOTE)
                break
        return text, self.between(opening, token)


__all__ = ["parse_expression", "parse_hcl", "parse_template", "unescape_quoted"]
