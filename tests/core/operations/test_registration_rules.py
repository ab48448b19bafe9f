"""What a registration, a plan and a higher count take from the stored job and its namespace."""

import pytest

from orch.core.operations import Context, scaling
from orch.core.operations.acl import DeleteToken
from orch.core.operations.deployments import PromoteDeployment
from orch.core.operations.dry_run import prepare_run
from orch.core.operations.endpoints import InterruptTrial
from orch.core.operations.federation import StoreRevocations
from orch.core.operations.jobs import RegisterJob, store_job
from orch.core.operations.named_data import NoteData, ShareData, TagData
from orch.core.operations.pinning import pin_submission
from orch.core.operations.scaling import ScaleJob
from orch.core.state.run_data import named_data, stored
from orch.model.command import ApplyPlanResults
from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import sources_of
from orch.model.run_data.named_data import DataTagUpdate, DataVersionCreate
from orch.model.run_data.stored import INPUT_NAME, Content, DataCommit, DataRecord
from orch.model.scheduling.deployment import FAILED_CAPACITY
from orch.model.tenants.security import ACLToken
from tests.support.cases import cases
from tests.support.given_state import after, deployment, endpoint, group, state_of, store_of, version
from tests.support.state_commands import make_alloc

CONTEXT = Context(now=5, ids=lambda: "0" * 36)


def register(store, job, **options):
    """The stored job, and the warnings."""
    decision = store_job(store.snapshot(), job, CONTEXT, warnings="", options=RegisterJob(job_id="web", **options))
    return after(store, *decision.commands).job("default", "web"), decision.respond(1)["Warnings"]


@cases(
    "existing, job, count",
    service_keeps_its_count=(version(0, group(count=4)), version(0, group(code="b")), 4),
    endpoint_keeps_its_count=(endpoint(count=4), endpoint(code="b"), 4),
    release_of_a_sleeping_endpoint_gets_a_replica=(endpoint(count=0), endpoint(code="b"), 1),
)
def test_preserved_counts(existing, job, count):
    assert register(store_of(existing), job, preserve_counts=True)[0].task_groups[0].count == count


def test_a_registration_and_its_plan_keep_the_replicas_of_an_endpoint():
    store = store_of(endpoint(count=4))
    planned = prepare_run(store.snapshot(), endpoint(code="b"), CONTEXT).job
    assert [job.task_groups[0].count for job in (planned, register(store, endpoint(code="b"))[0])] == [4, 4]


@cases("regions, rollout_time", multiregion_job=(["eu", "us"], CONTEXT.now), job_of_one_region=([], 0))
def test_the_rollout_time_of(regions, rollout_time):
    job = version(0, Multiregion={"Regions": [{"Name": name} for name in regions]} if regions else None)
    assert register(store_of(), job)[0].rollout_time == rollout_time


def test_the_owner_is_the_submitter_whatever_the_job_says():
    member = ACLToken(accessor_id="m", name="default/ann", policies=("team-default",))
    claimed = version(0).changed(owner="default/bob")
    assert [register(store_of(member), claimed, submitter=one)[0].owner for one in ("m", "")] == ["default/ann", ""]


def put(store, name):
    """Add a version, which gets the tag `best`."""
    space = stored.space_of(store.snapshot(), "default")
    files = {"kind": "input", "content": Content(size=1, inline=b"m")}
    record = DataRecord(name=INPUT_NAME, namespace="default", job_id="upload 1", space=space, **files)
    commit = DataCommit(records=(record,), checked_index=store.index)
    state = after(store, commit, DataVersionCreate(namespace="default", name=name, upload="upload 1"))
    number = named_data.names(state)["default", name].numbers[-1]
    after(store, DataTagUpdate(namespace="default", name=name, tag="best", number=number))


def reader(*inputs):
    return version(0, group(task={"Orch": {"Inputs": list(inputs)}}), kind="batch")


def start(store, job):
    stored_job = register(store, job)[0]
    after(store, ApplyPlanResults(allocs_updated=(make_alloc("a", job_create_index=stored_job.create_index),)))


def pins(job):
    return list(map(str, sources_of(job)))


def test_a_registration_and_its_plan_keep_the_pin_of_a_tag_that_has_moved():
    store, job = store_of(), reader("corpus@best:local/in")
    put(store, "corpus")
    start(store, job)
    put(store, "corpus")
    planned = prepare_run(store.snapshot(), job, CONTEXT).job
    registered, warnings = register(store, job)
    assert pins(planned) == pins(registered) == ["corpus@1"] and "keeps corpus@1" in warnings


def test_each_input_keeps_the_pin_of_its_own_path():
    store, job = store_of(), reader("corpus:local/new", "corpus@1:local/old")
    for _ in range(2):
        put(store, "corpus")
    start(store, job)
    put(store, "corpus")
    assert pins(register(store, job)[0]) == ["corpus@2", "corpus@1"]


def test_a_running_service_is_updated_once_its_dependency_has_succeeded():
    train = version(0, job_id="train", kind="batch", Status="dead")
    done = [make_alloc(f"t{index}", "train", name=f"train.api[{index}]", client_status="complete") for index in (0, 1)]
    store = store_of(version(0, Status="running"), make_alloc("a"), train, *done)
    assert register(store, version(0, Orch={"After": ["train"]}))[0].version == 1


STABLE, NEW = version(0, stable=True), version(1, group(code="b"))


@cases(
    "rows, is_allowed",
    no_deployment=([NEW], True),
    stable_release=([STABLE, deployment("running")], True),
    deployment_of_an_earlier_release=([STABLE, NEW, deployment("failed")], True),
    cancelled_deployment=([STABLE, NEW, deployment("cancelled", job_version=1)], True),
    lack_of_capacity=([STABLE, NEW, deployment("failed", job_version=1, status_description=FAILED_CAPACITY)], True),
    unfinished_deployment=([STABLE, NEW, deployment("running", job_version=1)], False),
    failed_deployment=([STABLE, NEW, deployment("failed", job_version=1)], False),
    rejected_group=([STABLE, NEW.changed(rejected_groups=("api",)), deployment("successful", job_version=1)], False),
)
def test_a_higher_count_under_new_defaults_with(monkeypatch, rows, is_allowed):
    monkeypatch.setattr(scaling, "admitted", lambda job, namespace: job.changed(meta={"default": "new"}))
    store, request = store_of(*rows), ScaleJob(job_id="web", group="api", count=3)
    if is_allowed:
        job = after(store, *request.decide(store.snapshot(), CONTEXT).commands).job("default", "web")
        assert (job.task_groups[0].count, job.meta) == (3, {"default": "new"})
    else:
        with pytest.raises(BadRequest, match="Revert the job, or submit it again"):
            request.decide(store.snapshot(), CONTEXT)


def test_a_higher_count_under_unchanged_defaults_continues_a_deployment():
    store = store_of(STABLE, NEW, deployment("running", job_version=1))
    commands = ScaleJob(job_id="web", group="api", count=3).decide(store.snapshot(), CONTEXT).commands
    assert after(store, *commands).job("default", "web").task_groups[0].count == 3


@pytest.mark.parametrize("count", [0, 4])
def test_a_count_stays_within_the_replicas_of_an_endpoint(count):
    with pytest.raises(BadRequest, match=r"outside the endpoint's 1\.\.3 replicas"):
        ScaleJob(job_id="web", group="api", count=count).decide(state_of(endpoint(replicas=(1, 3))), CONTEXT)


def test_a_request_for_one_version_neither_shares_a_name_nor_removes_another_versions_tag():
    store = store_of()
    put(store, "model")
    after(store, DataTagUpdate(namespace="default", name="model", tag="first", number=1))
    put(store, "model")
    with pytest.raises(BadRequest, match="all of its versions"):
        ShareData("default", "model@1", "team").decide(store.snapshot(), CONTEXT)
    with pytest.raises(BadRequest, match="is on model@2"):
        TagData("default", "model@first", "best", removes=True).decide(store.snapshot(), CONTEXT)


@cases(
    "first, second",
    notes_of_one_version=(NoteData("default", "model@1", "a"), NoteData("default", "model@best", "b")),
    tags_of_one_name=(TagData("default", "model@1", "a"), TagData("default", "model@2", "b")),
    interruption_and_promotion=(InterruptTrial(deployment_id="d"), PromoteDeployment(deployment_id="d")),
    deletion_and_revocation=(DeleteToken(accessor_id="a"), StoreRevocations(revoked=())),
)
def test_requests_that_read_what_the_other_writes_share_a_lock(first, second):
    assert first.subject() == second.subject() is not None


def test_a_restart_of_one_group_pins_the_whole_job_again():
    def job(code):
        return version(0, group(task={"Orch": {"Inputs": ["corpus:local/in"]}}), group("log", code=code), kind="batch")

    store = store_of()
    put(store, "corpus")
    start(store, job("a"))
    put(store, "corpus")
    assert pins(register(store, job("b"))[0]) == ["corpus@2"]


def test_the_references_are_written_as_the_job_has_them():
    store = store_of()
    put(store, "corpus")
    assert pin_submission(store.snapshot(), reader("corpus@best:local/in")).references == ("corpus@best",)


def test_the_update_of_a_running_batch_job_may_wait_for_a_dependency():
    running = [version(0, job_id=name, kind="batch", Status="running") for name in ("web", "train")]
    update = version(0, kind="batch", Orch={"After": ["train"]})
    assert register(store_of(*running, make_alloc("a")), update)[0].version == 1
