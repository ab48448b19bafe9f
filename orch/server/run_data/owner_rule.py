"""Decides whether this cluster may change a store: the run data's bucket, or the cluster's directory of the archive.

A marker in the store names the owner. The cluster's name comes from the servers' data directories. No snapshot has that
name, so a cluster that was restored from another cluster's backup keeps a name of its own.

| The store | The cluster |
|---|---|
| has no marker, and the cluster expects none | becomes the owner with its first write, unless another is faster |
| lacks the marker that the cluster expects | changes nothing, because the mount or the prefix may be wrong |
| names no owner | becomes the owner only if it is as old as the store (`formats/unowned_stores.py`) |
| names another cluster | changes nothing |
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

from orch.model.errors import Unavailable


class MarkedStore(Protocol):
    """What the rule needs of a store. An owner is None without a marker, and empty for a store that names none."""

    async def owner(self) -> str | None:
        """The owner that the marker names now."""

    async def has_unmarked_data(self) -> bool:
        """Whether the store, if it has no marker, counts as a used store without an owner."""

    def expects_marker(self) -> bool:
        """Whether this cluster has used such a store before."""

    def is_inherited(self) -> bool:
        """Whether the store is this cluster's if it names no owner."""

    async def claim(self) -> None:
        """Write this cluster's name into the marker."""

    async def claim_unless_owned(self) -> None:
        """As `claim`, but a marker that exists stays."""

    def rejection(self, owner: str | None) -> str:
        """Why this cluster must not change a store that has this owner; empty for the owner itself."""


async def confirm_owner(store: MarkedStore, read_barrier: Callable[[], Awaitable[object]], *, will_write: bool) -> bool:
    """Check the store's owner, and claim the store if the rule allows. False means that the store stays unused.

    An unused store is claimed only if the cluster `will_write`, because a directory may not be mounted yet.
    Raises: Unavailable if the cluster must not change the store.
    """
    owner = await store.owner()
    if not owner:
        await read_barrier()  # a stale state must not claim a store
        is_expected = store.expects_marker()
        has_unmarked_data = await store.has_unmarked_data()
        owner = await store.owner()  # a concurrent write may have claimed the store
        if owner is None and has_unmarked_data:
            owner = ""
        is_unused = owner is None and not is_expected
        if is_unused and not will_write:
            return False
        if is_unused:
            await store.claim_unless_owned()
            owner = await store.owner()  # of two new clusters, only one has created the marker
        has_damaged_marker = is_unused and not owner  # such as an empty object
        if has_damaged_marker or (owner == "" and store.is_inherited()):
            await store.claim()
            return True
    if problem := store.rejection(owner):
        raise Unavailable(problem)
    return True
