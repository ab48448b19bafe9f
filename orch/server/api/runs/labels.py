"""The command line and the commit of a run."""

from __future__ import annotations

from orch.core.state.run_data.stored import command_of
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.run_data.names import COMMIT_KEY, INPUT_KEY, release_of
from orch.model.runs.arrays import item_count
from orch.model.runs.summary import ZIP_RUNNER, RunLabel
from orch.server.api.http.query import Query


def is_run(job: Job) -> bool:
    """An endpoint has a label too, but no summary: that would describe attempts and a result."""
    if release_of(job):
        return False
    tasks = (task for group in job.task_groups for task in group.tasks if task.may_contain(ZIP_RUNNER))
    templates = (template for task in tasks for template in task.templates)
    return INPUT_KEY in job.meta or any(template.dest_path == ZIP_RUNNER for template in templates)


def may_read_command(query: Query, job: Job) -> bool:
    """Arguments may hold secrets, so the command line needs the capability of the upload that contains it."""
    return query.principal.acl.allows(job.namespace, "read-fs")


def label_of(state: Snapshot, query: Query, job: Job) -> RunLabel:
    """Empty for a job without an upload."""
    is_shown = INPUT_KEY in job.meta and may_read_command(query, job)
    command = command_of(state, job) if is_shown else ""
    return RunLabel(
        id=job.id,
        namespace=job.namespace,
        command=command,
        commit=job.meta.get(COMMIT_KEY, ""),
        item_count=item_count(job),
    )
