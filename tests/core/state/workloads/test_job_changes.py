"""A reader learns of every job whose rows have changed, until it has acknowledged the newest change."""

from msgspec.structs import replace

from orch.model.command import AllocClientUpdate, ApplyPlanResults, EvalDelete, EvalUpdate, JobDeregister, NodeRegister
from orch.model.jobs.job_history import JobHistory
from tests.support.cases import cases
from tests.support.given_state import after, deployment, store_of
from tests.support.state_commands import make_alloc, make_eval, make_job, make_node


def pending(state):
    return {(changes.namespace, job_id) for changes in state.changed_jobs() for job_id in changes.pending}


def read_store():
    """The jobs a and b, whose first changes the reader has acknowledged."""
    jobs = (make_job(name, Status="running") for name in "ab")
    store = store_of(*jobs, make_node(), make_alloc("x", "a"), make_eval("e", "a"), make_eval("f", "a"))
    assert pending(store.snapshot()) == {("default", "a"), ("default", "b")}
    (changes,) = store.snapshot().changed_jobs()
    for job_id, change in list(changes.pending.items()):
        changes.acknowledge(job_id, change)
    return store


@cases(
    "command, jobs",
    new_allocation=(ApplyPlanResults(job=make_job("a"), allocs_updated=(make_alloc("y", "a"),)), ["a"]),
    report=(AllocClientUpdate(alloc=(make_alloc("x", "a"),)), ["a"]),
    new_evaluation=(EvalUpdate(evals=(make_eval("g", "a"),)), ["a"]),
    deleted_evaluation=(EvalDelete(evals=("e",)), ["a"]),
    purge=(JobDeregister(namespace="default", job_id="b", purge=True), ["b"]),
    new_node=(NodeRegister(node=make_node("n2")), []),
)
def test_changed_jobs_after_a(command, jobs):
    assert pending(after(read_store(), command)) == {("default", job_id) for job_id in jobs}


def test_a_job_that_changes_while_it_is_read_stays_pending():
    store = read_store()
    (changes,) = after(store, EvalDelete(evals=("e",))).changed_jobs()
    seen = changes.pending["a"]
    after(store, EvalDelete(evals=("f",)))
    changes.acknowledge("a", seen)
    assert pending(store.snapshot()) == {("default", "a")}


@cases(
    "row",
    deployment=replace(deployment(), namespace="team"),
    history=JobHistory(namespace="team", job_id="web", job_index=1),
    allocation=make_alloc("x", namespace="team"),
)
def test_a_job_counts_as_changed_in_the_namespace_of_its(row):
    assert pending(store_of(make_job(), row).snapshot()) == {("default", "web"), ("team", "web")}
