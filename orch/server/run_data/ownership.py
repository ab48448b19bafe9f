"""Applies the owner rule (`owner_rule.py`) to the bucket or the shared directory of the run data."""

from __future__ import annotations

import logging
from typing import Final, final

from orch.common.run_data.bucket import Bucket
from orch.core.run_data import marker
from orch.core.state.run_data import stored
from orch.model.errors import BadRequest
from orch.model.run_data.stored import GARBAGE
from orch.server.run_data.copies import Copies
from orch.server.run_data.host import Host
from orch.server.run_data.owner_rule import confirm_owner

log: Final = logging.getLogger("orch.rundata")


@final
class Ownership:
    """Checks that the bucket belongs to this cluster before a write or a deletion.

    Methods raise SystemFailure if the store fails.
    """

    def __init__(self, host: Host, copies: Copies) -> None:
        self._host = host
        self._copies = copies
        self.has_owned = False

    async def confirm(self, *, will_write: bool = False) -> None:
        """Raises: Unavailable unless the store is this cluster's, or is still unused. See `confirm_owner`."""
        if not self._copies.has_bucket:
            return
        if await confirm_owner(self, self._host.read_barrier, will_write=will_write):
            self.has_owned = True

    async def problem(self, *, expects_marker: bool) -> str:
        """Why the cluster cannot change the store; empty if it can. Changes nothing."""
        if not self._copies.has_bucket:
            return ""
        owner = await self.owner()
        if (owner == "" and self.is_inherited()) or (owner is None and not expects_marker):
            return ""
        return self.rejection(owner)

    async def lasting_problem(self) -> str:
        """As `problem`, but only if waiting cannot help. A directory without the marker may still get mounted."""
        return await self.problem(expects_marker=self._copies.is_in_cloud and self.expects_marker())

    async def is_unused(self) -> bool:
        """Whether the next upload would claim the store."""
        return await self.owner() is None and not self.expects_marker()

    async def take_over(self) -> None:
        """Raises: BadRequest if the run data is on the servers' disks."""
        if not self._copies.has_bucket:
            raise BadRequest("there is no store to take over: the server option run_data.url is not set")
        owner = await self.owner()
        await self.claim()
        log.warning("took over the run data store %s, whose owner was %s", self._copies.url, owner or "not named")

    # --- as a `MarkedStore` ---

    async def owner(self) -> str | None:
        return await self._copies.in_bucket(Bucket.owner)

    async def has_unmarked_data(self) -> bool:
        return False  # every used store has a marker

    def expects_marker(self) -> bool:
        state = self._host.state()
        if self.has_owned or state.rows(GARBAGE):
            return True
        return stored.uses_bucket(state)

    def is_inherited(self) -> bool:
        return self._host.may_claim_unowned_stores()

    async def claim(self) -> None:
        await self._copies.in_bucket(Bucket.claim)

    async def claim_unless_owned(self) -> None:
        await self._copies.in_bucket(Bucket.claim_unless_owned)

    def rejection(self, owner: str | None) -> str:
        return marker.rejection(self._copies.url, owner, self._copies.cluster_name)
