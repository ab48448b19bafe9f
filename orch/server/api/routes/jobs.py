"""Reading jobs: lists, single jobs, and their related objects."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Any, Final

import msgspec

from orch.core.job_state.state import JobState, job_state
from orch.core.job_state.submissions import Submission
from orch.core.operations.multiregion.overflow import away
from orch.core.operations.multiregion.status import overflow_description
from orch.core.operations.replies import ASKED
from orch.core.operations.weight import is_large
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import UNFINISHED, Outcome, shown_outcome
from orch.model import responses
from orch.model.errors import BadRequest
from orch.model.jobs.history import JobSummary
from orch.model.jobs.job import DEAD, Job
from orch.model.record import Record
from orch.model.regions.multiregion import OVERFLOWS
from orch.model.runs.kinds import has_items
from orch.model.spec.diffs.diff import job_diff
from orch.server.api.encoding.bodies import read_body
from orch.server.api.encoding.job_status import job_status, scale_status
from orch.server.api.encoding.json_cache import JSONCache
from orch.server.api.encoding.large import Deferred, unless_large
from orch.server.api.encoding.stubs import alloc_stub, job_json, job_stub, summary_json
from orch.server.api.encoding.wire import full, full_unless_large
from orch.server.api.http.lists import finished
from orch.server.api.http.pagination import BY_CHANGE, BY_NAME, Page, every, page
from orch.server.api.http.permissions import READ_JOB, spaces
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import PAGED, Found, read
from orch.server.api.routes.multiregion import with_overflows
from orch.server.api.runs.causes import call_log_fields
from orch.server.api.runs.family import deadlock_fields
from orch.server.api.runs.item_counts import item_fields
from orch.server.api.runs.labels import may_see_exceptions
from orch.server.api.runs.lineage import lineage_fields
from orch.server.api.summaries.health import Health, degraded, health_of, stored_files
from orch.server.api.summaries.job_index import job_indexes, open_jobs
from orch.server.api.summaries.jobs import cached_tally
from orch.server.server import Server

NO_JOB: Final = "job not found"


def with_prefix(jobs: Iterable[Job], query: Query) -> Iterator[Job]:
    """The jobs whose ID has the requested prefix."""
    prefix = query.text("prefix")
    return (job for job in jobs if job.id.startswith(prefix))


@read(
    "/v1/jobs",
    needs=spaces("list-jobs"),
    gives=list[responses.JobListStub],
    params={"meta": bool, "prefix": str, **PAGED},
)
def list_jobs(state: Snapshot, query: Query) -> Found:
    """The jobs of a namespace.

    A job that has finished has the field `Outcome`, and an overflow job that is not in this region `OverflowRegion`.
    """
    with_meta = query.flag("meta")

    def stub(job: Job, summary: JobSummary | None) -> dict[str, Any]:
        status = shown_outcome(state, job).status if job.status == DEAD else UNFINISHED
        return job_stub(job, summary, with_meta=with_meta) | ({} if status == UNFINISHED else {"Outcome": status})

    def show(job: Job) -> Any:
        if not job.task_groups and job is not state.job(job.namespace, job.id):
            return job_stub(job, JobSummary(), with_meta=with_meta) | {"OverflowRegion": job.region}
        summary = state.job_summary(job.namespace, job.id)
        allocs = state.job_allocs_index(job.namespace, job.id) if job.status == DEAD else 0
        version = (summary.modify_index if summary else 0, allocs)
        key = (job.namespace, job.id, with_meta)
        return _stubs.of(key, job, lambda: stub(job, summary), version)

    return Found(
        lambda: page(with_prefix(with_overflows(state, query.namespaces), query), query, BY_NAME, show),
        state.table_index("jobs", "job_summary"),
    )


class JobRef(Record):
    """A reference to a job in a request."""

    id: str = ""
    namespace: str = ""


class JobStatusesRequest(Record):
    """The jobs whose status is requested; empty for all jobs."""

    jobs: tuple[JobRef, ...] = ()
    include_children: bool = False


@read(
    "/v1/jobs/statuses",
    methods=("GET", "POST"),
    needs=READ_JOB,
    gives=list[dict[str, Any]],
    params={"include_children": bool, "prefix": str, **PAGED},
)
def list_statuses(state: Snapshot, query: Query) -> Found:
    """Jobs with their allocations and newest deployment, for the web UI, most recently modified first."""
    request = read_body(query.body or {}, JobStatusesRequest)
    with_children = request.include_children or query.flag("include_children")
    if request.jobs:
        found = (state.job(ref.namespace or query.namespace, ref.id) for ref in request.jobs)
        jobs: Iterable[Job] = [job for job in found if job is not None]
    else:
        jobs = (job for job in with_prefix(state.jobs(query.namespaces), query) if with_children or not job.parent_id)
    return Found(
        lambda: page(jobs, query, BY_CHANGE, lambda job: job_status(job, state), newest_first=True),
        state.table_index("jobs", "allocs", "deployment"),
    )


@read("/v1/job/{job_id:.*}", needs=READ_JOB, gives=responses.Job)
def one_job(state: Snapshot, query: Query) -> Found:
    """One job, as stored."""

    def look(job: Job) -> tuple[Any, int]:
        return partial(_job_text, job, state), job.modify_index

    return about_job(state, query, look)


_encoded: Final = JSONCache(4 << 20)
_stubs: Final = JSONCache(16 << 20)


def _job_text(job: Job, state: Snapshot) -> msgspec.Raw | Deferred:
    key, version = (job.namespace, job.id), state.table_index("scaling_policy")
    if (text := _encoded.get(key, job, version)) is not None:
        return text
    convert = partial(job_json, job, state.scaling_policies_by_job(*key))
    return Deferred(partial(convert, is_large=True)) if is_large(job) else _encoded.of(key, job, convert, version)


def about_job(state: Snapshot, query: Query, look: Callable[[Job], tuple[Any, int]]) -> Found:
    """The body and index that `look` returns for the job of the path, or a 404."""
    job = state.job(query.namespace, query.path["job_id"])
    if job is None:
        record = away(state, query.namespace, query.path["job_id"]) if state.table_index(OVERFLOWS) else None
        where = "" if record is None else f" in this region. {overflow_description(record)}"
        return Found(missing=NO_JOB + where, index=state.table_index("jobs"))
    body, index = look(job)
    return Found(body, index)


@read("/v1/state/job/{job_id:.*}", needs=READ_JOB, gives=JobState, params={"submitted": int, "work": str})
def state_of_job(state: Snapshot, query: Query) -> Found:
    """What became of the job, why, and whether a wait for each goal has ended.

    With `submitted`, the job's modify index after a submission, the goals and the release are those of that version.
    Pass the `SubmittedWork` of the last response as `work`, because the servers keep only a few versions.
    """
    index = query.number("submitted")
    submission = Submission(index, query.text("work")) if index else None
    records: list[tuple[Job, JobState]] = []

    def body(job: Job) -> Steps[Any]:
        now = time.time_ns()
        tally = yield from cached_tally(state, job, now)
        record = job_state(state, job, now, submission, tally, with_exception=may_see_exceptions(query, job))
        records.append((job, record))
        return full(record)

    async def more_fields(server: Server) -> dict[str, object]:
        job, record = records[-1]
        fields = await call_log_fields(server, query, job, record.state) | await lineage_fields(server, query, job)
        return fields | deadlock_fields(server, query, job, record)

    found = about_job(state, query, lambda job: (lambda: body(job), _last_change(job, state)))
    return replace(found, more_fields=more_fields)


@read("/v1/outcome/job/{job_id:.*}", needs=READ_JOB, gives=Outcome)
def outcome(state: Snapshot, query: Query) -> Found:
    """How the job ended, with the reason, an exit code, and the allocations that did not succeed."""
    return about_job(
        state, query, lambda job: (lambda: _with_lists(shown_outcome(state, job)), _last_change(job, state))
    )


@read("/v1/health/job/{job_id:.*}", needs=READ_JOB, gives=Health)
def health(state: Snapshot, query: Query) -> Found:
    """Whether the job is degraded, with its failing checks, crash loops and missing allocations, and its items."""

    def body(job: Job) -> Steps[Any]:
        result = yield from health_of(state, job, time.time_ns())
        return _with_lists(msgspec.structs.replace(result, stored=stored_files(state, job)))

    def index(job: Job) -> int:
        records = state.data_records((job.namespace, job.id, job.create_index))
        return max([_last_change(job, state), *(record.index for record in records if record.part)])

    found = about_job(state, query, lambda job: (lambda: body(job), index(job)))
    job = state.job(query.namespace, query.path["job_id"])
    return replace(found, more_fields=partial(item_fields, job)) if job is not None and has_items(job) else found


@read("/v1/health/jobs", needs=READ_JOB, gives=list[Health])
def degraded_jobs(state: Snapshot, query: Query) -> Found:
    """The health of the namespace's degraded jobs."""

    def body() -> Steps[Any]:
        now = time.time_ns()
        jobs = open_jobs(state, (yield from job_indexes(state, query.namespaces, now)))
        return full((yield from degraded(state, jobs, now)))

    return Found(body, state.table_index("jobs", "job_summary", "allocs"))


def _with_lists(record: Outcome | Health) -> dict[str, object]:
    """The record's JSON, in which an empty list is not null."""
    name, items = ("Failures", record.failures) if isinstance(record, Outcome) else ("Problems", record.problems)
    return {**full(record), name: full(items)}


def _last_change(job: Job, state: Snapshot) -> int:
    key = (job.namespace, job.id)
    indexes = state.job_allocs_index(*key), state.job_evals_index(*key), state.job_deployments_index(*key)
    return max(job.modify_index, *indexes)


@read("/v1/job/{job_id:.*}/summary", needs=READ_JOB, gives=responses.JobSummary)
def summary(state: Snapshot, query: Query) -> Found:
    """Counts of the job's allocations and child jobs."""
    found = state.job_summary(query.namespace, query.path["job_id"])
    if found is None:
        return Found(missing=NO_JOB, index=state.table_index("job_summary"))
    return Found(lambda: summary_json(found), found.modify_index)


@read(
    "/v1/job/{job_id:.*}/allocations",
    needs=READ_JOB,
    gives=list[responses.AllocationListStub],
    params={"all": bool, "ended_replicas": bool},
)
def allocations(state: Snapshot, query: Query) -> Found:
    """The job's allocations; `all` includes those of earlier jobs with the same ID.

    With `history` and `ended_replicas`, an endpoint's record responds if there is one: with the last ended replicas.
    """
    key = (query.namespace, query.path["job_id"])
    everything = query.is_set("all")
    return Found(
        lambda: every(state.allocs_by_job(*key, everything), lambda alloc: alloc_stub(alloc, state.job_of(alloc))),
        state.job_allocs_index(*key) or state.table_index("allocs"),
    )


@read("/v1/job/{job_id:.*}/evaluations", needs=READ_JOB, gives=list[responses.Evaluation])
def evaluations(state: Snapshot, query: Query) -> Found:
    """The job's evaluations, the newest first."""
    key = (query.namespace, query.path["job_id"])
    return Found(
        lambda: full_unless_large(sorted(state.evals_by_job(*key), key=lambda one: -one.create_index)),
        state.job_evals_index(*key) or state.table_index("evals"),
    )


@read("/v1/job/{job_id:.*}/deployments", needs=READ_JOB, gives=list[responses.Deployment], params={"all": bool})
def deployments(state: Snapshot, query: Query) -> Found:
    """The job's deployments; `all` includes those of earlier jobs with the same ID."""
    key = (query.namespace, query.path["job_id"])
    job = state.job(*key)
    found = state.deployments_by_job(*key)
    if job is not None and not query.is_set("all"):
        found = tuple(one for one in found if one.job_create_index == job.create_index)
    return Found(lambda: full_unless_large(found), state.job_deployments_index(*key) or state.table_index("deployment"))


@read("/v1/job/{job_id:.*}/deployment", needs=READ_JOB, gives=responses.Deployment | None)
def deployment(state: Snapshot, query: Query) -> Found:
    """The newest deployment; null if there is none."""
    found = state.latest_deployment(query.namespace, query.path["job_id"])
    return Found(lambda: full_unless_large(found), found.modify_index if found else state.table_index("deployment"))


@read("/v1/job/{job_id:.*}/services", needs=READ_JOB, gives=list[responses.ServiceRegistration])
def services(state: Snapshot, query: Query) -> Found:
    """Running instances of the job's services."""

    def read(job: Job) -> tuple[Any, int]:
        found = [one for one in state.services(job.namespace) if one.job_id == job.id]
        return full(found), state.table_index("service_registrations")

    return about_job(state, query, read)


@read("/v1/job/{job_id:.*}/scale", needs=spaces("read-job", "read-job-scaling"), gives=responses.JobScaleStatusResponse)
def scale(state: Snapshot, query: Query) -> Found:
    """The allocation counts and scaling events of each group."""
    return about_job(state, query, lambda job: scale_status(job, state))


@read("/v1/job/{job_id:.*}/actions", needs=READ_JOB, gives=list[responses.Action])
def actions(state: Snapshot, query: Query) -> Found:
    """The job's actions: predefined commands that can be run in its tasks."""
    job = state.job(query.namespace, query.path["job_id"])
    if job is None:
        raise Rejected(f'job "{query.path["job_id"]}" not found: see `orch job status`')

    def convert() -> list[dict[str, object]]:
        return [
            {**action.to_json(), "TaskName": task.name, "TaskGroupName": group.name}
            for group in job.task_groups
            for task in group.tasks
            for action in task.actions
        ]

    return Found(lambda: unless_large(job, convert), job.modify_index, {"X-Nomad-KnownLeader": "false"})


# --- versions --------------------------------------------------------------------------------------------------------


@read(
    "/v1/job/{job_id:.*}/versions",
    needs=READ_JOB,
    gives=responses.JobVersionsResponse,
    params={"diffs": bool, "diff_version": int, "diff_tag": str},
)
def versions(state: Snapshot, query: Query) -> Found:
    """The tracked versions, newest first; `diffs` adds the changes between them."""
    found = state.job_versions(query.namespace, query.path["job_id"])
    if not found:
        return Found(missing="job not found, so it has no versions", index=state.table_index("job_version"))
    with_diffs, other = query.flag("diffs"), query.count("diff_version")
    index = found[0].modify_index

    policies = state.scaling_policies_by_job(query.namespace, query.path["job_id"])

    async def body() -> Any:
        diffs = await finished(Deferred(lambda: _diffs(found, query.text("diff_tag"), other))) if with_diffs else None
        rest = {"Diffs": diffs, "Index": index, **ASKED, "KnownLeader": True}
        shown = unless_large(found, lambda: [job_json(job, policies, is_large=True) for job in found])
        return {"Versions": shown, **rest}

    return Found(body, index)


def _diffs(found: tuple[Job, ...], tag: str, version: int | None) -> list[Any]:
    """Each version compared with the one before it, or with the one of a tag or number.

    Raises: Rejected when there is no such version.
    """
    if not tag and version is None:
        pairs: Iterable[tuple[Job, Job]] = pairwise(found)
    else:
        base = next((job for job in found if (_tag(job) == tag if tag else job.version == version)), None)
        if base is None:
            raise Rejected(f'tag "{tag}" not found' if tag else f"version {version} not found")
        pairs = ((job, base) for job in found)
    return [full(job_diff(old, new, contextual=True)) for new, old in pairs]


def _tag(job: Job) -> str:
    return job.version_tag.name if job.version_tag else ""


@read("/v1/job/{job_id:.*}/submission", needs=READ_JOB, gives=responses.JobSource, params={"version": int})
def submission(state: Snapshot, query: Query) -> Found:
    """The source text of a job version."""
    text = query.text("version")
    if not text.isascii() or not text.isdecimal():
        raise BadRequest("set the parameter version to a version number of the job")
    key = (query.namespace, query.path["job_id"], int(text))
    found, job = state.job_submission(*key), state.job_version(*key)
    if found is None:
        return Found(
            missing="job source not found: this version was submitted without its file, or does not exist",
            index=state.table_index("job_submission"),
        )
    index = job.job_modify_index if job else 0
    names = {"Namespace": key[0], "JobID": key[1], "Version": key[2], "JobModifyIndex": index}
    return Found({**full(found), **names}, index)


__all__ = ["Page", "about_job", "with_prefix"]
