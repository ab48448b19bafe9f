"""Parses a template's tokens into a syntax tree."""

from __future__ import annotations

from typing import Final, NoReturn, final

from orch.lang.gotemplate import nodes as n
from orch.lang.gotemplate.builtin import BUILT_IN
from orch.lang.gotemplate.lex import Token, tokens
from orch.lang.gotemplate.numbers import number_node
from orch.lang.gotemplate.quoting import unquote
from orch.lang.gotemplate.signature import Functions
from orch.lang.quoting import quoted

_LITERALS: Final = frozenset({"bool", "number", "char", "string", "dot"})
_OPERANDS: Final = _LITERALS | {"name", "variable", "field"}


def parse(source: str, functions: Functions, *, left: str = "", right: str = "") -> n.Template:
    """The syntax tree of a template, in which every function is defined. Raises: TemplateError."""
    try:
        return _Parser(source, functions, left or "{{", right or "}}").parse()
    except RecursionError:
        raise n.PublicError("the template is nested too deeply") from None


@final
class _Parser:
    def __init__(self, source: str, functions: Functions, left: str, right: str) -> None:
        self._source = source
        self._tokens = tokens(source, left, right)
        self._known = functions.keys() | BUILT_IN.keys()
        self._ahead: list[Token] = []
        self._newest = Token("text", "", 0)
        self._action = -1
        """The start of the action being parsed."""
        self._defined: dict[str, tuple[n.Node, ...]] = {}
        self._variables = ["$"]
        self._loops = 0

    def parse(self) -> n.Template:
        found: list[n.Node] = []
        while self._peek().kind != "end":
            if self._peek().kind == "left":
                opening = self._next()
                if self._past_space().value == "define":
                    self._next()
                    self._definition()
                    continue
                self._ahead.append(opening)
            node = self._statement()
            if isinstance(node, Token):
                self._fail(f"{{{{{node.value}}}}} has no matching if, with or range")
            found.append(node)
        self._define("", tuple(found))
        return n.Template(self._source, self._defined)

    # --- tokens --------------------------------------------------------------------------------------------

    def _line(self, at: int) -> int:
        return self._source.count("\n", 0, at) + 1

    def _fail(self, message: str) -> NoReturn:
        raise n.PublicError(f"line {self._line(self._newest.at)}: {message}")

    def _unexpected(self, token: Token, context: str) -> NoReturn:
        if token.kind != "error":
            self._fail(f"{token} is not allowed here in {_place(context)}")
        began = self._line(self._action) if self._action >= 0 else 0
        if not began or began == self._line(token.at):
            self._fail(str(token))
        self._fail(f"{token} (the action starts on line {began})")

    def _next(self) -> Token:
        if self._ahead:
            return self._ahead.pop()
        self._newest = next(self._tokens, self._newest)
        return self._newest

    def _peek(self) -> Token:
        if not self._ahead:
            self._ahead.append(self._next())
        return self._ahead[-1]

    def _past_space(self) -> Token:
        """Peek at the next token that is not a space."""
        while self._peek().kind == "space":
            self._next()
        return self._peek()

    def _take(self, kind: str, context: str) -> Token:
        self._past_space()
        token = self._next()
        if token.kind != kind:
            self._unexpected(token, context)
        return token

    # --- statements ----------------------------------------------------------------------------------------

    def _body(self, keyword: str, at: int) -> tuple[tuple[n.Node, ...], Token]:
        """Nodes up to `end` or `else`, which is returned with them. The block's `keyword` is at the offset `at`."""
        found: list[n.Node] = []
        while self._past_space().kind != "end":
            node = self._statement()
            if isinstance(node, Token):
                return tuple(found), node
            found.append(node)
        self._fail(f"the {{{{{keyword}}}}} on line {self._line(at)} has no {{{{end}}}}")

    def _statement(self) -> n.Node | Token:
        """Text or an action; the word itself for `end` and `else`."""
        self._past_space()
        token = self._next()
        if token.kind == "text":
            return n.Text(token.value, token.at)
        if token.kind != "left":
            self._unexpected(token, "the template")
        self._action = token.at
        word = self._past_space()
        if word.kind == "keyword" and word.value not in ("nil", "define"):
            self._next()
            node = self._keyword(word)
        else:
            node = n.Action(self._pipeline("an action"), word.at)
        self._action = -1
        return node

    def _keyword(self, word: Token) -> n.Node | Token:
        match word.value:
            case "if" | "with" | "range":
                return self._branch(word.value)
            case "template":
                name = self._name("template")
                has_data = self._past_space().kind != "right"
                pipeline = self._pipeline("template") if has_data else None
                if not has_data:
                    self._next()
                return n.Include(unquote(name.value), pipeline, name.at)
            case "block":
                name = self._name("block")
                pipeline = self._pipeline("block")
                self._scoped_body(name, "block")
                return n.Include(unquote(name.value), pipeline, name.at)
            case "end":
                self._take("right", "end")
                return word
            case "else":
                if self._past_space().value not in ("if", "with"):
                    self._take("right", "else")
                return word
            case _:
                self._take("right", word.value)
                if not self._loops:
                    self._fail(f"{{{{{word.value}}}}} is only allowed inside {{{{range}}}}")
                return n.Jump(word.value, word.at)

    def _name(self, context: str) -> Token:
        """The name of a template, in quotes."""
        token = self._take("string", context)
        try:
            unquote(token.value)
        except ValueError as error:
            self._fail(str(error))
        return token

    def _definition(self) -> None:
        name = self._name("define")
        self._take("right", "define")
        self._scoped_body(name, "define")

    def _scoped_body(self, name: Token, keyword: str) -> None:
        """The body of a definition, which cannot see outer variables or loops."""
        outside = self._variables, self._loops
        self._variables, self._loops = ["$"], 0
        body, end = self._body(keyword, name.at)
        if end.value != "end":
            self._fail(f"{_place(keyword)} cannot have an {{{{else}}}}")
        self._variables, self._loops = outside
        self._define(unquote(name.value), body)

    def _define(self, name: str, body: tuple[n.Node, ...]) -> None:
        """A non-empty definition replaces an empty definition; two non-empty definitions are an error."""
        if not _is_empty(self._defined.get(name, ())):
            if _is_empty(body):
                return
            self._fail(f"the template {quoted(name)} is defined twice")
        self._defined[name] = body

    def _branch(self, kind: str) -> n.Branch:
        known = len(self._variables)
        pipeline = self._pipeline(kind)
        self._loops += kind == "range"
        body, end = self._body(kind, pipeline.at)
        self._loops -= kind == "range"
        otherwise: tuple[n.Node, ...] = ()
        if end.value == "else":
            if kind != "range" and self._peek().value == kind:
                self._next()
                otherwise = (self._branch(kind),)
            else:
                otherwise, end = self._body(kind, pipeline.at)
                if end.value != "end":
                    self._fail(f"{_place(kind)} can have only one {{{{else}}}}")
        del self._variables[known:]
        return n.Branch(kind, pipeline, body, otherwise, pipeline.at)

    # --- values --------------------------------------------------------------------------------------------

    def _pipeline(self, context: str, end: str = "right") -> n.Pipeline:
        at = self._past_space().at
        names, assigns = self._declaration(context)
        commands: list[n.Command] = []
        while True:
            token = self._past_space()
            if token.kind == end or (end == ")" and token.value == ")" and token.kind == "mark"):
                self._next()
                break
            if token.kind not in _OPERANDS and token.value not in ("nil", "("):
                self._unexpected(self._next(), context)
            commands.append(self._command())
        if not commands:
            self._fail(f"{_place(context)} needs a value")
        for number, command in enumerate(commands[1:], 2):
            if isinstance(command.operands[0], n.Bool | n.Dot | n.Nil | n.Number | n.String):
                self._fail(f"stage {number} of the pipeline must be a function, but is {n.show(command.operands[0])}")
        return n.Pipeline(tuple(commands), tuple(names), assigns, at)

    def _declaration(self, context: str) -> tuple[list[str], bool]:
        """A leading `$x :=`, `$x =` or `$i, $x :=`. Consumes nothing if the variable is only used as a value."""
        names: list[str] = []
        while self._past_space().kind == "variable":
            variable = self._next()
            behind = self._peek()
            mark = self._past_space()
            if mark.kind == "mark" and mark.value in (":=", "="):
                self._next()
                self._variables.append(variable.value)
                return [*names, variable.value], mark.value == "="
            if mark.kind == "mark" and mark.value == ",":
                self._next()
                names.append(variable.value)
                self._variables.append(variable.value)
                if context != "range" or len(names) > 1:
                    self._fail("only range can declare two variables, and no action can declare more")
                if self._past_space().kind not in ("variable", "right") and self._peek().value != ")":
                    self._fail("expected a second variable after the comma, as in range $i, $item := ...")
                continue
            if behind.kind == "space":
                self._ahead.append(behind)
            self._ahead.append(variable)
            break
        return names, False

    def _command(self) -> n.Command:
        at = self._past_space().at
        operands: list[n.Operand] = []
        while True:
            self._past_space()
            operand = self._operand()
            if operand is not None:
                operands.append(operand)
            token = self._next()
            if token.kind == "space":
                continue
            if token.kind == "right" or (token.kind == "mark" and token.value == ")"):
                self._ahead.append(token)
            elif token.kind != "mark" or token.value != "|":
                self._unexpected(token, "an action")
            break
        if not operands:
            self._fail("a stage of the pipeline is empty")
        return n.Command(tuple(operands), at)

    def _operand(self) -> n.Operand | None:
        node = self._term()
        if node is None or self._peek().kind != "field":
            return node
        at, fields = self._peek().at, []
        while self._peek().kind == "field":
            fields.append(self._next().value[1:])
        match node:
            case n.Field(names):
                return n.Field((*names, *fields), at)
            case n.Variable(name, names):
                return n.Variable(name, (*names, *fields), at)
            case n.Bool() | n.String() | n.Number() | n.Nil() | n.Dot():
                self._fail(f"a field cannot follow {n.show(node)}")
        return n.Chain(node, tuple(fields), at)

    def _term(self) -> n.Operand | None:
        token = self._next()
        kind, value, at = token
        if kind == "name":
            if value not in self._known:
                hint = f'; did you mean "sprig_{value}"?' if f"sprig_{value}" in self._known else ""
                self._fail(f"there is no function named {quoted(value)}{hint}")
            return n.Call(value, at)
        if kind == "variable":
            if value not in self._variables:
                self._fail(f"the variable {value} is not declared; declare it with :=")
            return n.Variable(value, (), at)
        if kind == "field":
            return n.Field((value[1:],), at)
        if kind == "mark" and value == "(":
            return self._pipeline("a pair of parentheses", ")")
        if value == "nil" and kind == "keyword":
            return n.Nil(at)
        if kind in _LITERALS:
            return self._literal(token)
        self._ahead.append(token)
        return None

    def _literal(self, token: Token) -> n.Operand:
        kind, value, at = token
        try:
            match kind:
                case "dot":
                    return n.Dot(at)
                case "bool":
                    return n.Bool(value == "true", at)
                case "string":
                    return n.String(unquote(value), value, at)
                case _:
                    return number_node(value, at)
        except ValueError as error:
            self._fail(str(error))


def _place(context: str) -> str:
    """A context for an error message: a keyword as `{{if}}`, and a phrase unchanged."""
    return context if " " in context else f"{{{{{context}}}}}"


def _is_empty(body: tuple[n.Node, ...]) -> bool:
    return all(isinstance(node, n.Text) and not node.text.strip() for node in body)
