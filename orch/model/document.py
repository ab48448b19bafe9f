"""The base class of user-written documents: a frozen model with Nomad's JSON names.

Validators are slow to build, so validating a job file avoids them: `trusted` reads JSON of known types, and `spec/`
uses `model_construct`. Document modules, including this one, omit `from __future__ import annotations`, because
pydantic would compile each annotation separately.
"""

from collections.abc import Callable, Mapping
from functools import cache, lru_cache
from itertools import compress
from math import isfinite
from operator import is_not, itemgetter
from types import UnionType
from typing import Annotated, Any, ClassVar, Final, NamedTuple, Self, TypeVar, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, WrapValidator

from orch.model.values import NIL, NIL_MAP, FrozenMap, freeze, json_name

T = TypeVar("T")
V = TypeVar("V")

MAX_SHARED: Final = 256
"""How many recent values of each type of flat block are shared between documents."""
MAX_SHARED_LENGTH: Final = 1 << 10
"""Characters in the longest block that is shared."""


class Document(BaseModel):
    """A frozen block of a job file. Unknown JSON keys are ignored; Python and JSON names are both accepted."""

    model_config = ConfigDict(
        frozen=True,
        defer_build=True,  # commands that only read a job file need no validators
        extra="ignore",
        populate_by_name=True,
        alias_generator=json_name,
        arbitrary_types_allowed=True,
    )

    OMIT_EMPTY: ClassVar[frozenset[str]] = frozenset()
    """JSON names that are left out when they are null or empty (Go's `omitempty`); `JobBlock` derives them."""
    KEEPS_EMPTY: ClassVar[bool] = False
    """Whether a block of this type is shown even if it is empty, despite the outer block's `OMIT_EMPTY`."""

    def __eq__(self, other: object) -> bool:
        """Compare by fields. pydantic's version also compares unused attributes, and is three times slower."""
        return self is other or (type(self) is type(other) and self.__dict__ == other.__dict__)

    def to_json(self) -> dict[str, Any]:
        """The document as Nomad's HTTP API shows it: plain dicts and lists that the caller owns."""
        return _encoder(type(self))(self)

    def to_short_json(self, without: str = "") -> dict[str, Any]:
        """Like `to_json`, without default values and without one field."""
        return _short_encoder(type(self), without)(self)

    @classmethod
    def trusted(cls, values: Mapping[str, Any]) -> Self:
        """Build a document from JSON of known types, without validation. Null means absent."""
        decode: Callable[[Mapping[str, Any]], Self] = _decoder(cls)
        return decode(values)

    def changed(self, **fields: Any) -> Self:
        """A copy with some fields replaced; the values are trusted to be of the right type."""
        given = self.__pydantic_fields_set__
        return _made(type(self), self.__dict__ | fields, given if given.issuperset(fields) else given.union(fields))


_set_values, _set_given, _set_extra, _set_private = (
    vars(BaseModel)[slot].__set__
    for slot in ("__dict__", "__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")
)


def _made[D: "Document"](kind: type[D], values: dict[str, Any], given: set[str]) -> D:
    """A document with these fields. Defaults are frozen and shared, since pydantic would copy hundreds for one job."""
    made = object.__new__(kind)
    _set_values(made, values)
    _set_given(made, given)
    _set_extra(made, None)
    _set_private(made, None)
    return made


# --- field types --------------------------------------------------------------------------------------------


def _read_items(value: Any, handler: Callable[[Any], Any]) -> Any:
    return NIL if value is None or value is NIL else handler(value)


def _read_map(value: Any, handler: Callable[[Any], Any]) -> Any:
    return NIL_MAP if value is None or value is NIL_MAP else handler(value)


Items = Annotated[tuple[T, ...], WrapValidator(_read_items)]
"""A frozen list in a document; null in JSON is an empty list."""
StrMap = Annotated[FrozenMap[str, V], WrapValidator(_read_map)]
"""A frozen map with string keys in a document; null in JSON is an empty map."""


def _read_free(value: Any, handler: Callable[[Any], Any]) -> Any:
    return NIL_MAP if value is None or value is NIL_MAP else freeze(handler(value))


def _read_present(value: Any, handler: Callable[[Any], Any]) -> Any:
    return None if value is None else handler(value)


Present = Annotated[T | None, WrapValidator(_read_present)]
"""For a map or list whose empty form differs in meaning from null, which is None."""

FreeMap = Annotated[FrozenMap[str, Any], WrapValidator(_read_free)]
"""A free-form map, such as a driver's `config` block, frozen at every depth."""


# Decoding and encoding of documents. pydantic takes several times as long, and jobs are converted at every step.


Convert = Callable[[Any], Any]


class _Field(NamedTuple):
    attribute: str
    name: str
    default: Any
    kind: Any
    is_omitted: bool


@cache
def _fields(kind: type[Document]) -> tuple[_Field, ...]:
    return tuple(
        _Field(
            attribute,
            name := field.alias or attribute,
            field.get_default(call_default_factory=True),
            _bare(field.annotation),
            name in kind.OMIT_EMPTY,
        )
        for attribute, field in kind.model_fields.items()
    )


def _bare(kind: Any) -> Any:
    """A type without its annotations and without `| None`."""
    return _bare(get_args(kind)[0]) if get_origin(kind) in (Annotated, Union, UnionType) else kind


def item_type(kind: type[Document], attribute: str) -> Any:
    """The type of a field, or of the items of a list."""
    found = _bare(kind.model_fields[attribute].annotation)
    return _bare(get_args(found)[0]) if get_origin(found) is tuple else found


def _is_document(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Document)


def _keeps_empty(value: object) -> bool:
    return isinstance(value, Document) and value.KEEPS_EMPTY


def _is_flat(kind: type[Document]) -> bool:
    return all(field.kind in (str, int, bool) for field in _fields(kind))


@cache
def _decoder(kind: type[Document]) -> Convert:
    """The function behind `trusted`. Flat blocks, such as policies, are the same in most jobs and are built once."""
    defaults = {field.attribute: field.default for field in _fields(kind)}
    readers = {field.name: (field.attribute, _reader(field.kind)) for field in _fields(kind)}

    def decode(values: Mapping[str, Any]) -> Document:
        fields, given = defaults.copy(), set()
        for name, value in values.items():
            if value is not None and name in readers:
                attribute, read = readers[name]
                fields[attribute] = value if read is None else read(value)
                given.add(attribute)
        return _made(kind, fields, given)

    if not _is_flat(kind):
        return decode

    @lru_cache(MAX_SHARED)
    def shared(**values: Any) -> Document:
        if sum(len(name) + len(str(value)) for name, value in values.items()) > MAX_SHARED_LENGTH:
            raise OverflowError  # the cache keeps nothing of a call that raises
        return decode(values)

    def decode_flat(values: Mapping[str, Any]) -> Document:
        try:
            return shared(**values)
        except TypeError, OverflowError:  # an unknown key holds a list or a map, or the block is long
            return decode(values)

    return decode_flat


def _reader(kind: Any) -> Convert | None:
    """The decoder for a type; None if values are the same in JSON."""
    origin = get_origin(kind)
    if origin not in (tuple, FrozenMap):
        return _decoder(kind) if _is_document(kind) else None
    inner = _bare(get_args(kind)[origin is FrozenMap])
    if inner is str:
        return tuple if origin is tuple else FrozenMap
    item = _reader(inner)
    if item is None:
        return freeze
    if origin is tuple:
        return lambda values: tuple(map(item, values))
    return lambda values: FrozenMap({key: item(one) for key, one in values.items()})


@cache
def _encoder(kind: type[Document]) -> Callable[[Document], dict[str, Any]]:
    """The function behind `to_json`."""
    fields = [(field.attribute, field.name, _writer(field.kind, _encoder), field.is_omitted) for field in _fields(kind)]

    def encode(document: Document) -> dict[str, Any]:
        values, shown = document.__dict__, {}
        for attribute, name, write, is_omitted in fields:
            value = values[attribute]
            if write is not None and value is not None:
                value = write(value)
            if value or not is_omitted or (value == {} and _keeps_empty(values[attribute])):
                shown[name] = value
        return shown

    return encode


@cache
def _short_encoder(kind: type[Document], without: str = "") -> Callable[[Document], dict[str, Any]]:
    """The function behind `to_short_json`. Most fields hold their default object, and are skipped without a loop."""
    fields = [
        (field.attribute, field.name, field.default, _writer(field.kind, _short_encoder), field.is_omitted)
        for field in _fields(kind)
        if field.name != without
    ]
    attributes, defaults = [field[0] for field in fields], [field[2] for field in fields]
    values_of: Convert = itemgetter(*attributes) if len(attributes) > 1 else lambda values: map(values.get, attributes)

    def encode(document: Document) -> dict[str, Any]:
        values, shown = document.__dict__, {}
        differing = compress(fields, map(is_not, values_of(values), defaults, strict=False))
        for attribute, name, default, write, is_omitted in differing:
            value = values[attribute]
            if default is not None and value == default:
                continue
            if write is not None and value is not None:
                value = write(value)
            if value or not is_omitted or (value == {} and _keeps_empty(values[attribute])):
                shown[name] = value
        return shown

    if not _is_flat(kind):
        return encode

    @lru_cache(MAX_SHARED, typed=True)
    def shared(*values: Any) -> dict[str, Any]:
        if sum(len(str(value)) for value in values) > MAX_SHARED_LENGTH:
            raise OverflowError  # the cache keeps nothing of a call that raises
        return encode(_made(kind, dict(zip(attributes, values, strict=True)), set()))

    def encode_flat(document: Document) -> dict[str, Any]:
        """Most jobs have the same policies."""
        try:
            return shared(*values_of(document.__dict__)).copy()
        except TypeError, OverflowError:  # a value is a list or a map, or the block is long
            return encode(document)

    return encode_flat


def _writer(kind: Any, encoder: Callable[[Any], Convert]) -> Convert | None:
    """The encoder for a type; None if values are the same in JSON."""
    origin = get_origin(kind)
    if origin not in (tuple, FrozenMap):
        return (lambda value: encoder(type(value))(value)) if _is_document(kind) else None
    inner = _bare(get_args(kind)[origin is FrozenMap])
    if inner is str:
        copy, nil = (list, NIL) if origin is tuple else (dict, NIL_MAP)
        return lambda values: None if values is nil else copy(values)
    item = _writer(inner, encoder)
    if item is None:
        return _plain
    if origin is tuple:
        return lambda values: None if values is NIL else list(map(item, values))
    return lambda values: (
        None if values is NIL_MAP else {key: None if one is None else item(one) for key, one in values.items()}
    )


def _plain(value: Any) -> Any:
    """Frozen data as JSON that the caller owns. Numbers that JSON cannot represent become null."""
    if type(value) is str:
        return value
    if value is NIL or value is NIL_MAP:
        return None
    if isinstance(value, tuple):
        return list(map(_plain, value))
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items()}
    return None if isinstance(value, float) and not isfinite(value) else value
