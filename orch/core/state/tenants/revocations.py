"""Decides which revocations a region stores. All regions collect all revocations, so no order matters."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.model.regions.federation import RevokedToken, TokensRevoke
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.security import ACLToken
from orch.model.values import DAY

TABLE: Final = "revoked_tokens"
KEPT_AFTER_EXPIRY: Final = DAY
"""An expired token needs no record, but the regions' clocks may differ."""
BATCH: Final = 1000


def record_of(token: ACLToken | EndpointToken) -> RevokedToken:
    """The record has no secret. An endpoint's token has no accessor ID, and so is recorded by its full name."""
    if isinstance(token, EndpointToken):
        name = f"endpoint/{token.namespace}/{token.job_id}/{token.name}"
        return RevokedToken(accessor_id=name, create_time=token.create_time)
    return RevokedToken(
        accessor_id=token.accessor_id, create_time=token.create_time, expiration_time=token.expiration_time
    )


def stays_revoked(view: Snapshot, token: ACLToken | EndpointToken) -> bool:
    """Whether a restore leaves out this token of its snapshot."""
    return record_of(token).key in view.rows(TABLE)


def lasting_revocations(view: Snapshot) -> tuple[RevokedToken, ...]:
    """The revocations that a restore adds to those of its snapshot."""
    return revocations(view)


def revocations(view: Snapshot) -> tuple[RevokedToken, ...]:
    """All revocations that this region knows."""
    return tuple(view.rows(TABLE).values())


def commands_to_store(view: Snapshot, records: Iterable[RevokedToken], *, now: int) -> tuple[TokensRevoke, ...]:
    """The commands for the records that are new to this region."""
    known, cutoff = view.rows(TABLE), now - KEPT_AFTER_EXPIRY
    new = tuple(one for one in records if one.key not in known and not 0 < one.expiration_time < cutoff)
    starts = range(0, len(new), BATCH)
    return tuple(TokensRevoke(revoked=new[start : start + BATCH], cutoff=cutoff) for start in starts)
