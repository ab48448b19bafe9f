"""The operator routes: scheduler configuration and snapshots. Raft and autopilot are in `raft.py`."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from typing import IO, Any, Final

import msgspec
from aiohttp import web

from orch.common.protocols import to_server
from orch.core.operations.replies import ASKED
from orch.core.operations.system import ConfigureSchedulers, ReconcileSummaries, RestoreSnapshot, UploadSnapshotPart
from orch.core.regions.restoring import restore_effects
from orch.core.run_data import protocol
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.archive import load
from orch.core.state.snapshots.backup import unpack_snapshot
from orch.model import responses
from orch.model.errors import BadRequest, NotFound, OrchError, SystemFailure, UserError
from orch.model.options.server import RUN_DATA_DELETION_DELAY
from orch.model.responses.write_responses import SchedulerSetConfigurationResponse
from orch.model.run_data.stored import Owner
from orch.model.scheduling.evaluation import SchedulerConfig
from orch.model.work import WorkClass
from orch.server.api.backup import pack_snapshot
from orch.server.api.encoding.wire import full
from orch.server.api.http.members import call_leader
from orch.server.api.http.permissions import MANAGEMENT, OPERATOR_READ, OPERATOR_WRITE, special
from orch.server.api.http.query import Query
from orch.server.api.http.request_body import chunks
from orch.server.api.http.routes import ApiResponse, Found, ask, call, raw, read
from orch.server.api.routes.raft import cas
from orch.server.server import Server

# --- schedulers ------------------------------------------------------------------------------------------------------


@read(
    "/v1/operator/scheduler/configuration",
    needs=OPERATOR_READ,
    gives=responses.SchedulerConfigurationResponse,
    work=WorkClass.OPERATOR,
)
def scheduler_configuration(state: Snapshot, query: Query) -> Found:
    """The scheduler configuration."""
    config = state.scheduler_config() or SchedulerConfig()
    index = config.modify_index
    return Found({"SchedulerConfig": full(config), "Index": index, **ASKED, "KnownLeader": True}, index)


@call(
    "/v1/operator/scheduler/configuration",
    needs=OPERATOR_WRITE,
    takes=SchedulerConfig,
    params={"cas": int},
    work=WorkClass.OPERATOR,
)
async def change_scheduler_configuration(server: Server, query: Query) -> SchedulerSetConfigurationResponse:
    """Update the configuration; with `cas`, only if its index still matches."""
    try:
        config = query.read(SchedulerConfig)
    except BadRequest as error:
        raise BadRequest(f"cannot read the scheduler configuration: {error}") from error
    return await ask(server, ConfigureSchedulers(config, cas=cas(query)))


# --- snapshots, maintenance ------------------------------------------------------------------------------------------

RESTORE_PART: Final = 1 << 20
"""Bytes of a snapshot in one Raft log entry."""


@raw("GET", "/v1/operator/snapshot", needs=special("snapshot-save"), gives=bytes)
async def save_snapshot(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Download a snapshot of the cluster's state."""
    if not query.is_stale_allowed:
        await server.replica.read_barrier()
    status = server.replica.core.status()
    backup = await asyncio.to_thread(pack_snapshot(server.replica.store, index=status.applied, term=status.term))
    with backup.file:
        headers = {"Content-Type": "application/x-gzip", "Digest": f"sha-256={backup.digest}",
                   "Content-Length": str(backup.size)}  # fmt: skip
        response = web.StreamResponse(headers=headers)
        await response.prepare(request)
        while data := await asyncio.to_thread(backup.file.read, 1 << 20):
            await response.write(data)
        await response.write_eof()
        return response


@raw("PUT", "/v1/operator/snapshot", needs=MANAGEMENT, gives=None)
async def restore_snapshot(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Restore a snapshot. The file is read in full first, so a corrupt file changes nothing.

    All servers receive the file through the Raft log, and switch to its state at the same entry.
    """
    with tempfile.TemporaryFile() as file:
        saved = await _receive_snapshot(request, file, server.replica.release.newest)
        rewound: tuple[Owner, ...] = ()
        with suppress(SystemFailure):  # a store that fails must not prevent the restore of the state
            rewound = await server.run_data.restores.rewound(saved)
        del saved
        file.seek(0)
        upload, parts = server.ids(), 0
        try:
            while data := await asyncio.to_thread(file.read, RESTORE_PART):
                await ask(server, UploadSnapshotPart(upload, number=parts, data=data))
                parts += 1
            await ask(server, RestoreSnapshot(upload, parts=parts, rewound=rewound))
        except UserError:
            await ask(server, RestoreSnapshot(upload, parts=0))
            raise
    return web.Response()


@raw("PUT", "/v1/operator/snapshot/preview", needs=MANAGEMENT)
async def preview_restore(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The run data that a restore of this snapshot would lack or set aside, and its effects on other regions."""
    with tempfile.TemporaryFile() as file:
        saved = await _receive_snapshot(request, file, server.replica.release.newest)
    preview = await server.run_data.restores.preview(saved, RUN_DATA_DELETION_DELAY.of(server.settings))
    regions = server.regions
    effects = restore_effects(
        server.state(),
        saved,
        regions.name,
        is_authoritative=regions.authoritative == regions.name,
        now=server.clock.now(),
    )
    preview = msgspec.structs.replace(preview, federation=tuple(effects))
    return web.Response(body=msgspec.json.encode(preview), content_type="application/json")


async def _receive_snapshot(request: web.Request, file: IO[bytes], newest: int) -> Snapshot:
    async for data in chunks(request, RESTORE_PART):
        await asyncio.to_thread(file.write, data)
    file.seek(0)
    return await asyncio.to_thread(lambda: load(unpack_snapshot(file).parts, newest).snapshot())


@call("/v1/system/gc", methods=("PUT",), needs=MANAGEMENT, gives=None, work=WorkClass.OPERATOR)
async def collect_garbage(server: Server, query: Query) -> None:
    """Run garbage collection now, once history has the jobs that have just finished."""
    with suppress(OrchError):
        await server.rpc.call(to_server.FLUSH_HISTORY, "")
    await call_leader(server, "gc")
    await server.run_data.ask(protocol.DROP_UNFINISHED, protocol.Done())


@call("/v1/system/reconcile/summaries", methods=("PUT",), needs=MANAGEMENT, gives=None, work=WorkClass.OPERATOR)
async def reconcile(server: Server, query: Query) -> None:
    """Recompute all job summaries."""
    await ask(server, ReconcileSummaries())


@read("/v1/operator/upgrade-check/{check}", needs=OPERATOR_READ, gives=dict[str, Any], work=WorkClass.OPERATOR)
def upgrade_check(state: Snapshot, query: Query) -> Found:
    """Upgrade blockers. There are none, since orch never supported Vault's legacy tokens."""
    if query.path["check"] != "vault-workload-identity":
        raise NotFound(f'the upgrade check "{query.path["check"]}" does not exist')
    body: Mapping[str, list[str] | None] = {"JobsWithoutVaultIdentity": [], "OutdatedNodes": [], "VaultTokens": None}
    index = state.table_index("jobs", "nodes")
    return Found({**body, "Index": index, **ASKED, "KnownLeader": True}, index)


@raw("GET", "/v1/operator/license", needs=special("license-read"))
async def license_file(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Returns no content: orch needs no license."""
    return web.Response(status=204)


@call("/v1/operator/license", needs=OPERATOR_WRITE, work=WorkClass.OPERATOR)
async def put_license(server: Server, query: Query) -> Any:
    """Not supported: orch needs no license."""
    return ApiResponse("orch does not support licenses and does not need one", status=501)


@call("/v1/operator/utilization", methods=("POST",), needs=OPERATOR_READ, work=WorkClass.OPERATOR)
async def utilization(server: Server, query: Query) -> Any:
    """Not supported: orch has no license utilization reports."""
    return ApiResponse("orch does not support license utilization reports", status=501)
