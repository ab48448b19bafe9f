"""The command line and the commit of a run, and who may see its command line and its exceptions."""

from __future__ import annotations

from orch.core.state.run_data.stored import command_of
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.runs.kinds import commit_of, has_upload, item_count
from orch.model.runs.summary import RunLabel
from orch.server.api.http.query import Query


def may_read_command(query: Query, job: Job) -> bool:
    """Arguments may hold secrets, so the command line needs the capability of the upload that contains it."""
    return query.principal.acl.allows(job.namespace, "read-fs")


def may_see_exceptions(query: Query, job: Job) -> bool:
    """An exception can hold data, as a log can."""
    return query.principal.acl.allows(job.namespace, "read-logs", "read-fs")


def label_of(state: Snapshot, query: Query, job: Job) -> RunLabel:
    """Empty for a job without an upload."""
    is_shown = has_upload(job) and may_read_command(query, job)
    command = command_of(state, job) if is_shown else ""
    return RunLabel(
        id=job.id,
        namespace=job.namespace,
        command=command,
        commit=commit_of(job),
        item_count=item_count(job),
    )
