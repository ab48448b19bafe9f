"""For each state of the manual's table, the CLI, the SDK, the web UI and a webhook give the same state and cause."""

import asyncio
import json

import pytest

import orch
from orch.model.command import EvalDelete
from orch.model.jobs.state import State
from orch.model.values import HOUR, MILLISECOND
from orch.sdk.jobs.handle import JobHandle
from tests.support.chromium import BINARY, chromium
from tests.support.cli import run as run
from tests.support.history import batch, world_of
from tests.support.history import short_rounds as short_rounds
from tests.support.serving import endpoint_job
from tests.support.wait import wait_until
from tests.support.webhook_receiver import receiving

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not BINARY, reason="Chromium is not installed")]

SLEEP = "exec sleep 300"
MOST = {"Resources": {"CPU": 15_000, "MemoryMB": 16}}
TWO_CRASHES = 'echo >> "$NOMAD_ALLOC_DIR/starts"; test $(wc -l < "$NOMAD_ALLOC_DIR/starts") -gt 2 || exit 2; ' + SLEEP
NEVER_RENDERED = {"DestPath": "local/x", "EmbeddedTmpl": '{{ with nomadVar "nomad/jobs/starting" }}{{ .x }}{{ end }}'}
CAUSES = {
    State.QUEUED: 'CPU held by job "running"',
    State.CANNOT_FIT: "needs 99999 MHz of CPU; the largest node has 20000 MHz",
    State.DEPLOYMENT_FAILED: "failed",
    State.DEGRADED: "1 allocation(s) cannot be placed",
    State.CRASH_LOOP: "restarted 2 times; exited with code 2",
    State.FAILED: "exited with code 3",
    State.HELD: "exited with code 4",
}
"""A part of the cause. The other states have no cause."""
EVENTS = {
    State.QUEUED: "preempted",
    State.CANNOT_FIT: "degraded",
    State.DEGRADED: "degraded",
    State.CRASH_LOOP: "degraded",
    State.SUCCEEDED: "complete",
    State.FAILED: "failed",
}
"""The states that webhooks hear of."""
HOOKS = ("before", "after")
"""One webhook accepts its notifications before garbage collection, and the other only afterwards."""
COLLECTED = (State.SUCCEEDED, State.FAILED, State.STOPPED, State.UNKNOWN)


def id_of(state):
    return state.replace(" ", "-")


def submit(world, state, script=SLEEP, **fields):
    notify = {"Orch": {"Notify": [f"{hook}:{EVENTS[state]}" for hook in HOOKS]}} if state in EVENTS else {}
    world.submit(batch(id_of(state), script, **notify, **fields))


def submit_service(world, state, script=SLEEP, *, healthy_after=MILLISECOND, canary=0, task=None, **group):
    deadlines = {"HealthyDeadline": 2 * HOUR, "ProgressDeadline": 3 * HOUR}
    update = {"MinHealthyTime": healthy_after, "HealthCheck": "task_states", "Canary": canary, **deadlines}
    submit(world, state, script, Type="service", task=task, group={"Update": update, **group})


def await_state(job, state):
    wait_until(lambda: job.state()["State"] == state, f"{job.id} to be {state}")


def make_jobs(world, directory):
    """A job in each state."""
    jobs = {state: JobHandle(world.client, id_of(state)) for state in State}
    lost = world.finish(batch(State.UNKNOWN, "true"))
    world.do(world.parts.server.replica.propose(EvalDelete(allocs=tuple(lost))))
    world.do(world.start())  # only now, or history would know how that job has ended
    world.client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    submit(world, State.QUEUED, task=MOST, Priority=10)
    await_state(jobs[State.QUEUED], State.RUNNING)
    submit(world, State.RUNNING, task=MOST, Priority=90)
    submit(world, State.STARTING, task={"Templates": [NEVER_RENDERED]})
    submit(world, State.PERIODIC, Periodic={"Enabled": True, "Spec": "@yearly"})
    submit(world, State.PARAMETERIZED, ParameterizedJob={})
    submit(world, State.SUCCEEDED, "true")
    submit(world, State.FAILED, "exit 3")
    submit(world, State.STOPPED)
    submit_service(world, State.CANNOT_FIT, task={"Resources": {"CPU": 99_999, "MemoryMB": 16}})
    submit_service(world, State.DEPLOYING, healthy_after=HOUR)
    submit_service(world, State.DEPLOYMENT_FAILED, healthy_after=HOUR)
    submit_service(world, State.NEEDS_PROMOTION, canary=1)
    submit_service(world, State.SCALED_TO_ZERO, Count=0)
    submit_service(world, State.DEGRADED, Constraints=[{"Operand": "distinct_hosts"}])
    submit(world, State.CRASH_LOOP, TWO_CRASHES, group={"RestartPolicy": {"Attempts": 5, "Delay": MILLISECOND}})
    world.submit(endpoint_job("sleeping", MinReplicas=0))
    settings = {"cluster": orch.Cluster(world.client), "working_dir": directory, "memory": 128, "cpu": 50}
    kept = orch.function(keep_warm="10m", **settings)(lambda: 1)
    jobs[State.IDLE] = kept.submit()
    jobs[State.HELD] = orch.run_command("sh", "-c", "exit 4", keep_on_failure="10m", **settings)

    for state in (State.NEEDS_PROMOTION, State.DEGRADED, State.STOPPED):
        await_state(jobs[state], State.RUNNING)
    submit_service(world, State.NEEDS_PROMOTION, f"true; {SLEEP}", canary=1)
    world.client.put("/v1/job/degraded/scale", {"Target": {"Group": "g"}, "Count": 2})
    jobs[State.STOPPED].stop()
    failing = jobs[State.DEPLOYMENT_FAILED]
    failing.wait("running")
    world.client.put(f"/v1/deployment/fail/{world.client.get(f'/v1/job/{failing.id}/deployment').data['ID']}")
    for state, job in jobs.items():
        await_state(job, state)
    return jobs, kept


def shown_by_sdk(jobs):
    records = {state: job.state() for state, job in jobs.items()}
    return {state: (record["State"], record["Cause"]) for state, record in records.items()}


def shown_by_cli(jobs, world, run):
    rows = {row["ID"]: row for row in json.loads(run("ls", "-address", world.address, "-all", "-json").out)}
    return {state: (rows[job.id]["State"], rows[job.id]["Cause"]) for state, job in jobs.items()}


def shown_by_endpoint_list(world, run):
    (row,) = json.loads(run("endpoint", "list", "-address", world.address, "-json").out)
    return row["JobState"], row["Cause"]


def shown_by_webhook(jobs, world, hook, receiver):
    receiver.status = 204
    world.client.put(f"/v1/webhook/{hook}", {"URL": receiver.url})  # ends the pause before the next attempt
    wait_until(lambda: len(receiver.accepted) >= len(EVENTS), "a notification for each event")
    messages = {message["data"]["job"]: message["data"] for message in receiver.accepted}
    return {state: (messages[jobs[state].id]["state"], messages[jobs[state].id]["cause"]) for state in EVENTS}


async def see_in_browser(jobs, world, expected, profile):
    async with chromium(profile) as browser, browser.page(world.address) as page:
        page.expected.append("/v1/client/")  # a collected job has no figures on its node
        for state, job in jobs.items():
            await page.open(f"jobs/{job.id}@default")
            await page.wait(f"document.querySelector('h1 .chip')?.lastChild.textContent.trim() === {json.dumps(state)}")
            await page.see(expected[state][1])


def test_every_client_shows_each_state_before_and_after_garbage_collection(tmp_path, run):
    (project := tmp_path / "project").mkdir()
    with world_of(tmp_path, {}, is_started=False) as world, receiving() as before, receiving() as after:
        receivers = {"before": before, "after": after}
        for hook, receiver in receivers.items():
            world.client.put(f"/v1/webhook/{hook}", {"URL": receiver.url})
            receiver.status = 503  # some events carry the state at their delivery, which must wait for the final states
        jobs, _kept_function = make_jobs(world, project)
        expected = shown_by_sdk(jobs)
        for state, (shown, cause) in expected.items():
            assert shown == state and CAUSES.get(state, "") in cause and bool(cause) == (state in CAUSES)
        for hook, receiver in receivers.items():
            for state in COLLECTED if hook == "after" else ():
                world.collect(jobs[state].id)
            assert shown_by_webhook(jobs, world, hook, receiver) == {state: expected[state] for state in EVENTS}
            assert shown_by_sdk(jobs) == shown_by_cli(jobs, world, run) == expected
            assert shown_by_endpoint_list(world, run) == expected[State.SLEEPING]
            asyncio.run(see_in_browser(jobs, world, expected, tmp_path / f"chromium-{hook}"))
