"""Schemas of task `config` blocks: validation, and conversion of values to the types that drivers use."""

from __future__ import annotations

import difflib
import math
import re
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from types import UnionType
from typing import (
    TYPE_CHECKING,
    Annotated,
    Any,
    Final,
    Literal,
    NamedTuple,
    Required,
    TypeVar,
    cast,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from msgspec.structs import replace

from orch.model.errors import DriverError
from orch.model.spec.files.durations import parse_duration

if TYPE_CHECKING:  # the CLI checks job files with this module, and must not load pydantic for that
    from orch.common.interfaces import TaskConfig

Kind = Literal[
    "string", "string or list of strings", "number", "whole number", "duration", "bool", "list of strings", "map",
    "list of maps", "list of numbers", "anything",
]  # fmt: skip

HARMLESS: Final = "harmless"
"""The `gate` of a key that gives a task no access to the host or to other allocations."""


class Field(NamedTuple):
    """One key of a driver's configuration. A map without `fields` maps strings to strings."""

    kind: Kind = "anything"
    required: bool = False
    choices: tuple[str, ...] = ()
    fields: Mapping[str, Field] = {}
    gate: str = ""
    """HARMLESS, or the node option that allows the values which reach the host; `{driver}` is the driver's name."""
    unsupported: str = ""
    """Why the key has no effect. Setting the key gives a warning, unless the next fields make that an error."""
    is_fatal: bool = False
    """Neither a server nor a node accepts the key."""
    changes_behaviour: Callable[[Any], bool] | None = None
    """Whether a server rejects this value. A node still starts the task, which an earlier release has stored."""
    meaning: str = ""
    """What the key does, for the job reference."""


T = TypeVar("T")
Harmless = Annotated[T, Field(gate=HARMLESS)]
"""A key whose values affect only the task itself."""
Written = Mapping[str, object]
"""A configuration as the job has it: not validated yet, and not converted."""
_KINDS: Final[Mapping[object, Kind]] = {
    str: "string", int: "whole number", float: "number", bool: "bool", list[str]: "list of strings",
    dict[str, str]: "map",
}  # fmt: skip


def fields_of(config: type) -> dict[str, Field]:
    """The schema of a converted configuration's TypedDict.

    In `Annotated`, a string is the key's meaning, and a `Field` adds whatever else the type does not say.
    """
    return {name: _field(hint) for name, hint in get_type_hints(config, include_extras=True).items()}


def _field(hint: Any) -> Field:
    origin, inner = get_origin(hint), get_args(hint)
    if origin is Required:
        return _field(inner[0])._replace(required=True)
    if origin is Annotated:
        extras = [{"meaning": extra} if isinstance(extra, str) else extra._asdict() for extra in inner[1:]]
        given: dict[str, Any] = {
            name: value for extra in extras for name, value in extra.items() if value != Field._field_defaults[name]
        }
        return _field(inner[0])._replace(**given)
    if origin is UnionType:  # the other types are those of other drivers
        return _field(inner[0])
    if hint in _KINDS:
        return Field(_KINDS[hint])
    return (
        Field("map", fields=fields_of(hint))
        if is_typeddict(hint)
        else Field("list of maps", fields=fields_of(inner[0]))
    )


class Wrong(NamedTuple):
    """A problem in a configuration, with the dotted path of its key."""

    key: str
    text: str


def check_config(config: Written, fields: Mapping[str, Field]) -> tuple[str, ...]:
    """Every problem that keeps a task with this configuration from starting."""
    fatal = (wrong for wrong, is_fatal in find_unsupported(config, fields) if is_fatal)
    return tuple(wrong.text for wrong in (*find_wrong(config, fields), *fatal))


def find_wrong(
    config: Written, fields: Mapping[str, Field], where: str = "", *, is_file: bool = False
) -> Iterator[Wrong]:
    """Missing keys, unknown keys and values of the wrong type. In a job file, any text may still be a reference."""
    if is_file:
        config = {name: value for name, value in config.items() if "${" not in name}
    unknown = [name for name in config if name not in fields]
    hinted = unknown[: len(fields)]  # matching is slow, and servers check blocks of any size
    meant = {name: difflib.get_close_matches(name, fields, 1) for name in hinted}
    for name, field in fields.items():
        if field.required and config.get(name) in (None, "", ()) and [name] not in meant.values():
            message = f'"{where}{name}" is required in the task\'s config block'
            yield Wrong(where + name, message)
    for name, value in config.items():
        if name not in fields:
            hint = f' Did you mean "{meant[name][0]}"?' if meant.get(name) else ""
            yield Wrong(where + name, f'The driver has no setting "{where}{name}".{hint}')
        elif value is not None and not (is_file and isinstance(value, str) and "${" in value):
            yield from _check_value(where + name, value, fields[name], is_file)


def find_unsupported(
    config: Written, fields: Mapping[str, Field], where: str = "", *, is_file: bool = False
) -> Iterator[tuple[Wrong, bool]]:
    """The unsupported keys that a configuration sets, each with whether that is an error."""
    for name, value in config.items():
        field = fields.get(name)
        if field is None or value in (None, ""):
            continue
        if field.unsupported:
            is_rejected = is_file and field.changes_behaviour is not None and field.changes_behaviour(value)
            is_error = field.is_fatal or is_rejected
            outcome = "is not supported" if is_error else "is not supported and has no effect"
            yield Wrong(where + name, f'"{where}{name}" {outcome}: {field.unsupported}'), is_error
        elif field.fields and _is_blocks(value):
            for block in blocks(value):
                yield from find_unsupported(block, field.fields, f"{where}{name}.", is_file=is_file)


def _check_value(name: str, value: Any, field: Field, is_file: bool) -> Iterator[Wrong]:
    if not _IS_KIND[field.kind](value):
        kind = "true or false" if field.kind == "bool" else f"a {field.kind}"
        is_secret = name.partition(".")[0] == "auth" or _is_blocks(value)  # problems become task events
        yield Wrong(name, f'"{name}" must be {kind}' + ("" if is_secret else f", but is {value!r}"))
    elif field.choices and value != "" and value not in field.choices:
        yield Wrong(name, f'"{name}" must be one of {", ".join(field.choices)}, but is {value!r}')
    elif field.fields:
        for block in blocks(value):
            yield from find_wrong(block, field.fields, f"{name}.", is_file=is_file)
    elif field.kind == "map":
        for key, item in merged(value).items():
            if item is not None and not _is_scalar(item):
                yield Wrong(name, f'"{name}.{key}" must be a string')


def _is_number(value: Any) -> bool:
    try:
        return _is_scalar(value) and not isinstance(value, bool) and math.isfinite(float(value))
    except ValueError, OverflowError:
        return False


def _is_whole(value: Any) -> bool:
    if isinstance(value, str):
        return re.fullmatch(r"-?[0-9]{1,30}", value) is not None
    return _is_number(value) and value == int(value)


def _is_duration(value: Any) -> bool:
    try:
        parse_duration(str(value))
    except ValueError:
        return False
    return True


def _is_scalar(value: Any) -> bool:
    return isinstance(value, str | int | float)


def _is_list(value: Any) -> bool:
    return isinstance(value, list | tuple)


def _is_blocks(value: Any) -> bool:
    return isinstance(value, Mapping) or (_is_list(value) and all(isinstance(one, Mapping) for one in value))


_IS_KIND: Final[dict[str, Callable[[Any], bool]]] = {
    "string": _is_scalar,
    "string or list of strings": lambda value: _is_scalar(value) or (_is_list(value) and all(map(_is_scalar, value))),
    "number": _is_number,
    "whole number": _is_whole,
    "duration": _is_duration,
    "bool": lambda value: isinstance(value, bool) or value in ("true", "false", "1", "0"),
    "list of strings": lambda value: _is_list(value) and all(map(_is_scalar, value)),
    "list of numbers": lambda value: _is_list(value) and all(map(_is_number, value)),
    "anything": lambda value: True,
    "map": _is_blocks,
    "list of maps": _is_blocks,
}


def typed(task: TaskConfig, fields: Mapping[str, Field]) -> TaskConfig:
    """The task with its validated configuration converted. Drivers read only converted configurations."""
    return replace(task, config=convert(task.config, fields))


def config_of[T](task: TaskConfig, kind: type[T]) -> T:
    """The configuration of a task that `typed` has converted with the fields of `kind`."""
    return cast(T, task.config)


def convert(config: Written, fields: Mapping[str, Field]) -> dict[str, Any]:
    """A valid configuration with each value in the type of its field. Null values are dropped."""
    return {name: _convert(value, fields[name]) for name, value in config.items() if value is not None}


def _convert(value: Any, field: Field) -> Any:
    if field.kind == "list of maps":
        return [convert(block, field.fields) for block in blocks(value)]
    if field.fields:
        return convert(merged(value), field.fields)
    return _CONVERT[field.kind](value)


def to_string(value: Any) -> str:
    """A scalar as HCL converts it: `true`, `8080`, `0.5`, never an exponent."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return format(Decimal(repr(value)).normalize(), "f")
    return str(value)


def to_number(value: Any) -> int | float:
    """A number, or a string that holds a number; whole numbers become `int`."""
    return int(value) if _is_whole(value) else float(value)


def is_true(value: Any) -> bool:
    """A bool, or a string that holds a bool."""
    return value is True or value in ("true", "1")


_CONVERT: Final[dict[str, Callable[[Any], Any]]] = {
    "string": to_string,
    "string or list of strings": lambda value: [to_string(one) for one in (value if _is_list(value) else [value])],
    "number": to_number,
    "whole number": int,
    "duration": to_string,
    "bool": is_true,
    "list of strings": lambda value: [to_string(one) for one in value],
    "list of numbers": lambda value: [to_number(one) for one in value],
    "anything": lambda value: value,
    "map": lambda value: {key: to_string(item) for key, item in merged(value).items() if item is not None},
}


def merged(value: Any) -> dict[str, object]:
    """Merge a map that a job file may write as one block or as several."""
    if isinstance(value, Mapping):
        return dict(value)
    return {key: item for block in value or () for key, item in block.items()}


def blocks(value: Any) -> tuple[Written, ...]:
    """Normalize a block that a job file may write once or several times to a tuple."""
    return (value,) if isinstance(value, Mapping) else tuple(value or ())


def whole_number(name: str, value: Any, base: int = 10) -> int:
    """A number that is held in a string, such as a value of a map. Raises: DriverError."""
    try:
        return int(str(value), base)
    except ValueError:
        raise DriverError(f'"{name}" must be a whole number, but is {value!r}') from None
