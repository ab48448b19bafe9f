"""Finds hidden writes: mutations that are not visible at the call site (`orch/reconcile` shows the idiom).

There are six checks, each of which catches what the others miss:

- `mutable_fields` walks a type and names every field that could be mutated in place, or that holds a function.
- `hidden_outputs` analyses source: a ledger is passed as the keyword `into` and is never read, whatever name it is
  bound to; its `freeze` decides nothing; no other argument or outer value is mutated; and no state outlives the call.
- `written_parameters` is the part of that analysis that holds in every pure core: only `self` and `into` are written.
- `dropped_results` analyses source: every caller of a function that returns a value uses that value.
- `allocation_edits` analyses a scheduler's source: it copies the ledger's decisions, and makes none of its own.
- `unchanged` compares fingerprints of real values before and after a call.
"""

from __future__ import annotations

import ast
import dataclasses
import re
import types
import typing
from collections.abc import Hashable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from enum import Enum
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec
from pydantic import BaseModel

from orch.model.allocs.alloc import Allocation
from orch.model.values import FrozenMap

# --- types -------------------------------------------------------------------------------------------------

_VALUES: Final = (int, float, str, bytes, bool, type(None), Enum)
_FROZEN: Final = (tuple, frozenset, FrozenMap)
_READ_ONLY: Final = (Mapping, Sequence, AbstractSet)


def mutable_fields(kind: Any) -> tuple[str, ...]:
    """Paths of everything in a type that could be mutated in place: lists, dicts, sets and classes that are not frozen.

    Read-only interfaces (`Mapping`, `Sequence`) pass, because type checkers reject writes through them. A function
    fails, because it can close over anything. `Any` cannot be inspected: `hidden_outputs` and `unchanged` cover it.
    """
    return tuple(_mutable(kind, getattr(kind, "__name__", str(kind)), set()))


def _mutable(kind: Any, path: str, seen: set[Any]) -> Iterator[str]:
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Annotated:
        yield from _mutable(arguments[0], path, seen)
    elif origin in (typing.Union, types.UnionType):
        for argument in arguments:
            yield from _mutable(argument, path, seen)
    elif kind is Any or kind is Ellipsis or origin is typing.Literal or isinstance(kind, typing.TypeVar):
        return
    elif (origin or kind) in _READ_ONLY or (isinstance(origin or kind, type) and issubclass(origin or kind, _FROZEN)):
        for argument in arguments:
            yield from _mutable(argument, f"{path}[]", seen)
    elif isinstance(kind, type) and issubclass(kind, _VALUES):
        return
    elif not _is_frozen(kind) or "__call__" in dir(kind):
        yield f"{path}: {kind if origin else getattr(kind, '__name__', kind)}"
    elif kind not in seen:
        seen.add(kind)
        for name, field in typing.get_type_hints(kind, include_extras=True).items():
            if typing.get_origin(field) is not typing.ClassVar and not name.startswith(("_", "model_")):
                yield from _mutable(field, f"{path}.{name}", seen)


def _is_frozen(kind: Any) -> bool:
    if not isinstance(kind, type):
        return False
    if issubclass(kind, msgspec.Struct):
        return bool(kind.__struct_config__.frozen)
    if issubclass(kind, BaseModel):
        return bool(kind.model_config.get("frozen"))
    parameters = getattr(kind, "__dataclass_params__", None)
    return parameters is not None and bool(parameters.frozen)


# --- values ------------------------------------------------------------------------------------------------


@contextmanager
def unchanged(*values: Any) -> Iterator[None]:
    """Fail if any of these values has been mutated, at any depth, when the block exits."""
    before = [fingerprint(value) for value in values]
    yield
    for value, print_before in zip(values, before, strict=True):
        assert fingerprint(value) == print_before, f"changed in place: {type(value).__name__}"


def fingerprint(value: Any) -> Hashable:
    """The whole content of a value, including order, as nested tuples. Functions are compared by identity."""
    if isinstance(value, str | int | float | bytes | None):
        return value
    if isinstance(value, msgspec.Struct):
        return (type(value), *(fingerprint(getattr(value, name)) for name in value.__struct_fields__))
    if isinstance(value, BaseModel):
        return (type(value), fingerprint(vars(value)))
    if isinstance(value, Mapping):
        return (type(value), *((key, fingerprint(item)) for key, item in value.items()))
    if isinstance(value, AbstractSet):
        return (type(value), frozenset(map(fingerprint, value)))
    if isinstance(value, Sequence):
        return (type(value), *map(fingerprint, value))
    if dataclasses.is_dataclass(value):
        return (type(value), *(fingerprint(getattr(value, field.name)) for field in dataclasses.fields(value)))
    return id(value)


# --- source ------------------------------------------------------------------------------------------------

LEDGERS: Final = frozenset({"Changes"})
"""Write-only accumulator classes: they may mutate themselves, and are passed as `into=`."""
_MUTATORS: Final = frozenset(
    {
        "append", "extend", "insert", "remove", "pop", "popitem", "clear", "sort", "reverse", "add", "discard",
        "update", "setdefault", "appendleft", "popleft", "rotate", "subtract", "difference_update",
        "intersection_update", "symmetric_difference_update", "__setitem__", "__delitem__", "__setattr__",
        "__iadd__", "send", "write",
    }
)  # fmt: skip
_UNAMBIGUOUS: Final = _MUTATORS - {"update"}
"""The names that mean a write even without a call. `update` is also a block of a job."""
_WRITING_CALLS: Final = frozenset(
    {
        "setattr",
        "delattr",
        "force_setattr",
        "heappush",
        "heappop",
        "heapify",
        "heappushpop",
        "heapreplace",
        "shuffle",
        "insort",
        "next",
        "setitem",
        "delitem",
    }
)
_CLASSES: Final = frozenset({"list", "dict", "set", "object"})
_CONTAINERS: Final = frozenset({"list", "dict", "set", "defaultdict", "Counter", "deque", "OrderedDict"})
_CONSTANT_MAKERS: Final = frozenset({"frozenset", "tuple", "FrozenMap", "TypeVar", "attrgetter"})
"""The calls, apart from those of records, whose results may outlive a call."""
_STATEFUL: Final = frozenset({"SimpleNamespace", "WeakValueDictionary", "Random"})
_COPYING_CALLS: Final = frozenset({"GroupResult", "tuple", "get", "items"})
_FRESH: Final = (ast.List, ast.Dict, ast.Set, ast.ListComp, ast.DictComp, ast.SetComp, ast.GeneratorExp)

Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


class Finding(NamedTuple):
    """A hidden write and its location."""

    line: int
    what: str


def hidden_outputs(source: str) -> tuple[Finding, ...]:
    """Writes that the signature does not declare, ledgers that are read or not passed as `into`, and lasting state."""
    in_functions = (finding for function, owner in _functions(source) for finding in _check(function, owner))
    tree = ast.parse(source)
    return tuple(sorted((*in_functions, *_lasting_state(tree), *_disguised_ledgers(tree), *_deciding_freezes(tree))))


def written_parameters(source: str) -> tuple[str, ...]:
    """`function(parameter)` for each parameter that a function writes into, other than `self`, `cls` and `into`."""
    found = set()
    for function, _ in _functions(source):
        nodes = [node for node in _own_nodes(function) if not isinstance(node, ast.AugAssign)]
        rebound = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
        given = _parameters(function) - rebound - {"self", "cls", "into", getattr(function.args.kwarg, "arg", "")}
        written = (_written(node) for node in nodes)
        roots = {_root(target) for target in written if target is not None and not isinstance(target, ast.Call)}
        found |= {f"{getattr(function, 'name', 'lambda')}({name})" for name in roots & given}
    return tuple(sorted(found))


def dropped_results(source: str, silent: AbstractSet[str] = frozenset()) -> tuple[Finding, ...]:
    """Calls whose result is discarded although the function returns a value, or is not known to return None.

    `silent` names functions of other modules that return None; `returning_nothing` finds them.
    """
    silent = returning_nothing(source) | silent
    found = []
    for function, _ in _functions(source):
        fresh = _fresh_names(function)
        for node in _own_nodes(function):
            if not isinstance(node, ast.Expr) or not isinstance(node.value, ast.Call):
                continue
            callee = node.value.func
            name = callee.attr if isinstance(callee, ast.Attribute) else ast.unparse(callee)
            writes_own = _root(callee) in fresh and name in _MUTATORS
            if name not in silent and not writes_own and _root(callee) not in ("self", "into"):
                found.append(Finding(node.lineno, f"the result of `{ast.unparse(callee)}` is dropped"))
    return tuple(sorted(found))


_DECISIONS: Final = frozenset({"Stop", "Replacement"}) | LEDGERS
_PLACEMENT_FIELDS: Final = frozenset(
    {"id", "name", "node_id", "node_name", "allocated_resources", "metrics", "preempted_allocations"}
)
"""The fields of an allocation that follow from the choice of its node."""
_STATE_FIELDS: Final = frozenset(Allocation.__struct_fields__) - _PLACEMENT_FIELDS
_DRAFT_WRITES: Final = frozenset({"stop", "put", "put_finished", "put_unless_changed", "note_on_stop"})


def allocation_edits(source: str) -> tuple[str, ...]:
    """`function(what)` for each place where a scheduler may decide about an allocation, instead of copying a decision.

    That is a `replace` of a field of an allocation's state, a decision or a ledger that the scheduler constructs, and
    a write to the plan's draft that passes anything but one finished record. Types are unknown here, so a `replace`
    of another record with such a field is named too.
    """
    found = set()
    for function, _ in _functions(source):
        calls = (node for node in _own_nodes(function) if isinstance(node, ast.Call))
        found |= {f"{getattr(function, 'name', 'lambda')}({what})" for call in calls for what in _edits(call)}
    return tuple(sorted(found))


def _edits(call: ast.Call) -> Iterator[str]:
    name = getattr(call.func, "attr", ast.unparse(call.func))
    if name in _DECISIONS:
        yield name
    elif name == "replace":
        fields = (keyword.arg or "**" for keyword in call.keywords)
        yield from (field for field in fields if field in _STATE_FIELDS or field == "**")
    elif name in _DRAFT_WRITES and isinstance(call.func, ast.Attribute):
        is_copy = len(call.args) == 1 and re.fullmatch(r"[\w.]+(\.as_stop\(\))?", ast.unparse(call.args[0]))
        if call.keywords or not is_copy:
            yield name


def _functions(source: str) -> Iterator[tuple[Function, str]]:
    """Every function with the name of the class that it belongs to."""
    tree = ast.parse(source)
    owners = {
        id(member): node.name for node in ast.walk(tree) if isinstance(node, ast.ClassDef) for member in node.body
    }
    for node in ast.walk(tree):
        if isinstance(node, Function):
            yield node, owners.get(id(node), "")


def returning_nothing(source: str) -> frozenset[str]:
    """Names of the functions that are declared to return None."""
    return frozenset(
        getattr(function, "name", "")
        for function, _ in _functions(source)
        if isinstance(returns := getattr(function, "returns", None), ast.Constant) and returns.value is None
    )


def _body(function: Function) -> Sequence[ast.AST]:
    return function.body if isinstance(function.body, list) else [function.body]


def _own_nodes(function: Function) -> Iterator[ast.AST]:
    """The nodes of a function's body without those of the functions inside it."""
    waiting: list[ast.AST] = list(_body(function))
    while waiting:
        node = waiting.pop()
        yield node
        if not isinstance(node, Function):
            waiting.extend(ast.iter_child_nodes(node))


def _check(function: Function, owner: str) -> Iterator[Finding]:
    fresh = _fresh_names(function)
    grouping = fresh & _grouping_dicts(function)
    yield from _signature(function)
    yield from _ledger_reads(function)
    yield from _private_reads(function)
    called = {id(node.func) for node in _own_nodes(function) if isinstance(node, ast.Call)}
    for node in _own_nodes(function):
        is_kept_method = isinstance(node, ast.Attribute) and node.attr in _UNAMBIGUOUS and id(node) not in called
        written = node.value if is_kept_method else _written(node)
        is_ledger_itself = written is not None and owner in LEDGERS and _root(written) == "self"
        if written is not None and not is_ledger_itself and not _is_own(written, fresh, grouping):
            yield Finding(getattr(node, "lineno", 0), f"writes into `{ast.unparse(written)}`, which came from outside")
        if isinstance(node, ast.Global | ast.Nonlocal):
            yield Finding(node.lineno, f"keeps state outside the function: {', '.join(node.names)}")


def _grouping_dicts(function: Function) -> set[str]:
    """The names of the dicts whose members start as empty containers of their own."""
    pattern = re.compile(r"(\w+).* = (defaultdict\(\w+\)|\{\w+: \[\] for .*\})")
    assignments = (ast.unparse(node) for node in _own_nodes(function) if isinstance(node, ast.Assign | ast.AnnAssign))
    return {found[1] for found in map(pattern.fullmatch, assignments) if found}


def _is_own(value: ast.expr, fresh: AbstractSet[str], grouping: AbstractSet[str]) -> bool:
    """Whether the function has made this container. The members of such a container may still be the caller's."""
    if isinstance(value, ast.Subscript):
        return ast.unparse(value.value) in grouping
    if isinstance(value, ast.Call) and isinstance(value.func, ast.Attribute) and value.func.attr == "setdefault":
        return _is_own(value.func.value, fresh, grouping) and _is_fresh(value.args[-1])
    return value.id in fresh if isinstance(value, ast.Name) else _is_fresh(value)


def _written(node: ast.AST) -> ast.expr | None:
    """The expression that this node mutates, if any."""
    if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store | ast.Del):
        return node.value
    if isinstance(node, ast.AugAssign) and isinstance(node.target, ast.Name):
        return node.target  # a list or a set grows in place, under any of its names
    if not isinstance(node, ast.Call):
        return None
    is_method = isinstance(node.func, ast.Attribute)
    name = node.func.attr if isinstance(node.func, ast.Attribute) else ast.unparse(node.func)
    is_unbound = is_method and _root(node.func) in _CLASSES  # list.append(found, alloc)
    if name in _WRITING_CALLS or (is_unbound and name in _MUTATORS):
        return node.args[0] if node.args else None
    if isinstance(node.func, ast.Attribute) and name in _MUTATORS and _root(node.func) != "into":
        return node.func.value
    return None


def _signature(function: Function) -> Iterator[Finding]:
    """A ledger must be keyword-only and named `into`; mutable defaults and caching are not allowed."""
    arguments = function.args
    for argument in (*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs):
        is_ledger = argument.annotation is not None and _names_ledger(argument.annotation)
        is_into = argument.arg == "into"
        if (is_ledger or is_into) and not (is_ledger and is_into and argument in arguments.kwonlyargs):
            yield Finding(function.lineno, f"`{argument.arg}` must be a ledger, keyword-only and named `into`")
    for default in (*arguments.defaults, *arguments.kw_defaults):
        if default is not None and _holds_mutable(default):
            yield Finding(function.lineno, f"the default `{ast.unparse(default)}` outlives the call")
    for decorator in getattr(function, "decorator_list", ()):
        if "cache" in ast.unparse(decorator):
            yield Finding(function.lineno, "a cache outlives the call")


def _names_ledger(annotation: ast.expr) -> bool:
    """Whether a type mentions a ledger anywhere: optional, quoted, qualified or inside a container."""
    return not LEDGERS.isdisjoint(re.findall(r"\w+", ast.unparse(annotation)))


def _ledger_reads(function: Function) -> Iterator[Finding]:
    """Every use of a ledger but these: `into.stop(...)` as a statement, `into=NAME`, and its creator's `NAME.freeze()`.

    A new ledger must get a plain name at once. No other name can then be bound to it, since that would be a use.
    """
    nodes = [node for part in _body(function) for node in ast.walk(part)]  # an inner function can capture a ledger
    bindings = [node for node in nodes if isinstance(node, ast.Assign) and _is_new_ledger(node.value)]
    named = [node for node in bindings if len(node.targets) == 1 and isinstance(node.targets[0], ast.Name)]
    created = {node.targets[0].id for node in named}
    statements = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    method_calls = [node for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)]
    freezes = [call for call in method_calls if call.func.attr == "freeze" and _root(call) in created]
    writes = [call for call in method_calls if id(call) in statements and _root(call) == "into"]
    handed_on = [node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "into"]
    allowed = {id(node) for node in (*handed_on, *(call.func.value for call in (*freezes, *writes)))}
    allowed |= {id(part) for node in named for part in (node.targets[0], node.value.func)}
    for node in nodes:
        if isinstance(node, ast.Name) and node.id in {"into", *created, *LEDGERS} and id(node) not in allowed:
            yield Finding(node.lineno, f"the ledger `{node.id}` is read, kept, or written without `into=`")
    for node in handed_on:
        if ast.unparse(node) not in {"into", *created}:
            yield Finding(node.lineno, f"`{ast.unparse(node)}` is passed as `into=`, and is no ledger")
    for call in freezes:
        position = (call.lineno, call.col_offset)
        own = [node for node in handed_on if _root(node) == _root(call)]
        reachable = _return_around(call, nodes) or nodes  # no write follows a `return`
        if any((node.lineno, node.col_offset) > position and node in reachable for node in own):
            yield Finding(call.lineno, f"the ledger `{_root(call)}` is read by `freeze` before its last write")


def _is_new_ledger(value: ast.expr) -> bool:
    return isinstance(value, ast.Call) and isinstance(value.func, ast.Name) and value.func.id in LEDGERS


def _return_around(call: ast.Call, nodes: Sequence[ast.AST]) -> list[ast.AST]:
    """The nodes of the `return` statement that contains the call; empty without such a statement."""
    returns = (list(ast.walk(node)) for node in nodes if isinstance(node, ast.Return))
    return next((parts for parts in returns if call in parts), [])


def _disguised_ledgers(tree: ast.Module) -> Iterator[Finding]:
    """The ways to get a ledger that `_ledger_reads` cannot follow: another name for its class, or a record's field."""
    fields = [node for scope in ast.walk(tree) if isinstance(scope, ast.ClassDef) for node in scope.body]
    for node in ast.walk(tree):
        is_renamed = isinstance(node, ast.alias) and node.name in LEDGERS and node.asname is not None
        is_qualified = isinstance(node, ast.Attribute) and node.attr in LEDGERS
        is_assigned = isinstance(node, ast.Assign | ast.AnnAssign) and getattr(node.value, "id", "") in LEDGERS
        is_field = isinstance(node, ast.AnnAssign) and node in fields and _names_ledger(node.annotation)
        if is_renamed or is_qualified or is_assigned or is_field:
            yield Finding(node.lineno, f"`{ast.unparse(node)}` hides a ledger")


def _deciding_freezes(tree: ast.Module) -> Iterator[Finding]:
    """A ledger's `freeze` takes no arguments, and is one `return` that copies: it selects, sorts and writes nothing."""
    ledgers = (node for node in ast.walk(tree) if isinstance(node, ast.ClassDef) and node.name in LEDGERS)
    for freeze in (node for ledger in ledgers for node in ledger.body if getattr(node, "name", "") == "freeze"):
        statements = freeze.body[1:] if ast.get_docstring(freeze) else freeze.body
        if _parameters(freeze) != {"self"} or [type(node) for node in statements] != [ast.Return]:
            yield Finding(freeze.lineno, "`freeze` must take no arguments, and only return what was written")
        for node in _own_nodes(freeze):
            if _decides(node):
                yield Finding(freeze.lineno, f"`freeze` decides in `{ast.unparse(node).strip()}`")
    for node in ast.walk(tree):
        is_freeze = isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "freeze"
        if is_freeze and (node.args or node.keywords):
            yield Finding(node.lineno, f"`{ast.unparse(node)}` leaves a decision to `freeze`")


def _decides(node: ast.AST) -> bool:
    if isinstance(node, ast.Call):
        return getattr(node.func, "attr", ast.unparse(node.func)) not in _COPYING_CALLS
    is_filter = isinstance(node, ast.comprehension) and bool(node.ifs)
    return is_filter or isinstance(node, ast.Subscript | ast.IfExp | ast.Compare | ast.BinOp)


def _private_reads(function: Function) -> Iterator[Finding]:
    """The insides of another object, such as `changes._stops`, whatever name the object has here."""
    for node in _own_nodes(function):
        is_private = isinstance(node, ast.Attribute) and node.attr.startswith("_")
        if is_private and ast.unparse(node.value) not in ("self", "cls"):
            yield Finding(node.lineno, f"reaches into `{ast.unparse(node)}`")
        if isinstance(node, ast.Call) and re.match(r"(vars|globals)\(|getattr\(.*, '_", ast.unparse(node)):
            yield Finding(node.lineno, f"`{ast.unparse(node)}` can reach the insides of any object")


def _lasting_state(scope: ast.Module | ast.ClassDef) -> Iterator[Finding]:
    """Mutable values of a module or a class. msgspec gives each record its own copy of an empty default."""
    waiting: list[ast.AST] = list(scope.body)
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.ClassDef):
            yield from _lasting_state(node)
        elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            is_exempt = ast.unparse(node).startswith("__all__ =") or _is_default_of_field(node, scope)
            if not is_exempt and _holds_mutable(node.value):
                yield Finding(node.lineno, f"the mutable value `{ast.unparse(node.value)}` outlives every call")
        elif not isinstance(node, Function):
            waiting.extend(ast.iter_child_nodes(node))


def _is_default_of_field(node: ast.Assign | ast.AnnAssign, scope: ast.Module | ast.ClassDef) -> bool:
    is_in_record = isinstance(scope, ast.ClassDef) and "Record" in map(ast.unparse, scope.bases)
    is_read_only = isinstance(node, ast.AnnAssign) and ast.unparse(node.annotation).startswith("Mapping[")
    return is_in_record and is_read_only and ast.unparse(node.value) == "{}"


def _holds_mutable(value: ast.expr) -> bool:
    """Whether a value may be mutable, or have a mutable part. Any function could return a list, so few calls pass."""
    if isinstance(value, ast.Call):
        name = ast.unparse(value.func).partition("[")[0].removesuffix(".model_construct").rpartition(".")[2]
        arguments = [*value.args, *(keyword.value for keyword in value.keywords)]
        if name in _CONSTANT_MAKERS:  # `frozenset({1})` makes a copy, so only the members of the literal matter
            literals = [list(ast.iter_child_nodes(one)) if _is_fresh(one) else [one] for one in arguments]
            return any(map(_holds_mutable, chain.from_iterable(literals)))
        is_record = name[:1].isupper() and name not in _CONTAINERS | _STATEFUL | LEDGERS
        return not is_record or any(map(_holds_mutable, arguments))
    if isinstance(value, ast.Tuple | ast.BinOp | ast.BoolOp | ast.IfExp):
        return any(map(_holds_mutable, ast.iter_child_nodes(value)))
    return _is_fresh(value)


def _parameters(function: Function) -> frozenset[str]:
    arguments = function.args
    return frozenset(
        argument.arg
        for argument in (
            *arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs, arguments.vararg, arguments.kwarg
        )
        if argument is not None
    )  # fmt: skip


def _fresh_names(function: Function) -> set[str]:
    """Local names that are only ever bound to objects created in this function, which it may therefore mutate."""
    made: set[str] = set()
    given: set[str] = set(_parameters(function))
    for node in _own_nodes(function):
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names = {target.id for target in targets if isinstance(target, ast.Name)}
            (made if _is_fresh(node.value) else given).update(names)
            unpacked = (
                part for target in targets if isinstance(target, ast.Tuple | ast.List) for part in ast.walk(target)
            )
            given |= {part.id for part in unpacked if isinstance(part, ast.Name)}
        elif isinstance(node, ast.For | ast.comprehension | ast.NamedExpr):
            given |= {name.id for name in ast.walk(node.target) if isinstance(name, ast.Name)}
        elif isinstance(node, ast.withitem) and node.optional_vars is not None:
            given.add(_root(node.optional_vars))
        elif isinstance(node, ast.MatchAs) and node.name is not None:
            given.add(node.name)
    return made - given


def _is_fresh(value: ast.expr) -> bool:
    if isinstance(value, ast.Call):
        return ast.unparse(value.func) in _CONTAINERS | LEDGERS
    if isinstance(value, ast.IfExp):
        return _is_fresh(value.body) and _is_fresh(value.orelse)
    return isinstance(value, _FRESH)


def _root(node: ast.expr) -> str:
    """The root name of `a.b[c].d()`; empty if the expression starts with a new value."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node.id if isinstance(node, ast.Name) else ""
