"""Executes a template's syntax tree."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NoReturn, final

from orch.lang.gotemplate import nodes as n
from orch.lang.gotemplate.builtin import BUILT_IN, lacking
from orch.lang.gotemplate.errors import ArgumentError, counted, describe, describe_type, type_mismatch
from orch.lang.gotemplate.printing import pairs_of, to_text
from orch.lang.gotemplate.signature import EXECUTE_TEMPLATE, Function, Functions, go
from orch.lang.gotemplate.values import (
    ANY,
    MAX_TEXT,
    Channel,
    Int64,
    Struct,
    Table,
    Uint64,
    basic,
    element_type,
    is_nil,
    is_true,
    kind,
    kind_of_type,
    numbers,
    type_name,
)
from orch.lang.json_errors import position
from orch.lang.quoting import quoted

MAX_DEPTH: Final = 200
MAX_BLOCKS: Final = 5_000_000
"""Maximum executed bodies of loops, branches and templates: far more than any file needs, yet quickly reached."""
MAX_SECONDS: Final = 60.0
"""Maximum compute time. Waiting for data does not count."""
MAX_MADE: Final = 8 * MAX_TEXT
"""Maximum total size of function results, which bounds memory: 1 per character, and 50 per item of a list or map."""


_NIL: Final = Struct(ANY, {}, is_nil=True)
"""A nil stored in an `interface {}` slot of a list or map.

Unlike a plain nil, it does not allow field lookups. Whole pipelines and arguments never have this value.
"""


_ON_TEXT: Final = frozenset({
    "eq", "ne", "lt", "le", "gt", "ge", "len", "slice", "in", "contains", "sprig_default", "sprig_empty",
    "sprig_coalesce", "sprig_int", "sprig_int64", "sprig_float64",
})  # fmt: skip
"""Functions that accept any type, and treat a variable's item as its string."""


class _Break(Exception):
    pass


class _Continue(Exception):
    pass


def execute(
    template: n.Template,
    functions: Functions,
    data: Any = None,
    *,
    strict: bool = False,
    max_seconds: float = MAX_SECONDS,
) -> str:
    """Render a template. With `strict`, a missing key is an error. Raises: TemplateError."""
    run = _Run(template, functions, strict, max_seconds)
    try:
        run.template("", data)
    except RecursionError:
        raise n.PublicError("the template is nested too deeply") from None
    return "".join(run.output)


@final
class _Run:
    def __init__(self, template: n.Template, functions: Functions, strict: bool, max_seconds: float) -> None:
        self.output: list[str] = []
        self._size = 0
        self._made = 0
        self._blocks = 0
        self._template = template
        self._functions: Mapping[str, Function] = {**BUILT_IN, **functions}
        if "executeTemplate" in functions:
            self._functions = {**self._functions, "executeTemplate": go(EXECUTE_TEMPLATE, self._execute_template)}
        self._strict = strict
        self._depth = 0
        self._max_seconds = max_seconds
        self._ends_at = time.thread_time() + max_seconds
        self._name = ""
        self._node: n.Node | n.Operand | n.Command = n.Text("", 0)
        """The node being executed, for error messages."""
        self._variables: list[tuple[str, Any]] = []

    def template(self, name: str, data: Any) -> None:
        """Execute a named template in its own variable scope."""
        outside = self._variables, self._node, self._name
        self._variables, self._name = [("$", data)], name
        self._depth += 1
        self._body(self._template.defined[name], data)
        self._depth -= 1
        self._variables, self._node, self._name = outside

    def _execute_template(self, name: str, *data: Any) -> str:
        """`executeTemplate "name" .`: a template's output as a string."""
        if len(data) > 1:
            raise n.PublicError(f"expected a name and at most one value, but got {len(data) + 1} arguments")
        if name not in self._template.defined:
            raise n.TemplateError(f"there is no template named {quoted(name)}")
        self._check_depth()
        before, self.output = self.output, []
        try:
            self.template(name, data[0] if data else None)
            return "".join(self.output)
        finally:
            self.output = before

    def _fail(self, message: str, redacted: str | None = None) -> NoReturn:
        """Fail at the current node. A message that quotes data needs a `redacted` form."""
        inside = f" in template {quoted(self._name)}" if self._name else ""
        place = f"{position(self._template.source, self._node.at)}{inside}, at <{n.show(self._node)}>"
        raise _Placed(f"{place}: {message}", f"{place}: {redacted or message}")

    def _check_depth(self) -> None:
        if self._depth > MAX_DEPTH:
            self._fail(f"templates call each other more than {MAX_DEPTH} levels deep: check for infinite recursion")

    # --- statements ----------------------------------------------------------------------------------------

    def _body(self, nodes: Iterable[n.Node], dot: Any) -> None:
        self._blocks += 1
        if self._blocks > MAX_BLOCKS:
            self._fail(f"the template executes more than {MAX_BLOCKS} blocks: check for an infinite loop")
        for node in nodes:
            self._node = node
            match node:
                case n.Text(text):
                    self._write(text)
                case n.Jump(kind):
                    raise _Break if kind == "break" else _Continue
                case n.Action(pipeline):
                    value = self._pipeline(pipeline, dot)
                    if not pipeline.variables:
                        self._node = node
                        self._print(value)
                case n.Include(name, pipeline):
                    if name not in self._template.defined:
                        self._fail(f"there is no template named {quoted(name)}")
                    self._check_depth()
                    self.template(name, self._pipeline(pipeline, dot) if pipeline else None)
                case n.Branch():
                    known = len(self._variables)
                    self._branch(node, dot)
                    del self._variables[known:]

    def _print(self, value: Any) -> None:
        if kind(value) in ("chan", "func"):
            self._fail(f"{describe(value)} cannot be printed; iterate over it with range")
        if value is None:
            self._write("<no value>")
        elif type_name(value).startswith("*") and not is_nil(value) and getattr(value, "text", None) is None:
            self._write(to_text(value).removeprefix("&"))
        else:
            self._write(to_text(value))

    def _write(self, text: str) -> None:
        self._size += len(text)
        if self._size > MAX_TEXT:
            raise n.PublicError(f"the template renders more than {MAX_TEXT} characters")
        self.output.append(text)

    def _branch(self, node: n.Branch, dot: Any) -> None:
        value = self._pipeline(node.pipeline, dot)
        if node.kind == "range":
            self._range(node, value, dot)
        elif is_true(value):
            self._body(node.body, value if node.kind == "with" else dot)
        else:
            self._body(node.otherwise, dot)

    def _range(self, node: n.Branch, value: Any, dot: Any) -> None:
        names = node.pipeline.variables
        known = len(self._variables)
        items = self._items(value, len(names))
        for key, item in items:
            given = [(names[0], key), (names[1], item)] if len(names) == 2 else [(name, item) for name in names]
            if node.pipeline.assigns:
                for name, one in given:
                    self._assign(name, one)
            else:
                self._variables[known - len(names) : known] = given
            try:
                self._body(node.body, item)
            except _Continue:
                pass
            except _Break:
                break
            finally:
                del self._variables[known:]
        if not items:
            self._body(node.otherwise, dot)

    def _items(self, value: Any, names: int) -> Sequence[tuple[Any, Any]]:
        """What `range` iterates over: a map's keys in order, a list's items, or the integers below a number."""
        if value is None or (isinstance(value, Struct) and value.is_nil):
            return []
        if isinstance(value, Mapping):
            return [(key, _held(value, one)) for key, one in pairs_of(dict(value))]
        if isinstance(value, list | tuple):
            items = [(at, _held(value, one)) for at, one in enumerate(value)]
            if isinstance(value, Channel):
                value.clear()
            return items
        if basic(value) in ("int", "uint"):
            if names > 1:
                self._fail("range over an integer sets one variable, not two")
            try:
                return [(None, type(value)(number)) for number in numbers(int(value))]
            except n.TemplateError as error:
                self._fail(str(error))
        self._fail(f"range needs a list, a map or an integer, but got {describe(value)}")

    # --- values --------------------------------------------------------------------------------------------

    def _assign(self, name: str, value: Any) -> None:
        for at in range(len(self._variables) - 1, -1, -1):
            if self._variables[at][0] == name:
                self._variables[at] = (name, value)
                return
        self._fail(f"the variable {name} is not declared; declare it with :=")

    def _find(self, name: str) -> Any:
        for known, value in reversed(self._variables):
            if known == name:
                return value
        self._fail(f"the variable {name} is not declared; declare it with :=")

    def _pipeline(self, pipeline: n.Pipeline, dot: Any) -> Any:
        self._node = pipeline
        last: tuple[Any, ...] = ()
        for command in pipeline.commands:
            value = self._command(command, last, dot)
            last = (None if value is _NIL else value,)
        for name in pipeline.variables:
            if pipeline.assigns:
                self._assign(name, last[0])
            else:
                self._variables.append((name, last[0]))
        return last[0]

    def _command(self, command: n.Command, last: tuple[Any, ...], dot: Any) -> Any:
        first, *rest = command.operands
        match first:
            case n.Call(name):
                self._node = first
                return self._call(self._functions[name], name, command, rest, last, dot)
            case n.Field() | n.Variable() | n.Chain():
                return self._fields(first, rest, last, dot)
        if not isinstance(first, n.Pipeline):
            self._node = first
        self._no_arguments(command.operands, last)
        if isinstance(first, n.Nil):
            self._fail("nil can only be an argument of a function")
        return self._operand(first, dot)

    def _no_arguments(self, operands: Sequence[n.Operand], last: tuple[Any, ...]) -> None:
        if len(operands) > 1 or last:
            self._fail(f"{n.show(operands[0])} is not a function, so it takes no arguments")

    def _operand(self, operand: n.Operand, dot: Any) -> Any:
        """A value whose type does not matter."""
        self._node = operand
        match operand:
            case n.Bool(value) | n.String(value):
                return value
            case n.Number():
                return self._constant(operand)
            case n.Dot():
                return dot
            case n.Call(name):
                return self._call(self._functions[name], name, operand, (), (), dot)
            case n.Pipeline():
                return self._pipeline(operand, dot)
            case n.Nil():
                return None
            case _:
                return self._fields(operand, (), (), dot)

    def _constant(self, number: n.Number) -> int | float | None:
        text = number.text
        is_hex = text[1:2] in ("x", "X") and not set("pP") & set(text)
        if text[0] != "'" and not is_hex and set(".eEpP") & set(text):
            return number.real
        if number.whole is None:
            self._fail(f"{text} is too large for a signed 64-bit integer")
        return number.whole

    # --- fields --------------------------------------------------------------------------------------------

    def _fields(
        self, node: n.Field | n.Variable | n.Chain, rest: Sequence[n.Operand], last: tuple[Any, ...], dot: Any
    ) -> Any:
        """`.a.b`, `$x.a` or `(...).a`. The last field may be a method with arguments."""
        self._node = node
        match node:
            case n.Field():
                value = dot
            case n.Variable(name):
                value = self._find(name)
                if not node.fields:
                    self._no_arguments((node, *rest), last)
                    return value
            case n.Chain(base):
                if isinstance(base, n.Nil):
                    self._fail("nil has no fields")
                value = self._operand(base, dot)
        for name in node.fields[:-1]:
            value = self._field(value, name, node, (), (), dot)
        return self._field(value, node.fields[-1], node, rest, last, dot)

    def _field(
        self, value: Any, name: str, node: n.Operand, rest: Sequence[n.Operand], last: tuple[Any, ...], dot: Any
    ) -> Any:
        """A field or method of `value`."""
        if value is None:
            if self._strict:
                self._fail(f"cannot read the key {quoted(name)} of nil")
            return None
        type = type_name(value)
        method = getattr(value, "methods", {}).get(name)
        if method is not None:
            if is_nil(value) and not type.startswith("*template."):
                self._fail(f"cannot call the method {name} of nil")
            bound = Function(method.parameters[1:], method.rest, method.result, partial(method.run, value))
            return self._call(bound, name, node, rest, last, dot)
        if value is _NIL or (type.startswith("*") and is_nil(value)):
            self._fail(f"cannot read the field {name} of nil; test the value first with `if` or `with`")
        if isinstance(value, Struct) and name in value.fields:
            if rest or last:
                self._fail(f"{name} is a field, so it takes no arguments")
            return value.fields[name]
        if isinstance(value, Mapping) and type.lstrip("*").startswith(("map[string]", f"map[{ANY}]", "dep")):
            if rest or last:
                self._fail(f"{name} is a map key, so it takes no arguments")
            if name not in value and self._strict:
                self._fail(f"the map has no key {quoted(name)}")
            return _held(value, value[name] if name in value else lacking(value))
        self._fail(f"{describe(value)} has no field {name}")

    # --- calls ---------------------------------------------------------------------------------------------

    def _call(
        self,
        function: Function,
        name: str,
        node: n.Command | n.Operand,
        operands: Sequence[n.Operand],
        last: tuple[Any, ...],
        dot: Any,
    ) -> Any:
        self._check_count(function, name, len(operands) + len(last))
        if name in ("and", "or") and function is BUILT_IN[name]:
            return self._either(name == "or", operands, last, dot)
        arguments = [
            self._argument(operand, function.type_at(at), dot, f"argument {at + 1} of {name}")
            for at, operand in enumerate(operands)
        ]
        if last:
            arguments.append(self._fit(last[0], function.type_at(len(operands)), f"the value piped into {name}"))
        if name in _ON_TEXT:
            arguments = [_as_text(one) for one in arguments]
        if time.thread_time() > self._ends_at:
            self._fail(f"the template computes for more than {self._max_seconds:g} s")
        try:
            result = function(*arguments)
        except (_Placed, RecursionError):
            raise
        except (n.TemplateError, TypeError, ValueError, KeyError, ArithmeticError, AttributeError) as error:
            self._node = node
            subject = name if isinstance(error, ArgumentError) else f"{name}:"
            redacted = error.redacted if isinstance(error, n.TemplateError) else n.REDACTED
            self._fail(f"{subject} {error}", f"{subject} {redacted}")
        self._weigh(result)
        return result

    def _check_count(self, function: Function, name: str, given: int) -> None:
        wanted = len(function.parameters)
        if given < wanted or (given > wanted and not function.rest):
            least = "at least " if function.rest else ""
            self._fail(f"{name} takes {least}{counted(wanted, 'argument')}, but got {given}")

    def _weigh(self, result: Any) -> None:
        """Raises: TemplateError when function results exceed the memory limit."""
        if isinstance(result, str):
            self._made += len(result)
        elif isinstance(result, list | dict):
            self._made += 50 * len(result)
        if self._made > MAX_MADE:
            self._fail(f"the template's functions return more than {MAX_MADE} characters")

    def _either(self, stops_at: bool, operands: Sequence[n.Operand], last: tuple[Any, ...], dot: Any) -> Any:
        """`and` and `or`, which short-circuit."""
        value: Any = None
        for operand in operands:
            value = self._argument(operand, ANY, dot, "an operand")
            if is_true(value) is stops_at:
                return value
        return last[0] if last else value

    def _argument(self, operand: n.Operand, type: str, dot: Any, label: str) -> Any:
        """An argument, converted to the parameter's type. `label` names the argument in errors."""
        if isinstance(operand, n.Nil):
            self._node = operand
            if kind_of_type(type) not in ("interface", "map", "slice", "ptr", "chan", "func"):
                self._fail(type_mismatch(type, None, label))
            return None
        if type == ANY or not isinstance(operand, n.Bool | n.String | n.Number):
            return self._fit(self._operand(operand, dot), type, label)
        self._node = operand
        return self._literal(operand, type, label)

    def _literal(self, node: n.Bool | n.String | n.Number, type: str, label: str) -> Any:
        """A number literal converts to several types."""
        expected = kind_of_type(type).rstrip("0123456789")
        match node, expected:
            case (n.Bool(value), "bool") | (n.String(value), "string"):
                return value
            case n.Number(whole=int() as whole), "int":
                return whole if type == "int" else Int64(whole)
            case n.Number(unsigned=int() as unsigned), "uint":
                return Uint64(unsigned)
            case n.Number(real=float() as real), "float":
                return real
        self._fail(f"{label} must be {describe_type(type)}, but is {n.show(node)}")

    def _fit(self, value: Any, type: str, label: str) -> Any:
        """A value as an argument of that type."""
        if type == ANY:
            return None if value is _NIL else value
        if type == "string":
            value = _as_text(value)
        found = type_name(value)
        if value is None and kind_of_type(type) in ("map", "slice", "ptr", "chan", "func"):
            return None
        if found == type or (isinstance(value, Table) and found == f"*{type}"):
            return value
        if type == "[]string" and found == "dependency.ServiceTags":
            return value
        self._fail(type_mismatch(type, value, label))


def _element(value: Any) -> str:
    """The element type of a list or map."""
    name = type_name(value)
    return element_type(name) if "]" in name else ""


def _as_text(value: Any) -> Any:
    return value.text if isinstance(value, Struct) and value.is_text else value


def _held(around: Any, value: Any) -> Any:
    return _NIL if value is None and _element(around) == ANY else value


class _Placed(n.TemplateError):
    """An error that already includes its position."""
