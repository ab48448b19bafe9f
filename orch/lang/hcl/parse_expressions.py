"""Parses expressions: operators, calls, collections and traversals."""

from __future__ import annotations

from typing import Final

from orch.lang.hcl import syntax_errors as e
from orch.lang.hcl import tokens as t
from orch.lang.hcl.diagnostics import Range
from orch.lang.hcl.numbers import parse_number
from orch.lang.hcl.parse_collections import CollectionParser
from orch.lang.hcl.tree import (
    Binary,
    Call,
    Conditional,
    Each,
    Expression,
    GetAttribute,
    GetIndex,
    Index,
    Literal,
    Parentheses,
    Reference,
    Root,
    Splat,
    Step,
    Text,
    Traverse,
    Unary,
    Unparsable,
)
from orch.lang.hcl.types import FALSE, NULL, NUMBER, TRUE, UNKNOWN, Value, string

_LEVELS: Final = {
    "||": 1, "&&": 2, "==": 3, "!=": 3, ">": 4, ">=": 4, "<": 4, "<=": 4, "+": 5, "-": 5, "*": 6, "/": 6, "%": 6,
}  # fmt: skip
"""Operator precedence. Operators of equal precedence are left-associative."""

_ENDS: Final = frozenset({",", "]", ")"})
"""Tokens that always end an expression after its first term. A newline does too, where newlines are significant."""

_WORDS: Final = {"true": TRUE, "false": FALSE, "null": NULL}


class ExpressionParser(CollectionParser):
    """Parses any expression. After reporting an error, the parser still returns a node."""

    def expression(self) -> Expression:
        """Parse a whole expression, including the conditional operator, which has the lowest precedence."""
        start, before = self.next(), self.errors
        if self.kinds[start] is t.PLAIN:
            after = self.kinds[start + 1]
            if after in _ENDS or (after is t.NEWLINE and not self.skips_newlines):
                return self._term()  # most values in a job file are a single string
        self.descend()
        condition = self._binary(1)
        if self.lost(before) or self.peek() != "?":
            self.ascend()
            return condition
        self.read()
        before = self.errors
        yes = self.expression()
        if self.lost(before):
            self.ascend()
            return condition
        colon = self.next()
        if self.kinds[colon] != ":":
            self.fail(e.MISSING_FALSE, self.mark(colon), self.between(start, colon))
            self.ascend()
            return condition
        self.read()
        before = self.errors
        no = self.expression()
        self.ascend()
        if self.lost(before):
            return condition
        return Conditional(Range(self.source, self.firsts[start], no.range.last), condition, yes, no)

    def _binary(self, level: int) -> Expression:
        """Operands joined by operators that bind at least as tightly as `level`."""
        before = self.errors
        left = self._operand()
        if self.lost(before):
            return left
        while (binds := _LEVELS.get(operator := self.peek(), 0)) >= level:
            self.read()
            before = self.errors
            right = self._binary(binds + 1)
            if self.lost(before):
                return left
            left = Binary(left.range.to(right.range), left, operator, right)
        return left

    def _operand(self) -> Expression:
        term = self._term()
        return self._steps(term) if self.peek() in (".", "[") else term

    def _term(self) -> Expression:
        """A primary expression: a literal, a name, a call, or an expression in brackets."""
        token = self.next()
        kind = self.kinds[token]
        if kind is t.PLAIN:
            self.read()
            text = self.source.text[self.firsts[token] + 1 : self.lasts[token] - 1]
            return Text(self.range(token), string(text))
        if kind is t.IDENT:
            return self._name()
        if kind is t.NUMBER:
            self.read()
            return Literal(self.range(token), self._number(token))
        if kind in (t.OPEN_QUOTE, t.OPEN_HEREDOC):
            return self.quoted_template()
        if kind == "[":
            return self.tuple_literal()
        if kind == "{":
            return self.object_literal()
        if kind == "(":
            return self._parentheses()
        if kind in ("-", "!"):
            self.read()
            self.descend()
            operand = self._operand()
            self.ascend()
            return Unary(self.range(token).to(operand.range), kind, operand)
        self.complain(e.MISSING_EXPRESSION if kind is t.END else e.INVALID_EXPRESSION, self.mark(token))
        self.recovering = True
        return Unparsable(self.mark(token))

    def _number(self, token: int) -> Value:
        value = parse_number(self.text(token))
        if value is None:
            self.fail(e.NUMBER, self.range(token))
            return UNKNOWN
        return Value(NUMBER, value)

    def _name(self) -> Expression:
        token = self.read()
        if self.peek() in ("(", "::"):
            return self._call(token)
        name, where = self.text(token), self.range(token)
        if name in _WORDS:
            return Literal(where, _WORDS[name])
        return Reference(where, Root(where, name))

    def _parentheses(self) -> Expression:
        with self.newlines(skipped=True):
            opening, before = self.read(), self.errors
            inner = self.expression()
            if self.errors > before:
                self.recover(")")
                return inner
            closing = self.next()
            if self.kinds[closing] != ")":
                self.fail(e.PARENTHESES, self.mark(closing), self.between(opening, closing))
                self.recovering = True
            closing = self.read()
        return Parentheses(self.between(opening, closing), inner)

    # -- calls

    def _call(self, name: int) -> Expression:
        """`name(arguments)` or `namespace::name(...)`, after the name has been read."""
        last, opening = name, self.read()
        while self.kinds[opening] == "::":
            last = self.read()
            if self.kinds[last] is not t.IDENT:
                return self._no_call(e.FUNCTION_NAME, name, last)
            opening = self.read()
        if self.kinds[opening] != "(":
            return self._no_call(e.FUNCTION_PARENTHESIS, name, opening)
        with self.newlines(skipped=True):
            arguments, expands, closing = self._arguments(name, opening)
        name_range = self.between(name, last)
        return Call(
            self.between(name, closing),
            "".join(name_range.text.split()),
            tuple(arguments),
            expands,
            name_range,
            self.range(opening),
            self.range(closing),
        )

    def _no_call(self, problem: e.Problem, name: int, token: int) -> Expression:
        whole = self.between(name, token)
        self.fail(problem, self.mark(token), whole)
        self.recover_over("(")
        return Unparsable(whole)

    def _arguments(self, name: int, opening: int) -> tuple[list[Expression], bool, int]:
        """The arguments, whether the last one is expanded, and the closing token."""
        arguments: list[Expression] = []
        while self.peek() != ")":
            before = self.errors
            arguments.append(self.expression())
            if self.lost(before):
                return arguments, False, self.recover(")")
            separator = self.read()
            kind = self.kinds[separator]
            if kind == ")":
                return arguments, False, separator
            if kind == "...":
                if self.peek() == ")":
                    return arguments, True, self.read()
                self.complain(e.AFTER_EXPANSION, self.range(separator), self.between(name, separator))
                return arguments, True, self.recover(")")
            if kind != ",":
                if kind is t.END:
                    self.fail(e.UNTERMINATED_CALL, self.between(name, opening))
                else:
                    here = self.mark(separator)
                    self.fail(e.ARGUMENT_SEPARATOR, here, self.range(name).to(here))
                return arguments, False, self.recover(")")
        return arguments, False, self.read()

    # -- steps: .name [key] [*]

    def _steps(self, start: Expression) -> Expression:
        """The traversal steps that follow a value."""
        result, count = start, 0
        try:
            while (kind := self.peek()) in (".", "["):
                self.descend()
                count += 1
                token = self.read()
                result = self._dot(token, start, result) if kind == "." else self._bracket(token, start, result)
        finally:
            for _ in range(count):
                self.ascend()
        return result

    def _dot(self, dot: int, start: Expression, subject: Expression) -> Expression:
        """Parse `.name`, the legacy index `.0` or the legacy splat `.*`."""
        token = self.next()
        kind = self.kinds[token]
        if kind is t.IDENT:
            self.read()
            return _add_step(subject, GetAttribute(self.between(dot, token), self.text(token)))
        if kind is t.NUMBER:
            self.read()
            return _add_step(subject, self._old_index(dot, token))
        if kind == "*":
            self.read()
            return self._old_splat(dot, token, start, subject)
        self.fail(e.ATTRIBUTE_NAME, self.mark(token))
        self.recovering = True
        return subject

    def _old_index(self, dot: int, token: int, splat: int | None = None) -> GetIndex:
        """`.0`. Two such indexes in a row look like a fraction and are rejected."""
        where, text = self.between(dot, token), self.text(token)
        if "." in text:
            subject = token if splat is None else splat
            self.fail(e.double_index(text, splat=splat is not None), self.range(subject))
            return GetIndex(where, UNKNOWN)
        return GetIndex(where, self._number(token))

    def _old_splat(self, dot: int, star: int, start: Expression, subject: Expression) -> Expression:
        """Parse `.*`, which applies only the following attributes and legacy indexes to each element."""
        marker = self.between(dot, star)
        each: Expression = Each(marker)
        steps: list[Step] = []
        last, first = star, self.next()
        lost = False
        while self.peek() == ".":
            dot = self.read()
            token = self.next()
            if self.kinds[token] is t.NUMBER:
                self.read()
                steps.append(self._old_index(dot, token, splat=star))
            elif self.kinds[token] is t.IDENT:
                self.read()
                steps.append(GetAttribute(self.between(dot, token), self.text(token)))
            else:
                star_again = self.kinds[token] == "*"
                self.complain(
                    e.NESTED_SPLAT if star_again else e.ATTRIBUTE_NAME, self.mark(token if star_again else star)
                )
                self.recovering = lost = True
                break
            last = token
        if lost:
            return subject
        if steps:
            each = Traverse(self.between(first, last), each, tuple(steps))
        return Splat(start.range.to(self.range(last)), subject, each, marker)

    def _bracket(self, opening: int, start: Expression, subject: Expression) -> Expression:
        """Parse `[key]`, or `[*]`, which applies all following steps to each element."""
        if self.peek() == "*":
            self.read()
            closing = self.read()
            if self.kinds[closing] != "]" and not self.recovering:
                closing = self.recover("]")
                self.fail(e.SPLAT_BRACKET, self.mark(closing))
            marker = self.between(opening, closing)
            each = self._steps(Each(marker))
            return Splat(start.range.to(each.range), subject, each, marker)
        with self.newlines(skipped=True):
            before = self.errors
            key = self.expression()
            if self.lost(before):
                closing = self.recover("]")
            else:
                closing = self.read()
                if self.kinds[closing] != "]" and not self.recovering:
                    closing = self.recover("]")
                    self.fail(e.INDEX_BRACKET, self.mark(closing))
        where = self.between(opening, closing)
        if isinstance(key, Literal):
            return _add_step(subject, GetIndex(where, key.value))
        return Index(start.range.to(where), subject, key, where)


def _add_step(subject: Expression, step: Step) -> Expression:
    """Add a step. A reference stays a reference, so that it can be kept as text if its root is undefined."""
    whole = subject.range.to(step.range)
    if isinstance(subject, Reference):
        return Reference(whole, subject.root, (*subject.steps, step))
    if isinstance(subject, Traverse):
        return Traverse(whole, subject.subject, (*subject.steps, step))
    return Traverse(whole, subject, (step,))
