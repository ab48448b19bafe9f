"""Writes to the federation's membership and revocations. Only servers request these operations."""

from __future__ import annotations

from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context, Settings
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.revocations import commands_to_store
from orch.model.regions.federation import Region, RegionKeyCreate, RegionsMerge, RevokedToken
from orch.model.responses.write_responses import WriteResponse


@operation("federation.key")
class CreateRegionKey(Operation[WriteResponse]):
    """Create the key with which this region authenticates to other regions."""

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write(RegionKeyCreate(key=context.ids() + context.ids()))


@operation("federation.merge")
class MergeRegions(Operation[WriteResponse]):
    """Store records of regions."""

    regions: tuple[Region, ...]
    is_unverified: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write(RegionsMerge(own=context.settings.region, regions=self.regions, is_unverified=self.is_unverified))


@operation("federation.revoke", lock="acl.token")
class StoreRevocations(Operation[WriteResponse]):
    """Store the revocations of another region."""

    revoked: tuple[RevokedToken, ...]

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write(*commands_to_store(snapshot, self.revoked, now=context.now))


def is_unverified(snapshot: Snapshot, settings: Settings) -> bool:
    """Whether regions can join without a token, and therefore lose their membership at the ACL bootstrap."""
    return settings.has_acl and not settings.has_owner and not snapshot.acl_bootstrap_index()


def leave_at_bootstrap(snapshot: Snapshot, context: Context) -> tuple[RegionsMerge, ...]:
    """The commands that accompany an ACL bootstrap. A member has management privileges, which no token granted."""
    if not is_unverified(snapshot, context.settings):
        return ()
    return (RegionsMerge(own=context.settings.region, leaves=True),)
