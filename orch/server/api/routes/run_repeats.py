"""Gives a new run the upload and the secrets of an earlier run, so that neither passes through the client."""

from __future__ import annotations

from orch.core.operations.sizes import check_size
from orch.core.operations.variables import ApplyVariable, check
from orch.core.run_data import protocol
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.job import Job
from orch.model.run_data.names import secrets_path, variable_path
from orch.model.run_data.stored import INPUT_NAME, RESUME_AFTER, JobKey
from orch.model.runs.kinds import owns_secrets
from orch.model.work import WorkClass
from orch.server.api.http import permissions
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.routes.blobs import job_of
from orch.server.server import Server


@call("/v1/run-data/repeat", needs=permissions.DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def repeat(server: Server, query: Query) -> None:
    """Give a job that is registered afterwards the upload, the starting checkpoint and the secrets of the run `source`.

    The caller needs `read-fs`, and for a run with secrets the capability to write the variables of both jobs.
    """
    query.demand(query.principal.acl.allows(query.namespace, "read-fs"))
    job, source_id = job_of(query), query.text("source")
    await server.replica.read_barrier()
    state = server.state()
    if state.job(*job) is not None:
        raise Conflict(f"job {job[1]!r} is registered already, so its upload is fixed")
    source = state.job(job[0], source_id)
    records = tuple(
        record
        for record in state.data_records(stored.owner_of(state, (job[0], source_id)))
        if record.name in (INPUT_NAME, RESUME_AFTER) or record.kind == "resume"
    )
    if source is None or not any(record.name == INPUT_NAME for record in records):
        raise NotFound(f"the servers no longer have the upload of job {source_id!r}: submit the run again")
    secrets = _secrets_of(server, query, state, source, job) if owns_secrets(source) else None
    await server.run_data.ask(protocol.COMMIT, protocol.Commit(job=job, records=records))
    if secrets is not None:
        key = await server.secrets.key(server.replica)
        variable = server.secrets.seal(key, job[0], variable_path(job[1]), secrets)
        request = ApplyVariable("set", variable)
        check_size(request)
        await server.execute(request, request_id=name_of(ApplyVariable.NAME))


def _secrets_of(server: Server, query: Query, state: Snapshot, source: Job, job: JobKey) -> dict[str, str]:
    """Raises: Forbidden, NotFound, BadRequest."""
    for path in (secrets_path(source), variable_path(job[1])):
        query.demand(query.principal.acl.allows_variable(job[0], path, "write"))
    variable = state.variable(job[0], secrets_path(source))
    if variable is None:
        raise NotFound(f"the secrets of job {source.id!r} were deleted: submit the run again")
    secrets = server.secrets.items(variable, state)
    check(variable_path(job[1]), secrets)
    return secrets
