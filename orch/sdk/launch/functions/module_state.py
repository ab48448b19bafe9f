"""Collects the caller's values of the globals that a function uses, and proposes whose value the calls should see.

A task imports the user's modules again, so each global has two values: the caller's and the node's. This module reads
the source, and proposes a *side*: whose value to use. The word lists here stand for the rows of the table in
docs/reference/functions.md. Such a list can be wrong, so `task/calls/variables.py` compares the two values on the
node, and names each variable that differs.

Example: a function uses these globals of `config.py`.

    RATE = float(os.environ["RATE"])   # reads an input (`INPUTS`): the caller's value
    WORKERS = os.cpu_count()           # describes the machine (`PLACE`): the node's value
    EPOCHS = 10                        # the script has set `config.EPOCHS = 3`: the caller's value
    LOCK = threading.Lock()            # belongs to a process: not sent

If the run's `env` has `RATE`, the task sees that its import reads that variable, and keeps the node's value after all.
"""

from __future__ import annotations

import ast
import enum
import functools
import io
import itertools
import linecache
import os
import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePath
from types import CodeType, FunctionType, MemberDescriptorType, ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from orch.model.errors import BadRequest
from orch.sdk.launch.functions.bindings import Binding
from orch.sdk.launch.functions.global_sides import Sides, chosen_side
from orch.sdk.launch.functions.module_graph import FUNCTIONS, Key, Reads, dotted, graph_of, in_scope, is_store
from orch.sdk.launch.uploads.credentials import is_named_like_credentials
from orch.task.calls.import_reads import describes_process
from orch.task.calls.picklers import CACHED
from orch.task.calls.pickling import log_once
from orch.task.calls.sharing import shared_places
from orch.task.calls.standin import is_named
from orch.task.calls.values import ABSENT, is_same, look_up
from orch.task.calls.variables import CALLER, NODE, Variable, advice, location_of

if TYPE_CHECKING:
    from orch.task.calls.import_reads import Source

INPUTS: Final = re.compile(
    r"argv|parse_(\w+_)?args|stdin|input|open|read(_\w+)?|load(txt)?|genfromtxt|fromfile|listdir|iterdir|[ir]?glob"
    r"|dotenv_values|BaseSettings|environb?|getenv|expandvars"
)
"""Names through which a program reads its environment, arguments and files."""
ENVIRONMENT_READERS: Final = frozenset({"environ", "environb", "getenv"})
DOTENV_READERS: Final = frozenset({"dotenv_values", "get_key", "DotEnv", "BaseSettings"})
PLACE: Final = re.compile(
    r"__file__|__path__|__spec__|cuda|mps|xpu|accelerator|is_available|(local_|list_physical_)?devices|(local_)?device_count"
    r"|get_rank|get_world_size|COMM_WORLD|cpu_count|sched_getaffinity|psutil|gethostname|getfqdn|uname|platform|getpid"
    r"|getuser|getuid|getcwd|cwd|abspath|realpath|resolve|absolute|home|expanduser|tempfile|executable|which"
    r"|find_spec|__version__|ImportError|ModuleNotFoundError|isatty"
)
"""Names through which a program learns where it runs."""
REFLECTION: Final = frozenset({"globals", "eval", "exec", "import_module", "__import__"})
"""Names through which code can reach any global, so that the source does not show which globals the code uses."""
FILE_TESTS: Final = frozenset({"exists", "isdir", "is_dir", "isfile", "is_file", "ismount"})
"""Names that test a path. Code that tests a path and reads no input usually asks which machine this is."""
PER_PROCESS: Final = ("_thread", "threading", "logging", "concurrent", "multiprocessing", "asyncio", "_contextvars")
"""The packages whose objects, such as locks and loggers, belong to one process."""
SCALARS: Final = (str, bytes, int, float, type(None), PurePath, tuple, frozenset, CodeType)
"""The immutable types. Such a value that the program has assigned is the caller's, whatever the module computes."""
MAX_UNSURE_BYTES: Final = 32 << 20
"""A larger value that a library has built, such as a pretrained model, is left to the node's import."""


class TaskEnvironment(NamedTuple):
    """What a run provides to its task: the names in its `env`, its secrets, its volumes' paths, and `globals`."""

    names: Collection[str] = ()
    secrets: Mapping[str, str] = {}
    volumes: Sequence[str] = ()
    sides: Sides = None


class _Slot(NamedTuple):
    """A global variable, a class attribute or a function's defaults, with the code that computes the value."""

    module: str
    path: tuple[str, ...]
    code: Sequence[ast.AST]

    @property
    def name(self) -> str:
        return ".".join((self.module, *self.path))


class ModuleState:
    """Finds the variables that a run's function uses, and prepares each for the task.

    `pickled(value, limit)` raises BadRequest if a value cannot travel.
    """

    def __init__(
        self, modules: Mapping[str, ModuleType], environment: TaskEnvironment, pickled: Callable[[object, int], bytes]
    ) -> None:
        self._graph = graph_of(modules)
        self._environment = environment
        self._pickled = pickled
        self.proposed: list[tuple[str, object, Sequence[ast.AST]]] = []
        """The name, the value and the code of each variable whose side the user has not chosen."""
        self.bindings: list[Binding] = []
        """The caller's objects behind the variables that `for_task` has sent."""
        self.private: list[bytes] = []
        """The pickles of the variables that are computed from the caller's environment."""
        self._assignments = set(_assigned_by_program(modules, self._graph.sources))
        """The paths that code outside their module assigns to, as in `config.RATE = 1`."""
        self._assigned = {(module, path[0]) for module, path in self._assignments}
        """The globals at the start of those paths."""
        self._importers: dict[Key, list[Key]] = {}
        """For each global, the names that `from ... import` has bound to that global in other modules."""
        for key in self._graph.imports:
            self._importers.setdefault(self._graph.origin(key), []).append(key)

    def for_task(self, names: set[str]) -> tuple[object, ...]:
        """What the task needs to restore the globals. Raises: BadRequest.

        `names` are the names that the run's pickles mention. Pickling a value adds to them.
        """
        run = self._environment
        import_reads_arguments = (set(self._graph.modules), [*run.names, *run.secrets], run.volumes)
        return self._graph.implicit_submodules(), self._variables(names), self._inputs(), import_reads_arguments

    def _variables(self, names: set[str]) -> list[Variable]:
        """The variables to send. Raises: BadRequest if the user has chosen a value that cannot travel."""
        variables: list[Variable] = []
        done: set[Key] = set()
        modules_with_unsent_state = set()
        # Pickling a value may mention further names, which reach further globals.
        pending = self._reached(names)
        while pending:
            done |= pending
            slots = [slot for key in sorted(pending) for slot in self._slots(key)]
            for slot in slots:
                value = look_up(slot.module, slot.path)
                side = chosen_side(self._environment.sides, slot.name)
                if _is_stateless(value) or side == NODE:
                    continue
                if side:
                    variables.append(self._chosen(slot, value))
                    continue
                self.proposed.append((slot.name, value, slot.code))
                try:
                    variables.append(self._proposed(slot, value))
                except BadRequest as error:
                    _warn_unsent(slot.name, str(error))
                    if self._is_lazy((slot.module, slot.path[0])):
                        modules_with_unsent_state.add(slot.module)
            pending = self._reached(names) - done
        variables = self._without_partial_state(variables, modules_with_unsent_state)
        _note_shared_objects(variables)
        self.bindings = [_binding(variable) for variable in variables if variable.pieces]
        return variables

    def _without_partial_state(self, variables: list[Variable], modules: Collection[str]) -> list[Variable]:
        """Leave out the other lazy globals of these modules. `IS_CONNECTED` must not arrive without its connection."""
        remaining = []
        for variable in variables:
            is_doubtful = variable.module in modules and not (variable.is_chosen or variable.is_literal)
            if is_doubtful and self._is_lazy((variable.module, variable.path[0])):
                _warn_unsent(variable.name, "may belong to another variable that cannot be sent")
            else:
                remaining.append(variable)
        return remaining

    def _inputs(self) -> dict[str, dict[int, list[str]]]:
        """The statements that may fail without the caller's inputs: the globals that they set, by module and line."""
        lines: dict[str, dict[int, list[str]]] = {}
        for (module, name), statements in self._graph.writers.items():
            code = [node for node in statements if not isinstance(node, (*FUNCTIONS, ast.ClassDef))]
            if _is_input(self._graph.reads((module, node) for node in code)):
                for node in code:
                    lines.setdefault(module, {}).setdefault(node.lineno, []).append(name)
            for attribute, node in _class_attributes(statements):
                if _is_input(self._graph.reads([(module, node)])):
                    lines.setdefault(module, {}).setdefault(node.lineno, []).append(attribute)
        return lines

    def _is_lazy(self, key: Key) -> bool:
        """Whether a global starts as a literal and a function fills it later, as with `_connection = None`."""
        return key in self._graph.changeable and _literal(self._graph.writers.get(key, ())) is not ABSENT

    def _reached(self, names: set[str]) -> set[Key]:
        """The globals that code which mentions these names may use, and those that the program has changed."""
        graph = self._graph
        named = [key for key in (*graph.writers, *graph.imports) if key[1] in names]
        named = [key for key in named if not isinstance(_value_of(key), ModuleType)]
        reads = graph.reachable(named)
        may_reach_anything = REFLECTION & (reads.words | names) or {"getattr", "vars", "__dict__"} & names
        if may_reach_anything:
            return {*graph.writers, *self._assigned}

        changed_literals = set()
        for key, code in graph.writers.items():
            literal = _literal(code)
            if literal is not ABSENT and not is_same(literal, _value_of(key)):
                changed_literals.add(key)
        # A module may be an argument, so any attribute that the code mentions may be a global of that name.
        attributes = {key for key in graph.writers if key[1] in reads.words}
        return reads.globals | changed_literals | attributes | self._assigned

    def _slots(self, key: Key) -> Iterator[_Slot]:
        """The places with data that a global has: the global itself, or for a class or a function, its members."""
        module, name = key
        code = self._graph.writers.get(key, [])
        nodes = (node for statement in code for node in in_scope(statement))
        definitions = [node for node in nodes if isinstance(node, (*FUNCTIONS, ast.ClassDef)) and node.name == name]
        value = _value_of(key)
        is_replaced = key in self._assigned and getattr(value, "__qualname__", name) != name
        if definitions and not is_replaced:
            yield from self._member_slots(key, definitions[-1])
            # The node may take another branch of an `if`, and so define another function under this name.
            conditions = [node.test for node in code if isinstance(node, ast.If)]
            if conditions:
                yield _Slot(module, (name, "__code__"), conditions)
            # After a reload, a module that has imported the definition by name still has the earlier definition.
            for slot in self._importer_slots(key):
                if getattr(look_up(slot.module, slot.path), "__module__", None) == module:
                    yield slot
            return

        if (_is_special(name) and name != "__version__") or self._is_imported(key):
            return
        yield _Slot(module, (name,), code)
        if not definitions:
            yield from self._importer_slots(key)

    def _importer_slots(self, key: Key) -> Iterator[_Slot]:
        """After `from config import RATE` and `config.RATE = 1`, the importer still has the earlier value."""
        value = _value_of(key)
        for importer in self._importers.get(key, ()):
            has_own_slot = importer in self._graph.writers or importer in self._assigned
            if _value_of(importer) is not value and not has_own_slot:
                importing_module, alias = importer
                yield _Slot(importing_module, (alias,), [self._graph.name(alias)])

    def _member_slots(self, key: Key, definition: ast.stmt) -> Iterator[_Slot]:
        """The slots of a class or a function, with the attributes that code outside its definition sets."""
        module, name = key
        code = {slot.path: list(slot.code) for slot in _inner_slots(module, (name,), definition)}
        for statement in self._graph.writers[key]:
            for node in filter(is_store, in_scope(statement)):
                path = tuple(dotted(node)[:2])
                if path[0] == name and _is_plain_attribute(module, path):
                    code.setdefault(path, []).append(statement)
        # An attribute that a function or another module assigns is a slot too, without code that the import runs.
        targets = [path for owner, path in self._assignments if owner == module and path[0] == name]
        own_names = (name, "cls") if isinstance(definition, ast.ClassDef) else (name,)
        own_targets = _targets_in(self._graph.sources.get(module, ""))
        targets += [(name, *rest) for root, *rest in own_targets if root in own_names]
        for path in sorted(targets):
            if _is_plain_attribute(module, path[:2]):
                code.setdefault(path[:2], [])
        self._warn_of_hidden_attributes(module, definition)
        return (_Slot(module, path, statements) for path, statements in code.items())

    def _warn_of_hidden_attributes(self, module: str, definition: ast.stmt) -> None:
        """Warn of class attributes from the caller's environment that orch cannot replace on the node.

        A metaclass may move a value out of reach, as in an enumeration or a pydantic model.
        """
        run = self._environment
        for attribute, statement in _class_attributes([definition]):
            *path, member = attribute.split(".")
            name = f"{module}.{attribute}"
            if not _is_hidden(look_up(module, path), member) or chosen_side(run.sides, name) == NODE:
                continue
            reads = self._graph.reads([(module, statement)])
            unsent = reads.strings.intersection(os.environ).difference(run.names, run.secrets)
            names = sorted(text for text in unsent if not describes_process(text))
            if names and _is_input(reads):
                log_once(
                    f"calls use the node's value of {name}, because its class does not let orch replace the value. "
                    f"Pass {', '.join(names)} in the setting env or secrets"
                )

    def _is_imported(self, key: Key) -> bool:
        """Whether `from ... import` has bound the global. Its object is then the state of the other module."""
        source = self._graph.imports.get(key, ("", ""))
        return _value_of(source) is _value_of(key)

    def _chosen(self, slot: _Slot, value: object) -> Variable:
        """The variable for which the user has chosen the caller's value. Raises: BadRequest."""
        try:
            variable = self._variable(slot, value, CALLER, sys.maxsize)
        except BadRequest as error:
            remedy = f'set globals={{"{slot.name}": "node"}}'
            raise BadRequest(f"the caller's value of {slot.name} {error}: {remedy}") from error
        variable.is_chosen = True
        return variable

    def _proposed(self, slot: _Slot, value: object) -> Variable:
        """The variable with the side of the first rule that applies. Raises: BadRequest if the value cannot travel."""
        # An unchanged literal holds nothing of the caller's. It is sent only so that the task can name a difference.
        if is_same(_literal(slot.code), value):
            variable = self._variable(slot, value, NODE, sys.maxsize)
            variable.is_literal = True
            return variable

        # The program has replaced a plain value, so the module's own code no longer says where the value comes from.
        is_replaced = (slot.module, slot.path) in self._assignments
        is_plain = isinstance(value, SCALARS) or type(value).__name__ in ("device", "dtype")
        if is_replaced and is_plain:
            return self._variable(slot, value, CALLER, sys.maxsize)

        # A secret's own text is cut out of the pickle. An encoded secret cannot be, so that value is not stored at all.
        reads = self._graph.reads((slot.module, node) for node in slot.code)
        is_input = _is_input(reads)
        secrets = self._environment.secrets
        is_computed_from_secret = is_input and not reads.strings.isdisjoint(secrets)
        is_secret_itself = type(value) is str and value in secrets.values()
        if is_computed_from_secret and not is_secret_itself:
            return Variable(slot.module, slot.path, NODE)

        is_random_generator = type(value).__name__ in ("Random", "RandomState", "Generator")
        if _describes_node(reads) or is_random_generator:
            variable = self._variable(slot, value, NODE, MAX_UNSURE_BYTES)
            if "__file__" in reads.words:  # the same place in the project and in its upload is no difference
                variable.file = look_up(slot.module, ["__file__"])
                variable.location = location_of(value, variable.file)
            return variable

        # All else is the caller's, unless the task finds that its `sources` read what the run provides.
        is_surely_callers = is_input or (slot.module, slot.path[0]) in self._assigned
        uses_library = not reads.libraries <= sys.stdlib_module_names
        limit = MAX_UNSURE_BYTES if uses_library and not is_surely_callers else sys.maxsize
        variable = self._variable(slot, value, CALLER, limit)
        if not is_replaced:
            variable.sources = list(self._sources(slot, reads))
            given = self._environment.names
            variable.names_task_variable = any(text in given or describes_process(text) for text in reads.strings)
        return variable

    def _variable(self, slot: _Slot, value: object, side: str, limit: int) -> Variable:
        """The slot's variable with its pickled value, of at most `limit` bytes. Raises: BadRequest."""
        variable = Variable(slot.module, slot.path, side)
        variable.pieces = _without_secrets(self._pickled(value, limit), self._environment.secrets)
        reads = self._graph.reads((slot.module, node) for node in slot.code)
        if _reads_credentials(reads) or self._reads_hidden_variable(reads):
            self.private += [piece for piece in variable.pieces if isinstance(piece, bytes)]
        importers = self._importers.get((slot.module, slot.path[0]), ())
        variable.aliases = [key for key in importers if _value_of(key) is value]
        return variable

    def _reads_hidden_variable(self, reads: Reads) -> bool:
        """Whether the code reads a variable of the caller that the job does not show."""
        if not reads.words & ENVIRONMENT_READERS:
            return False
        names = reads.strings.intersection(os.environ).difference(self._environment.names)
        return any(name.endswith("_TOKEN") or not describes_process(name) for name in names)

    def _sources(self, slot: _Slot, reads: Reads) -> Iterator[Source]:
        """The statements behind a value, and the functions that may remember what they read for another statement."""
        code = [(slot.module, node) for node in slot.code]
        for key in sorted(reads.globals):
            code += [(key[0], node) for node in self._graph.writers[key]]
            if key in self._graph.stateful or isinstance(_value_of(key), CACHED):
                yield key
        for module, node in code:
            if isinstance(node, ast.stmt | ast.expr) and node.end_lineno:
                yield module, range(node.lineno, node.end_lineno + 1)


def _value_of(key: Key) -> object:
    """The caller's present value of a global, or ABSENT."""
    module, name = key
    return look_up(module, (name,))


def _binding(variable: Variable) -> Binding:
    """A running worker can be given a plain global, if the side is certain and the value has no secret."""
    is_callers = variable.is_literal or (variable.side == CALLER and not variable.sources)
    has_secret = any(isinstance(piece, str) for piece in variable.pieces)
    is_plain = len(variable.path) == 1 and not variable.aliases
    address = (variable.module, variable.path[0]) if is_callers and is_plain and not has_secret else None
    return Binding(variable.name, look_up(variable.module, variable.path), address, (variable.module, variable.path))


def _note_shared_objects(variables: Sequence[Variable]) -> None:
    """Record which mutable objects several places share, because each variable travels in a pickle of its own."""
    values = {variable.name: look_up(variable.module, variable.path) for variable in variables if variable.pieces}
    pairs = sorted(shared_places(values))
    shared = {name: list(group) for name, group in itertools.groupby(pairs, key=lambda pair: pair[0][0])}
    for variable in variables:
        if variable.name in shared:
            variable.shared = shared[variable.name]


def _class_attributes(statements: Sequence[ast.stmt], prefix: str = "") -> Iterator[tuple[str, ast.stmt]]:
    """The dotted name of each attribute that these classes set, with its statement."""
    for statement in statements:
        if isinstance(statement, ast.ClassDef):
            yield from _class_attributes(statement.body, f"{prefix}{statement.name}.")
        elif prefix:
            for node in filter(is_store, in_scope(statement)):
                yield prefix + dotted(node)[0], statement


def _is_special(name: str) -> bool:
    return name.startswith("__") and name.endswith("__")


def _mangled(owner: type, name: str) -> str:
    """The attribute that a name in the body of a class stands for."""
    return f"_{owner.__name__.lstrip('_')}{name}" if name.startswith("__") and not _is_special(name) else name


def _is_hidden(owner: object, name: str) -> bool:
    """Whether a metaclass has taken a value out of the body of its class."""
    if not isinstance(owner, type) or type(owner) is type:
        return False
    member = vars(owner).get(_mangled(owner, name), ABSENT)
    return member is ABSENT or isinstance(member, MemberDescriptorType) or isinstance(owner, enum.EnumType)


def _is_plain_attribute(module: str, path: tuple[str, ...]) -> bool:
    """Whether `setattr` with the result of `getattr` restores this attribute of a class or a function."""
    if len(path) < 2 or _is_special(path[-1]):
        return False
    member = getattr(look_up(module, path[:-1]), "__dict__", {}).get(path[-1], ABSENT)
    return member is not ABSENT and (isinstance(member, FunctionType) or not hasattr(type(member), "__get__"))


def _is_input(reads: Reads) -> bool:
    """Whether the code reads the program's environment, arguments or files."""
    return any(map(INPUTS.fullmatch, reads.words))


def _reads_credentials(reads: Reads) -> bool:
    """Whether the code calls a reader of dotenv files, or reads an input and names a credential file.

    A library outside `site-packages` counts as the user's code, so its functions are globals and no words.
    """
    if reads.words & DOTENV_READERS or any(name in DOTENV_READERS for _, name in reads.globals):
        return True
    return _is_input(reads) and any(map(is_named_like_credentials, reads.strings))


def credential_strings(modules: Mapping[str, ModuleType]) -> Iterator[str]:
    """The strings in these modules' globals, dictionaries and settings objects that come from credential files.

    Raises: BadRequest.
    """
    graph = graph_of(modules)
    for key, code in graph.writers.items():
        if _reads_credentials(graph.reads((key[0], node) for node in code)) and not callable(value := _value_of(key)):
            members = value if isinstance(value, dict) else getattr(value, "__dict__", {})
            yield from (text for text in (value, *members.values()) if isinstance(text, str))


def _describes_node(reads: Reads) -> bool:
    """Whether the code finds out where it runs."""
    only_tests_files = bool(reads.words & FILE_TESTS) and not _is_input(reads)
    return only_tests_files or any(map(PLACE.fullmatch, reads.words))


def _without_secrets(data: bytes, secrets: Mapping[str, str]) -> list[bytes | str]:
    """The pieces of a pickle, with the name of each secret in place of its value."""
    names = {value.encode(): name for name, value in secrets.items() if value}
    if not any(value in data for value in names):
        return [data]
    # Longest first, because one secret may contain another.
    pattern = b"|".join(re.escape(value) for value in sorted(names, key=len, reverse=True))
    return [names.get(piece, piece) for piece in re.split(b"(%b)" % pattern, data)]


def _warn_unsent(name: str, reason: str) -> None:
    log_once(f"calls use the node's value of {name}, because the caller's value {reason}. {advice(name, NODE)}")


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
    """The slots inside the definition of a function or a class."""
    value = look_up(module, path)
    if isinstance(definition, FUNCTIONS):
        yield from _default_slots(module, path, definition.args)
    elif isinstance(definition, ast.ClassDef) and isinstance(value, type) and is_named(value):
        yield from _class_slots(module, path, definition, value)
        yield from _field_slots(module, path, definition)


def _default_slots(module: str, path: tuple[str, ...], arguments: ast.arguments) -> Iterator[_Slot]:
    """The defaults of a function, if any default is computed."""
    while look_up(module, (*path, "__wrapped__")) is not ABSENT:  # the defaults are those of the undecorated function
        path = (*path, "__wrapped__")
    for name, defaults in (("__defaults__", arguments.defaults), ("__kwdefaults__", arguments.kw_defaults)):
        computed = [node for node in defaults if node and not isinstance(node, ast.Constant)]
        if computed:
            yield _Slot(module, (*path, name), computed)


def _class_slots(module: str, path: tuple[str, ...], definition: ast.ClassDef, owner: type) -> Iterator[_Slot]:
    """The data attributes of the class `owner`, and the slots of its methods and inner classes."""
    code: dict[str, list[ast.AST]] = {}
    for statement in definition.body:
        if isinstance(statement, (*FUNCTIONS, ast.ClassDef)):
            yield from _inner_slots(module, (*path, statement.name), statement)
        for node in filter(is_store, in_scope(statement)):
            code.setdefault(_mangled(owner, dotted(node)[0]), []).append(statement)
    for name, member in tuple(vars(owner).items()):
        is_definition = callable(member) and name not in code
        is_own_instance = type(member) is owner  # such as the member of an enumeration
        is_data = not (is_definition or hasattr(member, "__get__") or is_own_instance)
        # A private attribute counts only if the class's body assigns that attribute.
        is_internal = name.startswith("__") or (name.startswith("_") and name not in code)
        if is_data and not is_internal:
            yield _Slot(module, (*path, name), code.get(name, []))


def _field_slots(module: str, path: tuple[str, ...], definition: ast.ClassDef) -> Iterator[_Slot]:
    """The defaults of a constructor, into which a dataclass or a named tuple copies its fields' computed defaults."""
    fields = [node for node in definition.body if isinstance(node, ast.AnnAssign) and node.value]
    computed_fields = [node for node in fields if _literal([node]) is ABSENT]
    if not computed_fields:
        return
    for method in ("__init__", "__new__"):
        if isinstance(look_up(module, (*path, method)), FunctionType):
            yield _Slot(module, (*path, method, "__defaults__"), computed_fields)
            yield _Slot(module, (*path, method, "__kwdefaults__"), computed_fields)


def _assigned_by_program(
    modules: Mapping[str, ModuleType], sources: Mapping[str, bytes]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    """What the script, the notebook or another module assigns to, as in `config.RATE = 1`: a module and a path."""
    main = vars(sys.modules["__main__"])
    script = "".join(linecache.getlines(str(main.get("__file__", ""))))
    programs: list[tuple[dict[str, Any], str | bytes]] = [(main, script)]
    programs += [(vars(modules[name]), source) for name, source in sources.items()]
    for namespace, source in programs:
        others = modules.keys() - {namespace.get("__name__")}
        for root, *path in _targets(namespace, source):
            owner = namespace.get(root, modules.get(root))
            # In `project.config.RATE = 1`, the owner is the innermost module.
            while isinstance(owner, ModuleType) and path[1:] and isinstance(vars(owner).get(path[0]), ModuleType):
                owner = vars(owner)[path.pop(0)]
            if isinstance(owner, ModuleType) and owner.__name__ in modules:
                yield owner.__name__, tuple(path)
            elif isinstance(owner, type | FunctionType) and owner.__module__ in others:
                # As in `Config.rate = 1`, after `from config import Config`.
                yield owner.__module__, (*owner.__qualname__.split("."), *path)


def _targets(namespace: Mapping[str, object], source: str | bytes) -> Iterator[list[str]]:
    """The attributes and items that a module's source assigns to. IPython keeps its cells in `In`."""
    cells = namespace.get("In")
    yield from _targets_in(source)
    for cell in cells if isinstance(cells, list) else ():
        yield from _targets_in(str(cell))


@functools.lru_cache(maxsize=10_000)
def _targets_in(source: str | bytes) -> list[list[str]]:
    targets = []
    with suppress(SyntaxError, ValueError):
        for node in ast.walk(ast.parse(source)):
            match node:
                case ast.Attribute(ctx=ast.Store()):
                    targets.append(dotted(node))
                case ast.Subscript(ctx=ast.Store()):
                    targets.append([*dotted(node), "[]"])
                case ast.Call(func=ast.Name(id="setattr"), args=[owner, ast.Constant(value=str(name)), _]):
                    targets.append([*dotted(owner), name])
    return targets
