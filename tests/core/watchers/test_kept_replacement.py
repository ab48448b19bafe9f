"""Whether a kept worker that has ended is replaced, and which call fails with it."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.core.watchers.calls import CallQueue
from orch.core.watchers.kept_calls import KeptCalls
from orch.core.watchers.kept_replacement import ending_workers, last_entry, may_replace
from orch.model.allocs.alloc import Allocation, DesiredTransition, TaskEvent, TaskState
from orch.model.allocs.exit_rules import REQUEUE
from orch.model.allocs.termination import OUT_OF_TIME
from orch.model.jobs.job import Job, JobOptions, TaskGroup
from orch.model.jobs.run import KeptWorkerRun, Run
from orch.model.runs.arrays import REPLACE
from orch.model.runs.calls import LogEntry, Outcome, Submission
from orch.model.values import SECOND

OPTIONS = JobOptions(run=Run(kept_worker=KeptWorkerRun(keep_warm=SECOND)))
JOB = Job(id="kept", task_groups=(TaskGroup(name="main", max_run_duration=8 * SECOND),), orch=OPTIONS)
RUNNING = Allocation(id="w", node_id="n", task_group="main", desired_status="run", client_status="running")


def exited(status, **event):
    state = TaskState(state="dead", failed=status == "failed", events=(TaskEvent(type="Terminated", **event),))
    return replace(RUNNING, client_status=status, task_states={"main": state})


KILLED = exited("failed", signal=9, details={"oom_killed": "true"}, display_message="OOM Killed")
EXITED = exited("failed", exit_code=1)
TIMED_OUT = replace(RUNNING, client_status="complete", client_description=OUT_OF_TIME)
FIRST = LogEntry(worker="w", holding=(0,))
SECOND_CALL = LogEntry(worker="w", holding=(1,), outcomes=(Outcome(call=0),))
RELEASE = LogEntry(worker="w")
EARLIER = LogEntry(worker="earlier", holding=(0,)), LogEntry(worker="earlier")


@pytest.mark.parametrize(
    ("entries", "ended", "error"),
    [
        pytest.param((FIRST,), KILLED, b"has ended (OOM): OOM Killed", id="the first call has killed its worker"),
        pytest.param((FIRST,), EXITED, b"", id="the worker has crashed"),
        pytest.param((*EARLIER, FIRST), EXITED, b"has ended (exit code)", id="a second worker has crashed"),
        pytest.param((FIRST, RELEASE), TIMED_OUT, b"its time limit of 8s", id="the first call had the whole limit"),
        pytest.param((FIRST, SECOND_CALL), KILLED, b"", id="a later call starts again"),
        pytest.param((FIRST, SECOND_CALL, RELEASE), TIMED_OUT, None, id="a later call had only a part of the limit"),
        pytest.param((FIRST, RELEASE), EXITED, None, id="the set-up has failed"),
        pytest.param((FIRST,), replace(RUNNING, client_status="complete"), b"", id="the worker has not failed"),
        pytest.param((), KILLED, None, id="the worker had no call"),
    ],
)
def test_only_a_workers_first_call_fails_with_it(entries, ended, error):
    calls = KeptCalls(CallQueue(0), 60.0, now=0.0)
    for entry in (*[LogEntry(submission=Submission())] * 3, *entries):
        calls.queue.apply(entry)
        calls.apply("name", entry, now=0.0)
    entry = last_entry(calls, JOB, ended)
    if not error:
        assert entry == (None if error is None else RELEASE)
        return
    (outcome,) = entry.outcomes
    assert (outcome.call, outcome.is_error, entry.holding) == (0, True, ()) and error in outcome.head


@pytest.mark.parametrize(
    ("history", "is_replaced"),
    [("x", True), ("xx", True), ("xxx", False), ("xxf", True), ("xxfxx", True), ("fxxx", False), ("xpppx", True)],
)
def test_the_bound_counts_consecutive_workers_that_finish_no_call(history, is_replaced):
    """`f` has finished a call, `x` has not, and `p` was preempted."""
    marks = {"p": DesiredTransition()}
    workers = [
        replace(KILLED, id=f"{kind}{number}", create_index=number, desired_transition=marks.get(kind, REPLACE))
        for number, kind in enumerate(history)
    ]
    assert may_replace(workers[-1], workers, lambda worker: worker.startswith("f")) == is_replaced


@pytest.mark.parametrize(
    ("stored", "update", "job", "is_ending"),
    [
        (RUNNING, KILLED, JOB, True),
        (RUNNING, TIMED_OUT, JOB, True),
        (RUNNING, RUNNING, JOB, False),
        (KILLED, KILLED, JOB, False),
        (replace(RUNNING, node_id="other"), KILLED, JOB, False),
        (replace(RUNNING, desired_transition=DesiredTransition(migrate=True)), KILLED, JOB, False),
        (RUNNING, exited("failed", restart_reason=REQUEUE), JOB, False),
        (RUNNING, KILLED, JOB.changed(stop=True), False),
        (RUNNING, KILLED, JOB.changed(orch=None), False),
    ],
)
def test_which_reports_end_a_kept_worker(stored, update, job, is_ending):
    state = SimpleNamespace(alloc=lambda _: stored, job=lambda *_: job)
    assert list(ending_workers(state, "n", [update])) == ([update] if is_ending else [])
