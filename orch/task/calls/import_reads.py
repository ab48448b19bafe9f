"""Records which statements of the user's modules read the environment or a volume while a task imports the modules.

A global that is computed from what only the task has must keep the node's value. The source does not show every such
read, so the task watches the import, and `variables.py` asks for the *kinds* of input that a global's statements read.

Example, in a run whose `env` has `TOKEN`, and which mounts a volume at `/data`:

    TOKEN = os.environ["TOKEN"]      # PROVIDED
    FILES = os.listdir("/data")      # PROVIDED
    RANK = os.getenv("RANK")         # OF_NODE, even if the variable is unset
    RATE = os.getenv("RATE")         # UNSET
    SETTINGS = dict(os.environ)      # LISTED, and not PROVIDED, although the copy has `TOKEN`
"""

from __future__ import annotations

import _thread
import functools
import os
import sys
from collections import defaultdict
from contextlib import ExitStack, suppress

TYPE_CHECKING = False  # importing `typing` would slow each task's start
if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator
    from types import FrameType
    from typing import Any

    Source = tuple[str, "range | str"]
    """A module, with the lines of a statement or the name of a function."""

# The kinds of input.
PROVIDED = "a volume, or a variable of `env` or `secrets`"
OF_NODE = "another variable of the task"
UNSET = "a variable that the task lacks"
LISTED = "the whole environment"

NODE_NAMES = ("MASTER_ADDR", "MASTER_PORT", "HOME", "HOSTNAME", "PATH", "PWD", "TMPDIR", "USER")
NODE_PREFIXES = ("NOMAD_", "ORCH_", "OMPI_", "PET_", "NCCL_")
NODE_SUFFIXES = ("_RANK", "_WORLD_SIZE", "_VISIBLE_DEVICES", "_NUM_THREADS")
"""These variables describe a process even if they are unset: a task without `RANK` is in no gang."""
PATH_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "sqlite3.connect"})
"""The audit events whose first argument is a path."""
UNAUDITED = ("stat", "lstat", "access", "readlink", "statvfs")
"""The functions of `os` that read a path without an audit event."""
ACCESSORS = (__name__, "os", "posixpath", "collections.abc", "_collections_abc")
"""The modules between `os.environ` and the code that asks for a variable."""
SEPARATORS = dict.fromkeys(b"'\"=<>|;&()", " ")
"""For `str.translate`: the characters that can surround a path in an option or in a line for a shell."""
CO_OPTIMIZED = 1
"""The bit of `co_flags` that marks a function's code. The bodies of modules and classes lack the bit."""


class ImportReads:
    """Records for each top-level statement of the user's `modules` which kinds of the node's inputs it has read.

    `given` has the names in the run's `env` and `secrets`, and `volumes` has the paths of the mounts.
    """

    def __init__(self, modules: Collection[str], given: Collection[str], volumes: Iterable[str]) -> None:
        self.environment = dict(os.environ)
        """The task's variables before the import, which may set others."""
        self.given = {name: self.environment[name] for name in given if name in self.environment}
        """The values of the run's `env` and `secrets`."""
        self._modules = modules
        self._volumes = tuple(os.path.realpath(path) + os.sep for path in volumes)
        self._reads: defaultdict[str, set[tuple[int | str, str]]] = defaultdict(set)
        """By module, pairs of a *position* and a kind. A position is a statement's line, or a function's name."""
        self._watches_paths = False
        self._importer = _thread.get_ident()
        """The thread that runs the import."""

    def start(self, *, into: ExitStack) -> None:
        """Record until the stack closes."""
        self._watch_environment(into)
        if self._volumes:  # an audit hook cannot be removed, so a run without volumes gets no hook
            self._watch_paths(into)

    def _watch_paths(self, into: ExitStack) -> None:
        """Record the reads of paths, through audit events and through wrappers of the `UNAUDITED` functions."""
        self._watches_paths = True
        into.callback(setattr, self, "_watches_paths", False)
        sys.addaudithook(self._audit)
        for name in UNAUDITED:
            original = getattr(os, name)
            watched = functools.wraps(original)(functools.partial(self._call_with_path, original))
            # Code such as `shutil` looks a function up in these sets to learn which arguments the function takes.
            for supported in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
                if original in supported:
                    supported.add(watched)
            setattr(os, name, watched)
            into.callback(setattr, os, name, original)

    def kinds(self, sources: Iterable[Source]) -> set[str]:
        """The kinds of input that this code has read: `PROVIDED`, `OF_NODE`, `UNSET` or `LISTED`."""
        return {kind for _, _, kind in self._within(sources)}

    def confirm_listing(self, sources: Iterable[Source]) -> None:
        """Count this code's `LISTED` reads as `PROVIDED` too, because its result has a value that the run has given."""
        for module, position, kind in self._within(sources):
            if kind == LISTED:
                self._reads[module].add((position, PROVIDED))

    def _within(self, sources: Iterable[Source]) -> Iterator[tuple[str, int | str, str]]:
        """The reads of this code, each as its module, its position and its kind."""
        for module, part in sources:
            for position, kind in tuple(self._reads[module]):  # a copy, because `confirm_listing` adds reads
                is_in_function = position == part
                is_in_statement = isinstance(part, range) and position in part
                if is_in_function or is_in_statement:
                    yield module, position, kind

    def _watch_environment(self, into: ExitStack) -> None:
        """Record the reads of `os.environ` by changing its class, because modules keep references to that object."""
        original: Any = type(os.environ)
        # `dict(os.environ)` looks up each name that the iteration yields, which shows no interest in that variable.
        # Such a lookup passes the very object that was yielded, whereas a name in the user's source is another object.
        listed: dict[int, object] = {}

        def get_item(environment: object, name: Any) -> Any:
            if id(name) not in listed and isinstance(name, (str, bytes)):
                self._note_variable(os.fsdecode(name))
            return original.__getitem__(environment, name)

        def iterate(environment: object) -> Iterator[object]:
            self._note(LISTED)
            for name in original.__iter__(environment):
                listed[id(name)] = name  # keeps the ID in use
                yield name

        watched = type(original.__name__, (original,), {"__getitem__": get_item, "__iter__": iterate})
        for environment in (os.environ, getattr(os, "environb", os.environ)):
            environment.__class__ = watched
            into.callback(setattr, environment, "__class__", original)

    def _note_variable(self, name: str) -> None:
        """Record the read of an environment variable.

        A variable that the run has given counts also if a library reads that variable for the user's statement. Any
        other variable counts only if the user's own code asks.
        """
        reader = next((module for module, _ in _stack(sys._getframe()) if module not in ACCESSORS), "")
        is_own = reader in self._modules
        # The standard library's own settings do not count, such as the `LANG` that argparse reads.
        is_standard_library = not is_own and reader.partition(".")[0] in sys.stdlib_module_names
        if name in self.given and not is_standard_library:
            self._note(PROVIDED)
        elif is_own:
            is_of_node = describes_process(name) or name in self.environment
            self._note(OF_NODE if is_of_node else UNSET)

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if not self._watches_paths:
            return
        if event in PATH_EVENTS:
            self._note_path(arguments[0] or ".")
        elif event == "subprocess.Popen":
            command, working_directory = arguments[1], arguments[2]
            self._note_command([*command, working_directory])
        elif event == "os.system":
            self._note_command(arguments)

    def _note_command(self, arguments: Iterable[Any]) -> None:
        """Record the paths in a child's command. An argument may be a path, an option with a path, or a shell line."""
        for argument in arguments:
            with suppress(TypeError):  # no path, such as a working directory of None
                text = os.fsdecode(argument)
                for word in {text, *text.translate(SEPARATORS).split()}:
                    self._note_path(word)

    def _call_with_path(self, function: Callable[..., Any], path: Any, *arguments: Any, **keywords: Any) -> Any:
        if self._watches_paths:
            self._note_path(path)
        return function(path, *arguments, **keywords)

    def _note_path(self, path: Any) -> None:
        """Record the read of a path, if the path is on a volume."""
        # `_is_on_volume` calls the watched `os.lstat`. That call has no position, which ends the recursion.
        if self._positions():
            with suppress(TypeError, ValueError, OSError):  # a descriptor, or no valid path
                if self._is_on_volume(path):
                    self._note(PROVIDED)

    def _is_on_volume(self, path: Any) -> bool:
        return (os.path.realpath(os.fsdecode(path)) + os.sep).startswith(self._volumes)

    def _note(self, kind: str) -> None:
        for module, position in self._positions():
            self._reads[module].add((position, kind))

    def _positions(self) -> list[tuple[str, int | str]]:
        """The code that the present read counts for; empty if the read belongs to no statement of the user's.

        That code is the user's top-level statement that is running, and the user's functions that it has called.
        """
        positions: list[tuple[str, int | str]] = []
        for module, frame in self._stack_of_import():
            code = frame.f_code
            is_function = code.co_flags & CO_OPTIMIZED
            if module in self._modules and not is_function:
                return [*positions, (module, frame.f_lineno)]
            if module in self._modules:
                positions.append((module, code.co_name))
            elif code.co_name == "<module>" or code is ImportReads._is_on_volume.__code__:
                break  # the read belongs to the import of a library, or to this class
        return []

    def _stack_of_import(self) -> Iterator[tuple[str, FrameType]]:
        """The frames that have led to the present read, innermost first."""
        yield from _stack(sys._getframe())
        # Another thread, such as a pool's, works for the statement that the importing thread is running.
        if _thread.get_ident() != self._importer:
            yield from _stack(sys._current_frames().get(self._importer))


def describes_process(name: str) -> bool:
    """Whether an environment variable says where a process runs, so that the caller's value would be wrong."""
    has_node_suffix = f"_{name}".endswith(NODE_SUFFIXES)  # `RANK` matches as `LOCAL_RANK` does
    return name in NODE_NAMES or name.startswith(NODE_PREFIXES) or has_node_suffix


def _stack(frame: FrameType | None) -> Iterator[tuple[str, FrameType]]:
    """A frame and its callers, with their modules."""
    while frame is not None:
        yield str(frame.f_globals.get("__name__")), frame
        frame = frame.f_back
