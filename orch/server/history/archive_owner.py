"""Applies the owner rule (`run_data/owner_rule.py`) to this cluster's directory of the archive.

The directory has the name of the cluster's ID in the state, so unrelated clusters can share an archive. A cluster that
was restored from a backup has the original's ID there, but another name in its servers' data directories.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final

from orch.common.storage.archive import Archive
from orch.core.run_data import marker
from orch.core.state.workloads.job_history import histories
from orch.server.history.backend import Backend
from orch.server.run_data.owner_rule import confirm_owner

log: Final = logging.getLogger("orch.server")

MARKER: Final = "archive.owner"
"""No namespace has a dot in its name."""
TAKE_OVER: Final = "orch operator archive take-over"


@final
class ArchiveOwner:
    """Checks that the archive's directory belongs to this cluster before a write or a deletion.

    `archive` is used without a guard. Methods raise SystemFailure if the archive fails.
    """

    def __init__(self, backend: Backend, archive: Archive, url: str) -> None:
        self._backend = backend
        self._archive = archive
        self._url = url
        self._owned_directory = ""

    async def confirm(self, will_write: bool = False) -> None:
        """Raises: Unavailable unless the directory is this cluster's, or is still unused. See `confirm_owner`."""
        backend, directory = self._backend, self._directory()
        if await confirm_owner(directory, backend.replica.read_barrier, will_write=will_write):
            self._owned_directory = directory.name

    async def take_over(self) -> None:
        await self._backend.replica.read_barrier()
        directory = self._directory()
        owner = await directory.owner()
        await directory.claim()
        log.warning("took over the archive %s, whose owner was %s", self._url, owner or "not named")

    def _directory(self) -> _Directory:
        name = self._backend.state().cluster_id
        return _Directory(self._backend, self._archive, self._url, name, lambda: self._owned_directory == name)


@final
@dataclass(frozen=True)
class _Directory:
    """One directory of the archive as a `MarkedStore`. A restore changes the cluster's ID, but not this `name`."""

    backend: Backend
    archive: Archive
    url: str
    name: str
    has_owned: Callable[[], bool]

    async def owner(self) -> str | None:
        return marker.owner_in(await self.archive.get(f"{self.name}/{MARKER}") or b"") or None

    async def has_unmarked_data(self) -> bool:
        return await self.archive.has_below(self.name)

    def expects_marker(self) -> bool:
        rows = histories(self.backend.state()).values()
        return self.has_owned() or any(piece.is_archived for row in rows for piece in row.pieces)

    def is_inherited(self) -> bool:
        return self.backend.replica.opening.may_claim_unowned_stores()

    async def claim(self) -> None:
        await self._write_marker(overwrites=True)

    async def claim_unless_owned(self) -> None:
        await self._write_marker(overwrites=False)

    async def _write_marker(self, *, overwrites: bool) -> None:
        content = marker.encode(self._cluster, "Job history")
        await self.archive.put(f"{self.name}/{MARKER}", content, overwrites=overwrites)

    def rejection(self, owner: str | None) -> str:
        if owner == self._cluster:
            return ""
        if owner is None:
            return (
                f"the archive {self.url} lacks this cluster's directory {self.name}: mount the archive, or correct "
                f"archive.url. If the earlier history is gone for good, or stays elsewhere, run `{TAKE_OVER}`"
            )
        return (
            f"this history in the archive {self.url} belongs to {marker.describe(owner)}, so this cluster "
            f"({self._cluster}) does not write or delete there. If that cluster is gone, run `{TAKE_OVER}`. "
            "Otherwise give this cluster its own archive.url, and then run that command"
        )

    @property
    def _cluster(self) -> str:
        return self.backend.run_data.copies.cluster_name
