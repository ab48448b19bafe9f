"""Decodes the serialized state into rows. `archive.py` writes it and describes the format."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from sys import intern
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from orch.core.state.rows.intern import interned_strings
from orch.formats.state.rows import has_fingerprint, upgraded_rows
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.packed_metric import packed_metric
from orch.model.allocs.task_states import packed
from orch.model.command_base import IdempotencyRecord
from orch.model.encoding.codec import pack, unpack
from orch.model.encoding.schemas import check_fields, fingerprint
from orch.model.errors import StorageError
from orch.model.jobs.history import (
    AutopilotConfig,
    ClusterIdentity,
    JobSummary,
    LaunchRecord,
    RestorePart,
    ScalingHistory,
    StoredSubmission,
)
from orch.model.jobs.holds import JobDependency, JobHold
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.policies import ScalingPolicy
from orch.model.jobs.resources import AllocatedResources
from orch.model.jobs.service import ServiceRegistration
from orch.model.jobs.webhook import DegradedJob, Notification, Webhook
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import Node, NodePool
from orch.model.regions.federation import FederationState, Region, RevokedToken
from orch.model.regions.multiregion import Offer, Overflow, RegionRollout, RolloutPart
from orch.model.run_data import named_data, segments, stored
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation, SchedulerConfig
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.quota import PurgedAlloc, QuotaSpec
from orch.model.tenants.security import (
    ACLAuthMethod,
    ACLBindingRule,
    ACLBootstrap,
    ACLPolicy,
    ACLRole,
    ACLToken,
    Namespace,
    OneTimeToken,
    RootKey,
    StoredVariable,
)
from orch.model.tenants.usage import DailyUsage, NamespaceUsage
from orch.model.volumes.volume import CSIPlugin, CSIVolume, HostVolume, HostVolumeClaim

ROWS: Final[Mapping[str, Any]] = {
    "nodes": tuple[Node, ...],
    "node_pools": tuple[NodePool, ...],
    "jobs": tuple[Job, ...],
    "job_holds": tuple[JobHold, ...],
    "job_dependencies": tuple[JobDependency, ...],
    "job_summary": tuple[JobSummary, ...],
    "job_version": tuple[tuple[Job, ...], ...],
    "kept_version": tuple[Job, ...],
    "job_submission": tuple[StoredSubmission, ...],
    "deployment": tuple[Deployment, ...],
    "periodic_launch": tuple[LaunchRecord, ...],
    "evals": tuple[Evaluation, ...],
    "allocs": tuple[Allocation, ...],
    "scaling_policy": tuple[ScalingPolicy, ...],
    "scaling_event": tuple[ScalingHistory, ...],
    "csi_plugins": tuple[CSIPlugin, ...],
    "csi_volumes": tuple[CSIVolume, ...],
    "host_volumes": tuple[HostVolume, ...],
    "task_volume": tuple[HostVolumeClaim, ...],
    "namespaces": tuple[Namespace, ...],
    "scheduler_config": tuple[SchedulerConfig, ...],
    "cluster_meta": tuple[ClusterIdentity, ...],
    "service_registrations": tuple[ServiceRegistration, ...],
    "variables": tuple[StoredVariable, ...],
    "acl_policy": tuple[ACLPolicy, ...],
    "acl_token": tuple[ACLToken, ...],
    "acl_token_bootstrap": tuple[ACLBootstrap, ...],
    "acl_roles": tuple[ACLRole, ...],
    "acl_auth_methods": tuple[ACLAuthMethod, ...],
    "acl_binding_rules": tuple[ACLBindingRule, ...],
    "one_time_token": tuple[OneTimeToken, ...],
    "root_keys": tuple[RootKey, ...],
    "autopilot-config": tuple[AutopilotConfig, ...],
    "quota_specs": tuple[QuotaSpec, ...],
    "purged_allocs": tuple[PurgedAlloc, ...],
    "namespace_usage": tuple[NamespaceUsage, ...],
    "daily_usage": tuple[DailyUsage, ...],
    "regions": tuple[Region, ...],
    "federation": tuple[FederationState, ...],
    "revoked_tokens": tuple[RevokedToken, ...],
    "restore_parts": tuple[RestorePart, ...],
    "region_rollouts": tuple[RegionRollout, ...],
    "rollout_parts": tuple[RolloutPart, ...],
    "overflows": tuple[Overflow, ...],
    "overflow_offers": tuple[Offer, ...],
    "job_history": tuple[JobHistory, ...],
    "endpoint_tokens": tuple[EndpointToken, ...],
    "webhooks": tuple[Webhook, ...],
    "notifications": tuple[Notification, ...],
    "degraded_jobs": tuple[DegradedJob, ...],
    named_data.NAMES: tuple[named_data.DataName, ...],
    named_data.VERSIONS: tuple[named_data.DataVersion, ...],
    named_data.PUBLICATIONS: tuple[named_data.Publication, ...],
    named_data.READING_JOBS: tuple[named_data.ReadingJob, ...],
    named_data.INPUT_WAITS: tuple[named_data.InputWait, ...],
    stored.RECORDS: tuple[stored.DataRecord, ...],
    stored.CHUNKS: tuple[stored.Chunk, ...],
    stored.USAGE: tuple[stored.DataUsage, ...],
    stored.GARBAGE: tuple[str, ...],
    segments.SEGMENTS: tuple[segments.Segment, ...],
    segments.LAYOUTS: tuple[segments.Layout, ...],
    stored.CLOCK: tuple[int, ...],
    "receipts": tuple[IdempotencyRecord, ...],
}
"""The row type of each table."""


class Head(msgspec.Struct, frozen=True):
    """The first part of a snapshot: its header. `format` is the feature level of the state."""

    format: int
    index: int
    marks: dict[str, int]
    offset: int = 0
    restored: int = 0
    schema: int = 0
    """The writer's `state_schema`."""


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """Rows of one table. `shared`: deduplicated allocation resources; `uses`: each row's index into it, or -1."""

    table: str
    rows: msgspec.Raw
    shared: tuple[AllocatedResources, ...] = ()
    uses: tuple[int, ...] = ()


def state_schema() -> int:
    """The fingerprint of all tables' fields."""
    return fingerprint(Piece, *ROWS.values())


def read_pieces(parts: Iterable[bytes], newest: int = FORMAT_VERSION) -> tuple[Head, dict[str, list[Any]]]:
    """The header, and the rows of each table in their present form. Every snapshot is read through this function.

    Raises: StorageError if the state's format is above `newest` or it is incomplete; NewerData for an unknown field.
    """
    remaining = iter(parts)
    tables: dict[str, list[Any]] = {}
    try:
        head = unpack(next(remaining, b""), Head)
        if not 1 <= head.format <= newest:
            raise StorageError(f"the snapshot has format {head.format}, and this version of orch reads up to {newest}")
        may_be_newer = has_fingerprint(head.format) and head.schema != state_schema()
        for part in remaining:
            piece = unpack(part, Piece)
            if piece.table not in ROWS:
                raise StorageError(f"the snapshot holds a table {piece.table!r}: a newer version of orch wrote it")
            if may_be_newer:
                what = f"the snapshot's table {piece.table!r}"
                check_fields(part, Piece, what)
                check_fields(piece.rows, ROWS[piece.table], what)
            tables.setdefault(piece.table, []).extend(upgraded_rows(piece.table, _rows(piece), head.format))
    except msgspec.DecodeError as error:
        raise StorageError(f"the snapshot cannot be read: {error}") from error
    return head, tables


def without_keys(parts: Iterable[bytes]) -> Iterator[bytes]:
    """The same parts without the root keys, which decrypt variables and sign workload identities."""
    for number, part in enumerate(parts):
        piece = unpack(part, Piece) if number else None
        if piece is None or piece.table != "root_keys":
            yield part
            continue
        rows = tuple(replace(key, wrapped_keys=()) for key in unpack(bytes(piece.rows), ROWS["root_keys"]))
        yield pack(replace(piece, rows=msgspec.Raw(pack(rows))))


def _rows(piece: Piece) -> Iterable[Any]:
    rows: tuple[Any, ...] = unpack(bytes(piece.rows), ROWS[piece.table])
    if piece.table == "nodes":
        return [replace(node, attributes=interned_strings(node.attributes)) for node in rows]
    if not piece.uses:
        return rows
    names: dict[str, str] = {}
    return [
        _share(alloc, None if place < 0 else piece.shared[place], names)
        for alloc, place in zip(rows, piece.uses, strict=True)
    ]


def _share(alloc: Allocation, held: AllocatedResources | None, names: dict[str, str]) -> Allocation:
    """Share equal strings and metrics among allocations, to save memory."""
    same = names.setdefault
    return replace(
        alloc,
        allocated_resources=held,
        task_states=packed(alloc.task_states),
        desired_status=same(alloc.desired_status, alloc.desired_status),
        desired_description=same(alloc.desired_description, alloc.desired_description),
        termination_reason=same(alloc.termination_reason, alloc.termination_reason),
        metrics=packed_metric(alloc.metrics),
        client_status=same(alloc.client_status, alloc.client_status),
        client_description=same(alloc.client_description, alloc.client_description),
        namespace=same(alloc.namespace, alloc.namespace),
        eval_id=same(alloc.eval_id, alloc.eval_id),
        node_id=intern(alloc.node_id),
        node_name=intern(alloc.node_name),
        job_id=same(alloc.job_id, alloc.job_id),
        task_group=same(alloc.task_group, alloc.task_group),
        deployment_id=same(alloc.deployment_id, alloc.deployment_id),
    )
