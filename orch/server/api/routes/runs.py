"""What the CLI and the web UI show of runs, and certificates for gangs. These routes are no stable API."""

from __future__ import annotations

from typing import Any

import msgspec

from orch.common.platform.derived_certificates import host_certificates
from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.errors import BadRequest, NotFound
from orch.model.levels import TLS_LEVEL
from orch.model.record import Record
from orch.model.runs.kinds import has_upload
from orch.model.util.addresses import is_ip_address
from orch.model.work import WorkClass
from orch.server.api.http.permissions import OWN_JOB, READ_JOB
from orch.server.api.http.query import Query
from orch.server.api.http.routes import Found, call, read
from orch.server.api.routes.blobs import job_of
from orch.server.api.runs.labels import label_of
from orch.server.api.runs.listing import list_jobs
from orch.server.api.runs.summary import find_run, summarize
from orch.server.server import Server


@read("/v1/runs/labels", needs=READ_JOB)
def run_labels(state: Snapshot, query: Query) -> Found:
    """The command line and the commit of each current run."""

    def body() -> Steps[list[object]]:
        labels = []
        for batch in batches(tuple(state.jobs(query.namespaces))):
            labels += [msgspec.to_builtins(label_of(state, query, job)) for job in batch if has_upload(job)]
            yield
        return labels

    return Found(body, state.index)


@call("/v1/runs/list", methods=("GET",), needs=READ_JOB, work=WorkClass.WAITING)
async def run_list(server: Server, query: Query) -> Any:
    """The `JobListing` of the jobs that `match` names, that are `mine` and that are `runs`, or of all jobs.

    `unfinished` and `finished` limit the rows. `details` adds exceptions and the counts of items.
    `by_activity` prefers the runs that have nodes, and those that have ended last. If `Unread` is not 0, the same
    request with `before` set to `Before` gives further garbage-collected jobs.
    """
    return msgspec.to_builtins(await list_jobs(server, query))


@call("/v1/runs/counts", methods=("GET",), needs=READ_JOB, work=WorkClass.WAITING)
async def run_counts(server: Server, query: Query) -> Any:
    """How many calls or items of the `job` have succeeded, have failed and are claimed."""
    page = await server.call_logs.ask(to_server.READ_OUTCOMES, CallRequest(job=job_of(query), counts_only=True))
    return msgspec.to_builtins(page)


@call("/v1/runs/summary", methods=("GET",), needs=READ_JOB, work=WorkClass.WAITING)
async def run_summary(server: Server, query: Query) -> Any:
    """The `RunSummary` of the `job`, also from history."""
    return msgspec.to_builtins(await summarize(server, query, await find_run(server, job_of(query))))


class GangMember(Record):
    """A node of a private Ray or of a Slurm script, with the token that the gang's members share."""

    token: str
    address: str


@call("/v1/runs/certificate", needs=OWN_JOB)
async def issue_certificate(server: Server, query: Query) -> Any:
    """The CA that follows from the caller's own token, and a key and certificate for its address. Nothing is stored.

    A run's launcher has only the standard library, and cannot issue these itself.
    Below the level, the route is absent as on an older server, so that all members of a gang get one answer.
    """
    member = query.read(GangMember)
    if not (member.token and is_ip_address(member.address)):
        raise BadRequest("a certificate needs a Token, and an IP address in Address")
    await server.replica.read_barrier()
    if server.state().level < TLS_LEVEL:
        raise NotFound("a gang gets certificates only once the upgrade is finalized")
    subjects = sorted({"localhost", "127.0.0.1", "::1", member.address})
    ca, key, certificate = host_certificates(member.token.encode(), subjects)
    return {"CA": ca, "Key": key, "Certificate": certificate}
