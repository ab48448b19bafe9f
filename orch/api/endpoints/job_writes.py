"""Job writes: register, stop, dispatch, revert, tag and scale."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypeVar

import msgspec

from orch.acl.submitting import may_submit
from orch.actors.server import Server
from orch.api.encoding.bodies import Blob, Unsigned
from orch.api.encoding.wire import full
from orch.api.endpoints import multiregion
from orch.api.server.if_match import if_match, if_match_param
from orch.api.server.permissions import STOP_JOB, somewhere, spaces
from orch.api.server.query import Query, Rejected
from orch.api.server.routes import ApiResponse, ask, call
from orch.client import objects
from orch.model.errors import BadRequest, NotFound
from orch.model.multiregion import StopOptions
from orch.model.record import Record
from orch.model.values import DEFAULT_NAMESPACE, DEFAULT_REGION
from orch.requests.multiregion.documents import spanning
from orch.requests.preconditions import JOB
from orch.requests.type_errors import first_type_error

T = TypeVar("T")

MAX_TASKS: Final = 5_000
"""The limit on task blocks in a job, whatever their counts: validating a task takes half a millisecond."""
DECIDED: Final = ("id", "region", "namespace")
"""Keys of a job that are written once, in one spelling, so that every later step reads the same value."""
IF_MATCH: Final = if_match_param(JOB)


class JobSubmission(Record):
    """The source text of a job."""

    source: str = ""
    format: str = ""
    variable_flags: Mapping[str, str] = {}
    variables: str = ""


class JobRegisterRequest(Record):
    """A job to register."""

    job: Any = None
    enforce_index: bool = False
    job_modify_index: Unsigned = 0
    preserve_counts: bool = False
    preserve_resources: bool = False
    eval_priority: int = 0
    submission: JobSubmission | None = None


def job_document(
    server: Server,
    query: Query,
    job: Any,
    *,
    no_id: str,
    other_id: str,
    capability: str = "register-job",
) -> dict[str, Any]:
    """The job of a request body, in the request's region and namespace.

    Raises: BadRequest for an invalid document or another job than the path's, Rejected for another region, Forbidden
    without `capability` in the namespace or without the capabilities that the job's volumes and tasks require.
    """
    if job is None:
        raise BadRequest('the body has no job: send {"Job": {...}}')
    check_document(job)
    known = {key.lower(): value for key, value in job.items()}
    if known.get("id") is None:
        raise BadRequest(no_id)
    if "job_id" in query.path and known["id"] != query.path["job_id"]:
        raise BadRequest(other_id)
    own = str(server.settings["region"])
    region = query.text("region") or known.get("region") or own
    if region not in (own, DEFAULT_REGION) and spanning(job) is None:
        raise Rejected("No path to region")
    rest = {key: value for key, value in _with_merged_maps(job).items() if key.lower() not in DECIDED}
    namespace = query.text("namespace") or known.get("namespace") or DEFAULT_NAMESPACE
    if not query.principal.acl.is_management:
        query.demand(may_submit(query.principal.acl, str(namespace), job, capability))
    return {**rest, "ID": known["id"], "Region": own, "Namespace": namespace}


def _with_merged_maps(job: Mapping[str, Any]) -> dict[str, Any]:
    """The job with objects merged whose keys differ only in case, as Go decodes them. Nomad's UI sends `meta` too."""
    merged: dict[str, Any] = {}
    first: dict[str, str] = {}
    for key, value in job.items():
        earlier = first.setdefault(key.lower(), key)
        if earlier != key and isinstance(value, Mapping) and isinstance(merged[earlier], Mapping):
            merged[earlier] = {**merged[earlier], **value}
        else:
            merged[key] = value
    return merged


def check_document(job: Any) -> None:
    """Raises: BadRequest for a document that is not a job, or that has too many tasks."""
    known = {key.lower(): value for key, value in job.items()} if isinstance(job, Mapping) else {}
    groups = known.get("taskgroups")
    tasks = sum(
        len(value)
        for group in (groups if isinstance(groups, list) else ())
        if isinstance(group, Mapping)
        for key, value in group.items()
        if key.lower() == "tasks" and isinstance(value, list)
    )
    if tasks > MAX_TASKS:
        raise BadRequest(
            f"the job has {tasks} tasks, and at most {MAX_TASKS} are allowed: give groups a `count`, or split the job"
        )
    if type_error := first_type_error(job):
        raise BadRequest(type_error)


@call(
    "/v1/jobs",
    "/v1/job/{job_id:.*}",
    needs=somewhere("submit-job", "register-job"),
    gives=objects.JobRegisterResponse,
    takes=JobRegisterRequest,
    params={"idempotency_token": str},
)
async def register(server: Server, query: Query) -> Any:
    """Register a job, or a new job version."""
    request = query.read(JobRegisterRequest)
    words = {
        "no_id": "set the job's ID in the body",
        "other_id": "the job's ID in the body differs from the path: make them equal",
    }
    job = await off_loop(query, partial(job_document, server, query, request.job, **words))
    check_priority(request.eval_priority)
    job_id = job["ID"]
    arguments = {
        **full(msgspec.structs.replace(request, job=None)),
        **_caller(query),
        "Job": job,
        "JobID": job_id,
        "Namespace": job["Namespace"],
        "IdempotencyToken": query.text("idempotency_token"),
    }
    if (across := await off_loop(query, partial(spanning, job))) is not None:
        return await multiregion.submit(server, across, arguments)
    multiregion.check_not_away(server.state(), str(job["Namespace"]), str(job_id))
    return await ask(server, "job.register", arguments)


async def off_loop(query: Query, work: Callable[[], T]) -> T:
    """Run work on a request's job, on a thread if the request is large."""
    return await asyncio.to_thread(work) if query.is_large else work()


def check_priority(priority: int) -> None:
    """Raises: BadRequest for an evaluation priority out of range."""
    if not 0 <= priority <= 100:
        raise BadRequest("the evaluation's priority must be from 1 to 100")


def job_of(query: Query) -> dict[str, Any]:
    """The job of the path and the caller, as arguments of an operation."""
    return {"Namespace": query.namespace, "JobID": query.path["job_id"], **_caller(query)}


def checked_job(query: Query) -> dict[str, Any]:
    """`job_of`, with the request's precondition."""
    return {**job_of(query), **if_match(query, JOB, query.path["job_id"], query.namespace)}


def _caller(query: Query) -> dict[str, Any]:
    return {"Submitter": query.principal.accessor, "IsManager": query.principal.acl.is_management}


@call(
    "/v1/job/{job_id:.*}",
    methods=("DELETE",),
    needs=STOP_JOB,
    gives=objects.JobDeregisterResponse,
    params={"eval_priority": int, "purge": bool, "no_shutdown_delay": bool, "global": bool, **IF_MATCH},
)
async def deregister(server: Server, query: Query) -> Any:
    """Stop a job, or purge it. `global` stops a multi-region job in all of its regions."""
    is_global, priority = query.flag("global"), query.number("eval_priority") or 0
    check_priority(priority)
    options = StopOptions(
        submitter=query.principal.accessor,
        purge=query.flag("purge"),
        no_shutdown_delay=query.flag("no_shutdown_delay"),
        eval_priority=priority,
    )
    key = query.namespace, query.path["job_id"]
    arguments = {**checked_job(query), **full(options)}
    is_checked = "if_match" in query.values
    if (reply := await multiregion.stop(server, key, options, is_global=is_global, is_checked=is_checked)) is not None:
        return reply
    warning = multiregion.local_stop_warning(server, key)
    return await ask(server, "job.deregister", arguments) | warning


class JobEvaluateOptions(Record):
    """Options of a forced evaluation."""

    force_reschedule: bool = False


class JobEvaluateRequest(Record):
    """A job to re-evaluate."""

    job_id: str = ""
    eval_options: JobEvaluateOptions = JobEvaluateOptions()


@call(
    "/v1/job/{job_id:.*}/evaluate",
    needs=spaces("submit-job", "evaluate-job"),
    gives=objects.JobRegisterResponse,
    takes=JobEvaluateRequest,
)
async def evaluate(server: Server, query: Query) -> Any:
    """Create a new evaluation for a job."""
    request = JobEvaluateRequest(job_id=query.path["job_id"])
    if query.body is not None:
        request = query.read(JobEvaluateRequest)
        check_job_id(
            query,
            request.job_id,
            missing="set JobID in the body",
            other="the job's ID in the body differs from the path: make them equal",
        )
    force = request.eval_options.force_reschedule
    return await ask(server, "job.evaluate", {**job_of(query), "ForceReschedule": force})


def check_job_id(query: Query, given: str, *, missing: str = "set JobID in the body", other: str = "") -> None:
    """Raises: BadRequest when the body's job ID is missing or differs from the path's."""
    if not given:
        raise BadRequest(missing)
    if given != query.path["job_id"]:
        raise BadRequest(other or "the job's ID in the body differs from the path: make them equal")


# --- children, versions, scaling -------------------------------------------------------------------------------------


class JobDispatchRequest(Record):
    """The payload and metadata of a dispatch."""

    job_id: str = ""
    payload: Blob = b""
    meta: Mapping[str, str] = {}
    id_prefix_template: str = ""
    priority: int = 0


@call(
    "/v1/job/{job_id:.*}/dispatch",
    needs=spaces("dispatch-job"),
    gives=objects.JobDispatchResponse,
    takes=JobDispatchRequest,
    params={"idempotency_token": str, **IF_MATCH},
)
async def dispatch(server: Server, query: Query) -> Any:
    """Dispatch a parameterized job."""
    request = query.read(JobDispatchRequest)
    if request.job_id:
        check_job_id(query, request.job_id)
    arguments = {
        "Payload": request.payload,
        "Meta": dict(request.meta),
        "IdPrefixTemplate": request.id_prefix_template,
        "Priority": request.priority,
        "IdempotencyToken": query.text("idempotency_token"),
    }
    return await ask(server, "job.dispatch", {**checked_job(query), **arguments})


@call(
    "/v1/job/{job_id:.*}/dispatch/payload",
    needs=spaces("dispatch-job"),
    is_json=False,
    gives=objects.JobDispatchResponse,
    params={"idempotency_token": str, **IF_MATCH},
)
async def dispatch_payload(server: Server, query: Query) -> Any:
    """Dispatch a parameterized job, with the request body as the payload."""
    arguments = {"Payload": query.body or b"", "IdempotencyToken": query.text("idempotency_token")}
    return await ask(server, "job.dispatch", {**checked_job(query), **arguments})


@call(
    "/v1/job/{job_id:.*}/periodic/force",
    needs=spaces("submit-job", "dispatch-job", "force-periodic-job"),
    gives=objects.JobRegisterResponse,
    params=IF_MATCH,
)
async def force(server: Server, query: Query) -> Any:
    """Launch a periodic job now."""
    return await ask(server, "job.force", checked_job(query))


class JobRevertRequest(Record):
    """The version to revert to."""

    job_id: str = ""
    job_version: Unsigned = 0
    enforce_prior_version: Unsigned | None = None


@call(
    "/v1/job/{job_id:.*}/revert",
    needs=spaces("submit-job", "revert-job"),
    gives=objects.JobRegisterResponse,
    takes=JobRevertRequest,
    params=IF_MATCH,
)
async def revert(server: Server, query: Query) -> Any:
    """Register an older version again."""
    request = query.read(JobRevertRequest)
    check_job_id(query, request.job_id)
    if not query.principal.acl.is_management:  # the old version may mount volumes that the caller may not
        await server.replica.read_barrier()
        old = server.state().job_version(query.namespace, request.job_id, request.job_version)
        if old is not None:
            document = await asyncio.to_thread(old.to_json)
            query.demand(
                await asyncio.to_thread(may_submit, query.principal.acl, query.namespace, document, "revert-job")
            )
    versions = {"JobVersion": request.job_version, "EnforcePriorVersion": request.enforce_prior_version}
    reply = await ask(server, "job.revert", {**checked_job(query), **versions})
    return ApiResponse(reply, headers={"X-Nomad-KnownLeader": "false", "X-Nomad-LastContact": "0"})


class JobStabilityRequest(Record):
    """Whether a version is stable, and so a target of auto_revert."""

    job_id: str = ""
    job_version: Unsigned = 0
    stable: bool = False


@call(
    "/v1/job/{job_id:.*}/stable",
    needs=spaces("submit-job", "stable-job"),
    gives=objects.JobStabilityResponse,
    takes=JobStabilityRequest,
)
async def stable(server: Server, query: Query) -> Any:
    """Mark a job version as stable or unstable."""
    request = query.read(JobStabilityRequest)
    check_job_id(query, request.job_id)
    marks = {"JobVersion": request.job_version, "Stable": request.stable}
    return await ask(server, "job.stable", {**job_of(query), **marks})


class TagVersionRequest(Record):
    """The version to tag."""

    version: Unsigned | None = None
    latest: bool = False
    description: str = ""


@call(
    "/v1/job/{job_id:.*}/versions/{name}/tag",
    methods=("PUT", "POST", "DELETE"),
    needs=spaces("submit-job", "tag-job-version"),
    gives=dict[str, Any],
    takes=TagVersionRequest,
)
async def tag(server: Server, query: Query) -> Any:
    """Tag a job version, or remove the tag."""
    request = TagVersionRequest() if query.method == "DELETE" else query.read(TagVersionRequest)
    arguments = {
        "Name": query.path["name"],
        "Version": None if request.latest else request.version,
        "Description": request.description,
        "IsRemoved": query.method == "DELETE",
    }
    reply = await ask(server, "job.tag", {**job_of(query), **arguments})
    return ApiResponse(reply, indexed=False)


class ScalingRequest(Record):
    """A new count for a group, or only a scaling event."""

    count: int | None = None
    target: Mapping[str, str] = {}
    message: str = ""
    error: bool = False
    meta: Mapping[str, Any] = {}
    job_modify_index: Unsigned = 0


@call(
    "/v1/job/{job_id:.*}/scale",
    needs=spaces("scale-job", "submit-job"),
    gives=objects.JobRegisterResponse,
    takes=ScalingRequest,
    params=IF_MATCH,
)
async def scale(server: Server, query: Query) -> Any:
    """Set the count of a task group."""
    request = query.read(ScalingRequest)
    if not request.target.get("Group"):
        raise BadRequest("the scaling request has no Target.Group")
    if request.target.get("Job", query.path["job_id"]) != query.path["job_id"]:
        raise BadRequest("Target.Job names another job than the path")
    arguments = {**checked_job(query), **full(request), "Group": request.target["Group"]}
    try:
        return await ask(server, "job.scale", arguments)
    except Rejected as error:
        if isinstance(error.__cause__, NotFound):
            raise error.__cause__ from None
        raise
