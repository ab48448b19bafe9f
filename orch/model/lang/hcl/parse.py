"""The parser's entry points: whole files, single expressions and bare templates."""

from __future__ import annotations

from collections.abc import Callable

from orch.model.lang.hcl import syntax_errors as e
from orch.model.lang.hcl import tokens as t
from orch.model.lang.hcl.bad_tokens import report_bad_tokens
from orch.model.lang.hcl.cursor import Cursor
from orch.model.lang.hcl.diagnostics import Diagnostic, Diagnostics, Range
from orch.model.lang.hcl.limits import MAX_SOURCE_BYTES, BeyondLimit
from orch.model.lang.hcl.parse_bodies import file_body
from orch.model.lang.hcl.parse_expressions import expression
from orch.model.lang.hcl.parse_json import parse_json_body
from orch.model.lang.hcl.parse_templates import template
from orch.model.lang.hcl.source import Source
from orch.model.lang.hcl.tree import Body, Expression, Unparsable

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
        return _parse(held, lambda _: parse_json_body(held), Body)
    return _parse(held, lambda diagnostics: file_body(_cursor(held, diagnostics)), Body)


def parse_expression(source: Source) -> tuple[Expression, Problems]:
    """Parse a standalone expression, ignoring newlines."""

    def read(diagnostics: Diagnostics) -> Expression:
        cursor = _cursor(source, diagnostics)
        cursor.enter()
        node = expression(cursor)
        if cursor.kind is not t.END:
            raise e.Malformed(e.EXTRA_AFTER_EXPRESSION, cursor.here)
        return node

    return _parse(source, read, Unparsable)


def parse_template(source: Source) -> tuple[Expression, Problems]:
    """A template without quotes around it."""

    def read(diagnostics: Diagnostics) -> Expression:
        return template(_cursor(source, diagnostics, is_template=True), t.END, expression)

    return _parse(source, read, Unparsable)


def _cursor(source: Source, diagnostics: Diagnostics, *, is_template: bool = False) -> Cursor:
    tokens = t.tokenize(source, template=is_template)
    report_bad_tokens(tokens, into=diagnostics)
    return Cursor(tokens, diagnostics)


def _parse[T](
    source: Source, read: Callable[[Diagnostics], T], placeholder: Callable[[Range], T]
) -> tuple[T, Problems]:
    """The tree and its problems. An error that ends the parse leaves a placeholder."""
    diagnostics = Diagnostics()
    try:
        return read(diagnostics), diagnostics.freeze()
    except e.Malformed as error:
        where = error.subject
        diagnostics.error(*error.problem, where)
    except BeyondLimit as error:
        where = Range(source, error.offset, min(error.offset + 1, len(source.text)))
        diagnostics.error(*e.beyond(error), where)
    return placeholder(where), diagnostics.freeze()
