"""What a job has run, read and published, before and after its garbage collection."""

from __future__ import annotations

from orch.core.state.workloads.job_history import collected_job
from orch.model.jobs.job import Job
from orch.model.run_data.data_refs import sources_of
from orch.server.api.http.query import Query
from orch.server.api.runs.labels import label_of, may_read_command
from orch.server.server import Server


async def lineage_fields(server: Server, query: Query, job: Job) -> dict[str, object]:
    """The fields of the job's state that come from run data. Raises: OrchError if history cannot be read."""
    state = server.state()
    label = label_of(state, query, job)
    published = [version.label for version in state.versions_published_by(job.namespace, job.id)]
    command = label.command
    if (row := collected_job(state, job.namespace, job.id)) is not None and may_read_command(query, job):
        record = await server.history.record(row)
        command = record.command if record else ""
    inputs = [str(source) for source in sources_of(job)]
    return {"Command": command, "Commit": label.commit, "Inputs": inputs or None, "Published": published or None}
