"""`[...]`, `{...}`, and the `for` expressions inside them."""

from __future__ import annotations

from orch.lang.hcl import syntax_errors as e
from orch.lang.hcl import tokens as t
from orch.lang.hcl.diagnostics import Range
from orch.lang.hcl.parse_templates import TemplateParser
from orch.lang.hcl.tree import Expression, For, Object, ObjectKey, Tuple, Unparsable


class CollectionParser(TemplateParser):
    """Parses collections; a subclass implements `expression`."""

    def tuple_literal(self) -> Expression:
        """`[a, b]` or `[for ...]`."""
        with self.newlines(skipped=True):
            opening = self.read()
            if self.is_keyword("for"):
                return self._for(opening, "]")
            items: list[Expression] = []
            while self.peek() != "]":
                before = self.errors
                items.append(self.expression())
                if self.lost(before):
                    return self._tuple(opening, items, self.recover("]"))
                token = self.next()
                kind = self.kinds[token]
                if kind == ",":
                    self.read()
                elif kind != "]":
                    if kind is t.END:
                        self.complain(e.UNTERMINATED_TUPLE, self.range(opening))
                    else:
                        self.complain(e.ITEM_SEPARATOR, self.mark(token), self.range(opening).to(self.mark(token)))
                    return self._tuple(opening, items, self.recover("]"))
            return self._tuple(opening, items, self.read())

    def _tuple(self, opening: int, items: list[Expression], closing: int) -> Expression:
        return Tuple(self.between(opening, closing), tuple(items), self.range(opening))

    def object_literal(self) -> Expression:
        """`{ a = b }` or `{for ...}`."""
        opening = self.read()
        with self.newlines(skipped=True):
            if self.is_keyword("for"):
                return self._for(opening, "}")
        items: list[tuple[Expression, Expression]] = []
        with self.newlines(skipped=False):
            while True:
                kind = self.peek()
                if kind is t.NEWLINE:
                    self.read()
                    continue
                if kind == "}":
                    closing = self.read()
                    break
                item = self._item(opening)
                if item is not None:
                    items.append(item)
                if item is None or not self._separated(opening):
                    closing = self.recover("}")
                    break
        return Object(self.between(opening, closing), tuple(items), self.range(opening))

    def _item(self, opening: int) -> tuple[Expression, Expression] | None:
        """`key = value`; None after an error that needs recovery."""
        forced, before = self.peek() == "(", self.errors
        key = self.expression()
        if self.lost(before):
            return None
        token = self.next()
        if self.kinds[token] not in ("=", ":"):
            self._no_separator(opening, token)
            return None
        self.read()
        before = self.errors
        value = self.expression()
        return None if self.lost(before) else (ObjectKey(key.range, key, forced), value)

    def _no_separator(self, opening: int, token: int) -> None:
        kind, here = self.kinds[token], self.mark(token)
        around = self.range(opening).to(here)
        if kind is t.END:
            self.complain(e.UNTERMINATED_OBJECT, self.range(opening))
        elif kind is t.NEWLINE or kind == ",":
            self.complain(e.ATTRIBUTE_VALUE, here, around)
        else:
            self.complain(e.KEY_SEPARATOR_DOTS if kind is t.IDENT else e.KEY_SEPARATOR, here, around)

    def _separated(self, opening: int) -> bool:
        """Consume the separator between two items. The loop consumes the closing brace."""
        token = self.next()
        kind = self.kinds[token]
        if kind == "}":
            return True
        if kind == "," or kind is t.NEWLINE:
            self.read()
            return True
        if kind is t.END:
            self.complain(e.UNTERMINATED_OBJECT, self.range(opening))
        else:
            here = self.mark(token)
            self.complain(e.ATTRIBUTE_SEPARATOR, here, self.range(opening).to(here))
        return False

    # -- for

    def _for(self, opening: int, closer: str) -> Expression:
        """`for key, value in collection : key => value... if condition`, with newlines skipped throughout."""
        self.read()
        names = self._for_names(
            lambda problem: self._complain_here(problem, opening), (e.FOR_NAME, e.FOR_VALUE_NAME, e.FOR_IN)
        )
        if names is None:
            return self._broken_for(opening, closer)
        before = self.errors
        collection = self.expression()
        if self.lost(before):
            return self._broken_for(opening, closer)
        if self.peek() != ":":
            self._complain_here(e.FOR_COLON, opening)
            return self._broken_for(opening, closer)
        self.read()
        before = self.errors
        key, value = None, self.expression()
        if self.peek() == "=>":
            self.read()
            key, value = value, self.expression()
        if self.lost(before):
            return self._broken_for(opening, closer)
        ellipsis = self.read() if self.peek() == "..." else None
        condition = None
        if self.is_keyword("if"):
            self.read()
            before = self.errors
            condition = self.expression()
            if self.lost(before):
                return self._broken_for(opening, closer)
        if self.peek() == closer:
            closing = self.read()
        else:
            self._complain_here(e.FOR_END, opening)
            closing = self.recover(closer)
        whole = self.between(opening, closing)
        self._check_shape(whole, closer, key, value, ellipsis)
        ends = self.range(opening), self.range(closing)
        return For(whole, *names, collection, key, value, condition, ellipsis is not None, *ends)

    def _broken_for(self, opening: int, closer: str) -> Expression:
        return Unparsable(self.between(opening, self.recover(closer)))

    def _complain_here(self, problem: e.Problem, opening: int) -> None:
        here = self.mark(self.next())
        self.complain(problem, here, self.range(opening).to(here))

    def _check_shape(
        self, whole: Range, closer: str, key: Expression | None, value: Expression, ellipsis: int | None
    ) -> None:
        """Check that an object `for` has a key, and that a tuple `for` has neither a key nor `...`."""
        if closer == "}":
            if key is None:
                self.fail(e.FOR_OBJECT_KEY, value.range, whole)
            return
        if key is not None:
            self.fail(e.FOR_TUPLE_KEY, key.range, whole)
        if ellipsis is not None:
            self.fail(e.FOR_TUPLE_GROUP, self.range(ellipsis), whole)
