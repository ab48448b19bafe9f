"""Decides, for each global variable of the user's modules, whether calls get the caller's value or the node's.

A task imports the modules again. `task/variables.py` then compares the values, and acts on these decisions.
"""

from __future__ import annotations

import ast
import functools
import io
import linecache
import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.runs.module_graph import FUNCTIONS, Key, Reads, dotted, graph_of, in_scope, is_store
from orch.runs.task.pickling import log_once
from orch.runs.task.standin import is_named
from orch.runs.task.variables import ABSENT, ADVICE, Variable, is_same, look_up

ENVIRONMENT: Final = re.compile(r"environb?|getenv|expandvars")
INPUTS: Final = re.compile(
    r"argv|parse_(\w+_)?args|stdin|input|open|read(_\w+)?|load(txt)?|genfromtxt|fromfile|listdir|iterdir|[ir]?glob"
    r"|dotenv_values|BaseSettings"
)
"""Names through which a program reads its arguments and files."""
PLACE: Final = re.compile(
    r"__file__|__path__|__spec__|cuda|mps|xpu|accelerator|is_available|(local_|list_physical_)?devices|(local_)?device_count"
    r"|get_rank|get_world_size|COMM_WORLD|cpu_count|sched_getaffinity|psutil|gethostname|getfqdn|uname|platform|getpid"
    r"|getuser|getuid|getcwd|cwd|abspath|realpath|resolve|absolute|home|expanduser|tempfile|executable|which"
    r"|find_spec|__version__|ImportError|ModuleNotFoundError|isatty"
)
"""Names through which a program learns where it runs."""
NODE_VARIABLES: Final = re.compile(
    r"(\w+_)?(RANK|WORLD_SIZE|VISIBLE_DEVICES|NUM_THREADS)|MASTER_(ADDR|PORT)|(NOMAD|ORCH|OMPI|PET|NCCL)_\w+"
    r"|HOME|HOSTNAME|PATH|PWD|TMPDIR|USER"
)
REFLECTION: Final = frozenset({"globals", "eval", "exec", "import_module", "__import__"})
FILE_TESTS: Final = frozenset({"exists", "isdir", "is_dir", "isfile", "is_file", "ismount"})
"""Without a read, these usually ask which machine this is."""
VOLATILE: Final = frozenset({"time", "datetime", "random", "secrets", "uuid", "subprocess"})
UNREPEATABLE: Final = VOLATILE | {"socket", "os", "sys", "shutil", "urllib", "http"}
"""Modules of the standard library whose results may differ between two imports."""
PER_PROCESS: Final = ("_thread", "threading", "logging", "concurrent", "multiprocessing", "asyncio", "_contextvars")
SCALARS: Final = (str, bytes, int, float, type(None), PurePath, tuple, frozenset, CodeType)
MAX_UNSURE_BYTES: Final = 32 << 20
"""A larger value that a library has built, such as a pretrained model, is left to the node's import."""


class TaskEnvironment(NamedTuple):
    """The names in a run's `env`, and the run's secrets."""

    names: Collection[str] = ()
    secrets: Mapping[str, str] = {}


class _Slot(NamedTuple):
    """A global variable, a class attribute or a function's defaults, with the code that computes the value."""

    module: str
    path: tuple[str, ...]
    code: Sequence[ast.AST]


class ModuleState:
    """The variables of a run. `pickled(value, limit)` raises BadRequest if a value cannot travel."""

    def __init__(
        self, modules: Mapping[str, ModuleType], environment: TaskEnvironment, pickled: Callable[[object, int], bytes]
    ) -> None:
        self._graph = graph_of(modules)
        self._environment = environment
        self._pickled = pickled
        self._assigned = set(_assigned_by_program(modules))

    def variables(self, names: set[str]) -> list[Variable]:
        """`names` are those that the run's pickles mention. Pickling a value adds to them."""
        variables: list[Variable] = []
        done: set[Key] = set()
        incomplete = set()
        while keys := self._reached(names) - done:
            done |= keys
            for slot in [slot for key in sorted(keys) for slot in self._slots(key)]:
                value = look_up(slot.module, slot.path)
                if _is_stateless(value) or is_same(_literal(slot.code), value):
                    continue
                try:
                    if variable := self._variable(slot, value):
                        variables.append(variable)
                except BadRequest as error:
                    _warn_unsent(slot.module, slot.path, str(error))
                    if self._is_lazy((slot.module, slot.path[0])):
                        incomplete.add(slot.module)
        for variable in tuple(variables):  # `IS_CONNECTED = True` must not arrive without its connection
            if variable.module in incomplete and self._is_lazy((variable.module, variable.path[0])):
                _warn_unsent(variable.module, variable.path, "may belong to another variable that cannot be sent")
                variables.remove(variable)
        return variables

    def inputs(self) -> dict[str, dict[int, list[str]]]:
        """The statements that may fail without the caller's inputs: the globals that they set, by module and line."""
        lines: dict[str, dict[int, list[str]]] = {}
        for (module, name), statements in self._graph.writers.items():
            code = [node for node in statements if not isinstance(node, (*FUNCTIONS, ast.ClassDef))]
            if self._is_input(self._graph.reads((module, node) for node in code)):
                for node in code:
                    lines.setdefault(module, {}).setdefault(node.lineno, []).append(name)
        return lines

    def _is_lazy(self, key: Key) -> bool:
        return key in self._graph.changeable and _literal(self._graph.writers.get(key, ())) is not ABSENT

    def _reached(self, names: set[str]) -> set[Key]:
        graph = self._graph
        named = [key for key in (*graph.writers, *graph.imports) if key[1] in names]
        named = [key for key in named if not isinstance(look_up(key[0], key[1:]), ModuleType)]
        reads = graph.reachable(named)
        if REFLECTION & (reads.words | names) or {"getattr", "vars", "__dict__"} & names:
            return {*graph.writers, *self._assigned}
        literals = {key for key, code in graph.writers.items() if _literal(code) is not ABSENT}
        attributes = {key for key in graph.writers if key[1] in reads.words}  # of a module that is an argument
        return reads.globals | literals | attributes | self._assigned

    def _slots(self, key: Key) -> Iterator[_Slot]:
        module, name = key
        code = self._graph.writers.get(key, [])
        nodes = (node for statement in code for node in in_scope(statement))
        definitions = [node for node in nodes if isinstance(node, (*FUNCTIONS, ast.ClassDef)) and node.name == name]
        value = look_up(module, (name,))
        is_replaced = key in self._assigned and getattr(value, "__qualname__", name) != name
        if definitions and not is_replaced:
            yield from _inner_slots(module, (name,), definitions[-1])
            if conditions := [node.test for node in code if isinstance(node, ast.If)]:
                yield _Slot(module, (name, "__code__"), conditions)
        elif not name.startswith("__") and not self._is_imported(key):
            yield _Slot(module, (name,), code)

    def _is_imported(self, key: Key) -> bool:
        """An object that `from ... import` has bound is the state of the module that it comes from."""
        source, name = self._graph.imports.get(key, ("", ""))
        return look_up(source, (name,)) is look_up(key[0], key[1:])

    def _node_keys(self, reads: Reads) -> set[str]:
        given = {*self._environment.names, *self._environment.secrets}
        return {key for key in _environment_keys(reads) if key in given or NODE_VARIABLES.fullmatch(key)}

    def _is_input(self, reads: Reads) -> bool:
        return any(map(INPUTS.fullmatch, reads.words)) or bool(_environment_keys(reads) - self._node_keys(reads))

    def _variable(self, slot: _Slot, value: object) -> Variable | None:
        """None if the value is the node's for certain. Raises: BadRequest."""
        key = (slot.module, slot.path[0])
        reads = self._graph.reads((slot.module, node) for node in slot.code)
        is_input = self._is_input(reads)
        is_assigned = key in self._assigned
        is_scalar = isinstance(value, SCALARS) or type(value).__name__ in ("device", "dtype")
        is_of_node = any(map(PLACE.fullmatch, reads.words)) or bool(self._node_keys(reads))
        is_generator = type(value).__name__ in ("Random", "RandomState", "Generator")
        has_other_source = is_input or is_assigned or key in self._graph.changeable or reads.libraries & VOLATILE
        if is_of_node and is_scalar and not has_other_source:
            return None
        if reads.words & FILE_TESTS and not is_input:
            is_of_node = True
        if is_assigned and is_scalar and len(slot.path) == 1:
            is_of_node = False
        is_repeatable = reads.libraries <= sys.stdlib_module_names - UNREPEATABLE
        is_callers = not is_of_node and not is_generator
        is_certain = is_callers and (is_input or is_assigned or is_repeatable)
        data = self._pickled(value, sys.maxsize if is_certain else MAX_UNSURE_BYTES)
        if any(secret and secret.encode() in data for secret in self._environment.secrets.values()) and is_of_node:
            raise BadRequest("contains a secret of the run")
        keys = () if is_assigned else tuple(sorted(_environment_keys(reads)))
        return Variable(slot.module, slot.path, data, is_callers, is_certain, keys)


def _warn_unsent(module: str, path: tuple[str, ...], reason: str) -> None:
    name = ".".join((module, *path))
    log_once(f"calls use the node's value of {name}, because the caller's value {reason}. {ADVICE}")


def _environment_keys(reads: Reads) -> set[str]:
    """`*` stands for computed names."""
    if not any(map(ENVIRONMENT.fullmatch, reads.words)):
        return set()
    return reads.keys or {"*"}


def _is_stateless(value: object) -> bool:
    """Whether a value is no data of the program, such as a module, a lock or a type alias."""
    package = type(value).__module__.partition(".")[0]
    return value is ABSENT or isinstance(value, ModuleType | io.IOBase) or package in (*PER_PROCESS, "typing", "orch")


def _literal(code: Sequence[ast.AST]) -> object:
    """The value of a variable that one statement sets to a literal, or else ABSENT."""
    match code:
        case [ast.Assign(targets=[ast.Name()], value=value) | ast.AnnAssign(value=ast.expr() as value)]:
            with suppress(ValueError, TypeError):
                return ast.literal_eval(value)
    return ABSENT


def _inner_slots(module: str, path: tuple[str, ...], definition: ast.AST) -> Iterator[_Slot]:
    """The computed defaults of a function; the data attributes of a class, and the slots of its members."""
    value = look_up(module, path)
    if isinstance(definition, FUNCTIONS):
        while look_up(module, (*path, "__wrapped__")) is not ABSENT:
            path = (*path, "__wrapped__")
        arguments = definition.args
        for name, defaults in (("__defaults__", arguments.defaults), ("__kwdefaults__", arguments.kw_defaults)):
            if computed := [node for node in defaults if node and not isinstance(node, ast.Constant)]:
                yield _Slot(module, (*path, name), computed)
    if not (isinstance(definition, ast.ClassDef) and isinstance(value, type) and is_named(value)):
        return
    code: dict[str, list[ast.AST]] = {}
    for statement in definition.body:
        if isinstance(statement, (*FUNCTIONS, ast.ClassDef)):
            yield from _inner_slots(module, (*path, statement.name), statement)
        for node in filter(is_store, in_scope(statement)):
            code.setdefault(dotted(node)[0], []).append(statement)
    for name, member in tuple(vars(value).items()):
        is_data = not (callable(member) or hasattr(member, "__get__") or type(member) is value)
        if is_data and not name.startswith("__") and (name in code or not name.startswith("_")):
            yield _Slot(module, (*path, name), code.get(name, []))
    fields = [node for node in definition.body if isinstance(node, ast.AnnAssign) and node.value]
    if computed_fields := [node for node in fields if _literal([node]) is ABSENT]:
        for method in ("__init__", "__new__"):  # generated for a dataclass and a named tuple
            if isinstance(look_up(module, (*path, method)), FunctionType):
                yield _Slot(module, (*path, method, "__defaults__"), computed_fields)
                yield _Slot(module, (*path, method, "__kwdefaults__"), computed_fields)


def _assigned_by_program(modules: Mapping[str, ModuleType]) -> Iterator[Key]:
    """The globals that the script, the notebook or another module assigns to, as in `config.RATE = 1`."""
    for namespace in (vars(sys.modules["__main__"]), *map(vars, modules.values())):
        for root, *path in map(dotted, _targets(namespace)):
            value = namespace.get(root, modules.get(root))
            key = None
            while isinstance(value, ModuleType) and path:
                key = (value.__name__, path[0])
                value = vars(value).get(path.pop(0))
            if key is not None and key[0] in modules:
                yield key


def _targets(namespace: Mapping[str, object]) -> Iterator[ast.AST]:
    """The attributes and items that a module's source assigns to. IPython keeps its cells in `In`."""
    cells = namespace.get("In")
    script = "".join(linecache.getlines(str(namespace.get("__file__", ""))))
    for source in (script, *(cells if isinstance(cells, list) else ())):
        yield from _targets_in(str(source))


@functools.lru_cache(maxsize=10_000)
def _targets_in(source: str) -> list[ast.AST]:
    try:
        return list(filter(is_store, ast.walk(ast.parse(source))))
    except (SyntaxError, ValueError):
        return []
