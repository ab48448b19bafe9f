"""Requests whose result depends on stored rows: keeping a result, owners, dependencies, counts and volume names."""

import pytest
from msgspec.structs import replace

from orch.core.operations import Context
from orch.core.operations.bootstrap import bootstrap
from orch.core.operations.children import DispatchJob
from orch.core.operations.federation import StoreRevocations
from orch.core.operations.jobs import check_dependencies, owner_of
from orch.core.operations.results import KeepResult
from orch.core.operations.scaling import ScaleJob
from orch.core.operations.volumes import pending_volume
from orch.core.state.store import StateStore
from orch.model.errors import BadRequest, Conflict, NotFound, UserError
from orch.model.jobs.job_history import HistoryLoss, HistoryPiece, JobHistory
from orch.model.levels import FORMAT_VERSION
from orch.model.regions.federation import RevokedToken
from orch.model.tenants.security import ACLToken
from orch.model.volumes.volume import HostVolume
from tests.support.cases import cases
from tests.support.given_state import after, deployment, endpoint, group, state_of, store_of, version
from tests.support.state_commands import make_alloc

CONTEXT = Context(now=5, ids=lambda: "0" * 36)
ROW = JobHistory(namespace="default", job_id="web", job_index=3)
EVICTED = replace(ROW, eviction=HistoryLoss(time=1, reason="it was too large"))


def keep(rows, is_kept=True):
    return KeepResult(namespace="default", job_id="web", is_kept=is_kept).decide(state_of(*rows), CONTEXT).commands


@cases(
    "rows, is_kept, job_index",
    job_beside_an_old_namesake=([version(0, kind="batch", CreateIndex=7), ROW], True, 7),
    collected_job=([ROW], True, 3),
    outputs_after_an_evicted_checkpoint=([replace(EVICTED, output_bytes=9)], True, 3),
    archived_copy=([replace(EVICTED, record=HistoryPiece(is_archived=True))], True, 3),
    end_of_keeping=([EVICTED], False, 3),
)
def test_keep_of(rows, is_kept, job_index):
    assert [(one.key, one.is_kept, one.time) for one in keep(rows, is_kept)] == [
        (("default", "web", job_index), is_kept, 5)
    ]


@cases(
    "rows, error, message",
    service=([version(0)], BadRequest, "only batch and sysbatch"),
    endpoint=([endpoint()], BadRequest, "only batch and sysbatch"),
    unknown_job=([], NotFound, "job not found"),
    evicted_result=([EVICTED], BadRequest, "it was too large"),
)
def test_keep_is_rejected_for(rows, error, message):
    with pytest.raises(error, match=message):
        keep(rows)


MEMBER = ACLToken(accessor_id="m", name="default/member", policies=("team-default",))


@cases("namespace, owner", own_team=("default", "default/member"), other_team=("other", ""))
def test_owner_of_a_members_job_in(namespace, owner):
    assert owner_of(state_of(MEMBER), namespace, "m") == owner


@cases("submitter, owner", member=("m", "default/member"), other_caller=("", "default/author"))
def test_owner_of_a_child_that_is_dispatched_by(submitter, owner):
    template = version(0, kind="batch", ParameterizedJob={"Payload": "optional"}).changed(owner="default/author")
    (command,) = DispatchJob(job_id="web", submitter=submitter).decide(state_of(template, MEMBER), CONTEXT).commands
    assert command.job.owner == owner


@cases(
    "existing, rows, is_rejected",
    sleeping_endpoint=(endpoint(count=0, Status="running"), [], True),
    stopped_endpoint=(endpoint(Stop=True, Status="dead"), [], False),
    service_with_an_allocation=(version(0, Status="running"), [make_alloc("a")], True),
    service_without_allocations=(version(0, Status="running"), [], False),
)
def test_an_update_that_must_wait_for_a_dependency_of_a(existing, rows, is_rejected):
    state = state_of(existing, version(0, job_id="train", kind="batch", Status="running"), *rows)
    update = version(0, Orch={"After": ["train"]})
    try:
        check_dependencies(state, update, existing)
    except Conflict as error:
        assert is_rejected and "its update cannot be held" in str(error)
    else:
        assert not is_rejected


MULTIREGION = {"Multiregion": {"Regions": [{"Name": "eu"}, {"Name": "us"}]}}


@cases(
    "job, is_allowed",
    service=(version(0), True),
    multiregion_job=(version(0, rollout_time=1, **MULTIREGION), True),
    multiregion_job_without_a_rollout_time=(version(0, **MULTIREGION), False),
)
def test_scaling_during_a_deployment_of(job, is_allowed):
    store, scaling = store_of(job, deployment()), ScaleJob(job_id="web", group="api", count=1)
    if is_allowed:
        state = after(store, *scaling.decide(store.snapshot(), CONTEXT).commands)
        assert state.job("default", "web").task_groups[0].count == 1
    else:
        with pytest.raises(BadRequest, match="job scaling blocked due to active deployment"):
            scaling.decide(store.snapshot(), CONTEXT)


@cases(
    "request_fields, old, new, is_rejected",
    used_volume=({}, "data", "other", True),
    same_name=({}, "data", "data", False),
    volume_of_the_allocations_slot=({"PerAlloc": True}, "data[0]", "other", True),
    volume_of_another_slot=({"PerAlloc": True}, "data[1]", "other", False),
    namesake_of_a_csi_volume=({"Type": "csi"}, "data", "other", False),
)
def test_rename_of_a(request_fields, old, new, is_rejected):
    requests = {"v": {"Type": "host", "Source": "data", **request_fields}, "w": {"Type": "host", "Source": "logs"}}
    volume = HostVolume(namespace="default", id="v", name=old, node_id="n1")
    state = state_of(version(0, group(Volumes=requests)), make_alloc("a"), volume)
    if is_rejected:
        with pytest.raises(UserError, match="still used"):
            pending_volume(state, replace(volume, name=new), str, 5)
    else:
        assert pending_volume(state, replace(volume, name=new), str, 5).name == new


def test_only_a_new_cluster_starts_at_the_newest_level():
    new, old = StateStore(), store_of(level=FORMAT_VERSION - 1)
    levels = [after(store, *bootstrap(store.snapshot(), now=1, ids=lambda: "c")).level for store in (new, old)]
    assert levels == [FORMAT_VERSION, FORMAT_VERSION - 1]


def test_the_revocations_of_another_region_delete_the_token():
    store = store_of(MEMBER)
    commands = StoreRevocations(revoked=(RevokedToken(accessor_id="m"),)).decide(store.snapshot(), CONTEXT).commands
    assert after(store, *commands).acl_token("m") is None
