"""Finds out from the source of the user's modules which code computes each global, and what that code reads.

`module_state.py` asks two questions: which globals can a function reach, and does a global's value come from the
program's inputs or from the machine? The graph runs no code, and counts whatever the code mentions as read.

Example, in a module `config`:

    import os
    ROOT = os.environ["ROOT"]
    PATHS = []
    PATHS.append(ROOT + "/train")
    print(PATHS)

The third and the fourth statement are the *writers* of `PATHS`. The import and the `print` set no global, and are
*effects*. The writers of `PATHS` mention `ROOT`, so their `Reads` include those of `ROOT`'s writer: the library `os`,
the *word* `environ` and the string `"ROOT"`. From that word, `module_state.py` learns that `PATHS` comes from an input.
"""

from __future__ import annotations

import ast
import functools
import importlib.util
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from types import ModuleType
from typing import Final

from orch.common.imported_files import SourceFile
from orch.sdk.launch.functions.sources import source_of

Key = tuple[str, str]
"""A module, and the name of one of its globals."""
_Code = tuple[str, ast.AST, set[str]]
"""A module, a node of its source, and the local variables that hide the module's globals at that node."""
_Function = ast.FunctionDef | ast.AsyncFunctionDef

FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)
_SCOPES: Final = (*FUNCTIONS, ast.ClassDef, ast.Lambda, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_LOG_METHODS: Final = frozenset({"debug", "info", "warning", "error", "exception", "critical"})
"""A statement that calls a method counts as a change of the object, unless the method has one of these names."""
_SYSTEM_PATHS: Final = ("/proc/", "/sys/", "/dev/")
"""A path with such a prefix describes the machine, and so counts as the word `platform`."""


@dataclass
class Reads:
    """What some code mentions, directly or through the writers of the globals that the code mentions."""

    globals: set[Key] = field(default_factory=set)
    words: set[str] = field(default_factory=set)
    """The names of attributes, built-in functions and imported objects."""
    libraries: set[str] = field(default_factory=set)
    """The top-level packages that are not the user's, including those of the standard library."""
    strings: set[str] = field(default_factory=set)
    """The string literals, among which are the names of environment variables."""


def dotted(node: ast.AST) -> list[str]:
    """The names in a chain of attributes: `a.b[0].c` gives a, b and c. A root that is no name, as in `f().a`, is ""."""
    if isinstance(node, ast.Attribute):
        return [*dotted(node.value), node.attr]
    if isinstance(node, ast.Subscript):
        return dotted(node.value)
    return [getattr(node, "id", "")]


def in_scope(node: ast.AST) -> Iterator[ast.AST]:
    """A node and its descendants, without the insides of functions, classes and comprehensions."""
    yield node
    if not isinstance(node, _SCOPES):
        for child in ast.iter_child_nodes(node):
            yield from in_scope(child)


def is_store(node: ast.AST) -> bool:
    """Whether the node is the target of an assignment."""
    return isinstance(getattr(node, "ctx", None), ast.Store)


def _statements(source: bytes) -> list[ast.stmt]:
    """The top-level statements that an import runs."""
    body = ast.parse(source).body
    return [statement for statement in body if not _is_main_guard(statement)]


def _is_main_guard(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"


@functools.lru_cache(maxsize=10_000)
def _locals(function: _Function) -> set[str]:
    """The names that stand for no global in a function's source."""
    nodes = [node for statement in (function.args, *function.body) for node in in_scope(statement)]
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)}
    # In `def f(rate=rate)`, the default reads the global, so the parameter must not hide that name.
    read_by_signature = {node.id for node in ast.walk(function.args) if isinstance(node, ast.Name)}
    assigned = {node.id for node in nodes if isinstance(node, ast.Name) and is_store(node)}
    declared_global = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
    return ((parameters - read_by_signature) | assigned) - declared_global


def graph_of(modules: Mapping[str, ModuleType]) -> ModuleGraph:
    """The graph of these modules, which is cached because a program may submit many runs. Raises: BadRequest."""
    return _graph(frozenset((name, module, source_of(module)) for name, module in modules.items()))


@functools.lru_cache(maxsize=4)
def _graph(versions: frozenset[tuple[str, ModuleType, SourceFile | None]]) -> ModuleGraph:
    modules = {name: module for name, module, _ in versions}
    return ModuleGraph(modules, {name: source for name, _, source in versions if source is not None})


class ModuleGraph:
    """Answers what the code of the user's imported `modules` sets and reads."""

    def __init__(self, modules: Mapping[str, ModuleType], sources: Mapping[str, bytes]) -> None:
        self.modules = modules
        self.sources = sources
        self._packages = {name.rsplit(".", count)[0] for name in modules for count in range(name.count(".") + 1)}
        """The modules, and the packages above them."""
        self._cached_reads = functools.cache(self._reads)
        self.name = functools.cache(ast.Name)
        """Makes the code that mentions a name. Nodes are hashed by identity, so `_cached_reads` needs the same node."""
        self.writers: defaultdict[Key, list[ast.stmt]] = defaultdict(list)
        """The top-level statements that set or fill a global, also through the module's functions."""
        self.imports: dict[Key, Key] = {}
        """What each imported name stands for: another module's global, or with an empty name that module itself."""
        self.effects: list[tuple[str, ast.AST]] = []
        """Top-level statements that set no global, such as `set_seed(SEED)`, each with its module."""
        self.changeable: set[Key] = set()
        """The globals that a function sets or fills."""
        self.stateful: set[Key] = set()
        """The functions that set or fill a global."""
        self._standard_names: set[str] = set()
        """The dotted names in the standard library that the code uses without an import of that very name."""
        for name, source in sources.items():
            with suppress(SyntaxError, ValueError, RecursionError):  # no source to judge by
                self._add(name, _statements(source))

    def _add(self, module: str, statements: list[ast.stmt]) -> None:
        """Add one module's top-level statements to the graph."""
        functions = {node.name: node for node in statements if isinstance(node, FUNCTIONS)}
        for statement in statements:
            for node in ast.walk(statement):
                if isinstance(node, ast.Import | ast.ImportFrom):
                    self._add_import(module, node)
                elif isinstance(node, FUNCTIONS):
                    self._add_function(module, node)
            self._add_statement(module, statement, functions)
        # A global that only functions set exists too, without a writer.
        for key in self.changeable - self.writers.keys() - self.imports.keys():
            self.writers[key] = []
        self._add_standard_names(module, [node for statement in statements for node in ast.walk(statement)])

    def _add_function(self, module: str, function: _Function) -> None:
        for name in _written_by(function, unvisited={}):
            self.changeable.add((module, name))
            self.stateful.add((module, function.name))

    def _add_statement(self, module: str, statement: ast.stmt, functions: Mapping[str, _Function]) -> None:
        """Record a top-level statement as a writer of its globals, or else as an effect."""
        values = vars(self.modules[module])
        written = _written(statement, unvisited=dict(functions))
        # `torch.manual_seed(1)` looks like a change of the global `torch`, but a module is no value that could travel.
        names = [name for name in written if name and not isinstance(values.get(name), ModuleType)]
        for name in names:
            self.writers[module, name].append(statement)
        if not names:
            self.effects.append((module, statement))

    def _add_standard_names(self, module: str, nodes: list[ast.AST]) -> None:
        imported = {node.name for node in nodes if isinstance(node, ast.alias)}
        for root, *attributes in (dotted(node) for node in nodes if isinstance(node, ast.Attribute)):
            source, member = self.imports.get((module, root), ("", ""))
            full_name = ".".join(filter(None, (source, member, *attributes)))
            is_standard = source.partition(".")[0] in sys.stdlib_module_names
            if is_standard and full_name not in imported:
                self._standard_names.add(full_name)

    def implicit_submodules(self) -> list[str]:
        """The standard modules that the task must import because the user's code uses them without an import.

        For example, `urllib.parse` works after `import urllib` only if other code has imported that submodule.
        """
        return sorted(name for name in self._standard_names if name in sys.modules)

    def origin(self, key: Key) -> Key:
        """The global behind a chain of `from ... import` statements."""
        visited = set()
        while key in self.imports and key not in visited:
            visited.add(key)
            key = self.imports[key]
        return key

    def _add_import(self, module: str, node: ast.Import | ast.ImportFrom) -> None:
        if isinstance(node, ast.Import):
            for alias in node.names:
                # `import a.b as c` binds `c` to `a.b`, but `import a.b` binds `a`.
                imported = alias.name if alias.asname else alias.name.partition(".")[0]
                self.imports[module, alias.asname or imported] = (imported, "")
            return
        with suppress(ImportError):  # a relative import that leads out of the package
            relative = "." * node.level + (node.module or "")
            source = importlib.util.resolve_name(relative, self.modules[module].__package__)
            for alias in node.names:
                is_own_star = alias.name == "*" and source in self.modules
                names = dir(self.modules[source]) if is_own_star else [alias.name]
                for name in names:
                    self.imports[module, alias.asname or name] = (source, name)

    def _resolve(self, module: str, path: list[str], *, into: Reads) -> Iterator[Key]:
        """The user's globals that a dotted name stands for. The words and libraries on the way go `into` the reads.

        Each round follows one import. For example, `cfg.RATE.real` after `import config as cfg` continues as
        `RATE.real` in `config`, and gives that module's `RATE`.
        """
        visited = set()  # modules may import a name from each other
        while path and (module, path[0]) not in visited:
            name = path[0]
            key = (module, name)
            visited.add(key)
            if key in self.writers:
                yield key
            elif key not in self.imports or name.startswith("__"):
                into.words.add(name)  # a built-in such as `open`, or a special name such as `__file__`

            # Find the module that the name leads to, and the member of that module, if the name is no module itself.
            value = vars(self.modules[module]).get(name)
            if isinstance(value, ModuleType):
                module, member = value.__name__, ""
            elif key in self.imports:
                module, member = self.imports[key]
            else:
                return
            attributes = path[1:]
            if not member:
                module, attributes = self._below_namespace_packages(module, attributes)

            if module not in self.modules:
                into.libraries.add(module.partition(".")[0])
                into.words.update((member, *module.split(".")))
                return
            path = [member, *attributes] if member else attributes
        if not path:
            # The code uses a module as a value, as in `train(config)`, and so may read any of that module's globals.
            yield from (key for key in self.writers if key[0] == module)

    def _below_namespace_packages(self, module: str, attributes: list[str]) -> tuple[str, list[str]]:
        """Follow the attributes through packages without a source file. Returns the module, and the rest of them."""
        while module not in self.modules and attributes and f"{module}.{attributes[0]}" in self._packages:
            module = f"{module}.{attributes[0]}"
            attributes = attributes[1:]
        return module, attributes

    def reads(self, code: Iterable[tuple[str, ast.AST]]) -> Reads:
        """What these nodes, each with its module, read. A method counts only if the code mentions its name."""
        return self._cached_reads(tuple(code), all_methods=False)

    def reachable(self, keys: Iterable[Key]) -> Reads:
        """All that may be read when the modules are imported and these globals are used, with any method of a class."""
        mentions = ((module, self.name(name)) for module, name in keys)
        return self._cached_reads((*self.effects, *mentions), all_methods=True)

    def _reads(self, code: tuple[tuple[str, ast.AST], ...], all_methods: bool) -> Reads:
        """Visit the code, and then the writers of each global that the visited code mentions."""
        reads = Reads()
        pending: list[_Code] = [(module, node, set()) for module, node in code]
        # By name, the methods that are visited only once some visited code mentions that name.
        deferred: defaultdict[str, list[_Code]] = defaultdict(list)
        while pending:
            module, node, local_names = pending.pop()
            if isinstance(node, ast.Constant):
                _note_constant(node.value, into=reads)
            elif _is_dotted_name(node):
                pending += self._visit_name(module, dotted(node), local_names, into=reads)
            else:
                reads.words.add(getattr(node, "attr", ""))  # an attribute of a computed value, as in `f().read`
                if isinstance(node, FUNCTIONS):
                    local_names = local_names | _locals(node)
                defers_methods = isinstance(node, ast.ClassDef) and not all_methods
                for child in ast.iter_child_nodes(node):
                    # Python calls special methods, such as `__init__`, without any mention of their names.
                    if defers_methods and isinstance(child, FUNCTIONS) and not child.name.startswith("__"):
                        deferred[child.name].append((module, child, local_names))
                    else:
                        pending.append((module, child, local_names))
            if not pending:
                for name in deferred.keys() & reads.words:
                    pending += deferred.pop(name)
        return reads

    def _visit_name(self, module: str, path: list[str], local_names: set[str], *, into: Reads) -> list[_Code]:
        """Record the mention of a dotted name. Returns the writers of the globals that were not mentioned before."""
        into.words.update(path[1:])
        if path[0] in local_names:
            return []
        new_globals = set(self._resolve(module, path, into=into)) - into.globals
        into.globals |= new_globals
        return [(owner, writer, set()) for owner, name in new_globals for writer in self.writers[owner, name]]


def _note_constant(value: object, *, into: Reads) -> None:
    if isinstance(value, str):
        into.strings.add(value)
        if value.startswith(_SYSTEM_PATHS):
            into.words.add("platform")


def _is_dotted_name(node: ast.AST) -> bool:
    """Whether the node is like `a` or `a.b.c`, without a call or a subscript."""
    return _is_dotted_name(node.value) if isinstance(node, ast.Attribute) else isinstance(node, ast.Name)


def _written(statement: ast.stmt, unvisited: dict[str, _Function]) -> set[str]:
    """The names that a statement binds, or whose objects it may change, also in the functions that it calls.

    A called function is removed from `unvisited`, so that a recursive function is followed only once.
    """
    names = set()
    for node in in_scope(statement):
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                names.add(name)
            case ast.Call(func=ast.Name(id=name)) if name in unvisited:
                names |= _written_by(unvisited.pop(name), unvisited)
            case ast.Expr(value=ast.Call(func=ast.Attribute(attr=method) as target)) if method not in _LOG_METHODS:
                names.add(dotted(target)[0])  # the result is dropped, as in `PATHS.append(path)`
            case _ if is_store(node):
                names.add(dotted(node)[0])
    return names


def _written_by(function: _Function, unvisited: dict[str, _Function]) -> set[str]:
    """The globals that a call of the function may set or change."""
    written = {name for statement in function.body for name in _written(statement, unvisited)}
    return written - _locals(function)
