"""The limit of each text, map and list in a user's write. Stored data and log entries are never checked."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from orch.model.document import Document
from orch.model.errors import BadRequest

MAX_TEXT: Final = 256 << 10
"""Of a text, and of a map with all that it contains. An ACL policy for a thousand namespaces has less."""
MAX_LIST: Final = 1 << 20
OWN_LIMITS: Final = frozenset(
    {
        "RegisterJob.job",
        "JobSubmission.source",
        "JobSubmission.variables",
        "JobSubmission.variable_flags",
        "StoredVariable.data",
        "RotateRootKey.rewrapped",
        "RestoreSnapshot.rewound",
    }
)
"""The fields of operations that have a limit of their own, or that the servers fill from their state."""


def check_size(value: object, name: str = "the request") -> int:
    """The characters in a value, where each entry counts at least one. Raises: BadRequest, which names the field."""
    if isinstance(value, msgspec.Struct):
        fields = zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True)
        checked = ((field, shown) for field, shown in fields if f"{type(value).__name__}.{field}" not in OWN_LIMITS)
        return sum(check_size(getattr(value, field), shown) for field, shown in checked)
    if isinstance(value, Document):
        return sum(check_size(item, field) for field, item in value.to_json().items())
    if isinstance(value, str):
        return _within(MAX_TEXT, name, len(value))
    size = 0
    if isinstance(value, Mapping):
        for key, item in value.items():
            size = _within(MAX_TEXT, name, size + (len(str(key)) + check_size(item, name) or 1))
    elif isinstance(value, list | tuple):
        for item in value:
            size = _within(MAX_LIST, name, size + (check_size(item, name) or 1))
    return size


def _within(limit: int, name: str, size: int) -> int:
    if size > limit:
        raise BadRequest(
            f"{name} has more than {limit:,} characters, which is the limit: keep large content in a file or in named "
            "data, and pass its name"
        )
    return size
