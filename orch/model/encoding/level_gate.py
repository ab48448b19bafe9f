"""Keeps the commands and fields of higher levels out of a cluster, whose older servers could not read them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from orch.formats import run_meta
from orch.model.allocs.packed_metric import PackedMetric
from orch.model.command_base import Together
from orch.model.document import Document
from orch.model.encoding.codec import parts_of
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.model.levels import FINALIZE, Release
from orch.model.record import set_fields


def check_level(value: object, release: Release, level: int) -> None:
    """Check a command, a request or a job. This costs nothing outside an upgrade.

    Raises: BadRequest if the value uses a command or a field above the active level.
    """
    if level >= release.newest:
        return
    for name in names_used(value):
        if name in release.added:
            raise BadRequest(
                f"{name} needs feature level {release.newest}, but the cluster is at level {level}: "
                f"upgrade all hosts to orch {release.version}, then run `{FINALIZE}`"
            )


def names_used(root: object) -> Iterator[str]:
    """The classes in a value, and their fields that do not have the default, named as in `levels.ADDED`."""
    todo: list[Any] = [root]
    seen: dict[int, object] = {}  # holds the values, so that no ID is used again
    while todo:
        value = todo.pop()
        if isinstance(value, str | bytes | int | float) or id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, Together):
            todo += parts_of(value)
        if isinstance(value, Job):
            value = run_meta.encodable(value)
        if isinstance(value, msgspec.Struct | Document):
            kind = type(value).__name__
            fields = _set_in_document(value) if isinstance(value, Document) else set_fields(value)
            yield kind
            yield from (f"{kind}.{name}" for name in fields)
            todo += fields.values()
        elif isinstance(value, PackedMetric):
            todo.append(value.unpacked())
        elif isinstance(value, Mapping):
            todo += value.values()
        elif isinstance(value, tuple | list):
            todo += value


def _set_in_document(document: Document) -> dict[str, Any]:
    defaults = type(document).trusted({}).__dict__
    return {name: value for name, value in document.__dict__.items() if value != defaults[name]}
