"""Compares the globals of the user's modules with the caller's values, chooses a side, and names the differences.

`orch/sdk/launch/functions/module_state.py` proposes a side for each variable. What the import reads on the node can
overrule that side.

Example: `FILES = glob("/data/*")` reads files, so the caller's side is proposed. On the node, the import is seen to
read below one of the run's volumes, which the caller does not have. Calls keep the node's list, and a line says so.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys

from .import_reads import LISTED, OF_NODE, PROVIDED, UNSET, ImportReads
from .pickling import WARNINGS, loads
from .values import ABSENT, has_only_attributes, is_same, look_up, merged, scalars

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from typing import NoReturn

    from .import_reads import Source
    from .sharing import Place

CALLER = "caller"
NODE = "node"


class Variable:
    """Carries the caller's value of one global, class attribute or default to the task, with the proposed `side`.

    `path` has the attributes that lead from the module to the value.
    """

    pieces: Sequence[bytes | str] = ()
    """The pickle, with the name of each secret in place of its value. Empty if the value may not be stored."""
    sources: Sequence[Source] = ()
    """The code that computes the value. If that code reads what the task provides, the value is the node's."""
    aliases: Sequence[tuple[str, str]] = ()
    """The globals of other modules that `from ... import` has bound to the value."""
    shared: Sequence[tuple[Place, Place]] = ()
    """The places in the value whose object also has an earlier place, in this or another variable."""
    location: str | None = None
    """The result of `location_of`."""
    file = ""
    """The module's file on the caller's machine, if the value may contain paths that are made from `__file__`."""
    names_task_variable = False
    """Whether the source names a variable of the task, which the code may look up in a copy of the environment."""
    is_chosen = False
    """Whether the user has chosen the side."""
    is_literal = False
    """Whether the caller's value is the literal in the source."""

    def __init__(self, module: str, path: tuple[str, ...], side: str) -> None:
        self.module = module
        self.path = path
        self.side = side

    @property
    def name(self) -> str:
        return ".".join((self.module, *self.path))

    def is_same_place(self, present: object, value: object) -> bool:
        """Whether the node's path and the caller's path mean the same place in the upload and in the project."""
        location = location_of(value, self.file)
        return location is not None and location == location_of(present, look_up(self.module, ["__file__"]))


def location_of(value: object, file: str) -> str | None:
    """An absolute path as seen from a module's file, which is the same in a project and in its upload."""
    with contextlib.suppress(TypeError, ValueError):
        if isinstance(value, (str, os.PathLike)) and os.path.isabs(value):  # noqa: PTH117 - pathlib is slow to import
            return os.path.relpath(value, file).replace(os.sep, "/")
    return None


def advice(name: str, side: str) -> str:
    return f'To choose a side and silence this line, use a setting such as globals={{"{name}": "{side}"}}'


def _assign(variable: Variable, present: object, value: object) -> None:
    """Replace the `present` value of a variable, also in the modules that have imported that object by name."""
    setattr(look_up(variable.module, variable.path[:-1]), variable.path[-1], value)
    for module, name in variable.aliases:
        if present is not ABSENT and look_up(module, [name]) is present:
            setattr(sys.modules[module], name, value)


class _Unavailable:
    """A global that the import could not compute and the caller did not send. Using it raises the import's error."""

    def __init__(self, name: str, error: BaseException) -> None:
        self._name = name
        self._error = error

    def _fail(self, *arguments: object) -> NoReturn:
        raise RuntimeError(f"the node cannot compute {self._name}: pass the value as an argument") from self._error

    __getattr__ = __getitem__ = __call__ = __bool__ = __eq__ = __hash__ = __repr__ = __reduce_ex__ = _fail


class Restorer:
    """Gives each variable the value of its side while the task imports the user's modules, and reports the differences.

    Variables from the caller's inputs are set before later statements of the import use them.
    """

    def __init__(self, variables: list[Variable], inputs: dict[str, dict[int, list[str]]], reads: ImportReads) -> None:
        self._variables = {(variable.module, variable.path): variable for variable in variables}
        self._inputs = inputs
        self._reads = reads
        self._sides: dict[str, str] = {}
        """The side that was used, for each variable that differs."""
        self._remarks: dict[str, str] = {}
        self._as_callers: dict[str, Variable] = {}
        """The variables that now equal the caller's value."""
        self._firsts = dict(pair for variable in variables for pair in variable.shared)

    @contextlib.contextmanager
    def importing(self) -> Iterator[None]:
        """Surrounds the imports. All of them come first, because one module may fill another module's registry."""
        if self._inputs:
            from .guarded_import import GuardingFinder

            sys.meta_path.insert(0, GuardingFinder(self._inputs, self._guard))
        with contextlib.ExitStack() as recording:
            self._reads.start(into=recording)
            yield
            for variable in self._variables.values():
                if not variable.is_literal:
                    with contextlib.suppress(ImportError):  # if the function needs this module, its own import fails
                        importlib.import_module(variable.module)
        for variable in self._variables.values():
            try:
                if variable.module in sys.modules:
                    self._restore(variable)
            except Exception as error:  # whose message may quote a secret
                self._sides[variable.name] = NODE
                self._remarks[variable.name] = f" (restoring the caller's value raised {type(error).__name__})"
        warnings = [self._summary()] if self._sides else []
        warnings += self._share()
        for warning in warnings:
            WARNINGS.append(warning)
            print(f"orch: {warning}", file=sys.stderr)

    def _share(self) -> list[str]:
        """Make the variables share the objects that the caller's share. Returns a warning for the remaining copies."""
        variables = self._as_callers
        if not variables:
            return []
        from .sharing import Sharer, origin, shared_places

        before = {name: look_up(variable.module, variable.path) for name, variable in variables.items()}
        sharer = Sharer(dict(before))
        copies = Sharer({})
        for place, first in list(shared_places(before)):
            if origin(place, self._firsts) != origin(first, self._firsts):  # the import shares what the caller does not
                if place[0] not in copies.values:
                    copies.values[place[0]] = self._callers_value(variables[place[0]])
                sharer.separate(place, copies)
        pairs = [pair for variable in variables.values() for pair in variable.shared if pair[1][0] in variables]
        apart = set()
        for place, first in sorted(pairs, key=lambda pair: len(pair[0][1])):
            if not sharer.share(place, first):
                apart.add(" and ".join(sorted({place[0], first[0]})))
        for name, value in sharer.values.items():
            if value is not before[name]:
                _assign(variables[name], before[name], value)
        return [f"calls have separate copies of an object that is shared in {names}" for names in sorted(apart)]

    @contextlib.contextmanager
    def _guard(self, module: str, line: int, last_line: int, namespace: dict[str, object]) -> Iterator[None]:
        """Let the import survive a statement that reads the caller's inputs, which the node may lack."""
        lines = self._inputs[module]
        try:
            yield
        except (Exception, SystemExit) as error:
            kinds = self._reads.kinds([(module, range(line, last_line + 1))])
            if isinstance(error, ValueError) and PROVIDED in kinds and UNSET not in kinds:
                raise  # nothing is missing: the run has provided a bad value
            for name in lines[line]:
                variable = self._variables.get((module, tuple(name.split("."))))
                if "." not in name:
                    namespace[name] = _Unavailable(f"{module}.{name}", error)
                elif variable and variable.pieces:  # a metaclass needs the real value of a class attribute
                    namespace[variable.path[-1]] = self._callers_value(variable)
                    self._note(variable, CALLER)
                else:
                    raise
        for name in lines[line]:
            is_set_again = any(name in names for later, names in lines.items() if later > line)
            variable = self._variables.get((module, (name,)))
            if variable and not is_set_again:
                with contextlib.suppress(Exception):  # its class may be defined later; `importing` tries again
                    self._restore(variable)

    def _restore(self, variable: Variable) -> None:
        """Compare a variable with the node's present value, and if they differ, apply the variable's side."""
        present = look_up(variable.module, variable.path)
        is_missing = present is ABSENT or type(present) is _Unavailable
        file = look_up(variable.module, ["__file__"])
        if variable.location and not is_missing and variable.location == location_of(present, file):
            return
        if not variable.pieces:
            self._sides[variable.name] = NODE
            self._remarks[variable.name] = " (computed from a secret, so not compared)"
            return
        value = self._callers_value(variable)
        is_same_place = variable.is_same_place if variable.file else None
        if is_same(present, value, is_same_place):
            self._as_callers[variable.name] = variable
            return
        # If the node could not compute the value, the caller's value is all there is.
        side = CALLER if is_missing else self._side(variable, present, value)
        if side == CALLER:
            # Changing the node's object in place reaches all that refers to the object. That would be wrong only if
            # some of those places have an object of their own in the caller.
            if not self._is_split(variable, present):
                value = merged(present, value)
            if value is not present:
                _assign(variable, present, value)
            self._as_callers[variable.name] = variable
        self._note(variable, side)

    def _is_split(self, variable: Variable, present: object) -> bool:
        """Whether places that have this object here have different objects in the caller."""
        if not isinstance(present, (dict, list, set)) and not has_only_attributes(present):
            return False
        from .sharing import origin, shared_places

        others = (other for other in self._variables.values() if other.pieces and other is not variable)
        values = {variable.name: present, **{other.name: look_up(other.module, other.path) for other in others}}
        own = (variable.name, ())
        places = [place for place, first in shared_places(values) if first == own]
        return any(origin(place, self._firsts) != origin(own, self._firsts) for place in places)

    def _callers_value(self, variable: Variable) -> object:
        """Unpickle the caller's value, with the run's secrets put back in."""
        pieces = (os.fsencode(self._reads.given[part]) if isinstance(part, str) else part for part in variable.pieces)
        return loads(b"".join(pieces))

    def _note(self, variable: Variable, side: str) -> None:
        """Record a difference for the summary, unless the user has chosen the side."""
        if not variable.is_chosen:
            self._sides[variable.name] = side

    def _side(self, variable: Variable, present: object, value: object) -> str:
        """The proposed side, or the node's if the import has computed the value from what only the node has."""
        kinds = self._reads.kinds(variable.sources)
        if kinds & {PROVIDED, OF_NODE}:
            return NODE
        if LISTED not in kinds:
            return variable.side
        # The code has listed or copied the whole environment, which does not show which variables it uses.
        if variable.names_task_variable:
            return NODE
        if self._reads.given:
            on_node = scalars(present)
            at_caller = scalars(value)
            has_kept_given_value = any(
                on_node.count(text) > at_caller.count(text) for text in scalars(self._reads.given)
            )
            if has_kept_given_value:
                self._reads.confirm_listing(variable.sources)
                return NODE
        return variable.side

    def _summary(self) -> str:
        """The one line that names each variable that differs, with the side that was used."""
        names: dict[str, list[str]] = {}
        for name, side in sorted(self._sides.items()):
            names.setdefault(side, []).append(name + self._remarks.get(name, ""))
        used = "; and ".join(f"the {side}'s value of {', '.join(names[side])}" for side in sorted(names))
        return f"globals differ between the caller and the node: calls use {used}. {advice(*min(self._sides.items()))}"
