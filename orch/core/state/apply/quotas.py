"""Applies the commands for quota specifications."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.state.rows.stamps import stamped
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import namespaces_of
from orch.model.command import QuotaSpecDelete, QuotaSpecUpsert
from orch.model.errors import Conflict, NotFound
from orch.task.pasting import shell_word


def upsert_quotas(command: QuotaSpecUpsert, view: Snapshot, *, into: Tables) -> None:
    """Create or update quotas. Running allocations are not affected."""
    for quota in command.quotas:
        into.quota_specs.put(stamped(replace(quota, local_region=command.region), view.quota(quota.name), view.index))


def delete_quotas(command: QuotaSpecDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete quotas atomically. Raises: NotFound; Conflict if a namespace uses the quota."""
    for name in command.names:
        if view.quota(name) is None:
            raise NotFound(f'quota "{name}" not found')
        if users := namespaces_of(view, name):
            raise Conflict(
                f'quota "{name}" is in use by these namespaces: {", ".join(users)}. '
                f'Detach it first, as in: orch namespace apply -quota "" {shell_word(users[0])}'
            )
        into.quota_specs.delete(name)
