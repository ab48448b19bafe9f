"""Job writes: register, stop, extend, dispatch, revert, tag and scale."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypedDict

from msgspec.structs import asdict, replace

from orch.core.acl.submitting import may_submit
from orch.core.operations.children import DispatchJob, ForcePeriodicJob
from orch.core.operations.extension import ExtendJob
from orch.core.operations.jobs import DeregisterJob, EvaluateJob, RegisterJob
from orch.core.operations.multiregion.documents import spanning
from orch.core.operations.preconditions import JOB, Precondition
from orch.core.operations.scaling import ScaleJob
from orch.core.operations.type_errors import first_type_error
from orch.core.operations.versions import MarkJobStable, RevertJob, TagJobVersion
from orch.formats import run_documents, run_meta
from orch.model.errors import BadRequest, NotFound
from orch.model.jobs.history import JobSubmission
from orch.model.record import Record
from orch.model.regions.multiregion import StopOptions
from orch.model.responses.write_responses import (
    JobDeregisterResponse,
    JobDispatchResponse,
    JobExtendResponse,
    JobRegisterResponse,
    JobTagResponse,
    PeriodicForceResponse,
    WriteResponse,
)
from orch.model.spec.intake.prepare import add_warnings, prepare
from orch.model.values import DEFAULT_NAMESPACE, DEFAULT_REGION
from orch.server.api.driver_checks import ConfigFindings, check_configs
from orch.server.api.encoding.bodies import Blob, Unsigned
from orch.server.api.http.auth import calling_task
from orch.server.api.http.if_match import if_match, if_match_param
from orch.server.api.http.permissions import STOP_JOB, somewhere, spaces
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import ApiResponse, ask, call
from orch.server.api.kill_timeout_check import check_kill_timeout
from orch.server.api.routes import multiregion
from orch.server.server import Server

MAX_TASKS: Final = 5_000
"""The limit on task blocks in a job, whatever their counts: validating a task takes half a millisecond."""
DECIDED: Final = ("id", "region", "namespace")
"""Keys of a job that are written once, in one spelling, so that every later step reads the same value."""
OTHER_ID: Final = "the job's ID in the body differs from the path: make them equal"
IF_MATCH: Final = if_match_param(JOB)


class JobRegisterRequest(Record):
    """A job to register."""

    job: Any = None
    enforce_index: bool = False
    job_modify_index: Unsigned = 0
    preserve_counts: bool = False
    preserve_resources: bool = False
    eval_priority: int = 0
    submission: JobSubmission | None = None


def job_document(server: Server, query: Query, job: Any, capability: str) -> dict[str, Any]:
    """The job of a request body, in the request's region and namespace.

    Raises: BadRequest for an invalid document or another job than the path's, Rejected for another region, Forbidden
    without `capability` in the namespace or without the capabilities that the job's volumes and tasks require.
    """
    if job is None:
        raise BadRequest('the body has no job: send {"Job": {...}}')
    check_document(job)
    known = {key.lower(): value for key, value in job.items()}
    if known.get("id") is None:
        raise BadRequest("set the job's ID in the body")
    if "job_id" in query.path and known["id"] != query.path["job_id"]:
        raise BadRequest(OTHER_ID)
    own = str(server.settings["region"])
    region = query.text("region") or known.get("region") or own
    if region not in (own, DEFAULT_REGION) and spanning(job) is None:
        raise Rejected("No path to region")
    rest = {key: value for key, value in _with_merged_maps(job).items() if key.lower() not in DECIDED}
    namespace = query.text("namespace") or known.get("namespace") or DEFAULT_NAMESPACE
    if not query.principal.acl.is_management:
        query.require(lambda acl: may_submit(acl, str(namespace), job, capability), str(namespace))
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


async def accept_configs(server: Server, query: Query, job: dict[str, Any]) -> ConfigFindings:
    """The warnings of the built-in drivers. Raises: UserError with all of the job's errors, if a driver has one."""
    configs = await off_loop(query, partial(check_configs, job))
    if configs.errors:
        settings = server.context().job_settings(server.state())
        raise configs.added_to(await off_loop(query, partial(prepare, job, settings))).rejection()
    return configs


@call(
    "/v1/jobs",
    "/v1/job/{job_id:.*}",
    needs=somewhere("submit-job", "register-job"),
    takes=JobRegisterRequest,
    params={"idempotency_token": str},
)
async def register(server: Server, query: Query) -> JobRegisterResponse:
    """Register a job, or a new job version."""
    request = query.read(JobRegisterRequest)
    job = await off_loop(query, partial(job_document, server, query, request.job, "register-job"))
    check_priority(request.eval_priority)
    kill_warning = check_kill_timeout(job, server.state())
    configs = await accept_configs(server, query, job)
    if run_documents.has_new_fields(job) and await server.upgrades.level() < run_meta.BLOCK_LEVEL:
        job = await off_loop(query, partial(run_documents.with_keys, job))  # the leader may run release 0.6.0
    fields: dict[str, Any] = asdict(request) | {"job": job}
    registration = RegisterJob(
        **fields,
        namespace=job["Namespace"],
        job_id=job["ID"],
        submitter=query.principal.accessor,
        is_manager=query.principal.acl.is_management,
        idempotency_token=query.text("idempotency_token"),
    )
    if (across := await off_loop(query, partial(spanning, job))) is not None:
        if query.principal.run is not None:
            raise BadRequest("a run starts jobs only in its own region: omit `regions` and `multiregion`")
        response = await multiregion.submit(server, replace(registration, job=across))
    else:
        multiregion.check_not_away(server.state(), registration.namespace, registration.job_id)
        response = await ask(server, replace(registration, caller=calling_task(server, query)))
    if kill_warning:
        response = {**response, "Warnings": add_warnings(response["Warnings"], [kill_warning])}
    return {**response, "Warnings": add_warnings(response["Warnings"], configs.warnings)}


async def off_loop[T](query: Query, work: Callable[[], T]) -> T:
    """Run work on a request's job, on a thread if the request is large."""
    return await asyncio.to_thread(work) if query.is_large else work()


def check_priority(priority: int) -> None:
    """Raises: BadRequest for an evaluation priority out of range."""
    if not 0 <= priority <= 100:
        raise BadRequest("the evaluation's priority must be from 1 to 100")


class JobScope(TypedDict):
    """The fields of every `JobOperation`."""

    namespace: str
    job_id: str
    submitter: str
    is_manager: bool
    if_match: Precondition | None


def scope_of(query: Query, *, is_checked: bool = True) -> JobScope:
    """The job of the path and the caller. `is_checked`: the route takes a precondition."""
    job_id = query.path["job_id"]
    return {
        "namespace": query.namespace,
        "job_id": job_id,
        "submitter": query.principal.accessor,
        "is_manager": query.principal.acl.is_management,
        "if_match": if_match(query, JOB, job_id, query.namespace) if is_checked else None,
    }


@call(
    "/v1/job/{job_id:.*}",
    methods=("DELETE",),
    needs=STOP_JOB,
    params={
        "eval_priority": int,
        "purge": bool,
        "no_shutdown_delay": bool,
        "global": bool,
        "keep_children": bool,
        **IF_MATCH,
    },
)
async def deregister(server: Server, query: Query) -> JobDeregisterResponse:
    """Stop a job, or purge it. `global` stops a multi-region job in all of its regions.

    The jobs that a run has started are stopped with that run, unless the request has `keep_children`.
    """
    is_global, priority = query.flag("global"), query.number("eval_priority") or 0
    check_priority(priority)
    options = StopOptions(
        submitter=query.principal.accessor,
        purge=query.flag("purge"),
        no_shutdown_delay=query.flag("no_shutdown_delay"),
        eval_priority=priority,
    )
    key = query.namespace, query.path["job_id"]
    request = DeregisterJob(
        purge=options.purge,
        eval_priority=priority,
        no_shutdown_delay=options.no_shutdown_delay,
        keeps_children=query.flag("keep_children"),
        caller=calling_task(server, query),
        **scope_of(query),
    )
    is_checked = request.if_match is not None
    if query.principal.run is not None:  # no child spans regions
        return await ask(server, request)
    if (reply := await multiregion.stop(server, key, options, is_global=is_global, is_checked=is_checked)) is not None:
        return reply
    warning = multiregion.local_stop_warning(server, key)
    stopped = await ask(server, request)
    return {**stopped, "Warnings": warning} if warning else stopped


class JobEvaluateOptions(Record):
    """Options of a forced evaluation."""

    force_reschedule: bool = False


class JobEvaluateRequest(Record):
    """A job to re-evaluate."""

    job_id: str = ""
    eval_options: JobEvaluateOptions = JobEvaluateOptions()


@call("/v1/job/{job_id:.*}/evaluate", needs=spaces("submit-job", "evaluate-job"), takes=JobEvaluateRequest)
async def evaluate(server: Server, query: Query) -> JobRegisterResponse:
    """Create a new evaluation for a job."""
    request = JobEvaluateRequest(job_id=query.path["job_id"])
    if query.body is not None:
        request = query.read(JobEvaluateRequest)
        check_job_id(query, request.job_id)
    force = request.eval_options.force_reschedule
    return await ask(server, EvaluateJob(force_reschedule=force, **scope_of(query, is_checked=False)))


class JobExtendRequest(Record):
    """The time to add, in nanoseconds."""

    duration: int = 0


@call("/v1/extend/job/{job_id:.*}", needs=spaces("submit-job", "deregister-job"), takes=JobExtendRequest)
async def extend(server: Server, query: Query) -> JobExtendResponse:
    """Extend the time limit of a batch job's running allocations, or the hold of a failed run, without a restart."""
    duration = query.read(JobExtendRequest).duration
    return await ask(server, ExtendJob(duration=duration, **scope_of(query, is_checked=False)))


def check_job_id(query: Query, given: str) -> None:
    """Raises: BadRequest when the body's job ID is missing or differs from the path's."""
    if not given:
        raise BadRequest("set JobID in the body")
    if given != query.path["job_id"]:
        raise BadRequest(OTHER_ID)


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
    takes=JobDispatchRequest,
    params={"idempotency_token": str, **IF_MATCH},
)
async def dispatch(server: Server, query: Query) -> JobDispatchResponse:
    """Dispatch a parameterized job."""
    request = query.read(JobDispatchRequest)
    if request.job_id:
        check_job_id(query, request.job_id)
    launch = DispatchJob(
        payload=request.payload,
        meta=request.meta,
        id_prefix_template=request.id_prefix_template,
        priority=request.priority,
        idempotency_token=query.text("idempotency_token"),
        **scope_of(query),
    )
    return await ask(server, launch)


@call(
    "/v1/job/{job_id:.*}/dispatch/payload",
    needs=spaces("dispatch-job"),
    is_json=False,
    params={"idempotency_token": str, **IF_MATCH},
)
async def dispatch_payload(server: Server, query: Query) -> JobDispatchResponse:
    """Dispatch a parameterized job, with the request body as the payload."""
    token = query.text("idempotency_token")
    return await ask(server, DispatchJob(payload=query.body or b"", idempotency_token=token, **scope_of(query)))


@call(
    "/v1/job/{job_id:.*}/periodic/force",
    needs=spaces("submit-job", "dispatch-job", "force-periodic-job"),
    gives=JobRegisterResponse,
    params=IF_MATCH,
)
async def force(server: Server, query: Query) -> PeriodicForceResponse:
    """Launch a periodic job now."""
    return await ask(server, ForcePeriodicJob(**scope_of(query)))


class JobRevertRequest(Record):
    """The version to revert to."""

    job_id: str = ""
    job_version: Unsigned = 0
    enforce_prior_version: Unsigned | None = None


@call(
    "/v1/job/{job_id:.*}/revert",
    needs=spaces("submit-job", "revert-job"),
    gives=JobRegisterResponse,
    takes=JobRevertRequest,
    params=IF_MATCH,
)
async def revert(server: Server, query: Query) -> ApiResponse:
    """Register an older version again."""
    request = query.read(JobRevertRequest)
    check_job_id(query, request.job_id)
    if not query.principal.acl.is_management:  # the old version may mount volumes that the caller may not
        old = server.state().job_version(query.namespace, request.job_id, request.job_version)
        if old is not None:
            document = await asyncio.to_thread(old.to_json)
            await asyncio.to_thread(query.require, lambda acl: may_submit(acl, query.namespace, document, "revert-job"))
    reply = await ask(server, RevertJob(request.job_version, request.enforce_prior_version, **scope_of(query)))
    return ApiResponse(reply, headers={"X-Nomad-KnownLeader": "false", "X-Nomad-LastContact": "0"})


class JobStabilityRequest(Record):
    """Whether a version is stable, and so a target of auto_revert."""

    job_id: str = ""
    job_version: Unsigned = 0
    stable: bool = False


@call("/v1/job/{job_id:.*}/stable", needs=spaces("submit-job", "stable-job"), takes=JobStabilityRequest)
async def stable(server: Server, query: Query) -> WriteResponse:
    """Mark a job version as stable or unstable."""
    request = query.read(JobStabilityRequest)
    check_job_id(query, request.job_id)
    return await ask(server, MarkJobStable(request.job_version, request.stable, **scope_of(query, is_checked=False)))


class TagVersionRequest(Record):
    """The version to tag."""

    version: Unsigned | None = None
    latest: bool = False
    description: str = ""


@call(
    "/v1/job/{job_id:.*}/versions/{name}/tag",
    methods=("PUT", "POST", "DELETE"),
    needs=spaces("submit-job", "tag-job-version"),
    gives=JobTagResponse,
    takes=TagVersionRequest,
)
async def tag(server: Server, query: Query) -> ApiResponse:
    """Tag a job version, or remove the tag."""
    request = TagVersionRequest() if query.method == "DELETE" else query.read(TagVersionRequest)
    tagging = TagJobVersion(
        name=query.path["name"],
        version=None if request.latest else request.version,
        description=request.description,
        is_removed=query.method == "DELETE",
        **scope_of(query, is_checked=False),
    )
    return ApiResponse(await ask(server, tagging), indexed=False)


class ScalingRequest(Record):
    """A new count for a group, or only a scaling event."""

    count: int | None = None
    target: Mapping[str, str] = {}
    message: str = ""
    error: bool = False
    meta: Mapping[str, Any] = {}
    job_modify_index: Unsigned = 0


@call("/v1/job/{job_id:.*}/scale", needs=spaces("scale-job", "submit-job"), takes=ScalingRequest, params=IF_MATCH)
async def scale(server: Server, query: Query) -> JobRegisterResponse:
    """Set the count of a task group."""
    request = query.read(ScalingRequest)
    if not request.target.get("Group"):
        raise BadRequest("the scaling request has no Target.Group")
    if request.target.get("Job", query.path["job_id"]) != query.path["job_id"]:
        raise BadRequest("Target.Job names another job than the path")
    scaling = ScaleJob(
        group=request.target["Group"],
        count=request.count,
        message=request.message,
        error=request.error,
        meta=request.meta,
        job_modify_index=request.job_modify_index,
        **scope_of(query),
    )
    try:
        return await ask(server, scaling)
    except Rejected as error:
        if isinstance(error.__cause__, NotFound):
            raise error.__cause__ from None
        raise
