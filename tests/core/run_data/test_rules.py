"""The rules by which the leader accepts run data."""

import pytest
from msgspec.structs import replace

from orch.core.run_data import rules
from orch.model.allocs.alloc import TaskState
from orch.model.command import JobRegister
from orch.model.errors import Conflict, NotFound
from tests.support.broker_cluster import Cluster, make_alloc, make_job, make_node

JOB = ("default", "web")
STARTED = {"t": TaskState(state="running", started_at=1)}
STOPPED = {"desired_status": "stop"}


def two_attempts(first, second, kind="batch"):
    """A state with two started allocations of one slot on two nodes, which then differ by these fields."""
    cluster = Cluster(make_node("first"), make_node("second"))
    cluster.apply(JobRegister(job=make_job(Type=kind), namespace="default"))
    job = cluster.store.snapshot().job(*JOB)
    for name, fields in (("first", first), ("second", second)):
        alloc = make_alloc("0", name, job_version=job.version, job_create_index=job.create_index, task_states=STARTED)
        cluster.place(replace(alloc, id=name, **fields))
    return cluster.store.snapshot()


@pytest.mark.parametrize("first", [STOPPED, {"client_status": "lost"}])
@pytest.mark.parametrize(("kind", "node"), [("batch", "second"), ("sysbatch", "first")])
def test_a_replaced_attempt_commits_no_generation(first, kind, node):
    state = two_attempts(first, {"node_id": node}, kind)
    with pytest.raises(Conflict, match="second has taken over"):
        rules.writer_index(state, JOB, "first", is_generation=True)
    assert rules.writer_index(state, JOB, "first", is_generation=False) == state.job(*JOB).create_index


@pytest.mark.parametrize(
    ("first", "second", "kind"),
    [
        pytest.param({}, STOPPED, "batch", id="the first attempt is still wanted"),
        pytest.param(STOPPED, {"task_states": {"t": TaskState()}}, "batch", id="the successor has not started"),
        pytest.param(STOPPED, {"name": "web.g[1]"}, "batch", id="another slot"),
        pytest.param(STOPPED, {}, "sysbatch", id="another node of a job with a slot on each node"),
    ],
)
def test_an_attempt_without_a_started_successor_commits(first, second, kind):
    state = two_attempts(first, second, kind)
    for name in ("first", "second"):
        assert rules.writer_index(state, JOB, name, is_generation=True) == state.job(*JOB).create_index


@pytest.mark.parametrize(("job", "alloc_id"), [(JOB, "gone"), (("other", "web"), "first"), (("default", "a"), "first")])
def test_an_allocation_commits_only_for_its_own_job(job, alloc_id):
    with pytest.raises(NotFound):
        rules.writer_index(two_attempts({}, {}), job, alloc_id, is_generation=False)


def test_an_allocation_of_a_purged_namesake_is_no_successor():
    state = two_attempts(STOPPED, {"job_create_index": 99})
    assert rules.writer_index(state, JOB, "first", is_generation=True) == state.job(*JOB).create_index


def test_a_system_job_has_a_slot_on_each_node():
    state = two_attempts(STOPPED, {}, "system")
    assert rules.writer_index(state, JOB, "first", is_generation=True) == state.job(*JOB).create_index
