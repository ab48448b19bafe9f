"""Gives the user's modules the caller's values of their globals, as `orch/runs/module_state.py` has decided."""

from __future__ import annotations

import ast
import contextlib
import copyreg
import importlib
import os
import sys
import types
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from typing import Any, NamedTuple, NoReturn

from .pickling import WARNINGS, loads

ABSENT: Any = object()
ADVICE = "To choose, pass the caller's value as an argument, or compute the node's value inside the function"


class Variable(NamedTuple):
    """The caller's value at a path of attributes below a module."""

    module: str
    path: tuple[str, ...]
    data: bytes
    is_callers: bool
    is_certain: bool
    """Otherwise a difference between the two sides gives a warning."""
    environment: tuple[str, ...]
    """The environment variables that the value was read from. If the task has one, the value is the node's."""


def look_up(module: str, path: Sequence[str]) -> Any:
    """The value at a path of attributes, or ABSENT."""
    value: Any = sys.modules.get(module, ABSENT)
    for name in path:
        value = getattr(value, name, ABSENT)
    return value


def is_same(left: object, right: object) -> bool:
    """Whether two values have equal content. `==` does not do for arrays, or for classes that do not define it."""
    compared: dict[tuple[int, int], object] = {}
    pending: list[tuple[Any, Any]] = [(left, right)]
    try:
        while pending:
            first, second = pair = pending.pop()
            if first is second or (id(first), id(second)) in compared:
                continue
            if type(first) is not type(second) or first is ABSENT or isinstance(first, (type, types.ModuleType)):
                return False
            if type(first) in (str, bytes, bytearray, int, bool, float, complex, set, frozenset, types.CodeType):
                if first != second and repr(first) != repr(second):  # NaN differs from itself
                    return False
                continue
            compared[id(first), id(second)] = pair  # keeps the IDs in use
            pending.extend(zip(_parts(first), _parts(second), strict=True))
    except Exception:  # any class may raise anything while it is taken apart
        return False
    return True


def _parts(value: Any) -> Sequence[Any]:
    if type(value) in (list, tuple):
        return list(value)
    if type(value) in (dict, types.MappingProxyType):
        return [*value, *value.values()]
    if isinstance(value, types.FunctionType):
        return [value.__code__, value.__defaults__, *(cell.cell_contents for cell in value.__closure__ or ())]
    if type(value).__module__ == "torch.storage":  # its pickle contains its address
        storage = getattr(value, "_untyped_storage", value)  # `untyped()` prints a deprecation warning
        torch = sys.modules["torch"]
        return [torch.empty(0, dtype=torch.uint8).set_(storage.cpu()).numpy()]
    reduce = copyreg.dispatch_table.get(type(value))
    reduced = reduce(value) if reduce else value.__reduce_ex__(4)
    return [list(part) if isinstance(part, Iterator) else part for part in reduced]


def _merged(present: Any, value: Any) -> Any:
    """`value`, in the object `present` where possible, because other modules may have imported that object.

    Equal items stay the node's objects, since code may compare them by identity.
    """
    kind = type(value)
    if type(present) is not kind:
        return value
    if isinstance(value, dict):
        kept = {key: present[key] for key in value if key in present and is_same(present[key], value[key])}
        present.clear()
        present.update({**value, **kept})
    elif kind is list:
        present[:] = value
    elif kind is set:
        present.clear()
        present.update(value)
    elif kind is tuple and len(present) == len(value):
        return tuple(old if is_same(old, new) else new for old, new in zip(present, value, strict=True))
    elif _has_only_attributes(value):
        _merged(vars(present), vars(value))
    else:
        return value
    return present


def _has_only_attributes(value: Any) -> bool:
    kind: Any = type(value)
    has_slots = any(vars(base).get("__slots__") for base in kind.__mro__)
    is_plain = kind.__new__ is object.__new__ and kind.__reduce_ex__ is object.__reduce_ex__ and not has_slots
    return kind is types.SimpleNamespace or (is_plain and hasattr(value, "__dict__"))


class _Unavailable:
    """A global that the import could not compute and the caller did not send. Using it raises the import's error."""

    def __init__(self, name: str, error: BaseException) -> None:
        self._name = name
        self._error = error

    def _fail(self, *arguments: object) -> NoReturn:
        raise RuntimeError(f"the node cannot compute {self._name}: pass the value as an argument") from self._error

    __getattr__ = __getitem__ = __call__ = __bool__ = __eq__ = __hash__ = __repr__ = __reduce_ex__ = _fail


class Restorer:
    """Sets the variables. As an import hook, sets those from the caller's inputs before later statements use them."""

    def __init__(self, variables: list[Variable], inputs: dict[str, dict[int, list[str]]]) -> None:
        self.inputs = inputs
        self._variables = {(variable.module, variable.path): variable for variable in variables}
        self._environment = frozenset(os.environ)

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in self.inputs else None
        if spec is None or not isinstance(spec.loader, SourceFileLoader):
            return None
        spec.loader = _Loader(name, spec.loader.path, self)
        return spec

    @contextlib.contextmanager
    def guard(self, module: str, line: int) -> Iterator[None]:
        """Surrounds a top-level statement that reads the caller's inputs, which the node may lack."""
        lines = self.inputs[module]
        namespace = vars(sys.modules[module])
        try:
            yield
        except (Exception, SystemExit) as error:
            namespace.update({name: _Unavailable(f"{module}.{name}", error) for name in lines[line]})
        for name in lines[line]:
            is_final = not any(name in names for later, names in lines.items() if later > line)
            if is_final and (variable := self._variables.get((module, (name,)))):
                with contextlib.suppress(Exception):  # its class may be defined later; `finish` tries again
                    self._restore(variable)

    def finish(self) -> None:
        """All imports come first, because one module may fill another module's registry."""
        for module, _ in self._variables:
            with contextlib.suppress(ImportError):  # if the function needs this module, its own import fails
                importlib.import_module(module)
        for variable in self._variables.values():
            try:
                if variable.module in sys.modules:
                    self._restore(variable)
            except Exception as error:
                _warn(variable, "node", f"the caller's value cannot be restored there ({error!r})")

    def _restore(self, variable: Variable) -> None:
        value = loads(variable.data)
        present = look_up(variable.module, variable.path)
        if is_same(present, value):
            return
        is_missing = present is ABSENT or type(present) is _Unavailable
        if not is_missing and not (variable.is_callers and self._environment.isdisjoint(variable.environment)):
            _warn(variable, "node", "the caller's value differs, and may describe the caller's machine")
            return
        merged = _merged(present, value)
        if merged is not present:
            setattr(look_up(variable.module, variable.path[:-1]), variable.path[-1], merged)
        if not variable.is_certain:
            _warn(variable, "caller", "the import on the node does not give that value")


def _warn(variable: Variable, side: str, reason: str) -> None:
    message = f"calls use the {side}'s value of {'.'.join((variable.module, *variable.path))}: {reason}. {ADVICE}"
    if message not in WARNINGS:
        WARNINGS.append(message)
        print(f"orch: {message}", file=sys.stderr)


class _Loader(SourceFileLoader):
    """Runs a module with `Restorer.guard` around the statements that read the caller's inputs."""

    def __init__(self, name: str, path: str, restorer: Restorer) -> None:
        super().__init__(name, path)
        self.guard = restorer.guard
        self._lines = restorer.inputs[name]

    def exec_module(self, module: types.ModuleType) -> None:
        tree = ast.parse(self.get_data(self.path), self.path)
        for position, statement in enumerate(tree.body):
            if statement.lineno in self._lines:
                guarded: Any = ast.parse(f"with __loader__.guard({self.name!r}, {statement.lineno}): pass").body[0]
                for node in ast.walk(guarded):
                    ast.copy_location(node, statement)
                guarded.body = [statement]
                tree.body[position] = guarded
        exec(compile(tree, self.path, "exec", dont_inherit=True), vars(module))
