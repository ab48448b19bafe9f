"""The hardening checklist, as the server that receives the request evaluates it."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from orch.common.limits.deadlines import within_deadline
from orch.common.rpc import ray_internals
from orch.core.acl.hardening import HostFacts, checklist
from orch.model import responses
from orch.model.options.server import OPTIONS
from orch.model.work import WorkClass
from orch.server.api.encoding.wire import full
from orch.server.api.http.permissions import OPERATOR_READ
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.server import Server


@call(
    "/v1/operator/hardening",
    methods=("GET",),
    needs=OPERATOR_READ,
    gives=list[responses.HardeningCheck],
    work=WorkClass.OPERATOR,
)
async def hardening(server: Server, query: Query) -> Any:
    """Which items of the hardening checklist the cluster passes."""
    facts = HostFacts(
        ray_auth=_ray_requires_token(),
        ray_tls=os.environ.get("RAY_USE_TLS", "").lower() in ("1", "true"),
        exposed_paths=await asyncio.to_thread(lambda: tuple(_exposed_paths(server.settings))),
        audit_error=server.audit.error if server.audit else "",
        has_owner=bool(server.owner_secret),
    )
    return full(checklist(server.state(), server.settings, facts))


def _ray_requires_token() -> bool | None:
    ray = sys.modules.get("ray")
    if ray is None or not ray.is_initialized():
        return None
    return ray_internals.requires_token()


def _exposed_paths(settings: Mapping[str, Any]) -> Iterator[str]:
    for name in ("data_dir", *(option.name for option in OPTIONS.values() if option.is_private)):
        with suppress(OSError):
            if settings.get(name) and within_deadline(settings[name], Path(settings[name]).stat).st_mode & 0o007:
                yield str(settings[name])
