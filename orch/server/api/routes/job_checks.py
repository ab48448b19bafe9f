"""Requests about a job that change nothing: plan, validate and parse."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from orch.core.acl.acl import ACL
from orch.core.acl.visible import VisibleState
from orch.core.operations.dry_run import DryRun, prepare_run, run
from orch.core.operations.jobs import accept, check_ahead, with_user
from orch.core.scheduling.timing import timed_eval
from orch.core.state.snapshot import Snapshot
from orch.model import responses
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest, Forbidden, UserError
from orch.model.jobs.schedule import next_launch
from orch.model.options.server import JOB_DEFAULT_PRIORITY
from orch.model.record import Record
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import DEFAULT_NAMESPACE
from orch.model.work import WorkClass
from orch.server.api.encoding.large import Deferred
from orch.server.api.encoding.wire import full, time_or_null
from orch.server.api.http import callers
from orch.server.api.http.dry_views import catch_up, dry_view, read_queue
from orch.server.api.http.light_files import TooHeavy, light_host
from orch.server.api.http.parse_task import ParseRequest
from orch.server.api.http.parse_task import parse as parse_file
from orch.server.api.http.permissions import READ_JOB, somewhere, spaces
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import ApiResponse, call
from orch.server.api.http.validate_task import ValidateRequest, validate_job
from orch.server.api.http.worker_process import run_in_worker
from orch.server.api.routes.job_writes import accept_configs, check_document, job_document, off_loop
from orch.server.api.routes.multiregion import local_copy
from orch.server.server import Server

LARGE_FILE: Final = 32 << 10
"""Characters from which a job file is parsed in a worker process."""
LARGE_JOB: Final = 1 << 20
MANY_BLOCKS: Final = 10_000
"""A job with more bytes or objects is validated in a worker process, whose start outlasts a smaller job's checks."""
DIFF_HIDDEN: Final = "The diff omits field values because the token lacks the read-job capability in this namespace."


class JobPlanRequest(Record):
    """A job to plan. `explain`: also return the reasons for each placement and placement failure."""

    job: Any = None
    diff: bool = False
    explain: bool = False


@call(
    "/v1/job/{job_id:.*}/plan",
    needs=somewhere("submit-job", "plan-job"),
    gives=responses.JobPlanResponse,
    takes=JobPlanRequest,
    work=WorkClass.EXPENSIVE,
)
async def plan(server: Server, query: Query) -> Any:
    """Dry-run the registration of a job."""
    request = query.read(JobPlanRequest)
    read = partial(job_document, server, query, request.job, "plan-job")
    document = local_copy(server, await off_loop(query, read), is_plan=True)
    configs = await accept_configs(server, query, document)
    checked = await asyncio.to_thread(check_ahead, document, server.context().job_settings(server.state()))
    queue = await read_queue(server) if request.explain else []
    async with dry_view(server, str(document["Namespace"])) as view:
        state, context = server.state(), replace(server.context(), checked=checked)
        now = context.now
        try:
            prepared = accept(document, state, context)
            caller = query.principal
            job = with_user(state, prepared.job, caller.accessor, is_manager=caller.acl.is_management)
            bundle = prepare_run(state, job, context, queue)
        except BadRequest, Forbidden:
            raise
        except UserError as error:
            raise Rejected(str(error)) from error
        existing = state.job(prepared.job.namespace, prepared.job.id)
        catch_up(view, server)
        started = time.perf_counter_ns()
        done = await asyncio.to_thread(partial(run, bundle, view, existing, now=now, explain=request.explain))
        took = time.perf_counter_ns() - started
    done = replace(
        done,
        evaluation=_without_hidden_victims(timed_eval(done.evaluation, took), server.state(), query.principal.acl),
        created=tuple(timed_eval(one, took) for one in done.created),
    )
    warnings = configs.added_to(prepared).warnings
    describe_plan = partial(_planned, done, query.principal.acl, with_diff=request.diff, warnings=warnings, now=now)
    shown = Deferred(lambda: describe_plan() | ({"Explanations": full(done.groups)} if request.explain else {}))
    index = done.existing.modify_index if done.existing else 0
    # the diff of thousands of tasks takes seconds
    return ApiResponse(await asyncio.to_thread(shown.encode), headers={"X-Nomad-Index": str(index)})


def _diff(done: DryRun) -> dict[str, Any]:
    """The diff, with an `Updates` object for every group that the scheduler considered, even if empty."""
    shown: dict[str, Any] = full(done.diff())
    annotations = done.evaluation.plan_annotations
    for group in shown["TaskGroups"] or ():
        if annotations is not None and group["Name"] in annotations.desired_tg_updates:
            group["Updates"] = group["Updates"] or {}
    return shown


def _outline(diff: dict[str, Any], done: DryRun) -> dict[str, Any]:
    """A diff without anything from the stored job: only the planned groups and their allocation counts."""
    empty = {"Fields": None, "Objects": None}
    groups = [{**one, **empty, "Tasks": None} for one in diff["TaskGroups"] or () if done.job.group(one["Name"])]
    return {**diff, **empty, "TaskGroups": groups or None}


def _without_hidden_victims(evaluation: Evaluation, state: Snapshot, acl: ACL) -> Evaluation:
    """The evaluation without preempted allocations of namespaces in which the caller may not read jobs."""
    found = evaluation.plan_annotations
    if found is None or acl.is_management:
        return evaluation
    view = VisibleState(state, acl, ("read-job",))
    visible = tuple(one for one in found.preempted_allocs if view.alloc(one.id) is not None)
    annotations = msgspec.structs.replace(found, preempted_allocs=visible)
    return msgspec.structs.replace(evaluation, plan_annotations=annotations)


def _planned(done: DryRun, acl: ACL, *, with_diff: bool, warnings: str, now: int) -> dict[str, Any]:
    diff = _diff(done) if with_diff else None
    if diff is not None and done.existing is not None and not acl.allows(done.job.namespace, "read-job"):
        diff, warnings = _outline(diff, done), f"{warnings}\n\n{DIFF_HIDDEN}".lstrip()
    periodic = done.job.periodic
    launch = next_launch(periodic, now) if periodic and periodic.enabled else None
    return {
        "Annotations": full(done.evaluation.plan_annotations),
        "FailedTGAllocs": full(done.evaluation.failed_tg_allocs) or None,
        "JobModifyIndex": done.existing.job_modify_index if done.existing else 0,
        "CreatedEvals": full(done.created) or None,
        "Diff": diff,
        "NextPeriodicLaunch": time_or_null(launch or 0),
        "Warnings": warnings,
        "Index": done.existing.modify_index if done.existing else 0,
    }


class JobValidateRequest(Record):
    """A job to validate. `explain`: also return each error and warning with its field."""

    job: Any = None
    explain: bool = False


@call(
    "/v1/validate/job",
    needs=READ_JOB,
    gives=responses.JobValidateResponse,
    takes=JobValidateRequest,
    work=WorkClass.EXPENSIVE,
)
async def validate(server: Server, query: Query) -> Any:
    """Validate a job."""
    request = query.read(JobValidateRequest)
    if (job := request.job) is None:
        raise BadRequest('the body has no job: send {"Job": {...}}')
    await off_loop(query, partial(check_document, job))
    job = local_copy(server, await off_loop(query, partial(_in_readable_namespace, query, job)), is_plan=False)
    settings = server.context().job_settings(server.state())
    text = await off_loop(query, partial(msgspec.json.encode, job))
    if len(text) <= LARGE_JOB and text.count(b"{") <= MANY_BLOCKS:
        return await asyncio.to_thread(validate_job, job, settings, explain=request.explain)
    task = ValidateRequest(
        document=await off_loop(query, partial(pack, job)), settings=settings, explain=request.explain
    )
    return msgspec.Raw(await run_in_worker("validate", task, callers.namespace()))


def _in_readable_namespace(query: Query, job: dict[str, Any]) -> dict[str, Any]:
    """The job in the namespace that registration would use. The errors describe that namespace. Raises: Forbidden."""
    named = [value for key, value in job.items() if key.lower() == "namespace"]
    namespace = query.text("namespace") or (named[-1] if named else None) or DEFAULT_NAMESPACE
    query.require(lambda acl: acl.is_management or (namespace != "*" and acl.allows(namespace, "read-job")), namespace)
    return {**{key: value for key, value in job.items() if key.lower() != "namespace"}, "Namespace": namespace}


class JobsParseRequest(Record):
    """A job file to parse."""

    job_hcl: str = msgspec.field(default="", name="JobHCL")
    variables: str = ""
    canonicalize: bool = False


@call(
    "/v1/jobs/parse",
    needs=spaces("parse-job", "submit-job"),
    gives=responses.Job,
    takes=JobsParseRequest,
    work=WorkClass.EXPENSIVE,
)
async def parse(server: Server, query: Query) -> Any:
    """Turn a job file into JSON."""
    request = query.read(JobsParseRequest)
    if not request.job_hcl:
        raise BadRequest("JobHCL is empty: send the text of the job file")
    priority = JOB_DEFAULT_PRIORITY.of(server.settings)
    wanted = ParseRequest(
        source=request.job_hcl, variables=request.variables, canonicalize=request.canonicalize, priority=priority
    )
    if len(request.job_hcl) + len(request.variables) <= LARGE_FILE:
        with suppress(TooHeavy):
            return await asyncio.to_thread(parse_file, wanted, light_host())
    return msgspec.Raw(await run_in_worker("parse", wanted, callers.namespace()))
