"""A block that can stay encoded until it is read. Servers store and forward every task, but read few."""

from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self

import msgspec
from pydantic import BaseModel

from orch.model.jobs.fields import JobBlock
from orch.model.values import json_name

_VALUES: Final = vars(BaseModel)["__dict__"]
_ENCODED: Final = "encoded fields"


class LazyBlock(JobBlock):
    """A job block that stays encoded until a field is read.

    Every way to read a field, pydantic's own included, finds an attribute missing or asks for `__dict__`.
    """

    PROBED: ClassVar[tuple[str, ...]] = ()
    """The fields that servers look for in every block. Finding such a field unset decodes nothing."""

    @classmethod
    def lazy(cls, values: Mapping[str, object]) -> Self:
        """Like `trusted`, but the block keeps the values as MessagePack."""
        known = {name: default for name, key, default in _probed(cls) if key not in values}
        known[_ENCODED] = bytes(memoryview(msgspec.msgpack.encode(values)))  # without the encoder's spare capacity
        block = object.__new__(cls)
        _VALUES.__set__(block, known)
        return block

    def may_contain(self, text: str) -> bool:
        """False if no field of an encoded block contains the text, so that a search for that text need not decode."""
        encoded = _VALUES.__get__(self).get(_ENCODED)
        return encoded is None or text.encode() in encoded

    if not TYPE_CHECKING:  # a type checker would accept any attribute

        def __getattr__(self, name: str) -> Any:
            _decoded(into=self)
            return object.__getattribute__(self, name)

        __dict__ = property(lambda self: _decoded(into=self), _VALUES.__set__)


@cache
def _probed(kind: type[LazyBlock]) -> tuple[tuple[str, str, object], ...]:
    return tuple((name, json_name(name), getattr(kind.trusted({}), name)) for name in kind.PROBED)


def _decoded(*, into: LazyBlock) -> object:
    """The block's fields. They are set last and at once, so threads that race only decode twice."""
    if (encoded := _VALUES.__get__(into).get(_ENCODED)) is not None:
        whole = into.trusted(msgspec.msgpack.decode(encoded))
        for slot in ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__", "__dict__"):
            object.__setattr__(into, slot, getattr(whole, slot))
    return _VALUES.__get__(into)
