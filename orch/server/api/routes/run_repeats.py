"""Gives a new run the upload and the secrets of an earlier run, so that neither passes through the client."""

from __future__ import annotations

from orch.core.operations.sizes import check_size
from orch.core.operations.variables import ApplyVariable, check
from orch.core.run_data import protocol
from orch.core.state.run_data.repeats import MAX_LASTING_BYTES, starting_records
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.job import Job
from orch.model.run_data.names import secrets_path, variable_path
from orch.model.run_data.stored import JobKey
from orch.model.runs.kinds import owns_secrets
from orch.model.work import WorkClass
from orch.server.api.http import permissions
from orch.server.api.http.history import last_state
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.routes.blobs import job_of
from orch.server.server import Server


@call("/v1/run-data/repeat", needs=permissions.DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def repeat(server: Server, query: Query) -> None:
    """Give a job that is registered afterwards the upload, the starting checkpoint and the secrets of the run `source`.

    The caller needs `read-fs`, and for a run with secrets the capability to write the variables of both jobs.
    With `secrets=false` the caller writes the secrets itself.
    """
    query.demand(query.principal.acl.allows(query.namespace, "read-fs"))
    job, source_id = job_of(query), query.text("source")
    await server.replica.read_barrier()
    if server.state().job(*job) is not None:
        raise Conflict(f"job {job[1]!r} is registered already, so its upload is fixed")
    source = await _source_of(server, (job[0], source_id))
    state = server.state()
    records = () if source is None else tuple(starting_records(state, (job[0], source_id, source.create_index)))
    if source is None or not records:
        raise NotFound(
            f"the servers no longer have the upload of job {source_id!r}. After garbage collection, they keep an "
            f"upload of at most {MAX_LASTING_BYTES >> 20} MiB until history.output_retention ends: submit the run again"
        )
    copies_secrets = owns_secrets(source) and query.flag("secrets", default=True)
    secrets = _secrets_of(server, query, state, source, job) if copies_secrets else None
    await server.run_data.ask(protocol.COMMIT, protocol.Commit(job=job, records=records))
    if secrets is not None:
        key = await server.secrets.key(server.replica)
        variable = server.secrets.seal(key, job[0], variable_path(job[1]), secrets)
        request = ApplyVariable("set", variable)
        check_size(request)
        await server.execute(request, request_id=name_of(ApplyVariable.NAME))


async def _source_of(server: Server, source: JobKey) -> Job | None:
    """The job in the state, or else in history."""
    row = collected_job(server.state(), *source)
    if row is None:
        return server.state().job(*source)
    past = await last_state(server, row)
    return None if past is None else past.lasting().job(*source)


def _secrets_of(server: Server, query: Query, state: Snapshot, source: Job, job: JobKey) -> dict[str, str]:
    """Raises: Forbidden, BadRequest, Conflict if the secrets are gone."""
    for path in (secrets_path(source), variable_path(job[1])):
        query.demand(query.principal.acl.allows_variable(job[0], path, "write"))
    variable = state.variable(job[0], secrets_path(source))
    if variable is None:
        raise Conflict(f"the secrets of job {source.id!r} were deleted, as they are at garbage collection")
    secrets = server.secrets.items(variable, state)
    check(variable_path(job[1]), secrets)
    return secrets
