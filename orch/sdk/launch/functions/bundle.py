"""The function and arguments of a run, as entries of its input.

Only what has no importable name is pickled by value: the code of `__main__` or a notebook, closures and lambdas.
"""

from __future__ import annotations

import dis
import functools
import importlib.util
import io
import json
import linecache
import logging
import marshal
import sys
import types
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

import cloudpickle

from orch.common.imported_files import is_installed, load_of
from orch.model.errors import BadRequest
from orch.sdk.launch.functions import generators, modules
from orch.sdk.launch.functions.argument_parts import KnownParts, PartWriter
from orch.sdk.launch.functions.arguments import Arguments, Call
from orch.sdk.launch.functions.bindings import Binding
from orch.sdk.launch.functions.module_state import ModuleState, TaskEnvironment
from orch.sdk.launch.functions.sources import source_of
from orch.sdk.launch.uploads import libraries, upload
from orch.task.calls import picklers, pickling, program
from orch.task.calls.standin import by_name, is_named
from orch.task.calls.start import STANDIN
from orch.task.entry import PACKAGE

log: Final = logging.getLogger("orch.sdk")
_ORCH: Final = sys.modules["orch"]
"""The package's public names lead to this module, so an import would be a cycle."""

STANDIN_SOURCE: Final = f"import sys, {PACKAGE}.calls.standin\nsys.modules[__name__] = {PACKAGE}.calls.standin\n"


class Bundle(NamedTuple):
    """Files of a run's input, and the directories among them that calls import from."""

    entries: upload.Files
    paths: list[str]
    script: str
    """The entry at which the working directory has the caller's script, if it has."""
    loads: list[int]
    """Identifies the import or reload of each own module."""
    bindings: list[Binding]
    private: list[bytes]
    """The pickles of the globals that are computed from the caller's environment."""
    modules: Sequence[types.ModuleType] = ()
    """The own modules that the caller has imported."""
    needs_no_files: bool = False
    """The code imports only what is installed."""


@dataclass
class ArgumentUses:
    """What the arguments of a kept function's calls have referred to so far.

    A new worker gets all of it, so that calls whose arguments alternate between two classes share a worker.
    """

    modules: set[str] = field(default_factory=set)
    definitions: set[str] = field(default_factory=set)
    names: set[str] = field(default_factory=set)
    files: set[str] = field(default_factory=set)
    """The files of code by value. A worker without their lines only has poorer tracebacks."""

    def __or__(self, other: ArgumentUses) -> ArgumentUses:
        return ArgumentUses(
            self.modules | other.modules,
            self.definitions | other.definitions,
            self.names | other.names,
            self.files | other.files,
        )

    def copy(self) -> ArgumentUses:
        return self | ArgumentUses()

    def covers(self, other: ArgumentUses) -> bool:
        return other.modules <= self.modules and other.definitions <= self.definitions and other.names <= self.names


def _public_names() -> dict[int, str]:
    """The names of the SDK's public objects that this program has loaded, by the object's identity."""
    loaded = {name: vars(_ORCH)[name] for name in _ORCH.__all__ if name in vars(_ORCH)}
    return {id(value): name for name, value in loaded.items() if not value.__module__.startswith(pickling.PACKAGES)}


@dataclass
class _Uses:
    """What the pickles of a run refer to."""

    modules: set[str] = field(default_factory=set)
    definitions: dict[str, object] = field(default_factory=dict)
    """Functions and classes of `__main__`. They travel once, with the function, and arguments name them."""
    names: set[str] = field(default_factory=set)
    """The names of functions and classes, and the names in pickled code."""
    files: set[str] = field(default_factory=set)
    generators: set[str] = field(default_factory=set)
    has_generator_in_several_calls: bool = False
    generator_kinds: dict[type, bool] = field(default_factory=dict)
    """Whether each type that has been pickled is a random generator."""
    bindings: list[Binding] = field(default_factory=list)
    private: list[bytes] = field(default_factory=list)
    public_names: dict[int, str] = field(default_factory=_public_names)
    """These objects travel as `orch.NAME`, because the node's release may have them in another module."""

    def of_arguments(self) -> ArgumentUses:
        return ArgumentUses(self.modules, set(self.definitions), self.names, self.files)


class _Namespace(NamedTuple):
    """Becomes the globals of a module in the task."""

    module: str

    def __reduce__(self) -> tuple[Any, ...]:
        return pickling.namespace, (self.module,)


@functools.lru_cache(maxsize=4096)
def _imports(code: types.CodeType) -> frozenset[str]:
    """The modules that code imports, in its nested functions too. An empty name is a relative import."""
    steps = [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
    names = {"" if steps[at - 2].argval else one.argval for at, one in enumerate(steps) if one.opname == "IMPORT_NAME"}
    if not modules.DYNAMIC_IMPORTS.isdisjoint(code.co_names):
        names.add(modules.ANY_MODULE)
    return frozenset(names).union(*(_imports(one) for one in code.co_consts if isinstance(one, types.CodeType)))


def _names(code: types.CodeType) -> set[str]:
    return set(code.co_names).union(*(_names(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


def _marshalled(code: types.CodeType) -> bytes:
    """The same bytes each time, because a kept worker is replaced when the function's pickle changes.

    The formats after version 2 record which strings are interned and which objects have further references.
    """
    try:
        return marshal.dumps(code, 2)
    except ValueError:  # a slice among the constants, from Python 3.14; nothing else refers to the parts of a copy
        return marshal.dumps(marshal.loads(marshal.dumps(code)))


class _Pickler(picklers.Pickler):
    """Notes what it refers to. Only the function's pickler `defines` the names of `__main__`."""

    def __init__(self, file: io.BytesIO | PartWriter | pickling.Pieces, uses: _Uses, *, defines: bool) -> None:
        super().__init__(file)
        self._uses, self._defines = uses, defines
        self.generators: dict[int, object] = {}
        """By identity."""

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, types.CodeType):
            self._uses.names.update(_names(value))
            return marshal.loads, (_marshalled(value),)
        if callable(value) and isinstance(qualname := getattr(value, "__qualname__", None), str):
            self._uses.names.add(qualname.partition(".")[0])
        if id(value) in self._uses.public_names:
            return getattr, (_ORCH, self._uses.public_names[id(value)])
        is_defined = callable(value) and getattr(value, "__module__", None) == "__main__" and is_named(value)
        if is_defined:
            name = value.__qualname__.partition(".")[0]
            self._uses.definitions[name] = by_name("__main__", name)
            if not self._defines:
                return NotImplemented
        reduced = super().reducer_override(value)
        if isinstance(value, types.ModuleType):
            self._uses.modules.add(value.__name__)
            if type(value) is types.ModuleType and self.dispatch_table[type(value)](value)[0] is cloudpickle.subimport:
                return pickling.imported, (value.__name__,)
        elif reduced is NotImplemented:
            self._note(value)
        elif reduced[0] is pickling.undecorated:
            self._uses.modules.add(reduced[1][0])
        elif isinstance(value, types.FunctionType):
            return self._function(value, reduced)
        return reduced

    def _note(self, value: Any) -> None:
        if callable(value) and isinstance(module := getattr(value, "__module__", None), str):
            self._uses.modules.add(module)
        elif self._is_generator(value):
            self.generators[id(value)] = value
            if self._defines:
                self._uses.generators.add(type(value).__name__)

    def _is_generator(self, value: object) -> bool:
        if type(value) not in self._uses.generator_kinds:
            self._uses.generator_kinds[type(value)] = generators.is_generator(value)
        return self._uses.generator_kinds[type(value)]

    def _function(self, function: types.FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        """A function by value has its module's real globals where the task has that module; else a copy."""
        _, (code, copied, *_), (attributes, slots), *_ = reduced
        module, used = function.__globals__.get("__name__", ""), slots["__globals__"]
        self._uses.files.add(code.co_filename)
        self._uses.modules.update(one or function.__globals__.get("__package__") or "" for one in _imports(code))
        has_module = isinstance(module, str) and by_name(module, "__dict__") is function.__globals__
        if has_module and module == "__main__":
            copied = _Namespace(module) if self._defines else copied
        elif has_module and _needs_module(module, used):
            self._uses.modules.add(module)
            copied, slots = _Namespace(module), {**slots, "__globals__": {}}
        if self._defines:
            self._note_bindings(function, slots["__globals__"], is_main=has_module and module == "__main__")
        return _by_value(code, copied, attributes, slots)

    def _note_bindings(self, function: types.FunctionType, used: dict[str, object], *, is_main: bool) -> None:
        for name, value in used.items():
            binding = Binding(name, value, ("__main__", name), ("__main__", [name]))
            if not is_main:
                binding = Binding(name, value, read=functools.partial(function.__globals__.get, name))
            self._uses.bindings.append(binding)
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with suppress(ValueError):  # the variable has no value yet
                self._uses.bindings.append(Binding(name, cell.cell_contents, read=functools.partial(_contents, cell)))


def _contents(cell: types.CellType) -> object:
    with suppress(ValueError):  # the variable has been deleted
        return cell.cell_contents
    return cell


def _needs_module(module: str, used: dict[str, object]) -> bool:
    """Whether a function by value that uses these globals of its module needs the module itself."""
    return "__file__" in used or any(getattr(value, "__module__", None) == module for value in used.values())


def _submodules(values: Sequence[object], names: set[str]) -> Iterator[types.ModuleType]:
    """The imported modules that these names reach from packages. cloudpickle misses the names of nested functions."""
    for package in values:
        if type(package) is types.ModuleType:
            paths = (f"{package.__name__}.{name}" for name in sorted(names))
            found = [sys.modules[path] for path in paths if by_name(path, "__name__") == path]
            yield from (module for module in found if type(module) is types.ModuleType)
            yield from _submodules(found, names)


def _by_value(code: types.CodeType, namespace: object, attributes: object, slots: dict[str, Any]) -> tuple[Any, ...]:
    """Reduces the parts that cloudpickle has found in a function, so that a task builds it without cloudpickle."""
    slots = dict(slots)
    closure = {}
    for name, cell in zip(code.co_freevars, slots.pop("__closure__") or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            closure[name] = cell.cell_contents
    used = [*slots["__globals__"].values(), *closure.values()]
    submodules = [*slots.pop("_cloudpickle_submodules"), *_submodules(used, _names(code))]
    state = {
        "attributes": attributes,
        "closure": closure,
        "submodules": submodules,  # unpickling them imports them
        "globals": slots.pop("__globals__"),
        "slots": slots,
    }
    return pickling.blank_function, (code, namespace), state, None, None, pickling.fill_function


def _dump(pickler: _Pickler, value: object, what: str) -> None:
    try:
        pickler.dump(value)
    except Exception as error:  # any class may raise anything while it is pickled
        raise BadRequest(f"{what} cannot be pickled: {error}. Create such objects inside the function") from error


def _unpicklable(call: Call, number: int, error: Exception, uses: _Uses) -> BadRequest:
    """The error for a call that cannot be pickled. Raises: BadRequest, if a single argument is the cause."""
    for name, value in (*enumerate(call[0], 1), *call[1].items()):
        pickler = _Pickler(io.BytesIO(), uses, defines=False)
        _dump(pickler, value, f"argument {name} of call {number} ({type(value).__name__})")
    return BadRequest(f"the arguments of call {number} cannot be pickled: {error}")


def _pickled_calls(calls: Sequence[Call], uses: _Uses) -> dict[str, bytes]:
    arguments = Arguments(calls, lambda file: _Pickler(file, uses, defines=False))
    earlier_generators: dict[int, object] = {}
    for number, call in enumerate(calls):
        try:
            picklers_of_call = arguments.add(call)
        except Exception as error:  # any class may raise anything while it is pickled
            raise _unpicklable(call, number, error, uses) from error
        for pickler in picklers_of_call:
            if pickler.generators:
                uses.has_generator_in_several_calls |= not earlier_generators.keys().isdisjoint(pickler.generators)
                earlier_generators |= pickler.generators
    return arguments.files()


def _module_state(own: modules.OwnModules, uses: _Uses, environment: TaskEnvironment) -> bytes:
    """The file `variables` of the input. Also notes the generators in the globals that the function uses."""

    with_generators: set[int] = set()

    def pickled(value: object, limit: int) -> bytes:
        buffer = picklers.LimitedBuffer(limit)
        pickler = _Pickler(buffer, uses, defines=False)
        try:
            pickler.dump(value)
        except Exception as error:  # any class may raise anything while it is pickled
            raise BadRequest(f"cannot be sent ({error})") from error
        finally:
            if pickler.generators:
                with_generators.add(id(value))
        return buffer.getvalue()

    state = ModuleState(own.loaded(), environment, pickled)
    data = picklers.dumps(state.for_task(uses.names))
    uses.generators.update(
        name
        for name, value, code in state.proposed
        if id(value) in with_generators and not generators.is_unseeded(code)
    )
    uses.bindings += state.bindings
    uses.private += state.private
    return data


def _traceback_lines(files: Iterable[str], own: modules.OwnModules) -> dict[str, list[str]]:
    """The lines of the files whose code travels by value."""
    loaded = {module.__file__: module for module in own.loaded().values()}
    lines = {}
    for name in sorted(files):
        source = source_of(loaded[name]) if name in loaded else None
        if source is not None:
            lines[name] = io.StringIO(importlib.util.decode_source(source)).readlines()
        elif not is_installed(name):
            lines[name] = linecache.getlines(name)
    return lines


def _main_names(base: Path) -> tuple[dict[str, object], str]:
    """The special names of the caller's `__main__`, and the entry of its script if that is below `base`."""
    names = {name: value for name in ("__file__", "__package__") if (value := by_name("__main__", name))}
    script = Path(names["__file__"]).resolve() if "__file__" in names else None
    return names, f"code/{script.relative_to(base).as_posix()}" if script and script.is_relative_to(base) else ""


def pickle_calls(
    function: Callable[..., Any],
    calls: Sequence[Call],
    *,
    setup: Callable[[], Any] | None = None,
    working_dir: Path | None = None,
    environment: TaskEnvironment | None = None,
    first: modules.FirstSources | None = None,
) -> Bundle:
    """The input of a function run, apart from the files of `working_dir`. Raises: BadRequest.

    `first` is what earlier submissions of the function have found, and gains what this one finds.
    """
    uses = _Uses()
    arguments = _pickled_calls(calls, uses)
    bundle = _bundle(function, setup, arguments, working_dir, environment, uses, first)
    is_chosen = environment is not None and isinstance(environment.sides, str)
    if len(calls) > 1 and not is_chosen:
        if uses.has_generator_in_several_calls:
            raise BadRequest(generators.IN_SEVERAL_CALLS)
        generators.reject_shared(uses.generators)
    return bundle


def pickle_kept_call(
    function: Callable[..., Any],
    call: Call,
    *,
    setup: Callable[[], Any] | None,
    working_dir: Path | None,
    environment: TaskEnvironment,
    first: modules.FirstSources | None = None,
    earlier: ArgumentUses | None = None,
) -> tuple[Bundle, bytes | memoryview]:
    """The input of a kept worker that can make this call, and the call's pickled arguments. Raises: BadRequest."""
    uses = _Uses()
    arguments = _pickled_call(call, uses)
    _share_uses(uses, earlier or ArgumentUses())
    no_arguments = {"arguments": b"", "offsets": b""}  # the worker writes each call's arguments to these files
    return _bundle(function, setup, no_arguments, working_dir, environment, uses, first), arguments


def pickle_arguments(call: Call) -> tuple[bytes | memoryview, ArgumentUses]:
    """A kept call's arguments alone, and what they need of the worker. Raises: BadRequest."""
    uses = _Uses()
    return _pickled_call(call, uses), uses.of_arguments()


def _pickled_call(call: Call, uses: _Uses) -> bytes | memoryview:
    buffer = pickling.Pieces()
    try:
        _Pickler(buffer, uses, defines=False).dump(call)
    except Exception as error:  # any class may raise anything while it is pickled
        raise _unpicklable(call, 0, error, uses) from error
    return buffer.joined()


class ArgumentPickler:
    """Pickles the calls of an executor, without the work that only a new worker's input needs."""

    def __init__(self) -> None:
        self._first = _Uses()
        self._parts = KnownParts()

    def dump(self, call: Call) -> tuple[PartWriter, ArgumentUses]:
        """Raises: whatever pickling raises."""
        uses = _Uses(generator_kinds=self._first.generator_kinds, public_names=self._first.public_names)
        file = PartWriter(self._parts)
        _Pickler(file, uses, defines=False).dump(call)
        return file, uses.of_arguments()


def _share_uses(uses: _Uses, earlier: ArgumentUses) -> None:
    """Add what this call's arguments use to what earlier arguments have used, and the other way round."""
    earlier.modules |= uses.modules
    earlier.definitions.update(uses.definitions)
    earlier.names |= uses.names
    uses.modules |= earlier.modules
    uses.names |= earlier.names
    uses.files |= earlier.files
    definitions = {name: by_name("__main__", name) for name in sorted(earlier.definitions)}
    uses.definitions = {name: value for name, value in definitions.items() if callable(value)}


def pickled_with_parts(value: object) -> tuple[bytes, list[object]]:
    """A pickle as of an argument, and the objects in that pickle. Raises: BadRequest."""
    buffer = io.BytesIO()
    pickler = _Pickler(buffer, _Uses(), defines=False)
    _dump(pickler, value, "a global variable that the function uses")
    return buffer.getvalue(), [part for _, part in pickler.memo.copy().values()]


def _bundle(
    function: Callable[..., Any],
    setup: Callable[[], Any] | None,
    arguments: dict[str, bytes],
    working_dir: Path | None,
    environment: TaskEnvironment | None,
    uses: _Uses,
    first: modules.FirstSources | None,
) -> Bundle:
    """`uses` has what the pickles in the files `arguments` refer to."""
    own = modules.OwnModules({} if first is None else first)
    buffer, base = io.BytesIO(), (working_dir or Path.cwd()).resolve()
    pickler, what = _Pickler(buffer, uses, defines=True), "the function, or a global variable that it uses,"
    _dump(pickler, (function, setup, dict(uses.definitions)), what)
    try:
        own.add(uses.modules)
        state = _module_state(own, uses, environment or TaskEnvironment())
        names, script = _main_names(base)
        _dump(pickler, ({**names, **uses.definitions}, script), what)
        own.add(uses.modules)
        entries, paths = own.entries(base)
    except OSError as error:
        raise BadRequest(f"cannot upload the function's modules: {error}; list the file in .gitignore") from error
    data = {
        "function": buffer.getvalue(),
        "variables": state,
        "sources": json.dumps(_traceback_lines(uses.files, own)).encode(),
        **arguments,
    }
    entries |= {f"lib/{program.DIRECTORY}/{name}": content for name, content in data.items()}
    entries |= libraries.library(Path(cloudpickle.__file__).parent, "cloudpickle")  # an image may have none
    entries[f"{STANDIN}/orch.py"] = STANDIN_SOURCE.encode()
    loads = sorted(load_of(module).number for module in own.loaded().values())
    loaded = list(own.loaded().values())
    return Bundle(entries, paths, script, loads, uses.bindings, uses.private, loaded, own.needs_no_files)
