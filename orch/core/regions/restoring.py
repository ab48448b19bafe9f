"""What a restore of one region does to revoked tokens and to the other regions."""

from __future__ import annotations

from collections.abc import Iterator

from orch.core.regions import membership
from orch.core.regions.replication import KINDS, TOKENS, describe, is_copy, replicated
from orch.core.state.apply.federation import is_revoked
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.revocations import stays_revoked
from orch.model.serving import endpoints
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.security import ACLToken


def restore_effects(
    current: Snapshot, saved: Snapshot, region: str, *, is_authoritative: bool, now: int
) -> Iterator[str]:
    """The effects of replacing the `current` state of a region with a `saved` state, a sentence each."""
    yield from _revoked(current, saved)
    if saved.cluster_id == current.cluster_id:
        for token in _revived(current, saved, region, now):
            yield f"Warning: {token} was deleted, and works again after the restore"
    if not (others := ", ".join(f'"{name}"' for name in membership.peers(current, region))):
        return
    if saved.cluster_id != current.cluster_id:
        yield f"The snapshot is of another cluster, so this region loses its membership with {others}"
    elif is_authoritative and (changes := list(_changes(current, saved))):
        yield f"This region is authoritative, so the restore also changes its followers among {others}:"
        yield from (f"  * {line}" for line in changes)
        if current.rows("namespaces").keys() - saved.rows("namespaces").keys():
            yield (
                "Warning: a follower deletes a namespace together with the outputs and checkpoints of its finished "
                "jobs. A follower retains a namespace that has unfinished jobs, variables, volumes or named data"
            )


def _stays_revoked(current: Snapshot, token: ACLToken | EndpointToken) -> bool:
    return current.rule(stays_revoked)(current, token)


def _describe_caller(token: EndpointToken) -> str:
    return f'token "{token.name}" of endpoint "{token.job_id}" in namespace "{token.namespace}"'


def _revoked(current: Snapshot, saved: Snapshot) -> Iterator[str]:
    managers = []
    for _, token in sorted(saved.rows(TOKENS).items()):
        if _stays_revoked(current, token):
            yield f"{describe(TOKENS, token)} is in the snapshot, but stays revoked"
        if token.type == "management":
            managers.append(token)
    for _, token in sorted(saved.rows(endpoints.TOKENS).items()):
        if _stays_revoked(current, token):
            yield f"The {_describe_caller(token)} is in the snapshot, but stays revoked"
    if managers and all(_stays_revoked(current, token) for token in managers):
        yield "Warning: all management tokens of the snapshot are revoked, so you will have to reset the ACL bootstrap"


def _revived(current: Snapshot, saved: Snapshot, region: str, now: int) -> Iterator[str]:
    """The tokens that are gone without a known revocation, such as those of a purged endpoint."""
    has_peers = bool(membership.peers(current, region))
    for accessor, token in sorted(saved.rows(TOKENS).items()):
        is_void = 0 < token.expiration_time <= now or _stays_revoked(current, token)
        if not (current.acl_token(accessor) or is_void or (token.is_global and has_peers)):
            yield describe(TOKENS, token)
    digests = {token.digest for token in current.rows(endpoints.TOKENS).values()}
    for _, token in sorted(saved.rows(endpoints.TOKENS).items()):
        if token.digest not in digests and not _stays_revoked(current, token):
            yield _describe_caller(token)


def _changes(current: Snapshot, saved: Snapshot) -> Iterator[str]:
    for table in KINDS:
        now, then = replicated(current, table), replicated(saved, table)
        for key in sorted({*now, *then}):
            if key not in then:
                yield f"{describe(table, now[key])} is not in the snapshot, and will be deleted"
            elif key in now and not is_copy(now[key], then[key]):
                yield f"{describe(table, now[key])} returns to its version in the snapshot"
            elif key not in now and not (table == TOKENS and is_revoked(current, then[key])):
                yield f"{describe(table, then[key])} was deleted, and comes back"
