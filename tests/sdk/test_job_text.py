"""How a job is described in errors, at a prompt and after an interrupt."""

import asyncio
import sys
import time
import traceback

import pytest

import orch
from orch.model.errors import Forbidden, OrchError, Timeout, Unavailable
from orch.model.run_data.data_info import InputInfo
from orch.model.values import HOUR, MINUTE
from orch.sdk.jobs import pinned_inputs
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import Interruptible, shorten_asyncio_interrupt
from orch.sdk.jobs.job_text import command_for, state_text
from tests.sdk.scripted_client import ScriptedClient
from tests.support.cases import cases
from tests.support.wait import wait_until


def test_a_failure_has_its_reason_once_and_the_end_of_stderr(node_space):
    job = node_space.register("a<b", script="echo no GPU >&2; exit 3")
    with pytest.raises(OrchError) as caught:
        job.wait("complete", 60)
    alloc = job.allocations()[0]["ID"][:8]
    assert str(caught.value).endswith(f"\nstderr of task 'main' in allocation {alloc}:\nno GPU")
    assert str(caught.value).count("exited with code 3") == 1
    assert repr(job).split() == ["<job", "a<b:", "dead>", alloc, "a<b.g[0]", "failed", "on", "n1"]
    assert job._repr_html_().startswith("<b>a&lt;b</b>: dead<table>")
    assert f"<tr><td>{alloc}</td><td>a&lt;b.g[0]</td><td>n1</td><td>failed</td>" in job._repr_html_()


def test_a_timeout_says_what_keeps_the_job_off_the_nodes(node_space):
    job = node_space.register(task={"Resources": {"CPU": 20, "MemoryMB": 1 << 24}})
    wait_until(lambda: job.state()["UnplacedEvalID"])
    with pytest.raises(Timeout, match=r"(?s)nothing was placed yet.*group 'g' has 1 unplaced allocation.*memory"):
        job.wait("running", 0)


def test_a_timeout_names_an_exhausted_quota(node_space):
    limit = {"Region": "global", "RegionLimit": {"MemoryMB": 10}}
    node_space.client.put("/v1/quota", {"Name": "small", "Limits": [limit]})
    node_space.client.put(f"/v1/namespace/{node_space.name}", {"Name": node_space.name, "Quota": "small"})
    job = node_space.register()
    wait_until(lambda: job.state()["UnplacedEvalID"])
    with pytest.raises(Timeout, match=r"quota is exhausted: .*memory"):
        job.wait("running", 0)


def test_a_timeout_shows_why_a_task_restarts(node_space):
    restart = {"RestartPolicy": {"Attempts": 1, "Mode": "fail", "Delay": HOUR, "Interval": 24 * HOUR}}
    job = node_space.register(script="echo no GPU >&2; exit 3", group=restart)
    wait_until(lambda: job.state()["Fault"])
    with pytest.raises(Timeout, match=r"(?s)run\.g\[0\]: task 'main': exited with code 3.*\nno GPU$"):
        job.wait("complete", 0)
    node_space.stop(job)


def test_an_unknown_job_can_be_shown(node_space):
    assert repr(JobHandle(node_space.client, "gone")) == "<job gone: not found>"


@cases(
    "region, namespace, line",
    the_defaults=("", "default", "orch cancel 'my job'"),
    all_namespaces=("", "*", "orch cancel 'my job'"),
    a_region_and_a_namespace=("west", "vision", "orch cancel -region west -namespace vision 'my job'"),
)
def test_a_command_reaches_the_job_from_any_shell(region, namespace, line):
    assert (
        command_for(JobHandle(orch.Client("http://127.0.0.1:1", region=region), "my job", namespace), "cancel") == line
    )


@cases(
    "age, text",
    days=(49 * HOUR, " 2 days ago"),
    one_hour=(HOUR + MINUTE, " 1 hour ago"),
    a_clock_that_is_behind=(-HOUR, " just now"),
    no_version_yet=(None, ""),
)
def test_an_input_is_shown_with_its_age(age, text):
    when = 0 if age is None else time.time_ns() - age
    given = InputInfo(ref="corpus@3", path="data", origin="put", time=when, warning="")
    assert pinned_inputs.describe(given) == f"corpus@3 in data: put{text}"


@cases(
    "error, context, is_short",
    an_interrupt_of_a_wait=(KeyboardInterrupt, asyncio.CancelledError, True),
    another_interrupt=(KeyboardInterrupt, ValueError, False),
    another_error=(RuntimeError, asyncio.CancelledError, False),
)
def test_only_the_interrupt_of_a_cancelled_wait_loses_asyncios_frames(monkeypatch, error, context, is_short):
    def fail():
        try:
            raise context
        finally:
            raise error

    async def main():
        fail()

    printed = []
    monkeypatch.setattr(sys, "excepthook", lambda *details: printed.append(details))
    shorten_asyncio_interrupt.__wrapped__()
    with pytest.raises(error) as caught:
        asyncio.run(main())
    sys.excepthook(error, caught.value, caught.tb)
    ((_, shown, frames),) = printed
    assert (len(traceback.extract_tb(frames)) == 1, shown.__suppress_context__) == (is_short, is_short)


def test_a_shortened_interrupt_keeps_the_frames_of_the_program(monkeypatch):
    async def main():
        raise KeyboardInterrupt from None

    def program():
        try:
            raise asyncio.CancelledError
        finally:
            asyncio.run(main())

    monkeypatch.setattr(sys, "excepthook", lambda *_: None)
    shorten_asyncio_interrupt.__wrapped__()
    with pytest.raises(KeyboardInterrupt) as caught:
        program()
    sys.excepthook(KeyboardInterrupt, caught.value, caught.tb)
    assert [frame.name for frame in traceback.extract_tb(caught.tb)[1:]] == ["program"]


@cases("error, is_changed", an_interrupt=(KeyboardInterrupt, True), another_error=(ValueError, False))
def test_only_an_interrupt_of_a_wait_gets_a_message_and_loses_its_context(error, is_changed):
    with pytest.raises(error) as caught, Interruptible(JobHandle(ScriptedClient(), "run"), "result()"):
        raise error
    assert (bool(caught.value.args), caught.value.__suppress_context__) == (is_changed, is_changed)


def test_a_job_can_be_shown_during_an_outage():
    job = JobHandle(ScriptedClient(Unavailable("no <leader>")), "run")
    assert repr(job) == "<job run: no <leader>>" and "no &lt;leader&gt;" in job._repr_html_()


def explanation(name, missing):
    return {"Group": name, "Missing": missing, "Obstacles": None, "Remedies": None, "Fits": 0, "Nodes": 0}


@cases(
    "report, text",
    only_the_group_that_waits=(
        {"Groups": [explanation("placed", 0), explanation("large", 2)]},
        "\ngroup 'large' has 2 unplaced allocation(s):\n  no node is ready",
    ),
    a_report_that_is_denied=(Forbidden("denied"), ""),
)
def test_the_state_has_the_placement_report_of_the_jobs_namespace(report, text):
    job = JobHandle(ScriptedClient(report), "run", "vision")
    progress = {"Slots": None, "Description": "", "ExhaustedQuota": None, "UnplacedEvalID": "e", "Fault": None}
    assert state_text(job, progress) == f"nothing was placed yet{text}"
    assert [params["namespace"] for _, params in job.client.sent] == ["vision"]


@cases(
    "fields, inputs, asked",
    a_job_with_an_id=({"ID": "id", "Name": "name"}, ["corpus:local/data"], ["id"]),
    a_job_with_only_a_name=({"Name": "name"}, ["corpus:local/data"], ["name"]),
    a_job_without_inputs=({"ID": "id"}, [], []),
)
def test_a_submission_succeeds_although_its_inputs_cannot_be_listed(fields, inputs, asked):
    client = ScriptedClient(Forbidden("denied"))
    job = {**fields, "TaskGroups": [{"Tasks": [{}, {"Orch": {"Inputs": inputs}}]}]}
    assert list(pinned_inputs.submission_lines(client, job, None)) == []
    assert [params["job"] for _, params in client.sent] == asked


def test_a_replaced_submission_is_reported_with_its_own_failure(node_space):
    job = node_space.register(script="echo no GPU >&2; exit 3")
    job.submitted_index = job.describe()["JobModifyIndex"]
    wait_until(lambda: job.state()["Fault"])
    node_space.register()
    with pytest.raises(OrchError, match=r"(?s)version 1 replaced it; run\.g\[0\].*\nno GPU$"):
        job.wait("complete", 60)
