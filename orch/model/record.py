"""The base class of machine-written values."""

from typing import dataclass_transform

import msgspec

from orch.model.values import json_name


@dataclass_transform(frozen_default=True, field_specifiers=(msgspec.field,))
class RecordMeta(msgspec.StructMeta):
    """Declares to type checkers that subclasses of a frozen struct are frozen, as msgspec makes them."""


class Record(
    msgspec.Struct, metaclass=RecordMeta, frozen=True, kw_only=True, omit_defaults=True, rename=json_name, gc=False
):
    """Base class of values that orch generates: frozen, keyword-only, with Nomad's JSON names, omitting defaults."""
