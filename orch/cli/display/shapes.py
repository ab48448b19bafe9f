"""Gives API objects the fields and the order in which commands print them."""

from __future__ import annotations

from typing import Final

from orch.sdk.client.request import Request

_NEWEST_FIRST: Final = frozenset(("Allocation", "AllocationListStub", "Deployment", "Evaluation", "NodeListStub"))


def shown[T](request: Request[T], data: T) -> T:
    """A response with every field of its type. Lists of `_NEWEST_FIRST` are sorted newest first."""
    found = request.complete(data)
    if isinstance(found, list) and request.kind in _NEWEST_FIRST:
        found.sort(key=lambda one: -one["CreateIndex"])
    return found
