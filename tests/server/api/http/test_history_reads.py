"""Which reads a job's record serves in place of the state."""

from types import SimpleNamespace

from orch.model.jobs.job_history import HistoryPiece, JobHistory
from orch.server.api.http.history import _history_for
from orch.server.api.http.query import Query
from tests.support.cases import cases
from tests.support.given_state import endpoint, state_of

ALLOC, ALLOCS = "/v1/allocation/{alloc_id}", "/v1/job/{job_id}/allocations"
STATE = state_of(
    endpoint(CreateIndex=1),
    JobHistory(
        namespace="default",
        job_id="web",
        job_index=1,
        logs=(HistoryPiece(allocs="aaaa bbbb"),),
        record=HistoryPiece(allocs="aaaa"),
    ),
    JobHistory(
        namespace="default", job_id="train", job_index=2, logs=(HistoryPiece(allocs="cccc"),), record=HistoryPiece()
    ),
    JobHistory(namespace="default", job_id="unrecorded", job_index=3, logs=(HistoryPiece(allocs="dddd"),)),
)


@cases(
    "route, path, values, job_id",
    collected_replica=(ALLOC, {"alloc_id": "aaaa"}, {}, "web"),
    replica_that_the_record_lacks=(ALLOC, {"alloc_id": "bbbb"}, {}, None),
    allocation_of_a_collected_job=(ALLOC, {"alloc_id": "cccc"}, {}, "train"),
    allocation_without_a_record=(ALLOC, {"alloc_id": "dddd"}, {}, None),
    present_replicas=(ALLOCS, {"job_id": "web"}, {}, None),
    ended_replicas=(ALLOCS, {"job_id": "web"}, {"ended_replicas": "true"}, "web"),
    ended_replicas_of_another_namespace=(ALLOCS, {"job_id": "web"}, {"ended_replicas": "1", "namespace": "x"}, None),
    endpoint_itself=("/v1/job/{job_id}", {"job_id": "web"}, {"ended_replicas": "true"}, None),
)
def test_the_record_for(route, path, values, job_id):
    row = _history_for(STATE, SimpleNamespace(path=route), Query(path=path, values={"history": "true", **values}))
    assert (row and row.job_id) == job_id
