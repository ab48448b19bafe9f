"""Restores a snapshot in place of the current state.

The file is replicated through the Raft log in chunks, which are stored as table rows, so every server has them,
including a server that joins meanwhile. A final command reads the file and replaces all tables, on every server at the
same entry or on none.

A snapshot from another cluster may have higher indexes than the log. The state's index is then the log index plus an
`offset`, so that blocking queries never see the index decrease.
"""

from __future__ import annotations

import io
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from orch.core.state.apply.named_data import keep_numbers
from orch.core.state.apply.run_data import carry_over
from orch.core.state.rows.tables import IDEMPOTENCY_SLOTS, Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.backup import unpack_snapshot
from orch.core.state.snapshots.pieces import read_pieces
from orch.core.state.tenants.revocations import lasting_revocations, stays_revoked
from orch.formats import run_meta
from orch.model.command import RestorePartUpload, StateRestore
from orch.model.command_base import IdempotencyRecord
from orch.model.encoding.schemas import NewerData
from orch.model.errors import NotFound, OrchError, UserError
from orch.model.jobs.history import RestorePart
from orch.model.levels import FINALIZE, TLS_LEVEL
from orch.model.nodes.node import INITIALIZING, READY, Node


@dataclass(frozen=True, slots=True)
class Restored:
    """The tables of a restored snapshot, and their new index."""

    tables: Tables
    index: int


def keep_part(command: RestorePartUpload, view: Snapshot, *, into: Tables) -> None:
    """Store one chunk of the file."""
    if command.number == 0:
        drop_parts(view, into=into)
    into.restore_parts.put(
        RestorePart(upload_id=command.upload_id, number=command.number, data=command.data), quiet=True
    )


def end_upload(command: StateRestore, view: Snapshot, *, into: Tables) -> None:
    """Discard an abandoned upload."""
    drop_parts(view, into=into)


def drop_parts(view: Snapshot, *, into: Tables) -> None:
    """Discard all uploads."""
    for key in tuple(view.rows("restore_parts")):
        into.restore_parts.delete(key)


def read_state(command: StateRestore, view: Snapshot, index: int) -> Restored:
    """The uploaded state, restored at `index` or later; `view` is only read.

    Every row counts as modified now, so blocking queries return. Raises: UserError if the upload is incomplete.
    """
    found = view.rows("restore_parts")
    keys = [(command.upload_id, number) for number in range(command.parts)]
    if missing := [number for _, number in keys if (command.upload_id, number) not in found]:
        raise NotFound(f"part {missing[0]} of the uploaded snapshot is no longer available: repeat the restore")
    try:
        parts = unpack_snapshot(io.BytesIO(b"".join([found[key].data for key in keys]))).parts
        _check_level(parts, view.level)
        head, rows = read_pieces(parts, view.level)
    except NewerData:  # no rejection: a server of another build restores this snapshot
        raise
    except OrchError as error:
        raise UserError(str(error)) from error
    index = max(index, head.index + 1)
    tables = Tables()
    tables.unnamed_level = view.level
    tables.old_rules = view.old_rules
    tables.journal.index = index
    rows["receipts"] = _idempotency_records(command, view, index)
    for name in ("regions", "federation"):  # a cluster restored from another's snapshot must not pose as that region
        rows[name] = list(view.rows(name).values())
    _keep_revocations(view, into=rows)
    rows["cluster_meta"] = [replace(row, level=view.level) for row in rows.get("cluster_meta", ())]
    if head.format < TLS_LEVEL <= view.level:
        rows["cluster_meta"] = [replace(row, tls_index=index) for row in rows["cluster_meta"]]
    if head.format < run_meta.BLOCK_LEVEL <= view.level:
        _migrate_runs(into=rows)
    rows["nodes"] = [_awaiting_heartbeat(node, view) for node in rows.get("nodes", ())]
    for name, table in tables.all.items():
        table.fill(_renewed(name, rows.get(name, ()), index), index)
    carry_over(view, Snapshot(tables, index), command.rewound, into=tables)
    keep_numbers(view, Snapshot(tables, index), into=tables)
    return Restored(tables, index)


def _migrate_runs(*, into: dict[str, list[Any]]) -> None:
    for name in ("jobs", "kept_version"):
        into[name] = list(map(run_meta.migrated, into.get(name, ())))
    into["job_version"] = [tuple(map(run_meta.migrated, versions)) for versions in into.get("job_version", ())]


def _keep_revocations(view: Snapshot, *, into: dict[str, list[Any]]) -> None:
    is_revoked = view.rule(stays_revoked)
    for name in ("acl_token", "endpoint_tokens"):
        into[name] = [token for token in into.get(name, ()) if not is_revoked(view, token)]
    records = (*into.get("revoked_tokens", ()), *view.rule(lasting_revocations)(view))
    into["revoked_tokens"] = list({record.key: record for record in records}.values())


def _check_level(parts: tuple[bytes, ...], level: int) -> None:
    """The cluster's level decides, not this server's release, so that all servers decide alike."""
    head, _ = read_pieces(parts[:1], sys.maxsize)
    if head.format > level:
        raise UserError(
            f"the snapshot has feature level {head.format}, but the cluster is at level {level}: "
            f"upgrade all hosts, run `{FINALIZE}`, and repeat the restore"
        )


def _awaiting_heartbeat(node: Node, view: Snapshot) -> Node:
    """A node of the snapshot may be gone. Only a node that sends heartbeats to this cluster stays ready."""
    present = view.node(node.id)
    if node.status != READY or (present is not None and present.status == READY):
        return node
    description = "restored from a snapshot; waiting for a heartbeat"
    return replace(node, status=INITIALIZING, status_description=description, is_restored=True)


def _idempotency_records(command: StateRestore, view: Snapshot, index: int) -> list[IdempotencyRecord]:
    """The idempotency records from before the restore, including the restore's own, so that retries stay no-ops.

    The snapshot's own records are dropped.
    """
    known: dict[int, IdempotencyRecord] = dict(view.rows("receipts"))
    if command.receipt is not None:
        known[index % IDEMPOTENCY_SLOTS] = replace(command.receipt, index=index)
    return list(known.values())


def _renewed(name: str, rows: Iterable[Any], index: int) -> Iterable[Any]:
    """Bump allocation indexes so that nodes fetch them, and drop upload chunks."""
    if name == "restore_parts":
        return ()
    if name != "allocs":
        return rows
    return [replace(alloc, alloc_modify_index=index, modify_index=index) for alloc in rows]
