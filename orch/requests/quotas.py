"""Creates, updates and deletes quotas."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from hashlib import sha256
from typing import Any

from msgspec.structs import replace

from orch.model.codec import from_json, pack
from orch.model.command_quota import QuotaSpecDelete, QuotaSpecUpsert
from orch.model.errors import BadRequest
from orch.model.quota import QuotaLimit, QuotaSpec
from orch.model.values import DEFAULT_REGION
from orch.requests.base import Context, Decision, operation
from orch.requests.quota_spec import check_distinct
from orch.state.snapshot import Snapshot


@operation("quota.upsert")
def upsert(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Create or update a quota. Arguments: `Quota`, as `read_quota` returned it. The default region is this region."""
    quota, here = from_json(arguments["Quota"], QuotaSpec), context.settings.get("region", DEFAULT_REGION)
    limits = tuple(replace(limit, region=limit.region or here) for limit in quota.limits)
    check_distinct((limit.region for limit in limits), "region")
    known = sorted({here, *(one.name for one in snapshot.rows("regions").values() if not one.has_left)})
    for limit in limits:
        if limit.region not in known:
            raise BadRequest(
                f'invalid quota specification: region "{limit.region:.200}" does not exist, so its limit would have no '
                f"effect. Remove `region` from the limit block to limit this region, or use one of: {', '.join(known)}"
            )
    hashed = replace(quota, limits=tuple(replace(limit, hash=_hash(limit)) for limit in limits))
    return Decision((QuotaSpecUpsert(quotas=(replace(hashed, hash=_hash(hashed)),), region=here),))


def _hash(content: QuotaSpec | QuotaLimit) -> str:
    return b64encode(sha256(pack(content)).digest()).decode()


@operation("quota.delete")
def delete(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete quotas; the state store rejects a quota that is in use. Arguments: `Names`."""
    return Decision((QuotaSpecDelete(names=tuple(arguments["Names"])),))
