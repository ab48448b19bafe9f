"""The routes under `/v1/ui/`. They serve the web UI of the same release, and are not part of the stable API."""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from orch.core.acl.capabilities import DENY, NAMESPACE_CAPABILITIES, VARIABLE_CAPABILITIES
from orch.core.acl.visible import VisibleState
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import BadRequest, Problem
from orch.model.jobs.job import Job
from orch.model.jobs.state import State
from orch.model.record import Record
from orch.model.spec.files.parse_api import parse_api
from orch.model.spec.files.parse_file import api_document
from orch.model.spec.files.to_hcl import to_hcl
from orch.model.spec.load import all_problems, check
from orch.model.spec.unknown_keys import unknown_keys
from orch.model.work import WorkClass
from orch.server.api.encoding.wire import full
from orch.server.api.http import callers
from orch.server.api.http.callers import on_thread
from orch.server.api.http.light_files import TooHeavy, light_host
from orch.server.api.http.parse_task import ParseRequest
from orch.server.api.http.permissions import EXEC, NODE_READ, OPEN, READ_JOB, spaces
from orch.server.api.http.query import Query
from orch.server.api.http.routes import Found, call, read
from orch.server.api.http.worker_process import run_in_worker
from orch.server.api.routes.job_checks import LARGE_FILE
from orch.server.api.runs.item_counts import idle_fields
from orch.server.api.summaries import alloc_lists, allocs, job_lists, jobs, live_rows, nodes
from orch.server.api.summaries.activity import activity
from orch.server.api.summaries.gpus import gpu_holders
from orch.server.server import Server

_SEE_JOBS: Final = spaces("list-jobs", "read-job")
FILE_NAME: Final = "input.hcl"
"""The name under which the parser reports positions in the job file."""
VARIABLES_NAME: Final = "Variables"
"""The same for the text of the variables."""
LEVELS: Final = (
    ("node", "read"), ("node", "write"), ("operator", "read"), ("plugin", "list"),
)  # fmt: skip
_POSITION: Final = re.compile(rf"({re.escape(FILE_NAME)}|{VARIABLES_NAME}):(\d{{1,9}}),(\d{{1,9}}+)[\d,-]*+: (.*)")


@read("/v1/ui/session", needs=OPEN)
def session(state: Snapshot, query: Query) -> Found:
    """The caller's token and capabilities. As a blocking query it returns after any change of the state."""

    def body() -> dict[str, object]:
        acl, token = query.principal.acl, query.principal.token if query.token else None
        shown = ("AccessorID", "Name", "Type", "Policies", "Roles", "ExpirationTime")
        return {
            "Token": token and {name: value for name, value in full(token).items() if name in shown},
            "Management": acl.is_management,
            "Namespaces": {
                one.name: sorted(name for name in NAMESPACE_CAPABILITIES - {DENY} if acl.allows(one.name, name))
                for one in state.namespaces()
            },
            "Levels": [f"{subject}:{level}" for subject, level in LEVELS if acl.allows_level(subject, level)],
            "WritesVariables": acl.writes_variables(),
            "CoreMHz": nodes.usual_core_speed(state)
            if acl.allows("*", "read-job") or acl.allows_level("node", "read")
            else None,
            "Time": time.time_ns(),
        }

    return Found(body, state.index)


@read("/v1/ui/variable-capabilities", needs=OPEN)
def variable_capabilities(state: Snapshot, query: Query) -> Found:
    """What the caller may do with the variable at `path`."""
    allows, path = query.principal.acl.allows_variable, query.text("path")
    found = sorted(name for name in VARIABLE_CAPABILITIES - {DENY} if allows(query.namespace, path, name))
    return Found(found, state.index)


@read("/v1/ui/overview", needs=OPEN)
def overview(state: Snapshot, query: Query) -> Found:
    """Counts and problems of the jobs and nodes that the caller may read."""

    problems: list[object] = []
    counts = Counter[str]()

    def body() -> Steps[dict[str, object]]:
        of_jobs: dict[str, Any] = yield from job_lists.job_overview(state, query, time.time_ns())
        problems.extend(of_jobs["Problems"])
        counts.update(of_jobs["Jobs"])
        return of_jobs | (yield from nodes.node_overview(state))

    async def with_call_logs(server: Server) -> dict[str, object]:
        idle = len(await live_rows.idle_jobs(server, state, None))
        return {
            "Jobs": counts + Counter[str]({State.RUNNING: -idle, State.IDLE: idle}),
            "Problems": await live_rows.with_call_logs(server, state, query, problems),
        }

    return Found(body, state.index, more_fields=with_call_logs)


@read("/v1/ui/activity", needs=replace(_SEE_JOBS, shows=READ_JOB.shows))
def recent_activity(state: Snapshot, query: Query) -> Found:
    """What `orch overview` shows. Of a namespace whose jobs the caller may only list, only the jobs are counted."""
    acl = query.principal.acl
    listable = state if acl.is_management else VisibleState(state, acl, _SEE_JOBS.shows)
    kept: list[Job] = []
    return Found(
        lambda: activity(state, time.time_ns(), listable=listable, into=kept),
        state.index,
        more_fields=partial(idle_fields, kept),
    )


@read("/v1/ui/jobs", needs=READ_JOB)
def job_list(state: Snapshot, query: Query) -> Found:
    """A page of the current and the collected jobs, with their states."""
    return Found({}, state.index, more_fields=partial(live_rows.search_jobs, state, query))


@read("/v1/ui/job", needs=READ_JOB)
def job_detail(state: Snapshot, query: Query) -> Found:
    """The health of the `job`; with `dependencies`, its dependency graph; with `holders`, who has its GPUs."""
    job = state.job(query.namespace, name := query.text("job"))
    if query.flag("dependencies") and (job or collected_job(state, query.namespace, name)):
        return Found(lambda: jobs.dependency_graph(state, query.namespace, name, time.time_ns()), state.index)
    if job is None:
        return Found(missing="job not found", index=state.index)
    if query.flag("holders"):
        return Found(lambda: gpu_holders(state, job), state.index)
    return Found(lambda: jobs.job_detail(state, query, job, time.time_ns()), state.index)


@read("/v1/ui/source", needs=READ_JOB)
def job_source(state: Snapshot, query: Query) -> Found:
    """The file that the `job` was submitted as, or else a file generated from its definition."""
    job = state.job(query.namespace, query.text("job"))
    if job is None:
        return Found(missing="job not found", index=state.index)
    submission = state.job_submission(job.namespace, job.id, job.version)

    async def body() -> dict[str, object]:
        shown = {"JobModifyIndex": job.job_modify_index, "Version": job.version}
        if submission is None or not submission.source:
            source = await on_thread(lambda: to_hcl(job.to_json()))
            return {**shown, "Source": source, "Variables": "", "VariableFlags": {}, "Generated": True}
        return {**shown, **full(submission), "Generated": False}

    return Found(body, job.modify_index)


@read("/v1/ui/allocations", needs=READ_JOB)
def alloc_list(state: Snapshot, query: Query) -> Found:
    """A page of allocations with their health."""
    return Found(lambda: alloc_lists.alloc_page(state, query, time.time_ns()), state.index)


@read("/v1/ui/allocation/{alloc_id}", needs=OPEN)
def alloc_detail(state: Snapshot, query: Query) -> Found:
    """An allocation's health, and the tasks in which the caller may run commands."""
    alloc = state.alloc(query.path["alloc_id"])
    if alloc is None:
        return Found(
            missing="allocation not found: check the ID; finished allocations are garbage-collected", index=state.index
        )
    acl = query.principal.acl
    tasks = [task for task in alloc.task_states if EXEC.check(acl, state, replace(query, values={"task": task}))]
    return Found({**allocs.alloc_row(alloc, time.time_ns()), "ExecTasks": tasks}, state.index)


@read("/v1/ui/nodes", needs=NODE_READ)
def node_list(state: Snapshot, query: Query) -> Found:
    """A page of nodes with their reservations."""
    return Found(lambda: nodes.node_page(state, query), state.index)


@read("/v1/ui/node/{node_id}", needs=NODE_READ)
def node_detail(state: Snapshot, query: Query) -> Found:
    """A node's reservations and GPUs."""
    node = state.node(query.path["node_id"])
    if node is None:
        return Found(missing="node not found: see `orch node status`", index=state.index)
    return Found(lambda: nodes.node_detail(state, node), state.index)


@read("/v1/ui/capacity", needs=NODE_READ)
def capacity(state: Snapshot, query: Query) -> Found:
    """The data of the capacity map."""
    return Found(lambda: nodes.capacity(state, query), state.index)


@read("/v1/ui/gpus", needs=NODE_READ)
def gpus(state: Snapshot, query: Query) -> Found:
    """A page of GPU nodes with the holder of each card."""
    return Found(lambda: nodes.gpu_page(state, query), state.index)


class EditorRequest(Record):
    """The text of the job editor: a job file in HCL or JSON, its variables, and the values of its `-var` flags."""

    source: str = ""
    variables: str = ""
    variable_flags: Mapping[str, str] = {}

    @property
    def flags(self) -> tuple[str, ...]:
        return tuple(f"{name}={value}" for name, value in self.variable_flags.items())


@call("/v1/ui/parse", needs=spaces("parse-job", "submit-job"), takes=EditorRequest, work=WorkClass.EXPENSIVE)
async def parse(server: Server, query: Query) -> Any:
    """The job of a file, or all its syntax and validation errors with their lines."""
    request = query.read(EditorRequest)
    if len(request.source) + len(request.variables) + sum(map(len, request.flags)) <= LARGE_FILE:
        with suppress(TooHeavy):
            return await asyncio.to_thread(_parse, request)
    document = await asyncio.to_thread(api_document, request.source.encode("utf-8", "replace"))
    if document is not None:
        return {"Job": document, "Format": "json", "Problems": []}  # the plan validates it
    try:
        task = ParseRequest(
            source=request.source, variables=request.variables, flags=request.flags, variables_name=VARIABLES_NAME
        )
        parsed = await run_in_worker("parse", task, callers.namespace())
    except BadRequest as error:
        return {"Job": None, "Problems": [_located(line) for line in str(error).splitlines()]}
    return {"Job": msgspec.Raw(parsed), "Format": "hcl2", "Problems": []}


def _parse(request: EditorRequest) -> dict[str, object]:
    job: Any = api_document(request.source.encode("utf-8", "replace"))
    kind = "hcl2" if job is None else "json"
    if job is not None:
        problems = unknown_keys(job, FILE_NAME) or check(job, FILE_NAME).problems
    else:
        parsed = parse_api(
            request.source, request.variables, host=light_host(), flags=request.flags, variables_name=VARIABLES_NAME
        )
        job = parsed.job if parsed.is_valid else None
        problems = all_problems(parsed, FILE_NAME)
    errors = [_shown(problem) for problem in problems if not problem.is_warning]
    return {"Job": None if errors else job, "Format": kind, "Problems": errors}


def _shown(problem: Problem) -> dict[str, str | int]:
    is_located = problem.line > 0 and problem.file in (FILE_NAME, VARIABLES_NAME)
    return {
        "InVariables": problem.file == VARIABLES_NAME,
        "Line": problem.line if is_located else 0,
        "Column": problem.column,
        "Message": problem.message if is_located else f"{problem.place}{problem.message}",
        "Hint": problem.hint,
    }


def _located(text: str) -> dict[str, str | int]:
    found = _POSITION.search(text)
    file, line, column, message = found.groups() if found else ("", "0", "0", text)
    position = {"Line": int(line), "Column": int(column)}
    return {"InVariables": file == VARIABLES_NAME, **position, "Message": message, "Hint": ""}
