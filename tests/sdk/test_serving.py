"""When the wait for a release ends, and what it says meanwhile. The test scripts the states of the rollout."""

from types import SimpleNamespace

import pytest

from orch.core.lifecycle import events as task_events
from orch.core.lifecycle.alloc import AllocMachine
from orch.model.errors import OrchError, Unavailable
from orch.model.jobs.job import Task, TaskGroup
from orch.model.jobs.policies import RestartPolicy
from orch.model.values import MINUTE, SECOND
from orch.sdk.endpoint import serving
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.progress import Progress
from orch.sdk.launch import retries
from orch.server.api.encoding.wire import full
from tests.sdk.scripted_logs import in_turn
from tests.support import run_blocks
from tests.support.cases import cases

SUBMITTED = 10
"""The job's modify index after the submission, which made version 1."""
BLOCKED = [{"Status": "blocked"}]


class StillWaiting(Exception):
    """The wait has asked for a state after the last one."""


def job(release="new", least=1, **fields):
    return {
        "Type": "service",
        "Version": 1,
        "CreateIndex": 1,
        "JobModifyIndex": SUBMITTED,
        "Status": "running",
        "Stop": False,
        "Meta": None,
        "TaskGroups": [{"Name": "main", "Count": 2}],
        "Orch": {"Endpoint": {"MinReplicas": least, "Check": "/health", "Port": 0}, **run_blocks.endpoint(release)},
        **fields,
    }


def deployment(status, index=SUBMITTED + 1, version=1, **group):
    groups = {"main": {"Promoted": False, "PlacedCanaries": None, **group}}
    fields = {"CreateIndex": index, "JobVersion": version, "TaskGroups": groups}
    return {"ID": "d", "Status": status, "StatusDescription": f"it is {status}", **fields}


def replica(healthy=True, events=(), **fields):
    noted = [{"Type": "Driver", "DisplayMessage": text} for text in events]
    state = {"Failed": False, "Restarts": 0, "StartedAt": "2026-01-01T00:00:00Z", "Events": noted}
    return {
        "ID": "replica1",
        "Name": "chat.main[0]",
        "TaskGroup": "main",
        "CreateIndex": SUBMITTED + 2,
        "JobVersion": 1,
        "DesiredStatus": "run",
        "ClientStatus": "running",
        "DeploymentStatus": None if healthy is None else {"Healthy": healthy, "Canary": False},
        "TaskStates": {"main": state},
        **fields,
    }


def old_replica(**fields):
    return replica(**{"ID": "replica0", "CreateIndex": 2, "JobVersion": 0, **fields})


def state(*deployments, allocs=(), evals=(), **fields):
    return Progress(job(**fields), evals, allocs), list(deployments)


class ScriptedJob(JobHandle):
    def __init__(self, states):
        super().__init__(SimpleNamespace(), "chat", "default", submitted_index=SUBMITTED)
        self._states = list(states)

    def _progress(self, *_):
        if not self._states:
            raise StillWaiting
        self.progress, self._deployments = self._states.pop(0)
        return self.progress, 1

    def _read(self, request):
        return self._deployments

    def _get(self):
        return self.progress.job


@pytest.fixture
def follow(monkeypatch):
    """Returns how the wait ends, and what it has told."""
    monkeypatch.setattr(serving, "REMINDER_SECONDS", -1)
    monkeypatch.setattr(serving, "log_tail", lambda client, source, kind: f"first\n{kind} of {source[0]}")

    def follow(*states):
        scripted, told, syncs = ScriptedJob(states), [], []
        allocs = SimpleNamespace(send=lambda _: scripted.progress.allocs)
        monkeypatch.setattr(serving.api, "get_deployment_allocations", lambda *_, **__: allocs)
        endpoint = SimpleNamespace(job=scripted, _status=lambda sync: syncs.append(sync))
        try:
            serving.follow_release(endpoint, "new", told.append)
        except StillWaiting:
            return "waits", told
        except OrchError as error:
            return str(error).removeprefix("the release of endpoint 'chat' did not become ready: "), told
        assert syncs == [True], "the ingresses must have the new routes before the wait ends"
        return "ready", told

    return follow


@cases(
    "now, end",
    its_deployment_has_succeeded=(state(deployment("successful")), "ready"),
    its_deployment_runs=(state(deployment("running"), allocs=[replica()]), "waits"),
    an_earlier_deployment_has_succeeded=(state(deployment("successful", SUBMITTED)), "waits"),
    an_earlier_deployment_has_failed=(state(deployment("failed", SUBMITTED)), "waits"),
    a_later_release_has_succeeded=(state(deployment("successful"), release="later"), "another version has replaced it"),
    the_job_was_stopped=(state(Stop=True), "the job was stopped"),
    the_job_has_ended=(state(Status="dead", StatusDescription="an input is gone"), "an input is gone"),
    only_further_replicas_lack_room=(state(allocs=[replica()], evals=BLOCKED), "ready"),
    a_draining_old_replica=(state(allocs=[replica(), old_replica(DesiredStatus="stop")], evals=BLOCKED), "ready"),
    a_failed_old_replica=(state(allocs=[replica(), old_replica(ClientStatus="failed")], evals=BLOCKED), "ready"),
    the_minimum_lacks_room=(state(allocs=[replica()], evals=BLOCKED, least=2), "waits"),
    no_replica_has_room=(state(evals=BLOCKED, least=0), "waits"),
    the_only_replica_is_starting=(state(allocs=[replica(None)], evals=BLOCKED), "waits"),
    an_old_replica_still_serves=(state(allocs=[replica(), old_replica()], evals=BLOCKED), "waits"),
    the_old_release_has_started_a_replica=(state(allocs=[old_replica(CreateIndex=20)], evals=BLOCKED), "waits"),
    an_old_replica_got_the_version_in_place=(state(allocs=[old_replica(JobVersion=1)], evals=BLOCKED), "waits"),
)
def test_when_a_release_is_ready(follow, now, end):
    assert follow(now)[0] == end


@pytest.mark.parametrize("is_reverted", [False, True])
def test_a_failed_release_shows_the_replica_at_fault(follow, is_reverted):
    reverted = {"release": "old", "Version": 2} if is_reverted else {}
    message, _ = follow(state(deployment("failed"), allocs=[old_replica(), replica(False)], **reverted))
    assert message.startswith(
        "it is failed\nreplica replica1: did not pass the check /health on port $PORT within start_timeout\n"
        "the end of its stdout:\nfirst\nstdout of replica1\nthe end of its stderr:\nfirst\nstderr of replica1"
    )
    assert ("The job keeps trying" in message) != is_reverted


def start_fails(event, *, recoverable=False):
    return lambda machine, now: machine.task_start_failed("main", event, now, recoverable=recoverable)


def notes(event):
    return lambda machine, now: machine.note("main", event, now)


STARTS = [AllocMachine.tick, lambda machine, now: machine.task_started("main", now)]
NO_DOWNLOAD = start_fails(task_events.artifact_failure("no such file"), recoverable=True)
TOO_LATE = notes(task_events.unhealthy("The deadline has passed"))


@cases(
    "steps, reason",
    allocation_setup=([lambda machine, now: machine.setup_failed("no bridge", now)], "task 'main': no bridge"),
    task_setup=([start_fails(task_events.setup_failure("no volume"))], "task 'main': no volume"),
    validation=([start_fails(task_events.failed_validation("no command"))], "task 'main': no command"),
    driver=([start_fails(task_events.driver_failure("no image"))], "task 'main': no image"),
    download_that_awaits_a_retry=([NO_DOWNLOAD, TOO_LATE], "task 'main': no such file"),
    slow_pull=(
        [notes(task_events.driver_message("Pulling")), TOO_LATE, AllocMachine.stop],
        "did not start within start_timeout: Pulling",
    ),
    silent_program_after_a_retried_download=(
        [NO_DOWNLOAD, *STARTS, TOO_LATE],
        "did not pass the check /health on port $PORT within start_timeout",
    ),
)
def test_a_failed_release_names_the_cause(follow, steps, reason):
    policy = RestartPolicy(attempts=2, interval=30 * MINUTE, delay=SECOND, mode="fail")
    group = TaskGroup(name="main", tasks=(Task(name="main", restart_policy=policy),))
    machine = AllocMachine(group, "service", now=MINUTE, draw=lambda: 0.0)
    for minutes, step in enumerate([AllocMachine.begin, *steps], 1):
        step(machine, minutes * MINUTE)
    culprit = replica(False, TaskStates=full(machine.states))
    message, _ = follow(state(deployment("failed"), allocs=[culprit]))
    assert message.splitlines()[1] == f"replica replica1: {reason}"


def test_a_failed_release_names_a_cause_that_no_task_event_has(follow):
    how = {"Reason": "lost", "Task": "", "Message": "its node is down"}
    message, _ = follow(state(deployment("failed"), allocs=[replica(False, ClientStatus="lost", Termination=how)]))
    assert message.splitlines()[1] == "replica replica1: it is lost: its node is down"


@cases(
    "now, text",
    a_pause=(state(deployment("paused"), allocs=[replica(None)]), "it is paused"),
    no_starting_replica=(state(allocs=[replica()]), "Waiting for the rollout: 1 running"),
    a_drain=(
        state(allocs=[replica(None, ClientStatus="pending"), old_replica(DesiredStatus="stop")]),
        "Waiting for an old replica to finish its open requests, for at most -drain-timeout",
    ),
    a_start=(
        state(
            allocs=[replica(None, ["Received", "Pulling"], ClientStatus="pending"), old_replica(DesiredStatus="stop")]
        ),
        "Waiting for replica replica1 to start: Pulling",
    ),
    an_old_replica_has_stopped=(
        state(
            deployment("running"),
            allocs=[
                replica(None, ID="replica2", ClientStatus="failed"),
                replica(None, ClientStatus="pending"),
                old_replica(DesiredStatus="stop", ClientStatus="complete"),
            ],
        ),
        "Waiting for replica replica1 to start",
    ),
    a_port_without_a_check=(
        state(
            allocs=[replica(None)],
            Orch={"Endpoint": {"MinReplicas": 1, "Check": "", "Port": 8000}, **run_blocks.endpoint("new")},
        ),
        "Waiting for replica replica1 to respond to / without a server error on port 8000; "
        "its log ends with: stderr of replica1",
    ),
    a_check=(
        state(allocs=[replica(None), old_replica()]),
        "Waiting for replica replica1 to pass the check /health on port $PORT; its log ends with: stderr of replica1",
    ),
)
def test_a_long_wait_tells_its_reason_once(follow, now, text):
    assert follow(now, now) == ("waits", [text])


@cases("canaries, count", without_a_canary=(None, 1), with_a_canary=(["replica1"], 0))
def test_a_rollout_without_room_for_a_canary_gets_one_warning(follow, caplog, canaries, count):
    promoted = state(deployment("running", Promoted=True, PlacedCanaries=canaries))
    follow(state(deployment("running")))
    assert serving.NO_ROOM not in caplog.messages
    follow(promoted, promoted)
    assert caplog.messages.count(serving.NO_ROOM) == count


def test_a_replica_that_has_exited_is_shown_with_its_own_error(follow):
    exited = {"Failed": True, "Restarts": 0, "Events": [{"Type": "Terminated", "DisplayMessage": "Exit Code: 3"}]}
    message, _ = follow(state(deployment("failed"), allocs=[replica(False, TaskStates={"main": exited})]))
    assert message.splitlines()[1] == "replica replica1: task 'main': Exit Code: 3"


def test_a_release_that_fails_without_a_replica_has_the_deployments_reason(follow):
    assert follow(state(deployment("failed")))[0].startswith("it is failed\nThe job keeps trying")


def test_a_short_wait_tells_nothing(follow, monkeypatch):
    monkeypatch.setattr(serving, "REMINDER_SECONDS", 3600)
    assert follow(state(allocs=[replica(None)])) == ("waits", [])


def test_a_wait_for_capacity_is_a_warning(follow, caplog):
    assert follow(state(StatusDescription="the queue is held")) == ("waits", [])
    assert caplog.messages == ["Waiting for the rollout: nothing was placed yet; the queue is held"]


def test_the_wait_blocks_on_the_running_deployment_and_continues_after_an_outage(monkeypatch):
    def progress(index, seconds, rollout_index):
        asked.append((index, rollout_index))
        return in_turn(responses)

    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)
    rolling = Progress(job(), (), (), {**deployment("running"), "JobCreateIndex": 1, "ModifyIndex": 17})
    responses, asked = [(rolling, 5), Unavailable("no leader"), StillWaiting()], []
    scripted = ScriptedJob([])
    scripted._progress, scripted._deployments = progress, []
    with pytest.raises(StillWaiting):
        serving.follow_release(SimpleNamespace(job=scripted), "new", print)
    assert asked == [(0, 0), (5, 17), (5, 17)]


def test_a_reverted_release_is_described_with_its_own_check(follow):
    earlier_block = {"Endpoint": {"MinReplicas": 1, "Check": "/earlier", "Port": 0}, **run_blocks.endpoint("old")}
    reverted = {"Version": 2, "JobModifyIndex": SUBMITTED + 9, "Orch": earlier_block}
    message, _ = follow(state(), state(deployment("failed"), allocs=[replica(False)], **reverted))
    assert "did not pass the check /health" in message


def test_an_empty_log_is_left_out(follow, monkeypatch):
    monkeypatch.setattr(serving, "log_tail", lambda client, source, kind: "loading" * (kind == "stdout"))
    message, (told,) = follow(state(allocs=[replica(None)]), state(deployment("failed"), allocs=[replica(False)]))
    assert told.endswith("its log ends with: loading")
    assert "the end of its stdout:\nloading" in message and "stderr" not in message


def test_the_first_reason_comes_early_and_later_reasons_come_at_intervals(follow, monkeypatch):
    def progress(scripted, *_, read=ScriptedJob._progress):
        clock.now += 4
        return read(scripted)

    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(serving, "time", clock)
    monkeypatch.setattr(serving, "REMINDER_SECONDS", 15)
    monkeypatch.setattr(ScriptedJob, "_progress", progress)
    states = (state(allocs=[replica(None, [f"at {now}"], ClientStatus="pending")]) for now in range(4, 28, 4))
    assert [text.rpartition(": ")[2] for text in follow(*states)[1]] == ["at 4", "at 20"]


@cases("states", no_task_states=None, no_events={"main": {"Events": None}})
def test_a_replica_that_its_node_has_not_seen_is_awaited(follow, states):
    starting = replica(None, ClientStatus="pending", TaskStates=states)
    alone, after_a_drain = state(allocs=[starting]), state(allocs=[starting, old_replica(DesiredStatus="stop")])
    assert [text.split()[2] for text in follow(alone, after_a_drain)[1]] == ["replica", "an"]
