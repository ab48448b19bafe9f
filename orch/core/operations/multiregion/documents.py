"""A region's copy of a submitted job, and what registering or stopping the job in that region would write."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import asdict, replace

from orch.core.acl.submitting import may_submit
from orch.core.operations.base import from_arguments
from orch.core.operations.context import Context
from orch.core.operations.jobs import DeregisterJob, RegisterJob
from orch.core.operations.multiregion.messages import Outcome, acl_of, handles
from orch.core.state.apply.multiregion import part_of
from orch.core.state.snapshot import Snapshot
from orch.formats import run_documents
from orch.model.command_base import Command
from orch.model.encoding.codec import unpack
from orch.model.errors import BadRequest, Forbidden, UserError
from orch.model.regions.multiregion import FAILED, Message, Report, StopOptions
from orch.model.spec.faults import Faults
from orch.model.spec.read_json import read_job

Json = dict[str, Any]

CHECK: Final = "multiregion.check"
DENIED: Final = "denied"
BAD_REQUEST: Final = "IsBadRequest"
"""The detail of a rejection that has status 400, as it would have in the region itself."""


def spanning(document: Mapping[str, Any]) -> Json | None:
    """The job with canonical keys, if it is readable and has a `multiregion` block or overflow regions."""
    blocks = (value for key, value in document.items() if key.lower() in ("multiregion", "orch") and value)
    fields = (field for block in blocks if isinstance(block, Mapping) for field in block.items())
    if not any(value and key.lower() == "regions" for key, value in fields):
        return None
    faults = Faults()
    job = read_job(document, into=faults)
    is_rollout = rollout_regions(job) and not job["ParentID"]  # a child belongs to the region that launched it
    return job if not faults.freeze() and (is_rollout or overflow_regions(job)) else None


def rollout_regions(job: Json) -> tuple[str, ...]:
    """The regions of the job's `multiregion` block, in order."""
    return tuple(block["Name"] or "" for block in _blocks(job))


def overflow_regions(job: Json) -> tuple[str, ...]:
    """The regions of the job's `orch` block, in order."""
    return tuple((job.get("Orch") or {}).get("Regions") or ())


def _blocks(job: Json) -> list[Json]:
    return [block for block in (job["Multiregion"] or {}).get("Regions") or () if block is not None]


def _block(job: Json, region: str) -> Json | None:
    return next((block for block in _blocks(job) if block["Name"] == region), None)


def _count(block: Json) -> int:
    return 1 if block["Count"] is None else int(block["Count"])


def localize(job: Json, region: str) -> Json:
    """The job as one region runs it. The region's count applies to the groups whose count is 0."""
    block = _block(job, region)
    if block is None:
        return {**job, "Region": region}
    return {
        **job,
        "Region": region,
        "Datacenters": block["Datacenters"] or job["Datacenters"],
        "NodePool": block["NodePool"] or job["NodePool"],
        "Meta": {**(job["Meta"] or {}), **(block["Meta"] or {})},
        "TaskGroups": [
            {**group, "Count": _count(block)} if group and group["Count"] == 0 else group
            for group in job["TaskGroups"] or ()
        ],
    }


def delocalize(job: Json, snapshot: Snapshot, region: str) -> Json:
    """Undo `localize` for a job that was read from this region and is submitted again, as by `job start`.

    Otherwise this region's count, datacenters, node pool and metadata would spread to the other regions.
    """
    part = part_of(snapshot, job["Namespace"], job["ID"])
    if part is None or not part.request or not job["CreateIndex"]:
        return job
    original = request_of(part.request).job
    block = _block(original, region)
    if block is None:
        return job
    own, shared = block["Meta"] or {}, original["Meta"] or {}
    meta = {key: value for key, value in (job["Meta"] or {}).items() if own.get(key) != value}
    by_region = {group["Name"] for group in original["TaskGroups"] if group["Count"] == 0}
    return {
        **job,
        **{name: original[name] for name in ("Datacenters", "NodePool") if block[name] and job[name] == block[name]},
        "Meta": {key: value for key, value in shared.items() if key in own} | meta,
        "TaskGroups": [
            {**group, "Count": 0} if group and group["Name"] in by_region else group
            for group in job["TaskGroups"] or ()
        ],
    }


def request_of(packed: bytes) -> RegisterJob:
    """The registration that a record or message carries. Earlier releases wrote null for its empty fields."""
    return from_arguments(RegisterJob, unpack(packed, Json))


def local_request(packed: bytes, context: Context) -> RegisterJob:
    """The registration for this region, without the options that apply once, in the region that received it."""
    request = replace(request_of(packed), enforce_index=False, job_modify_index=0, idempotency_token="")
    return replace(request, job=localize(run_documents.with_block(request.job), context.settings.region))


def authorized_request(snapshot: Snapshot, message: Message, context: Context) -> RegisterJob:
    """As `local_request`, after the check of this region's ACLs. Raises: Forbidden."""
    request = local_request(message.request, context)
    if message.origin == context.settings.region:
        return request
    acl = acl_of(snapshot, message.origin, request.submitter, context)
    if not acl.is_management and not may_submit(acl, message.namespace, request.job, "register-job"):
        raise Forbidden("Permission denied")
    return replace(request, is_manager=acl.is_management)


def stopping(
    snapshot: Snapshot, message: Message, options: StopOptions, context: Context
) -> tuple[tuple[Command, ...], str]:
    """The commands that stop the job in this region, and the ID of their evaluation. Raises: Forbidden."""
    acl = acl_of(snapshot, message.origin, options.submitter, context)
    if not acl.allows(message.namespace, "submit-job", "purge-job" if options.purge else "deregister-job"):
        raise Forbidden("Permission denied")
    job = snapshot.job(message.namespace, message.job_id)
    if job is not None and job.stop and not options.purge:
        return (), ""
    request = DeregisterJob(namespace=message.namespace, job_id=message.job_id, **asdict(options))
    decision = request.decide(snapshot, context)
    return decision.commands, decision.respond(0)["EvalID"]


@handles(CHECK)
def check(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Whether this region would accept the submission or stop, with its warnings. Writes nothing."""
    part = part_of(snapshot, message.namespace, message.job_id)
    stamp = (0, "") if part is None else part.stamp
    try:
        if message.stop is not None:
            stopping(snapshot, message, message.stop, context)
            return Outcome(Report(stamp=stamp))
        decision = authorized_request(snapshot, message, context).decide(snapshot, context)
    except UserError as error:
        state, details = (
            DENIED if isinstance(error, Forbidden) else FAILED,
            {BAD_REQUEST: isinstance(error, BadRequest)},
        )
        return Outcome(Report(state=state, description=str(error), details=details))
    return Outcome(Report(stamp=stamp, description=decision.respond(0)["Warnings"]))


def raise_rejection(region: str, report: Report) -> None:
    """Raises: Forbidden or UserError if the report of a check is a rejection."""
    if report.state in (DENIED, FAILED):
        kind = Forbidden if report.state == DENIED else BadRequest if report.details.get(BAD_REQUEST) else UserError
        raise kind(f'region "{region}" rejected the request, and no region was changed: {report.description}')
