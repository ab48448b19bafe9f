"""When the wait for a release ends, and what it says meanwhile. The test scripts the servers' records."""

from types import SimpleNamespace

import pytest

from orch.core.lifecycle import events as task_events
from orch.core.lifecycle.alloc import AllocMachine
from orch.model.allocs.alloc import AllocDeploymentStatus, TaskEvent, TaskState
from orch.model.errors import OrchError, Unavailable
from orch.model.jobs.job import Task, TaskGroup
from orch.model.jobs.policies import RestartPolicy
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.values import MINUTE, SECOND
from orch.sdk.endpoint import serving
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch import retries
from orch.server.api.encoding.wire import full
from tests.sdk.scripted_logs import in_turn
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.job_views import state_of
from tests.support.state_commands import make_alloc, make_eval, make_job

SUBMITTED = 10
"""The job's modify index after the submission, which made version 1."""
BLOCKED = [make_eval("blocked", "chat", status="blocked")]


class StillWaiting(Exception):
    """The wait has asked for a state after the last one."""


def job(release="new", least=1, check="/health", port=0, **fields):
    options = {"Endpoint": {"MinReplicas": least, "Check": check, "Port": port}, **run_blocks.endpoint(release)}
    usual = {"Version": 1, "CreateIndex": 1, "JobModifyIndex": SUBMITTED, "Status": "running", "Orch": options}
    return make_job("chat", **{**usual, **fields})


def deployment(status, version=1, **group):
    identity = {"id": "d", "namespace": "default", "job_id": "chat", "job_create_index": 1, "job_version": version}
    groups = {"api": GroupDeployment(**group)}
    return Deployment(status=status, status_description=f"it is {status}", task_groups=groups, **identity)


def replica(healthy=True, events=(), name="replica1", **fields):
    noted = tuple(TaskEvent(type="Driver", display_message=text) for text in events)
    usual = {
        "job_create_index": 1,
        "create_index": SUBMITTED + 2,
        "job_version": 1,
        "client_status": "running",
        "deployment_status": AllocDeploymentStatus(healthy=healthy),
        "task_states": {"main": TaskState(started_at=1, events=noted)},
    }
    return make_alloc(name, "chat", **{**usual, **fields})


def old_replica(**fields):
    return replica(**{"name": "replica0", "create_index": 2, "job_version": 0, **fields})


def state(*deployments, allocs=(), evals=(), then=None, **fields):
    """What the servers say of the submitted release. `then` is the release of a later version."""
    submitted = job(**fields)
    versions = [job("old", check="/earlier", Version=0, JobModifyIndex=1, Stable=True), submitted]
    if then:
        versions.append(job(then, check="/earlier", Version=2, JobModifyIndex=SUBMITTED + 9))
    return full(state_of(*versions, submitted=submitted, allocs=allocs, evals=evals, deployments=deployments))


class ScriptedJob(JobHandle):
    def __init__(self, states):
        super().__init__(SimpleNamespace(), "chat", "default", submitted_index=SUBMITTED)
        self._states = list(states)

    def _state(self, *_):
        if not self._states:
            raise StillWaiting
        return self._states.pop(0), 1


@pytest.fixture
def follow(monkeypatch):
    """Returns how the wait ends, and what it has told."""
    monkeypatch.setattr(serving, "REMINDER_SECONDS", -1)
    monkeypatch.setattr(serving, "log_tail", lambda client, source, kind: f"first\n{kind} of {source[0]}")

    def follow(*states):
        scripted, told, syncs = ScriptedJob(states), [], []
        endpoint = SimpleNamespace(job=scripted, _status=lambda sync: syncs.append(sync))
        try:
            serving.follow_release(endpoint, told.append)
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
    an_earlier_deployment_has_succeeded=(state(deployment("successful", version=0)), "waits"),
    an_earlier_deployment_has_failed=(state(deployment("failed", version=0)), "waits"),
    a_later_release_has_succeeded=(state(deployment("successful"), then="later"), "another version has replaced it"),
    the_job_was_stopped=(state(Stop=True), "the job was stopped"),
    the_job_has_ended=(state(Status="dead", StatusDescription="an input is gone"), "an input is gone"),
    only_further_replicas_lack_room=(state(allocs=[replica()], evals=BLOCKED), "ready"),
    a_draining_old_replica=(state(allocs=[replica(), old_replica(desired_status="stop")], evals=BLOCKED), "ready"),
    a_failed_old_replica=(state(allocs=[replica(), old_replica(client_status="failed")], evals=BLOCKED), "ready"),
    the_minimum_lacks_room=(state(allocs=[replica()], evals=BLOCKED, least=2), "waits"),
    no_replica_has_room=(state(evals=BLOCKED, least=0), "waits"),
    the_only_replica_is_starting=(state(allocs=[replica(None)], evals=BLOCKED), "waits"),
    an_old_replica_still_serves=(state(allocs=[replica(), old_replica()], evals=BLOCKED), "waits"),
    the_old_release_has_started_a_replica=(state(allocs=[old_replica(create_index=20)], evals=BLOCKED), "waits"),
    an_old_replica_got_the_version_in_place=(state(allocs=[old_replica(job_version=1)], evals=BLOCKED), "waits"),
)
def test_when_a_release_is_ready(follow, now, end):
    assert follow(now)[0] == end


@pytest.mark.parametrize("is_reverted", [False, True])
def test_a_failed_release_shows_the_replica_at_fault(follow, is_reverted):
    message, _ = follow(
        state(deployment("failed"), allocs=[old_replica(), replica(False)], then="old" if is_reverted else None)
    )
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
    culprit = replica(False, task_states=machine.states)
    message, _ = follow(state(deployment("failed"), allocs=[culprit]))
    assert message.splitlines()[1] == f"replica replica1: {reason}"


def test_a_failed_release_names_a_cause_that_no_task_event_has(follow):
    message, _ = follow(state(deployment("failed"), allocs=[replica(False, client_status="lost")]))
    assert message.splitlines()[1] == "replica replica1: it is lost: its node is down"


@cases(
    "now, text",
    a_pause=(state(deployment("paused"), allocs=[replica(None)]), "it is paused"),
    no_starting_replica=(state(allocs=[replica()]), "Waiting for the rollout: 1 running"),
    a_drain=(
        state(allocs=[replica(None, client_status="pending"), old_replica(desired_status="stop")]),
        "Waiting for an old replica to finish its open requests, for at most -drain-timeout",
    ),
    a_start=(
        state(
            allocs=[replica(None, ["Received", "Pulling"], client_status="pending"), old_replica(desired_status="stop")]
        ),
        "Waiting for replica replica1 to start: Pulling",
    ),
    an_old_replica_has_stopped=(
        state(
            deployment("running"),
            allocs=[
                replica(None, name="replica2", client_status="failed"),
                replica(None, client_status="pending"),
                old_replica(desired_status="stop", client_status="complete"),
            ],
        ),
        "Waiting for replica replica1 to start",
    ),
    a_port_without_a_check=(
        state(allocs=[replica(None)], check="", port=8000),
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


@cases("canaries, count", without_a_canary=((), 1), with_a_canary=(("replica1",), 0))
def test_a_rollout_without_room_for_a_canary_gets_one_warning(follow, caplog, canaries, count):
    promoted = state(deployment("running", promoted=True, placed_canaries=canaries))
    follow(state(deployment("running")))
    assert serving.NO_ROOM not in caplog.messages
    follow(promoted, promoted)
    assert caplog.messages.count(serving.NO_ROOM) == count


def test_a_replica_that_has_exited_is_shown_with_its_own_error(follow):
    exited = TaskState(failed=True, events=(TaskEvent(type="Terminated", exit_code=3, display_message="Exit Code: 3"),))
    message, _ = follow(state(deployment("failed"), allocs=[replica(False, task_states={"main": exited})]))
    assert message.splitlines()[1] == "replica replica1: task 'main': exited with code 3"


def test_a_release_that_fails_without_a_replica_has_the_deployments_reason(follow):
    assert follow(state(deployment("failed")))[0].startswith("it is failed\nThe job keeps trying")


def test_a_short_wait_tells_nothing(follow, monkeypatch):
    monkeypatch.setattr(serving, "REMINDER_SECONDS", 3600)
    assert follow(state(allocs=[replica(None)])) == ("waits", [])


def test_a_wait_for_capacity_is_a_warning(follow, caplog):
    assert follow(state(StatusDescription="the queue is held")) == ("waits", [])
    assert caplog.messages == ["Waiting for the rollout: nothing was placed yet; the queue is held"]


def test_the_wait_blocks_on_the_state_and_continues_after_an_outage(monkeypatch):
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)
    responses, asked = [(state(), 5), Unavailable("no leader"), StillWaiting()], []
    scripted = ScriptedJob([])
    scripted._state = lambda index, seconds: asked.append(index) or in_turn(responses)
    with pytest.raises(StillWaiting):
        serving.follow_release(SimpleNamespace(job=scripted), print)
    assert asked == [0, 5, 5]


def test_a_reverted_release_is_described_with_its_own_check(follow):
    message, _ = follow(state(deployment("failed"), allocs=[replica(False)], then="old"))
    assert "did not pass the check /health" in message


def test_an_empty_log_is_left_out(follow, monkeypatch):
    monkeypatch.setattr(serving, "log_tail", lambda client, source, kind: "loading" * (kind == "stdout"))
    message, (told,) = follow(state(allocs=[replica(None)]), state(deployment("failed"), allocs=[replica(False)]))
    assert told.endswith("its log ends with: loading")
    assert "the end of its stdout:\nloading" in message and "stderr" not in message


def test_the_first_reason_comes_early_and_later_reasons_come_at_intervals(follow, monkeypatch):
    def progress(scripted, *_, read=ScriptedJob._state):
        clock.now += 4
        return read(scripted)

    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(serving, "time", clock)
    monkeypatch.setattr(serving, "REMINDER_SECONDS", 15)
    monkeypatch.setattr(ScriptedJob, "_state", progress)
    states = (state(allocs=[replica(None, [f"at {now}"], client_status="pending")]) for now in range(4, 28, 4))
    assert [text.rpartition(": ")[2] for text in follow(*states)[1]] == ["at 4", "at 20"]


@cases("states", no_task_states={}, no_events={"main": TaskState()})
def test_a_replica_that_its_node_has_not_seen_is_awaited(follow, states):
    starting = replica(None, client_status="pending", task_states=states)
    alone, after_a_drain = state(allocs=[starting]), state(allocs=[starting, old_replica(desired_status="stop")])
    assert [text.split()[2] for text in follow(alone, after_a_drain)[1]] == ["replica", "an"]
