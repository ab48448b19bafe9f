"""Applies the commands of federation: membership, revocations, and objects replicated from the authoritative region."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from orch.core.state.rows.stamps import stamped
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.pieces import ROWS
from orch.core.state.tenants.namespace_purge import lasting_variables, purge_namesake, purge_namespace
from orch.model.encoding.codec import unpack
from orch.model.errors import Forbidden
from orch.model.jobs.job import DEAD
from orch.model.regions.federation import (
    FederationState,
    ObjectsReplicate,
    RegionKeyCreate,
    RegionsMerge,
    ReplicationStop,
    TokensRevoke,
)
from orch.model.tenants.security import ACLBootstrap, ACLToken


def federation_state(view: Snapshot) -> FederationState:
    """This region's federation state; the defaults if the region never federated."""
    state: FederationState = view.rows("federation").get("state") or FederationState()
    return state


def create_key(command: RegionKeyCreate, view: Snapshot, *, into: Tables) -> None:
    """Store the region's key. The first key wins, so concurrent joins use the same key."""
    state = federation_state(view)
    if not state.key:
        into.all["federation"].put(replace(state, key=command.key))


def merge_regions(command: RegionsMerge, view: Snapshot, *, into: Tables) -> None:
    """Keep the highest record of each name. A region that was removed drops the other members.

    Raises: Forbidden.
    """
    if command.is_unverified and view.acl_bootstrap_index():
        raise Forbidden(f'Permission denied: ACLs were bootstrapped in region "{command.own}" meanwhile: join again')
    known = view.rows("regions")
    if command.leaves and command.own in known:
        into.all["regions"].put(replace(known[command.own], has_left=True, servers=()))
    for region in command.regions:
        if region.name not in known or region.rank > known[region.name].rank:
            into.all["regions"].put(region)
    own = known.get(command.own)
    if own is None or own.has_left or own.cluster_id != view.cluster_id:
        for name in sorted(known.keys() - {command.own}):
            into.all["regions"].delete(name)


def is_revoked(view: Snapshot, token: ACLToken) -> bool:
    """Whether this region knows that the token was deleted in some region."""
    return (token.accessor_id, token.create_time) in view.rows("revoked_tokens")


def revoke_tokens(command: TokensRevoke, view: Snapshot, *, into: Tables) -> None:
    """Store revocations. A token is deleted even if the token has become a local token here."""
    for record in command.revoked:
        into.revoked_tokens.put(record)
        if (token := view.acl_token(record.accessor_id)) is not None and token.create_time == record.create_time:
            into.acl_token.delete(record.accessor_id)
    for key in sorted(key for key, one in into.revoked_tokens.rows.items() if 0 < one.expiration_time < command.cutoff):
        into.revoked_tokens.delete(key)


def replicate(command: ObjectsReplicate, view: Snapshot, *, into: Tables) -> None:
    """Write copies of the authoritative region's objects. An object that is in use in this region is not deleted."""
    for change in command.changes:
        table = into.all[change.table]
        is_namespace = table is into.namespaces
        for key in change.deleted:
            if not used_by(view, change.table, key):
                table.delete(key)
                if is_namespace:
                    view.rule(purge_namespace)(key, view, into=into)
        rows: tuple[Any, ...] = unpack(change.rows, ROWS[change.table]) if change.rows else ()
        for row in rows:
            if table is into.acl_token and is_revoked(view, row):
                continue
            if is_namespace:
                view.rule(purge_namesake)(row.name, view, into=into)
            table.put(stamped(row, table.rows.get(table.key_of(row)), view.index))
        if rows and change.table == "acl_token" and not view.acl_bootstrap_index():
            # Otherwise any caller could bootstrap this region once it stops following.
            into.acl_token_bootstrap.put(ACLBootstrap(create_index=view.index))
    state = federation_state(view)
    reached = command.source_index or (state.source_index if state.source_id == command.source_id else 0)
    into.all["federation"].put(
        replace(state, is_following=True, source_id=command.source_id, source_index=reached, copied_index=view.index)
    )


def stop_replication(command: ReplicationStop, view: Snapshot, *, into: Tables) -> None:
    """Record that the region no longer follows a source."""
    into.all["federation"].put(replace(federation_state(view), is_following=False))


def used_by(view: Snapshot, table: str, key: str) -> str:
    """What in this region depends on a replicated object, as a plural noun; empty if nothing does."""
    uses: dict[str, Iterable[bool]] = {}
    if table == "namespaces":
        uses = {
            "jobs": (job.status != DEAD for job in view.jobs(key)),
            "variables": (bool(lasting_variables(key, view)),),
            "volumes": [one.namespace == key for one in view.csi_volumes()]
            + [one.namespace == key for one in view.host_volumes()],
            "named data": (bool(view.data_names(key)),),
            "allocations": (one.namespace == key and not one.is_client_terminal for one in view.allocs()),
        }
    elif table == "node_pools":
        uses = {
            "nodes": (bool(view.nodes_by_pool(key)),),
            "jobs": (job.node_pool == key and job.status != DEAD for job in view.jobs()),
        }
    elif table == "quota_specs":
        uses = {"namespaces": (one.quota == key for one in view.namespaces())}
    return next((what for what, found in uses.items() if any(found)), "")
