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
from orch.model.errors import Forbidden, NotFound, Timeout
from tests.support.cases import cases
from tests.support.cli import use_terminal

ERASE = "\r\x1b[K"
QUEUED, RUNNING = "Queued as job j", "Running as job j"
UNFIT = {"JobID": "j", "Reason": "infeasible", "Message": ""}
FULL = {"JobID": "j", "Reason": "resources", "Message": "the nodes are full"}
FAILED = {"Status": "complete", "FailedTGAllocs": {"g": {}}}
OUTAGE = Timeout("no leader")


def progress(*, task=None, job=None, is_waiting=False, newest=(), description=""):
    state = {"State": "pending", "StartedAt": "0001-01-01T00:00:00Z", **(task or {})}
    return SimpleNamespace(
        allocs=[{"TaskStates": None}, {"TaskStates": {"main": state, "last": {"State": "pending", "StartedAt": None}}}],
        job={"Status": "pending", "Stop": False, **(job or {})},
        is_waiting=is_waiting,
        newest=newest,
        description=description,
    )


STARTED, WAITING = progress(task={"State": "running"}), progress(is_waiting=True)


def result(value):
    if isinstance(value, Exception):
        raise value
    return value


def job_with(*states, queue=(), evaluations=([],), home=None):
    """Each poll gets the next of the `states` or `evaluations`. The token may not read the nodes."""
    states, evaluations = list(states), list(evaluations)
    routes = {"/v1/queue": queue, "/v1/nodes": Forbidden("Permission denied")}
    return SimpleNamespace(
        id="j",
        namespace="",
        home=home,
        client=SimpleNamespace(request=lambda _, path, *__: (result(routes[path]), None)),
        _progress=lambda *_: (result(states.pop(0)), 1),
        _read=lambda _: result(evaluations.pop(0) if evaluations[1:] else evaluations[0]),
        _get=dict,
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
    "states, queue, lines",
    a_start=([STARTED], (), []),
    a_task_that_has_already_exited=(
        [progress(task={"State": "dead", "StartedAt": "2027"}, job={"Stop": True})],
        (),
        [],
    ),
    each_new_reason=(
        [progress(), progress(), WAITING, progress(newest=[1]), STARTED],
        [{**UNFIT, "JobID": "j2"}, FULL],
        [f"{QUEUED}: {text}" for text in ("waiting for the scheduler", FULL["Message"], "a node is preparing the run")],
    ),
    a_queue_that_the_token_may_not_read=(
        [progress(is_waiting=True, description="waits for a"), WAITING, STARTED],
        Forbidden("Permission denied"),
        [f"{QUEUED}: waits for a", f"{QUEUED}: waiting for a node"],
    ),
    a_reason_that_is_too_long_to_erase=(
        [WAITING, STARTED],
        [{**FULL, "Message": LONG}],
        [f"{QUEUED}: {LONG}\n{QUEUED}"],
    ),
    each_outage_once=(
        [WAITING, OUTAGE, OUTAGE, WAITING, OUTAGE, STARTED],
        [FULL],
        [f"{QUEUED}: {FULL['Message']}", AWAY, f"{QUEUED}: {FULL['Message']}", AWAY],
    ),
)
def test_a_terminal_shows(shown, monkeypatch, states, queue, lines):
    use_terminal(monkeypatch)
    assert shown(job_with(*states, queue=queue)).split(ERASE) == [QUEUED, *lines, f"{RUNNING}\n"]


@cases(
    "end",
    a_dead_job=progress(job={"Status": "dead"}),
    a_stopped_job=progress(job={"Stop": True}),
    a_purged_job=NotFound("job not found"),
)
def test_the_line_of_the_queue_stays_for(shown, monkeypatch, end):
    use_terminal(monkeypatch)
    assert shown(job_with(end)) == f"{QUEUED}\n"


@cases(
    "states, queue, lines",
    a_quick_start=([progress(), progress(newest=[1]), STARTED], (), [RUNNING]),
    a_wait=([progress(), WAITING, progress(), WAITING, STARTED], [FULL], [f"{QUEUED}: {FULL['Message']}", RUNNING]),
    an_outage=([OUTAGE, OUTAGE, STARTED], (), [QUEUED, AWAY.partition("\n")[0], RUNNING]),
    an_end_before_the_start=([progress(job={"Stop": True})], (), [QUEUED]),
    an_end_in_the_queue=([WAITING, progress(job={"Stop": True})], [FULL], [f"{QUEUED}: {FULL['Message']}"]),
)
def test_a_pipe_shows(shown, states, queue, lines):
    assert shown(job_with(*states, queue=queue)).splitlines() == lines


def test_a_pipe_learns_of_a_slow_start(shown, monkeypatch):
    monkeypatch.setattr(run_placement, "QUIET_START_SECONDS", 0)
    assert shown(job_with(progress(newest=[1]), STARTED)) == f"{QUEUED}: a node is preparing the run\n{RUNNING}\n"


def test_a_pipe_learns_why_a_run_cannot_fit(shown):
    queued, reason, running = shown(job_with(WAITING, WAITING, STARTED, queue=[UNFIT])).splitlines()
    assert (queued, running) == (QUEUED, RUNNING) and reason.startswith("The run cannot fit the cluster: ")


@pytest.mark.parametrize(("settings", "placed"), [({}, ""), ({"gpus": 1}, "Placed on n1\n")])
def test_a_run_that_may_go_to_another_region_is_not_awaited(shown, monkeypatch, settings, placed):
    monkeypatch.setattr(run_placement, "_placement", lambda _: "on n1")
    assert shown(job_with(home="eu"), **settings) == f"Submitted as job j\n{placed}"


@cases(
    "evaluations, queue, is_warned",
    a_run_that_cannot_fit=([[{"Status": "pending"}], [FAILED, {"Status": "blocked"}]], [UNFIT], True),
    a_placed_run=([[{"Status": "complete"}]], [UNFIT], False),
    full_nodes=([[FAILED]], [FULL], False),
    a_run_that_has_left_the_queue=([[FAILED]], [], False),
    an_outage=([OUTAGE], [UNFIT], False),
    an_outage_after_the_schedulers_attempt=([[FAILED]], OUTAGE, False),
)
def test_a_detached_run_is_warned_only_of(shown, monkeypatch, evaluations, queue, is_warned):
    monkeypatch.setattr(run_placement, "PLACEMENT_SECONDS", 60)
    text = shown(job_with(evaluations=evaluations, queue=queue), is_detached=True)
    assert text.count("cannot fit the cluster: `orch job status j` says why") == is_warned


def test_a_slow_scheduler_is_not_awaited(shown, monkeypatch):
    monkeypatch.setattr(run_placement, "PLACEMENT_SECONDS", -1)
    assert shown(job_with(evaluations=[[{"Status": "pending"}], [FAILED]], queue=[UNFIT]), is_detached=True) == ""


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
    _, reason, _ = shown(job_with(WAITING, WAITING, STARTED, queue=[UNFIT])).split(ERASE)
    assert reason.startswith("The run cannot fit the cluster: ") and reason.endswith(f"stops it\n{QUEUED}")


def test_the_polls_of_a_waiting_run_slow_down_and_an_outage_is_not_polled_without_a_pause(shown, monkeypatch):
    job, waits = job_with(WAITING, WAITING, WAITING, OUTAGE, STARTED), []
    poll = job._progress
    job._progress = lambda index, seconds: waits.append((index, seconds)) or poll()
    monkeypatch.setattr(run_placement, "POLL_SECONDS", 1)
    monkeypatch.setattr(run_placement, "QUEUE_POLL_SECONDS", 3)
    monkeypatch.setattr(run_placement, "time", SimpleNamespace(sleep=waits.append))
    use_terminal(monkeypatch)
    shown(job)
    assert waits == [(0, 1), (1, 2), (1, 3), (1, 3), 3, (1, 3)]
