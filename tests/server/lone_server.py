"""A real server without schedulers and nodes, whose handlers a test calls with chosen capabilities."""

from contextlib import suppress
from functools import cache

import pytest

from orch.core.acl.acl import ACL
from orch.core.acl.capabilities import NAMESPACE_CAPABILITIES
from orch.core.acl.policy import read_policy
from orch.core.acl.principals import Principal
from orch.core.state.workloads.job_history import histories
from orch.model.command import HistoryUpdate, JobBatchDeregister, JobRef, JobRegister
from orch.model.errors import Forbidden, NotFound
from orch.model.jobs.job_history import JobHistory
from orch.server.api.http import callers
from orch.server.api.http.query import EVERYBODY, Query
from tests.support.cluster import local_cluster
from tests.support.state_commands import make_eval, make_job


@pytest.fixture
async def server(tmp_path):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        yield cluster.server


@cache
def holder_of(*capabilities, namespace="default", rules=""):
    quoted = ", ".join(f'"{name}"' for name in capabilities)
    granted = f'namespace "{namespace}" {{ capabilities = [{quoted}] }}\n' if capabilities else ""
    return Principal(ACL([read_policy(granted + rules)]))


def enter_request(server):
    """Make the running task a request, so that handlers can use the caller's threads."""
    caller = callers.Callers({}, server.rpc.admission).named("test", is_anonymous=False, has_acl=False)
    callers.current.set(callers.Visit(caller, "GET"))


async def call(handler, server, principal=EVERYBODY, *, path=None, body=None, **values):
    enter_request(server)
    return await handler(server, Query(path=path or {}, values=values, body=body, principal=principal))


async def capabilities_for(is_granted, *base):
    """The capabilities that make `is_granted(principal)` true when one is added to `base`.

    All capabilities in another namespace count as `outsider`.
    """
    names = sorted(NAMESPACE_CAPABILITIES - {"deny"})
    principals = {name: holder_of(*base, name) for name in names}
    elsewhere = ", ".join(f'"{name}"' for name in names)
    principals["outsider"] = holder_of(*base, rules=f'namespace "other" {{ capabilities = [{elsewhere}] }}')
    found = set()
    for name, principal in principals.items():
        with suppress(Forbidden):
            if await is_granted(principal):
                found.add(name)
    return found


async def passes(request):
    """Whether the handler gets as far as to look for its object. Raises: Forbidden."""
    with suppress(NotFound):
        await request
    return True


async def register(server, name, *, status="pending", kind="batch", **fields):
    """With the evaluation's `status` "complete", the job is dead."""
    evaluation = make_eval(server.ids(), name, status=status)
    await server.replica.propose(JobRegister(job=make_job(name, kind=kind, **fields), eval=evaluation))
    return server.state().job("default", name)


async def add_history(server, name, **fields):
    """The history of a job. Unless the state has that job, the job is garbage-collected."""
    present = server.state().job("default", name)
    job = present or await register(server, name, status="complete")
    known = {"updated_at": server.clock.now(), "outcome": "complete", "record_index": 1, **fields}
    row = JobHistory(namespace="default", job_id=name, job_index=job.create_index, **known)
    await server.replica.propose(HistoryUpdate(added=(row,)))
    if present is None:
        await server.replica.propose(JobBatchDeregister(jobs=(JobRef(namespace="default", id=name, purge=True),)))
    return histories(server.state())[row.key]


def failing(error):
    async def fail(*_, **__):
        raise error

    return fail
