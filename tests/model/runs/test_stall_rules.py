"""Which jobs are watched for stalls, and when their allocations count as quiet."""

from orch.model.allocs.alloc import TaskEvent, TaskState
from orch.model.runs import stalls
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.state_commands import make_alloc, make_job


def task(history, state="running"):
    """A word of the history is an event's type with `_` for a space, or `Quiet:THRESHOLD`."""
    events = []
    for word in history.split():
        kind, _, threshold = word.partition(":")
        events.append(TaskEvent(type=kind.replace("_", " "), details={stalls.QUIET_FOR: threshold}))
    return TaskState(state=state, events=tuple(events))


@cases(
    "fields, is_watched",
    run=({"Orch": run_blocks.script()}, True),
    gang=({"Orch": {"Gang": True}}, True),
    batch_job=({}, False),
    batch_job_with_a_stall_timeout=({"Orch": {"StallTimeout": 10**11}}, True),
    shell=({"Orch": run_blocks.shell()}, False),
    service=({"Orch": run_blocks.endpoint("a" * 16), "Type": "service"}, False),
)
def test_watch_of_a(fields, is_watched):
    assert stalls.is_watched(make_job(kind="batch", **fields)) == is_watched


@cases(
    "state, quiet, is_stopping",
    active_task=(task("Started"), 0, False),
    last_threshold=(task("Started Quiet:5 Quiet:9 Driver"), 9, False),
    active_again=(task("Started Quiet:5 Active"), 0, False),
    stalled_task=(task("Started Quiet:5 Stalled"), 0, True),
    killed_task=(task("Started Quiet:5 Killing"), 0, True),
    signalled_task=(task("Started Quiet:5 Restart_Signaled"), 0, True),
    exited_task=(task("Started Quiet:5 Terminated"), 0, True),
    started_again=(task("Quiet:5 Started"), 0, False),
    restarted_task=(task("Quiet:5 Terminated Started"), 0, False),
    redacted_threshold=(task("Started Quiet:***"), 0, False),
    task_that_does_not_run=(task("Started Quiet:5", "pending"), 0, False),
)
def test_quiet_time_of(state, quiet, is_stopping):
    assert (stalls.quiet_time(state), stalls.is_stopping(state)) == (quiet, is_stopping)


@cases(
    "is_gang, second, status, units",
    gang_at_the_threshold=(True, task("Quiet:5"), "running", ["ab"]),
    gang_with_a_rank_below_the_threshold=(True, task("Quiet:4"), "running", []),
    gang_with_an_active_rank=(True, task("Started"), "running", []),
    gang_with_a_pending_rank=(True, task("Quiet:5"), "pending", []),
    gang_with_a_finished_rank=(True, task("", "dead"), "complete", ["a"]),
    gang_with_a_finished_task=(True, task("", "dead"), "running", ["ab"]),
    independent_allocations=(False, task("Quiet:5"), "running", ["a", "b"]),
    quiet_allocation_beside_an_active_allocation=(False, task("Started"), "running", ["a"]),
)
def test_stall_of_a(is_gang, second, status, units):
    sidecar = {"Name": "log", "Lifecycle": {"Hook": "prestart", "Sidecar": True}}
    groups = [{"Name": "api", "Count": 2, "Tasks": [{"Name": "main"}, sidecar]}]
    job = make_job(kind="batch", TaskGroups=groups, Orch={"Gang": is_gang})
    allocs = [
        make_alloc("b", name="web.api[10]", client_status=status, task_states={"main": second}),
        make_alloc("a", name="web.api[9]", client_status="running", task_states={"main": task("Quiet:9")}),
    ]
    assert ["".join(alloc.id for alloc in unit) for unit in stalls.stalled(job, allocs, 5)] == units


def test_an_allocation_of_a_removed_group_has_not_stalled():
    alloc = make_alloc("a", task_group="removed", client_status="running", task_states={"main": task("Quiet:9")})
    assert stalls.stalled(make_job(kind="batch"), [alloc], 5) == []


def test_a_gang_is_described_by_its_ranks():
    assert stalls.describe_quiet(1, "1h") == "the program has not written to its log, checkpoint or outputs for 1h"
    assert stalls.describe_quiet(2, "1h").startswith("no rank has written")
