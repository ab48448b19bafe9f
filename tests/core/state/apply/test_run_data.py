"""How long a release's upload and a gang's unfinished rounds stay, and which records a restore carries."""

from msgspec.structs import replace

from orch.core.run_data.log_segments import Segment, record_name
from orch.core.state.apply.run_data import carried_records
from orch.core.state.run_data import stored
from orch.model.command import EvalDelete, JobDeregister, JobRegister, StateRestore, VarApplyState
from orch.model.jobs.job_history import LogTail
from orch.model.run_data.names import PACKAGES_PREFIX, variable_path
from orch.model.run_data.stored import FINAL_NUMBER, Content, DataCommit, DataRecord, DataSweep, Part, upload_name
from orch.model.tenants.security import Namespace, StoredVariable
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, state_of, store_of, version
from tests.support.snapshots import saved, upload
from tests.support.state_commands import make_alloc, make_node

FIRST, SECOND = "a" * 16, "b" * 16


def record(name, *, store=None, namespace="default", **fields):
    space = stored.space_of((store or store_of()).snapshot(), namespace)
    fields = {"content": Content(size=1, inline=b"m"), **fields}
    return DataRecord(name=name, namespace=namespace, job_id="web", space=space, **fields)


def commit(store, name, *, limit=0, **fields):
    after(store, DataCommit(records=(record(name, store=store, **fields),), checked_index=store.index, limit=limit))


def send(store, release, namespace="default"):
    """As a client does before it registers a release."""
    commit(store, upload_name(release), namespace=namespace)
    variable = StoredVariable(namespace=namespace, path=variable_path("web", release))
    after(store, VarApplyState(op="set", var=variable))


def serve(store, release, namespace="default", **fields):
    after(store, JobRegister(job=version(0, Orch=run_blocks.endpoint(release), Namespace=namespace, **fields)))


def owned(store, namespace="default"):
    """For each record, whether it belongs to the job. Other records expire."""
    records = stored.records(store.snapshot()).values()
    return {one.name: bool(one.job_index) for one in records if one.namespace == namespace}


def variables(store, namespace="default"):
    return {variable.path.rpartition("/")[2] for variable in store.snapshot().variables(namespace)}


@cases("is_sent_first", before_the_first_version=True, beside_a_running_service=False)
def test_an_upload_belongs_to_a_service_only_once_a_version_names_it(is_sent_first):
    store = store_of()
    for release in (FIRST, SECOND) if is_sent_first else (FIRST,):
        send(store, release)
    serve(store, FIRST)
    send(store, SECOND)
    serve(store, FIRST, Priority=60)
    assert owned(store) == {upload_name(FIRST): True, upload_name(SECOND): False}
    serve(store, SECOND)
    send(store, SECOND)
    assert list(owned(store).values()) == [True, True] and len(stored.records(store.snapshot())) == 2


def test_a_release_goes_with_its_last_version_and_takes_its_packages_and_its_variable_along():
    store = store_of(Namespace(name="team"))
    for namespace in ("default", "team"):
        for release in (FIRST, SECOND):
            send(store, release, namespace)
            serve(store, release, namespace)
            commit(store, PACKAGES_PREFIX + release, namespace=namespace)
    for priority in range(1, 6):
        assert len(owned(store, "team")) == 4
        serve(store, SECOND, "team", Priority=priority)
    assert (set(owned(store, "team")), variables(store, "team")) == (
        {upload_name(SECOND), PACKAGES_PREFIX + SECOND},
        {SECOND},
    )
    after(store, JobDeregister(namespace="team", job_id="web", purge=True))
    assert (owned(store, "team"), variables(store, "team")) == ({}, set())
    assert (len(owned(store)), variables(store)) == (4, {FIRST, SECOND})


@cases("rows, left", only_upload=([], set()), copy_of_the_job=([record(upload_name(FIRST), job_index=7)], {FIRST}))
def test_the_variable_of_an_expired_upload_with(rows, left):
    waiting = record(upload_name(FIRST), content=Content())
    store = store_of(version(0, CreateIndex=7, Orch=run_blocks.endpoint(FIRST)), waiting, *rows)
    after(store, VarApplyState(op="set", var=StoredVariable(namespace="default", path=variable_path("web", FIRST))))
    after(store, DataSweep(decided_index=store.index, records=(waiting.key,)))
    assert variables(store) == left


@cases(
    "parts, limit, left",
    two_newest_rounds=(["1.1.0", "1.2.0", "1.3.0"], 0, ["1.2.0", "1.3.0"]),
    newest_round_at_the_limit=(["1.1.0", "1.2.0"], 1, ["1.2.0"]),
    round_of_an_earlier_attempt=(["1.1.0", "2.1.0"], 0, ["2.1.0"]),
    round_before_a_complete_round=(["1.1.0", "1.2.0", "1.2.1"], 0, ["1.2.0", "1.2.1"]),
)
def test_unfinished_rounds_of_two_ranks(parts, limit, left):
    store = store_of(version(0, kind="batch", CreateIndex=7))
    for name in parts:
        attempt, number, rank = map(int, name.split("."))
        part = Part(slot="s", attempt=attempt, number=number, rank=rank, ranks=2)
        commit(store, part.name, kind="generation", part=part, limit=limit)
    assert sorted(name.removeprefix("s.") for name in owned(store)) == left


@cases("level, left", level_5=(5, [2, 3]), level_6=(6, [1, 2, 3]))
def test_servers_of_two_releases_keep_the_same_failures_at(level, left):
    store = store_of(version(0, kind="batch", CreateIndex=7), level=level)
    for attempt in (1, 2, 3):
        part = Part(slot="s", attempt=attempt, origin="failure", suspicion="changed")
        commit(store, part.name, kind="generation", part=part)
    assert sorted(one.part.attempt for one in stored.records(store.snapshot()).values()) == left


@cases(
    "name, is_carried",
    named_release=(upload_name(FIRST), True),
    later_release=(upload_name(SECOND), False),
    its_packages=(PACKAGES_PREFIX + SECOND, False),
)
def test_a_restore_carries_the_record_of_a(name, is_carried):
    job, newer = version(0, CreateIndex=7, Orch=run_blocks.endpoint(FIRST)), record(name, job_index=7)
    assert carried_records(state_of(job, newer), state_of(job)) == [newer] * is_carried


def test_a_restore_keeps_the_last_files_of_a_rank_that_has_finished_in_a_later_start():
    job, part = version(0, kind="batch", CreateIndex=7), Part(slot="s", number=FINAL_NUMBER, ranks=2)
    earlier = record(part.name, kind="generation", part=part, job_index=7, alloc_id="a", index=10)
    snapshot = saved(store_of(job, make_alloc("a"), earlier))
    store = store_of(job, make_alloc("a", client_status="complete"), replace(earlier, index=20))
    state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
    assert [one.index for one in stored.records(state).values()] == [20]


ENDED = make_alloc("a", client_status="complete")


@cases(
    "present, node_status, is_run, is_dropped",
    a_collected_allocation=([], "ready", False, True),
    an_ended_run=([ENDED], "ready", True, True),
    an_ended_task_whose_log_may_have_rotated=([ENDED], "ready", False, False),
    an_allocation_that_still_runs=([make_alloc("a")], "ready", True, False),
    a_lost_node=([], "down", True, False),
)
def test_a_restore_that_revives_an_allocation_drops_its_long_log_for(present, node_status, is_run, is_dropped):
    tail = LogTail(alloc_id="a", task="t", kind="stdout", data=b"")
    first, second = (record(record_name(tail, Segment(0, at, at + 1)), job_index=7) for at in (0, 1))
    job = version(0, kind="batch", CreateIndex=7, Orch=run_blocks.script() if is_run else None)
    node = replace(make_node(), id=ENDED.node_id, status=node_status)
    snapshot = saved(store_of(job, node, make_alloc("a"), first))
    store = store_of(job, node, *present, first, second)
    state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
    assert len(stored.records(state)) == (0 if is_dropped else 2)


def test_a_pruned_release_keeps_its_upload_until_its_last_replica_is_collected():
    replica = make_alloc("a", job_create_index=7)
    store = store_of(version(0, CreateIndex=7, Orch=run_blocks.endpoint(FIRST)), replica)
    send(store, FIRST)
    send(store, SECOND)
    for priority in range(1, 8):
        serve(store, SECOND, Priority=priority)
    assert owned(store) == {upload_name(FIRST): True, upload_name(SECOND): True}
    after(store, EvalDelete(allocs=("a",)))
    assert (set(owned(store)), variables(store)) == ({upload_name(SECOND)}, {SECOND})
