"""Tasks, task states and placement metrics that are kept as bytes cannot be told from the objects."""

import copy
import gc
import pickle

import pytest
from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.core.lifecycle.restart import ExitResult
from orch.core.state.snapshots.archive import dump, load
from orch.core.state.store import StateStore
from orch.formats.run_meta import migrated
from orch.model.allocs.alloc import Allocation, AllocMetric, NodeScore, TaskState
from orch.model.allocs.blocks import AllocBlock, from_blocks, to_blocks
from orch.model.allocs.packed_metric import packed_metric
from orch.model.allocs.task_states import packed
from orch.model.command import JobRegister
from orch.model.encoding.codec import decode_command, encode_command, pack, to_json, unpack
from orch.model.errors import Forbidden
from orch.model.jobs.constraint import Constraint
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.runs.kinds import has_result
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.run_as import as_submitter
from orch.model.tenants.security import NamespacePolicy
from orch.server.api.encoding.wire import full
from orch.server.api.filtering.evaluate import compile_filter
from tests.support.batch_world import BatchWorld, group
from tests.support.workload import mixed_job

READS = {
    "field": lambda task: task.resources,
    "probed fields": lambda task: [getattr(task, name) for name in Task.PROBED],
    "type": type,
    "equality": lambda task: task,
    "hash": hash,
    "repr": repr,
    "vars": vars,
    "items": dict,
    "json": Task.to_json,
    "bytes": pack,
    "changed": lambda task: task.changed(name="other"),
    "given": lambda task: task.model_fields_set,
    "copy": copy.copy,
    "deep copy": copy.deepcopy,
    "pickle": lambda task: pickle.loads(pickle.dumps(task)),
    "dump": lambda task: TaskGroup(tasks=(task,)).model_dump(warnings=False),
    "missing": lambda task: hasattr(task, "nothing"),
}


@pytest.mark.parametrize("more", [{}, {"Vault": {"Role": "reader"}, "ScalingPolicies": [{"Max": 3}]}])
@pytest.mark.parametrize("read", READS.values(), ids=READS)
def test_any_first_read_of_a_lazy_task_sees_the_whole_task(read, more):
    plain = prepare(mixed_job("web", 1, 3)).job.task_groups[0].tasks[0].to_short_json() | more
    assert read(Task.lazy(plain)) == read(Task.trusted(plain))


def test_a_replica_stores_and_restores_a_job_without_decoding_a_task(monkeypatch):
    job = prepare(mixed_job("undecoded", 1, 4)).job
    store, entry = StateStore(), encode_command(JobRegister(job=job))
    Task.lazy({})  # looks up the defaults
    with monkeypatch.context() as patch:
        patch.setattr(Task, "trusted", lambda *_: pytest.fail("a task was decoded"))
        store.apply(1, decode_command(entry))
        store = load(dump(store)())
    assert store.snapshot().job("default", job.id).asks_same(job)


def test_a_server_admits_and_indexes_a_job_without_decoding_a_task(monkeypatch):
    job = decode_command(encode_command(JobRegister(job=prepare(mixed_job("unread", 1, 5)).job))).job
    Task.lazy({})  # looks up the defaults
    monkeypatch.setattr(Task, "trusted", lambda *_: pytest.fail("a task was decoded"))
    assert as_submitter(job, NamespacePolicy(), None, is_manager=False) is job
    assert not has_result(job)


def job_with_encoded_task(**fields):
    return Job().changed(task_groups=(TaskGroup().changed(tasks=(Task.lazy(fields),)),))


def test_what_is_searched_for_is_found_in_an_encoded_task():
    runner = "local/orch_runner.py"
    assert migrated(job_with_encoded_task(Templates=[{"DestPath": runner}]).changed(type="batch")).run
    assert not migrated(job_with_encoded_task(Env={"PROGRAM": runner}).changed(type="batch")).run
    with pytest.raises(Forbidden, match="only a run_as block"):
        as_submitter(job_with_encoded_task(User="uid=0"), NamespacePolicy(), None, is_manager=False)


LIFE = (events.received(), events.setup(), events.started(), events.terminated(ExitResult()))
FINISHED = TaskState(state="dead", events=tuple(replace(one, time=10**18 + 7**n) for n, one in enumerate(LIFE, 9)))


@pytest.mark.parametrize("tasks", [0, 1, 3, 500])
@pytest.mark.parametrize("state", [TaskState(state="running"), FINISHED])
def test_packed_states_read_and_encode_like_the_objects(state, tasks):
    plain = Allocation(task_states={f"tâche-{-number}": state for number in range(tasks)})
    stored = replace(plain, task_states=packed(plain.task_states))
    assert stored == plain == unpack(pack(stored), Allocation)
    for read in (pack, to_json, full, repr):
        assert read(stored) == read(plain)
    for read in (len, bool, list, dict, lambda states: states.get("other")):
        assert read(stored.task_states) == read(plain.task_states)


def test_the_preset_dictionary_has_the_events_that_nodes_send():
    assert len(packed({"main": FINISHED})._data) * 5 < len(pack(FINISHED))


def placed(number, ranked=1):
    score = NodeScore(node_id=f"node-{number}", scores={"binpack": 0.1}, norm_score=number / 7)
    metrics = AllocMetric(nodes_evaluated=9, nodes_available={"zürich": 9}, score_meta_data=(score,) * ranked)
    return Allocation(id=str(number), node_id=score.node_id, metrics=metrics)


@pytest.mark.parametrize("ranked", [0, 1, 2])
def test_packed_metrics_read_and_encode_like_the_records(ranked):
    plain = [placed(number, ranked) for number in range(3)]
    stored = [replace(one, metrics=packed_metric(one.metrics)) for one in plain]
    assert plain == stored == pickle.loads(pickle.dumps(stored)) == copy.deepcopy(stored)
    assert (stored[0].metrics != stored[1].metrics) == bool(ranked)
    for read in (pack, to_json, full, repr):
        assert read(stored) == read(plain)
    assert pack(to_blocks(stored)) == pack(to_blocks(plain))
    assert list(from_blocks(unpack(pack(to_blocks(stored)), tuple[AllocBlock, ...]))) == plain


def test_a_filter_reads_packed_metrics():
    wanted = compile_filter('Metrics.NodesEvaluated == 9 and Metrics.ScoreMetaData.0.NodeID == "node-1"')
    stored = [replace(one, metrics=packed_metric(one.metrics)) for one in map(placed, range(3))]
    assert [one.id for one in stored if wanted.matches(one)] == ["1"]


def test_stored_allocations_share_their_metrics_and_add_nothing_to_a_full_collection():
    def check(store):
        allocs = store.snapshot().allocs_by_job("default", "sweep")
        assert len(allocs) == 30 and len({id(one.metrics._common) for one in allocs}) == 1
        for one in allocs:
            assert one.metrics.unpacked().score_meta_data[0].node_id == one.node_id
            assert one.task_states and not any(map(gc.is_tracked, (one, one.metrics, one.task_states)))

    world = BatchWorld(3)
    world.submit("sweep", group(30, cpu=10))
    world.wait(2)
    check(world.store)
    world.submit("sweep", group(30, cpu=10), more={"Priority": 60})
    world.wait(30)
    assert {(one.job_version, one.client_status) for one in world.allocs("sweep")} == {(1, "complete")}
    check(world.store)
    check(load(dump(world.store)()))


def test_the_short_json_of_a_flat_block_belongs_to_the_caller():
    for target in ("short", "long" * 1000):
        block = Constraint.trusted({"LTarget": target, "Operand": "regexp"})
        block.to_short_json().clear()
        assert block.to_short_json() == {"LTarget": target, "Operand": "regexp"}
