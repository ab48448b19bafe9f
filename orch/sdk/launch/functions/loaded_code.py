"""Compares the functions that a module has in memory with the code of a source text.

Positions do not count, so a comment or a blank line is no difference.
"""

from __future__ import annotations

import ast
import dis
import functools
import importlib.util
import warnings
from collections import defaultdict
from collections.abc import Iterable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Final, NamedTuple, final

from orch.task.calls.values import look_up

MAX_WRAPPERS: Final = 20
_CONTEXTUAL: Final = frozenset({"NOP", "EXTENDED_ARG", "PUSH_NULL", "NOT_TAKEN"})
"""The instructions that depend on the line breaks in a function, or on the imports around that function."""
_JUMPS: Final = frozenset({*dis.hasjrel, *dis.hasjabs})


class LoadedFunction(NamedTuple):
    """A function or a method, with the global through which it was found."""

    variable: str
    function: FunctionType


def functions_of(module: ModuleType) -> list[LoadedFunction]:
    """The functions and methods that a module has defined, without their decorators."""
    found = []
    visited: set[int] = set()
    pending = list(vars(module).copy().items())
    while pending:
        variable, value = pending.pop()
        value = _undecorated(value)
        if id(value) in visited:
            continue
        visited.add(id(value))
        if issubclass(type(value), type) and vars(value).get("__module__") == module.__name__:
            pending += [(variable, member) for member in vars(value).copy().values()]
        elif type(value) is FunctionType and value.__globals__.get("__name__") == module.__name__:
            found.append(LoadedFunction(variable, value))
        pending += [(variable, inner) for inner in _held_by(value, module)]
    return found


def _undecorated(value: object) -> object:
    """Reads only the object's own attributes, because a proxy may run any code for others."""
    for _ in range(MAX_WRAPPERS):
        try:
            value = object.__getattribute__(value, "__wrapped__")
        except Exception:  # any class may raise anything for an attribute
            break
    return value


def _held_by(value: object, module: ModuleType) -> Iterator[object]:
    """The functions in a property, or in the closure of a decorator that does not set `__wrapped__`."""
    if type(value) is property:
        yield from (value.fget, value.fset, value.fdel)
    elif type(value) is functools.cached_property:
        yield value.func
    elif type(value) is FunctionType:
        for cell in value.__closure__ or ():
            try:
                inner = cell.cell_contents
            except ValueError:  # the variable has no value yet
                continue
            if type(inner) is FunctionType and inner.__globals__ is vars(module):
                yield inner


def is_same_code(first: CodeType, second: CodeType) -> bool:
    return first == second or _outline(first) == _outline(second)


def _outline(code: CodeType) -> list[object]:
    """The parameters and the instructions. A jump has the position of its target among these instructions."""
    instructions: list[dis.Instruction] = []
    positions = {}
    for instruction in dis.get_instructions(code):
        positions[instruction.offset] = len(instructions)
        if instruction.opname not in _CONTEXTUAL:
            instructions.append(instruction)
    outline: list[object] = [code.co_argcount, code.co_posonlyargcount, code.co_kwonlyargcount, code.co_varnames]
    for instruction in instructions:
        argument = instruction.argval
        if instruction.opcode in _JUMPS:
            argument = positions.get(argument)
        elif instruction.opcode in dis.hasconst:
            argument = _constant(code.co_consts[instruction.arg or 0])
        elif (instruction.opname, argument) == ("STORE_NAME", "__firstlineno__"):
            outline.pop()  # a class notes its line, which a comment above it changes
        outline.append((instruction.opname, argument))
    return outline


def _constant(value: object) -> object:
    if isinstance(value, CodeType):
        return _outline(value)
    return value if isinstance(value, frozenset) else repr(value)  # 1, 1.0 and True are equal


def _nested(code: CodeType) -> Iterator[CodeType]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield inner
            yield from _nested(inner)


def _imported_names(node: ast.stmt) -> Iterator[tuple[str, tuple[str, ...]]]:
    if isinstance(node, ast.Import):
        yield from ((alias.asname, (alias.name,)) for alias in node.names if alias.asname)
    elif isinstance(node, ast.ImportFrom):
        source = "." * node.level + (node.module or "")
        yield from ((alias.asname or alias.name, (source, alias.name)) for alias in node.names)


@final
class CompiledSource:
    """The code of a source text. Raises: SyntaxError, ValueError, RecursionError."""

    def __init__(self, data: bytes) -> None:
        with warnings.catch_warnings(action="ignore"):  # the import has shown them
            tree = ast.parse(data)
            self.code = compile(tree, "", "exec", dont_inherit=True)
        self._codes: defaultdict[str, list[CodeType]] = defaultdict(list)
        for code in _nested(self.code):
            self._codes[code.co_qualname].append(code)
        self._signatures = {
            (node.name, min(part.lineno for part in (node, *node.decorator_list))): node.args
            for node in ast.walk(tree)
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        }
        self.imports = dict(pair for node in tree.body for pair in _imported_names(node))
        """What the top level's imports bind each name to: a module, which may be relative, and its attributes."""

    def has_import(self, name: str, module: ModuleType) -> bool:
        """Whether a module's global is what this source imports under that name."""
        source, *attributes = self.imports[name]
        try:
            imported = look_up(importlib.util.resolve_name(source, module.__package__), attributes)
        except ImportError:  # a relative import that leads out of the package
            return False
        return imported is vars(module).get(name)

    def versions(self, function: FunctionType) -> list[CodeType]:
        """The code that the source has under a function's name. A patched function's code may have another name."""
        return self._codes.get(function.__code__.co_qualname) or self._codes.get(function.__qualname__, [])

    def defines(self, function: FunctionType) -> bool:
        """Whether the source has this very function."""
        versions = self.versions(function)
        return any(is_same_code(code, function.__code__) and self._has_defaults(code, function) for code in versions)

    def _has_defaults(self, code: CodeType, function: FunctionType) -> bool:
        """Defaults are no part of a function's code. Only constants can be compared."""
        signature = self._signatures.get((code.co_name, code.co_firstlineno))
        if signature is None:
            return True
        by_keyword = function.__kwdefaults__ or {}
        pairs: Iterable[tuple[ast.expr | None, object]] = [
            *zip(reversed(signature.defaults), reversed(function.__defaults__ or ()), strict=False),
            *(
                (default, by_keyword[parameter.arg])
                for parameter, default in zip(signature.kwonlyargs, signature.kw_defaults, strict=True)
                if parameter.arg in by_keyword
            ),
        ]
        return all(repr(node.value) == repr(value) for node, value in pairs if isinstance(node, ast.Constant))
