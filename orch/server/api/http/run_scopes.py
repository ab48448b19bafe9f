"""The requests for which a run has its owner's rights (`core/acl/run_owners.py`).

A route that is not listed here gives a run only what its own workload identity allows. A listed route has a *scope*,
which says whether a request concerns nothing but the run's children.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import is_below
from orch.core.state.workloads.job_history import collected_job, history_of_alloc
from orch.model.errors import NotFound
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.server.api.http.query import Query

Scope = Callable[[Snapshot, Query, Job], bool]

_JOB: Final = "/v1/job/{job_id:.*}"
_VARIABLES: Final = "nomad/jobs/"


def _find(state: Snapshot, run: Job, job_id: str) -> Job | JobHistory | None:
    return state.job(run.namespace, job_id) or collected_job(state, run.namespace, job_id)


def _may_read(state: Snapshot, run: Job, job_id: str) -> bool:
    """A run also reads itself, so that a child can resume from the run's checkpoint. Raises: NotFound."""
    job = _find(state, run, job_id)
    if job is None:
        raise NotFound("job not found")
    return job_id == run.id or is_below(job, run)


def _may_write(state: Snapshot, run: Job, job_id: str) -> bool:
    """A child's upload and secrets are stored before the child is registered, so an unused ID is in scope too."""
    job = _find(state, run, job_id)
    return job is None or is_below(job, run)


def _no_job(state: Snapshot, query: Query, run: Job) -> bool:
    """The request is about no job, or its handler sees only the run's children, or the leader checks the job."""
    return True


def _reads_path(state: Snapshot, query: Query, run: Job) -> bool:
    job_id = query.path["job_id"]
    return job_id == run.id or _may_write(state, run, job_id)


def _writes_path(state: Snapshot, query: Query, run: Job) -> bool:
    return _may_write(state, run, query.path["job_id"])


def _reads_parameter(state: Snapshot, query: Query, run: Job) -> bool:
    return not query.text("job") or _may_read(state, run, query.text("job"))


def _writes_parameter(state: Snapshot, query: Query, run: Job) -> bool:
    return _may_write(state, run, query.text("job"))


def _resumes(state: Snapshot, query: Query, run: Job) -> bool:
    return _writes_parameter(state, query, run) and _may_read(state, run, query.text("source"))


def _allocation(state: Snapshot, query: Query, run: Job) -> bool:
    alloc_id = query.path["alloc_id"]
    alloc = state.alloc(alloc_id)
    job = history_of_alloc(state, alloc_id) if alloc is None else state.job_of(alloc)
    return job is not None and is_below(job, run)


def _secrets(state: Snapshot, query: Query, run: Job) -> bool:
    """The variable of a child, or of a child's release, in whose path a tilde may stand for a dot."""
    path = query.path["path"]
    name = path.removeprefix(_VARIABLES).partition("/")[0]
    job_ids = {name, name.replace("~", "."), path.removeprefix(_VARIABLES)}
    return path.startswith(_VARIABLES) and all(_may_write(state, run, job_id) for job_id in job_ids)


_READS: Final[Mapping[Scope, tuple[str, ...]]] = {
    _reads_path: (
        _JOB, f"{_JOB}/summary", f"{_JOB}/allocations", f"{_JOB}/evaluations", f"{_JOB}/deployment",
        f"{_JOB}/deployments", f"{_JOB}/versions", f"{_JOB}/submission", f"{_JOB}/scale", f"{_JOB}/services",
        "/v1/state/job/{job_id:.*}", "/v1/outcome/job/{job_id:.*}", "/v1/health/job/{job_id:.*}",
        "/v1/multiregion/job/{job_id:.*}",
    ),
    _reads_parameter: (
        "/v1/blob/{name}", "/v1/blobs", "/v1/calls", "/v1/run-data/describe", "/v1/run-data/generations",
        "/v1/run-data/blob/{name}", "/v1/runs/counts", "/v1/runs/summary", "/v1/runs/output",
        "/v1/tree", "/v1/tree/file", "/v1/history/expiry", "/v1/data", "/v1/data/inputs",
    ),
    _allocation: (
        "/v1/allocation/{alloc_id}", "/v1/client/fs/{verb}/{alloc_id}", "/v1/client/fs/ls/{alloc_id}",
        "/v1/client/allocation/{alloc_id}/stats", "/v1/client/allocation/{alloc_id}/checks",
        "/v1/client/allocation/{alloc_id}/port-forward",
    ),
    _no_job: (
        "/v1/jobs", "/v1/runs/list", "/v1/runs/labels", "/v1/history/jobs", "/v1/queue", "/v1/allocations",
        "/v1/evaluation/{eval_id}", "/v1/evaluation/{eval_id}/allocations", "/v1/deployment/{deployment_id}",
        "/v1/nodes", "/v1/namespace/{name}", "/v1/quota/{name}", "/v1/quota/usage/{name}",
        "/v1/volumes", "/v1/volume/host/{volume_id}", "/v1/volume/csi/{volume_id}",
        "/v1/run-data/access", "/v1/run-data/chunk/{digest}",
        "/v1/data/name/{ref:.*}", "/v1/data/lineage/{ref:.*}", "/v1/run-data/version/{ref:.*}",
        "/v1/run-data/shared/{ref:.*}",
        "/v1/ingress", "/v1/endpoints", "/v1/endpoint/{name}", "/v1/endpoint/{name}/tokens",
        "/v1/runs/endpoint-token", "/v1/runs/ingress-ca",
    ),
}  # fmt: skip
_WRITES: Final[Mapping[Scope, tuple[str, ...]]] = {
    _writes_path: (_JOB, f"{_JOB}/scale", "/v1/extend/job/{job_id:.*}"),
    _writes_parameter: (
        "/v1/blob/{name}", "/v1/run-data/commit", "/v1/calls/submit", "/v1/calls/close", "/v1/calls/cancel",
        "/v1/calls/cancel-ranges", "/v1/calls/withdraw", "/v1/history/keep", "/v1/run-data/blobs",
    ),
    _resumes: ("/v1/run-data/resume",),
    _secrets: ("/v1/var/{path:.*}",),
    _no_job: (
        "/v1/jobs", "/v1/search", "/v1/run-data/reserve", "/v1/run-data/chunk/{digest}",
        "/v1/data/name/{ref:.*}", "/v1/data/note/{ref:.*}", "/v1/data/tag/{ref:.*}",
    ),
}  # fmt: skip
_DELETIONS: Final[Mapping[Scope, tuple[str, ...]]] = {
    _writes_path: (_JOB,),
    _writes_parameter: ("/v1/blobs", "/v1/history/keep"),
    _secrets: ("/v1/var/{path:.*}",),
}

SCOPES: Final[Mapping[tuple[str, str], Scope]] = {
    (method, path): scope
    for method, table in (("GET", _READS), ("PUT", _WRITES), ("POST", _WRITES), ("DELETE", _DELETIONS))
    for scope, paths in table.items()
    for path in paths
}
"""By method and the route's path."""
