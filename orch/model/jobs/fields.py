"""How a field of a job is declared: by its annotation, and by `about(...)` for what the annotation does not say.

    kill_timeout: Duration = about("Time between the kill signal and SIGKILL.", default="5s")

The field's form in job files and in JSON, its default, its diff, its keyword in the builders, its setting and flag
of runs, its rows in the JSON Schema and the job reference, and whether a change replaces tasks all follow from the
declaration. An attribute that is not given holds the zero value of its type; `model.spec.canonicalize` applies the
defaults before a job enters the cluster.

After a change, run `python -m scripts.generate`, which also writes `spec/schema.json`.
"""

from collections.abc import Callable, Mapping
from functools import cache
from inspect import get_annotations
from typing import Annotated, Any, ClassVar, Final, Literal, NamedTuple, get_args, get_origin

from pydantic import Field

from orch.model.document import Document, item_type
from orch.model.jobs.setting import Setting
from orch.model.values import NIL, NIL_MAP, FrozenMap, json_name

Duration = Annotated[int, "duration"]
"""Nanoseconds; a job file writes `"1h30m"`."""
Int8 = Annotated[int, "int8"]
UInt = Annotated[int, "uint"]
UInt8 = Annotated[int, "uint8"]
UInt16 = Annotated[int, "uint16"]
UInt32 = Annotated[int, "uint32"]
Base64 = Annotated[str, "bytes"]

_ZERO: Final[Mapping[object, object]] = {str: "", int: 0, float: 0, bool: False, tuple: NIL, FrozenMap: NIL_MAP}


class About(NamedTuple):
    """What a field's annotation does not say."""

    help: str = ""
    hcl: str | None = None
    """The name in a job file, if it is not the attribute's name. Empty for a field that only JSON has."""
    json: str = ""
    """The name in JSON, if `json_name` does not give it."""
    default: object = None
    """The value if the field is null: JSON, or text for a duration. `{}` is a block with its own defaults."""
    if_empty: object = None
    """The default of a field that has no null, and so cannot be set to its zero value."""
    choices: tuple[str, ...] = ()
    """The allowed values. An optional field may also be empty."""
    examples: tuple[str, ...] = ()
    """Common values of a field that accepts any value, because plugins can add more."""
    replaces_tasks: bool = False
    """Whether a change is a destructive update (R-247)."""
    unsupported: str = ""
    """For a field that orch does not store as written: the advice that its error or warning gives."""
    form: Literal["block", "attribute", "either"] = "block"
    """Whether a job file writes a map as `meta { a = 1 }` or as `meta = { a = 1 }`."""
    is_label: bool = False
    """Whether the block's label fills the field."""
    is_required: bool = False
    is_nullable: bool = False
    """Whether clients send null, not the zero value, if the field is unset. A `default` and `| None` imply it."""
    is_preset: bool = False
    """Whether the parser of job files already applies the default."""
    is_bookkeeping: bool = False
    """Whether the servers change the field without making a new version of the job (R-106)."""
    is_derived: bool = False
    """Whether the servers compute the field, and clients do not send it."""
    is_always_shown: bool = False
    """Whether JSON has the empty field despite `OMITS_EMPTY`. Not for new fields: old jobs would encode differently."""
    omits_null: bool = False
    """Whether clients leave the field out instead of sending null."""
    drops_empty: bool = False
    """Whether an empty list or map becomes null, so that a diff treats the two as equal."""
    zero: object = None
    """The attribute's value if it is not given, where that is not the zero value of its type."""
    setting: Setting | None = None
    """Makes the field a setting of runs, under its name in a job file."""


about: Callable[..., Any] = About
"""`About` as the right side of a field of any type."""


class JobBlock(Document):
    """A block of a job.

    A nested class `Input` declares the fields that clients send but servers do not store, or store in another form.
    """

    NAME: ClassVar[str]
    """The name in the JSON Schema and the job reference; by default the name of the class."""
    ABOUT: ClassVar[Mapping[str, About]]
    """The declaration of each stored field, by attribute name."""
    INPUT_ORDER: ClassVar[str] = ""
    """The fields that come first in job files and in what clients send. The others follow as they are declared."""
    OMITS_EMPTY: ClassVar[bool] = False
    """Whether the servers' JSON leaves out empty fields."""

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """Replace each `about(...)` with the zero value, before pydantic collects the fields."""
        super().__init_subclass__(**kwargs)
        declared, omitted = {**cls.ABOUT} if hasattr(cls, "ABOUT") else {}, set(cls.OMIT_EMPTY)
        for name, annotation in get_annotations(cls).items():
            origin: object = get_origin(annotation)
            if origin is ClassVar:
                continue
            given = vars(cls).get(name)
            one = declared[name] = given if isinstance(given, About) else About()
            if one is given:
                zero = _zero(annotation) if one.zero is None else one.zero
                setattr(cls, name, Field(default=zero, alias=one.json) if one.json else zero)
            if name == "orch" or (cls.OMITS_EMPTY and not one.is_always_shown):
                omitted.add(one.json or json_name(name))
        cls.NAME, cls.ABOUT, cls.OMIT_EMPTY = vars(cls).get("NAME", cls.__name__), declared, frozenset(omitted)


@cache
def replacing_fields(kind: type[JobBlock], skipped: tuple[type, ...]) -> tuple[tuple[str, type[JobBlock] | None], ...]:
    """The fields whose change replaces tasks; and, with their block type, the fields that lead to more of them."""
    found: list[tuple[str, type[JobBlock] | None]] = []
    for name, declared in kind.ABOUT.items():
        inner = item_type(kind, name)
        is_block = isinstance(inner, type) and issubclass(inner, JobBlock) and inner not in skipped
        if declared.replaces_tasks:
            found.append((name, None))
        elif is_block and replacing_fields(inner, skipped):
            found.append((name, inner))
    return tuple(found)


def _zero(annotation: Any) -> object:
    origin = get_origin(annotation)
    if origin is Annotated:
        return _zero(get_args(annotation)[0])
    if isinstance(annotation, type) and issubclass(annotation, Document):
        return annotation.model_construct()
    return _ZERO.get(origin or annotation)  # None for `X | None`
