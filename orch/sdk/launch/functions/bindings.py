"""Notices that a caller has set a global again, although the new value equals the old.

A kept worker's calls change the worker's own copy of a global. After `HISTORY = []`, the caller's pickle is what it was
when the worker started, so only the identity of the list shows that the next call must start from an empty list.
"""

from __future__ import annotations

import enum
import io
import itertools
import pickle
import types
from collections.abc import Callable, Iterable, Sequence
from pathlib import PurePath
from typing import Any, Final, NamedTuple, final

from orch.task.calls import kept_state
from orch.task.calls.picklers import is_decorated
from orch.task.calls.values import look_up

MAX_MEMBERS: Final = 64
"""So many items and attributes of each global are watched too, as for `STATE["history"] = []`."""
MAX_ASSIGNED_BYTES: Final = 32 << 10
"""Each later call carries the values that were set again. Larger values need a new worker."""
_IMMUTABLE: Final = (
    str, bytes, int, float, complex, type(None), tuple, frozenset, range, PurePath, enum.Enum, types.CodeType,
    types.MethodType, types.BuiltinFunctionType,
)  # fmt: skip
_NAMED: Final = (type, types.FunctionType, types.ModuleType)

Address = tuple[str, str]
"""A module, and the name of a global."""
Pickled = Callable[[object], tuple[bytes, Iterable[object]]]
"""Gives a value's pickle, and the objects in that pickle."""


class Binding(NamedTuple):
    """A variable that a run's function uses, with the caller's object."""

    name: str
    value: object
    address: Address | None = None
    """Where a running worker can be given the value; None for a variable of a closure, for example."""
    place: tuple[str, Sequence[str]] | None = None
    """The module and the attributes that lead to the caller's present value; None for a variable of a closure."""
    read: Callable[[], object] | None = None
    """Gives the present value of a variable without a place."""

    def present_value(self) -> object:
        if self.place is not None:
            return look_up(*self.place)
        return self.value if self.read is None else self.read()


class NeedsWorker(Exception):
    """A variable was set again, and only a new worker can get the value. The message is the variable's name."""


class _Watched(NamedTuple):
    value: object
    members: list[object]


class _Assignment(NamedTuple):
    number: int
    addresses: set[Address]
    values: bytes


class _Step(NamedTuple):
    function: Callable[..., None]
    arguments: tuple[object, ...]

    def __reduce__(self) -> tuple[Any, ...]:
        return tuple(self)


def prefix_calling(function: Callable[..., None], *arguments: object) -> bytes:
    """Opcodes that call a function in the worker's process and leave nothing behind, so that any pickle can follow."""
    buffer = io.BytesIO()
    pickler = pickle.Pickler(buffer, protocol=3)  # which has no frames
    pickler.fast = True  # the following pickle numbers its memo from 0
    pickler.dump(_Step(function, arguments))
    return buffer.getvalue().removesuffix(pickle.STOP) + pickle.POP


def _prefix(assignments: Sequence[_Assignment], *, is_first: bool) -> bytes:
    values = [(assignment.number, assignment.values) for assignment in assignments]
    return prefix_calling(kept_state.prepare, is_first, values)


FIRST_PREFIX: Final = _prefix((), is_first=True)
"""Precedes the pickled arguments of a job's first call."""


@final
class WorkerBindings:
    """The caller's objects of which one worker has copies."""

    def __init__(self, bindings: Sequence[Binding]) -> None:
        self._watched = [_watch(binding) for binding in bindings]
        self._assignments: list[_Assignment] = []
        self.prefix = _prefix((), is_first=False)
        """Precedes the pickled arguments of each later call, and has the globals that were set again."""

    @property
    def assigning_prefix(self) -> bytes:
        """As `prefix`, for an executor, whose calls expect no state of earlier calls. Empty without assignments."""
        return _prefix(self._assignments, is_first=True) if self._assignments else b""

    def extend(self, bindings: Sequence[Binding]) -> None:
        """Take the bindings of further functions too. The earlier bindings are among them, and have not changed."""
        self._watched = [_watch(binding) for binding in bindings]

    def update(self, bindings: Sequence[Binding], pickled: Pickled) -> None:
        """Take the bindings of a further call, whose values equal the earlier ones. Raises: NeedsWorker."""
        if len(bindings) != len(self._watched):
            raise NeedsWorker("a global")
        watched = [_watch(binding) for binding in bindings]
        assigned = []
        for binding, before, now in zip(bindings, self._watched, watched, strict=True):
            if now.value is not before.value and _can_be_sent(binding):
                assigned.append(binding)
            elif now.value is not before.value and not isinstance(now.value, _IMMUTABLE):
                raise NeedsWorker(binding.name)
            elif list(map(id, now.members)) != list(map(id, before.members)):
                raise NeedsWorker(f"a part of {binding.name}")
        if assigned:
            self._assign(assigned, bindings, pickled)
        self._watched = watched

    def _assign(self, assigned: Sequence[Binding], bindings: Sequence[Binding], pickled: Pickled) -> None:
        values = {binding.address: binding.value for binding in assigned if binding.address}
        data, parts = pickled(values)
        number = self._assignments[-1].number + 1 if self._assignments else 1
        assignments = [earlier for earlier in self._assignments if not earlier.addresses <= values.keys()]
        assignments.append(_Assignment(number, set(values), data))
        if sum(len(assignment.values) for assignment in assignments) > MAX_ASSIGNED_BYTES:
            raise NeedsWorker(assigned[0].name)
        # The worker would get a copy of an object that the new value shares with an untouched global.
        mutable = {id(part): part for part in parts if _is_data(part)}
        _, other_parts = pickled([binding.value for binding in bindings if binding.address not in values])
        if any(id(part) in mutable for part in other_parts):
            raise NeedsWorker(assigned[0].name)
        self._assignments = assignments
        self.prefix = _prefix(assignments, is_first=False)


def _can_be_sent(binding: Binding) -> bool:
    """A function or a class would travel as its name. A long string is not worth a worker, since no call changes it."""
    value = binding.value
    is_definition = callable(value) and hasattr(value, "__qualname__")
    is_long = isinstance(value, str | bytes | tuple | frozenset) and len(value) > MAX_MEMBERS
    return binding.address is not None and not is_definition and not is_long


def _is_data(value: object) -> bool:
    """Whether a call could change the object. All arrays of one element type share NumPy's object for that type."""
    return not isinstance(value, (*_IMMUTABLE, *_NAMED)) and type(value).__module__ != "numpy.dtypes"


def _watch(binding: Binding) -> _Watched:
    """The value and its nearest mutable members. To hold a decorated function would keep that function's worker."""
    if is_decorated(binding.value):
        return _Watched(None, [])
    found = [binding.value]
    for value in found:  # which grows
        found += itertools.islice(_members(value), MAX_MEMBERS + 1 - len(found))
    return _Watched(binding.value, [member for member in found[1:] if _is_data(member) and not is_decorated(member)])


def watched_objects(value: object) -> list[object]:
    """The objects whose identities `WorkerBindings` compares for a variable with this value."""
    return [] if is_decorated(value) else [value, *_watch(Binding("", value)).members]


def _members(value: object) -> Iterable[object]:
    if isinstance(value, dict):
        return dict.values(value)
    if type(value) in (list, tuple):
        return value  # type: ignore[return-value]
    if isinstance(value, type):
        return [member for name, member in vars(value).items() if not name.startswith("_")]
    if isinstance(value, types.FunctionType):
        return value.__defaults__ or ()
    return getattr(value, "__dict__", {}).values() if _is_data(value) and _pickles_attributes(value) else ()


def _pickles_attributes(value: object) -> bool:
    """A class that pickles itself may leave out an attribute that the caller replaces all the time."""
    kind: Any = type(value)
    methods = ("__reduce__", "__reduce_ex__", "__getstate__")
    return kind is types.SimpleNamespace or all(getattr(kind, name) is getattr(object, name) for name in methods)
