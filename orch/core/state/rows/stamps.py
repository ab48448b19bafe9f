"""Sets the create and modify indexes of records."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace


def stamped[S: Any](record: S, existing: S | None, index: int) -> S:
    """The record as written at `index`, replacing `existing`.

    A built-in record has no index until it is written to the log.
    """
    created = (existing.create_index if existing is not None else 0) or index
    written: S = replace(record, create_index=created, modify_index=index)
    return written
