"""The lines of a run that waits. A script stands for the servers, since outages and rare states are needed."""

import io
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from orch.cli.command import COMMON, Call
from orch.cli.display.terminal import Output
from orch.cli.flags import parse
from orch.cli.runs import run_placement
from orch.cli.runs.run_placement import announce, describe, warn_if_unfit
from orch.model.errors import NotFound, Timeout
from tests.support.cases import cases
from tests.support.cli import use_terminal

ERASE = "\r\x1b[K"
QUEUED, RUNNING = "Queued as job j", "Running as job j"
FULL = "the nodes are full"
OUTAGE = Timeout("no leader")


def progress(**fields):
    usual = {"State": "queued", "Cause": "", "Description": "", "Reason": None, "Slots": None}
    return {**usual, "HasStarted": False, "IsWaiting": False, **fields}


STARTED = progress(HasStarted=True)
PLACED = progress(Slots={"pending": 1})
WAITING = progress(IsWaiting=True, Cause=FULL)
UNFIT = progress(IsWaiting=True, State="cannot fit")
STOPPED = progress(Reason="stopped")


def result(value):
    if isinstance(value, Exception):
        raise value
    return value


def job_with(*states, home=None):
    """Each poll gets the next of the `states`."""
    states = list(states)
    return SimpleNamespace(
        id="j",
        namespace="",
        home=home,
        _state=lambda *_: (result(states.pop(0)), 1),
        _allocations=list,
    )


@pytest.fixture
def shown(monkeypatch):
    """Runs `announce` or `warn_if_unfit`, and returns the standard error."""

    def show(job, *, is_detached=False, **settings):
        stream = io.TextIOWrapper(io.BytesIO(), newline="")
        call = Call("run", parse(COMMON, ()), stderr=Output(stream))
        with ExitStack() as stack:
            warn_if_unfit(call, job) if is_detached else announce(call, job, settings, into=stack)
        stream.flush()
        return stream.buffer.getvalue().decode()

    for name in ("POLL_SECONDS", "QUEUE_POLL_SECONDS"):
        monkeypatch.setattr(run_placement, name, 0)
    return show


LONG = "x" * (80 - len(f"{QUEUED}: "))
AWAY = f"Cannot see the queue, and will try again: no leader\n{QUEUED}"


@cases(
    "states, lines",
    a_start=([STARTED], []),
    a_task_that_has_already_exited=([progress(HasStarted=True, Reason="stopped")], []),
    each_new_reason=(
        [progress(), progress(), WAITING, PLACED, STARTED],
        [f"{QUEUED}: {text}" for text in ("waiting for the scheduler", FULL, "a node is preparing the run")],
    ),
    a_wait_without_a_cause=(
        [progress(IsWaiting=True, Description="waits for a"), progress(IsWaiting=True), STARTED],
        [f"{QUEUED}: waits for a", f"{QUEUED}: waiting for a node"],
    ),
    a_reason_that_is_too_long_to_erase=(
        [progress(IsWaiting=True, Cause=LONG), STARTED],
        [f"{QUEUED}: {LONG}\n{QUEUED}"],
    ),
    each_outage_once=(
        [WAITING, OUTAGE, OUTAGE, WAITING, OUTAGE, STARTED],
        [f"{QUEUED}: {FULL}", AWAY, f"{QUEUED}: {FULL}", AWAY],
    ),
)
def test_a_terminal_shows(shown, monkeypatch, states, lines):
    use_terminal(monkeypatch)
    assert shown(job_with(*states)).split(ERASE) == [QUEUED, *lines, f"{RUNNING}\n"]


@cases(
    "end",
    a_failed_job=progress(Reason="dependency"),
    a_stopped_job=STOPPED,
    a_purged_job=NotFound("job not found"),
)
def test_the_line_of_the_queue_stays_for(shown, monkeypatch, end):
    use_terminal(monkeypatch)
    assert shown(job_with(end)) == f"{QUEUED}\n"


@cases(
    "states, lines",
    a_quick_start=([progress(), PLACED, STARTED], [RUNNING]),
    a_wait=([progress(), WAITING, progress(), WAITING, STARTED], [f"{QUEUED}: {FULL}", RUNNING]),
    an_outage=([OUTAGE, OUTAGE, STARTED], [QUEUED, AWAY.partition("\n")[0], RUNNING]),
    an_end_before_the_start=([STOPPED], [QUEUED]),
    an_end_in_the_queue=([WAITING, STOPPED], [f"{QUEUED}: {FULL}"]),
)
def test_a_pipe_shows(shown, states, lines):
    assert shown(job_with(*states)).splitlines() == lines


def test_a_pipe_learns_of_a_slow_start(shown, monkeypatch):
    monkeypatch.setattr(run_placement, "QUIET_START_SECONDS", 0)
    assert shown(job_with(PLACED, STARTED)) == f"{QUEUED}: a node is preparing the run\n{RUNNING}\n"


def test_a_pipe_learns_why_a_run_cannot_fit(shown):
    queued, reason, running = shown(job_with(UNFIT, UNFIT, STARTED)).splitlines()
    assert (queued, running) == (QUEUED, RUNNING) and reason.startswith("The run cannot fit the cluster: ")


@pytest.mark.parametrize(("settings", "placed"), [({}, ""), ({"gpus": 1}, "Placed on n1\n")])
def test_a_run_that_may_go_to_another_region_is_not_awaited(shown, monkeypatch, settings, placed):
    monkeypatch.setattr(run_placement, "_placement", lambda _: "on n1")
    assert shown(job_with(PLACED, home="eu"), **settings) == f"Submitted as job j\n{placed}"


@cases(
    "states, is_warned",
    a_run_that_cannot_fit=([progress(), UNFIT], True),
    a_placed_run=([progress(), PLACED], False),
    full_nodes=([WAITING], False),
    a_run_that_has_left_the_queue=([STOPPED], False),
    an_outage=([OUTAGE], False),
)
def test_a_detached_run_is_warned_only_of(shown, monkeypatch, states, is_warned):
    monkeypatch.setattr(run_placement, "PLACEMENT_SECONDS", 60)
    text = shown(job_with(*states), is_detached=True)
    assert text.count("cannot fit the cluster: `orch job status j` says why") == is_warned


def test_a_slow_scheduler_is_not_awaited(shown, monkeypatch):
    monkeypatch.setattr(run_placement, "PLACEMENT_SECONDS", -1)
    assert shown(job_with(progress(), UNFIT), is_detached=True) == ""


@pytest.mark.parametrize("name", ["gpus", "gpu_memory", "tpus", "fpgas", "cpus"])
def test_only_a_run_with_devices_names_its_placement(shown, monkeypatch, name):
    monkeypatch.setattr(run_placement, "_placement", lambda _: "on n1")
    assert shown(job_with(STARTED), **{name: 1}) == (f"{RUNNING}\n" if name == "cpus" else f"{RUNNING} on n1\n")


def test_a_share_of_a_gpu_is_named_by_its_memory():
    device = {"Type": "gpu", "Vendor": "nvidia", "Name": "H100", "MemoryMB": 1536}
    task = {"Cpu": {"ReservedCores": [0, 1]}, "Memory": {"MemoryMB": 2048}, "Devices": [device]}
    alloc = {"NodeName": "n1", "AllocatedResources": {"Tasks": {"main": task}}}
    assert describe([alloc]) == "on n1 with 1.5 GiB of a GPU (H100), 2 CPUs and 2 GiB of memory"


def test_a_terminal_keeps_the_reason_why_a_run_cannot_fit(shown, monkeypatch):
    use_terminal(monkeypatch)
    _, reason, _ = shown(job_with(UNFIT, UNFIT, STARTED)).split(ERASE)
    assert reason.startswith("The run cannot fit the cluster: ") and reason.endswith(f"stops it\n{QUEUED}")


def test_the_polls_of_a_waiting_run_slow_down_and_an_outage_is_not_polled_without_a_pause(shown, monkeypatch):
    job, waits = job_with(WAITING, WAITING, WAITING, OUTAGE, STARTED), []
    poll = job._state
    job._state = lambda index, seconds: waits.append((index, seconds)) or poll()
    monkeypatch.setattr(run_placement, "POLL_SECONDS", 1)
    monkeypatch.setattr(run_placement, "QUEUE_POLL_SECONDS", 3)
    monkeypatch.setattr(run_placement, "time", SimpleNamespace(sleep=waits.append))
    use_terminal(monkeypatch)
    shown(job)
    assert waits == [(0, 1), (1, 2), (1, 3), (1, 3), 3, (1, 3)]
