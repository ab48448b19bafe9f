"""The requeues of a job."""

from orch.core.job_state.requeues import requeues_of
from orch.model.allocs import exit_rules
from orch.model.allocs.alloc import TaskEvent, TaskState
from tests.support.cases import cases
from tests.support.state_commands import make_alloc


def ended(kind="Not Restarting", rule=exit_rules.REQUEUE, requeues=0):
    task = TaskState(failed=True, events=(TaskEvent(type=kind, restart_reason=rule),))
    return make_alloc("a", requeues=requeues, task_states={"main": task})


@cases(
    "kind, cause",
    an_exit_code=("Not Restarting", "exited with a code"),
    the_time_limit=(exit_rules.OUT_OF_TIME, "reached its time limit"),
    a_failed_disk=(exit_rules.HOST_FAULT, "the disk of the run's host has failed"),
    a_reboot=(exit_rules.REBOOTED, "has rebooted"),
)
def test_a_requeue_names(kind, cause):
    first, second = requeues_of([ended(kind, requeues=1), ended(), make_alloc("running", requeues=2)])
    assert (first.number, second.number) == (1, 2) and cause in second.cause


@cases(
    "allocs",
    an_ordinary_failure=[ended(rule="")],
    a_member_that_fails_its_gang=[ended(), ended(rule=exit_rules.FAIL)],
    an_exit_beyond_the_limit=[ended(requeues=exit_rules.MAX_REQUEUES)],
)
def test_no_requeue_follows(allocs):
    assert requeues_of(allocs) == ()
