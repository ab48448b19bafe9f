"""Reading, cancelling and retrying the calls of a map and the items of an array, whose outcomes the test reports."""

import asyncio
import io
import itertools
import os
import pickle
import random
import re
import sys
import time

import pytest
from msgspec.structs import replace

import orch
from orch.common.run_data.remote import Remote
from orch.model.errors import BadRequest, Forbidden, OrchError, Timeout, Unavailable
from orch.model.runs.calls import Outcome, OutcomePage, PrintedOutput
from orch.sdk.array import item_cancel
from orch.sdk.function import call_output, call_results, following, sweeps
from orch.sdk.function.results import OutcomeReader
from orch.sdk.jobs import handle
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.launch import retries
from orch.task.calls import heads
from orch.task.items.item_record import Head
from tests.sdk.scripted_logs import in_turn
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.wait import wait_until


def value(call, result):
    return Outcome(call=call, head=heads.inline(pickle.dumps(result)))


def failure(call):
    return Outcome(call=call, is_error=True, head=heads.inline(b"ValueError: bad rate"))


def map_of(space, calls, **fields):
    return space.register(**{**fields, "Orch": run_blocks.function(calls) | fields.get("Orch", {})})


def shown(result):
    return f"error of call {result.call}" if isinstance(result, orch.RemoteError) else result


async def test_results_come_in_the_order_of_the_calls_or_of_their_ends(space):
    job = map_of(space, 3)
    for call in (2, 0, 1):
        space.report(value(call, call * 10))
    assert job.results() == list(job) == await job.results_async() == [result async for result in job] == [0, 10, 20]
    assert list(job.as_completed()) == [(2, 20), (0, 0), (1, 10)]
    with pytest.raises(BadRequest, match="has 3 calls: use results"):
        job.result()


async def test_an_error_is_raised_or_returned_in_its_place(space):
    job = map_of(space, 2)
    space.report(failure(1))
    space.report(value(0, "a"))
    expected = ["a", "error of call 1"]
    assert list(map(shown, job.results(return_errors=True))) == expected
    assert list(map(shown, await job.results_async(return_errors=True))) == expected
    assert [shown(result) for _, result in job.as_completed(return_errors=True)] == expected[::-1]
    in_order = iter(job)
    assert next(in_order) == "a"
    for read in (job.results, in_order.__next__, job.as_completed().__next__):
        with pytest.raises(orch.RemoteError, match="bad rate"):
            read()


def test_each_call_that_a_stopped_job_left_is_an_error(space):
    job = map_of(space, 3)
    space.report(value(1, "b"))
    space.stop(job)
    results = job.results(return_errors=True)
    assert list(map(shown, results)) == ["error of call 0", "b", "error of call 2"]
    assert str(results[0]).endswith("did not finish: it was stopped")


async def test_each_wait_has_its_timeout(space):
    job = map_of(space, 1)
    for wait in (job.result, job.results, job.retry_failed, lambda timeout: next(job.as_completed(timeout))):
        with pytest.raises(Timeout):
            wait(0)
    for wait in (job.result_async, job.results_async, job.retry_failed_async):
        with pytest.raises(Timeout):
            await wait(0)


@pytest.mark.parametrize("is_watched", [False, True])
async def test_a_cancelled_wait_tells_a_person_that_the_job_continues(space, monkeypatch, capsys, is_watched):
    job, hooks = map_of(space, 1), []
    monkeypatch.setattr(call_results, "is_watched", lambda: is_watched)
    monkeypatch.setattr(call_results, "shorten_asyncio_interrupt", lambda: hooks.append("shortened"))
    waiting = asyncio.create_task(job.result_async())
    asyncio.get_running_loop().call_soon(waiting.cancel)
    with pytest.raises(asyncio.CancelledError):
        await waiting
    space.report(value(0, "a"))
    assert ("job run continues on the cluster" in capsys.readouterr().err) == bool(hooks) == is_watched


def test_progress_shows_the_job_and_a_bar_only_on_request(space, capsys):
    job = map_of(space, 2)
    space.report(value(0, "a"), value(1, "b"))
    job.results()
    assert capsys.readouterr().err == ""
    job.results(progress=True)
    lines = capsys.readouterr().err.splitlines()
    assert lines[0] == "Waiting for job run"
    assert re.match(r"run:   0%\| +\| 0/2 ", lines[2]) and re.match(r"run: 100%\|#+\| 2/2 ", lines[-1])


@cases(
    "items, cancelled",
    an_index=(3, [3]),
    a_list=([4, 0], [0, 4]),
    a_text=("0,2-4", [0, 2, 3, 4]),
    a_finished_call=([0, 1], [0]),
)
def test_cancelling_fails_the_calls_that_have_not_finished(space, monkeypatch, items, cancelled):
    monkeypatch.setattr(item_cancel, "MAX_BATCH", 3)
    job = map_of(space, 5)
    space.report(value(1, "b"))
    assert job.cancel_items(items) == cancelled
    space.stop(job)
    results = job.results(return_errors=True)
    assert [call for call, result in enumerate(results) if "was cancelled" in str(result)] == cancelled
    assert results[1] == "b"


@cases(
    "calls, items, error, message",
    an_unknown_call=(3, [0, 3], BadRequest, "has no item 3, so nothing was cancelled"),
    a_limit=(3, "0-2%2", BadRequest, "without a %"),
    a_fraction=(3, [0.5], TypeError, "items is an index"),
    a_single_call=(1, 0, BadRequest, "stop the job instead"),
)
def test_a_wrong_cancellation_cancels_nothing(space, calls, items, error, message):
    job = map_of(space, calls)
    with pytest.raises(error, match=message):
        job.cancel_items(items)
    assert job.progress().failed == 0


def test_the_items_of_an_array_are_cancelled_by_their_indexes(space, tmp_path):
    run = orch.run_command("true", array="10-14:2,20", cluster=space.cluster, working_dir=tmp_path)
    job = JobHandle(space.client, run.id, space.name)
    space.report(Outcome(call=1, head=Head(12, 0).encode()), job_id=job.id)
    assert job.cancel_items([12, 14, 20]) == [14, 20]
    items = [(item.index, item.exit_code, item.error) for item in job.items()]
    assert items == [(12, 0, ""), (14, 130, "cancelled"), (20, 130, "cancelled")]
    assert job.health()["Items"] == {"Succeeded": 1, "Failed": 2}
    with pytest.raises(BadRequest, match="has no item 0"):
        job.cancel_items(0)


def test_a_job_without_items_has_no_counts_in_its_health(space):
    assert "Items" not in space.register().health()


@cases(
    "memory, limit, expected",
    the_same_memory=(None, 0, (16, 0)),
    more_memory=("1GiB", 0, (1024, 0)),
    beyond_the_limit=(300, 200, (300, 300)),
    within_the_limit=(100, 200, (100, 200)),
)
async def test_a_retry_starts_a_worker_for_each_call_without_a_result(space, memory, limit, expected):
    resources = {"CPU": 20, "MemoryMB": 16, "MemoryMaxMB": limit}
    job = map_of(space, 3, group={"Count": 3}, task={"Resources": resources})
    space.report(value(0, "a"), failure(1))
    space.stop(job)
    assert await job.retry_failed_async(memory=memory) is job
    retried = job.describe()
    (group,) = retried["TaskGroups"]
    resources = group["Tasks"][0]["Resources"]
    assert (retried["Stop"], retried["Orch"]["Run"]["Function"]["Round"], group["Count"]) == (False, 1, 2)
    assert (resources["MemoryMB"], resources["MemoryMaxMB"] or 0) == expected


def test_a_retry_keeps_a_lower_number_of_workers(space):
    job = map_of(space, 3)
    space.stop(job)
    assert job.retry_failed().describe()["TaskGroups"][0]["Count"] == 1


def test_a_retry_of_a_gang_keeps_all_of_its_nodes(space):
    job = map_of(space, 1, group={"Count": 3}, Orch={"Nodes": 3})
    space.stop(job)
    assert job.retry_failed().describe()["TaskGroups"][0]["Count"] == 3


def test_a_retry_without_failed_calls_changes_nothing(space):
    job = map_of(space, 1)
    space.report(value(0, "a"))
    assert job.retry_failed().describe()["Version"] == 0


@pytest.mark.parametrize("memory", [0, 1.5, True])
def test_a_wrong_memory_of_a_retry_is_rejected(space, memory):
    with pytest.raises(TypeError, match="memory"):
        map_of(space, 1).retry_failed(0, memory=memory)


@cases(
    "options, is_replaced",
    a_map=(run_blocks.function(2), False),
    another_job=({}, True),
)
def test_other_resources_replace_a_submission_unless_it_is_a_map(space, options, is_replaced):
    job = space.register(Orch=options)
    job.submitted_index = job.describe()["JobModifyIndex"]
    space.register(Orch=options, task={"Resources": {"CPU": 20, "MemoryMB": 32}}, group={"Count": 2})
    with pytest.raises(OrchError) as caught:
        job.wait("complete", 0)
    assert ("version 1 replaced it" in str(caught.value)) == is_replaced


def test_a_map_has_no_more_workers_than_calls(space):
    job = map_of(space, 3, group={"Name": "main"})
    job.set_max_parallel(8)
    assert job.describe()["TaskGroups"][0]["Count"] == 3


def test_a_kept_call_that_its_stopped_job_left_has_ended(space):
    job = space.register(Orch=run_blocks.kept_worker())
    for key in "ab":
        space.client.put("/v1/calls/submit", {"Key": key, "Arguments": "YQ=="}, job="run", namespace=space.name)
    call = orch.Cluster(space.client).job("run", space.name, call=1)
    with pytest.raises(Timeout, match="was not running"):
        call.wait("running", 0)
    space.stop(job)
    assert (call.status(), list(call.output())) == ("dead", [])
    assert [(position, shown(result)) for position, result in call.as_completed(0.01, return_errors=True)] == [
        (0, "error of call 1")
    ]
    with pytest.raises(OrchError, match="has no task or group 'other'"):
        call.output("other")


def kept_job(space, calls):
    job = space.register(Orch=run_blocks.kept_worker())
    for _ in range(calls):
        add_call(space)
    return job


def add_call(space):
    submission = {"Key": os.urandom(8).hex(), "Arguments": "YQ=="}
    space.client.put("/v1/calls/submit", submission, job="run", namespace=space.name)


def test_each_interrupted_wait_says_how_to_rejoin_its_job(space, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    job, call = map_of(space, 1), KeptCall(space.client, "run", space.name, position=0)
    monkeypatch.setattr(JobHandle, "_state", interrupt)
    monkeypatch.setattr(OutcomeReader, "read_call", interrupt)
    monkeypatch.setattr(handle, "follow_logs", interrupt)
    for wait, method in (
        (job.result, "result()"),
        (job.results, "results()"),
        (iter(job).__next__, "results()"),
        (job.as_completed().__next__, "as_completed()"),
        (job.wait, "wait('running')"),
        (job.retry_failed, "retry_failed()"),
        (job.download, "download()"),
        (job.logs(follow=True).__next__, "logs(follow=True)"),
        (lambda: call.wait("complete"), "wait('complete')"),
    ):
        with pytest.raises(KeyboardInterrupt) as caught:
            wait()
        assert str(caught.value).endswith(f").{method}")


@pytest.mark.parametrize("is_watched", [False, True])
async def test_a_wait_is_shown_on_request_or_else_to_a_person(space, monkeypatch, capsys, is_watched):
    def is_shown():
        return "Waiting for job run" in capsys.readouterr().err

    monkeypatch.setattr(handle, "is_watched", lambda: is_watched)
    job = map_of(space, 1)
    space.report(value(0, "a"))
    assert (list(job), is_shown()) == (["a"], is_watched)
    for progress, expected in ((None, is_watched), (not is_watched, not is_watched)):
        assert (job.result(progress=progress), is_shown()) == ("a", expected)
        assert (await job.result_async(progress=progress), is_shown()) == ("a", expected)
        assert (list(job.as_completed(progress=progress)), is_shown()) == ([(0, "a")], expected)


def test_the_waits_of_one_handle_share_what_they_have_shown():
    job = JobHandle(orch.Client("http://127.0.0.1:1"), "run")
    assert job._output(True)._positions is job._output(True)._positions


@cases("seconds, drawn", slow_calls=(-1, [0, 1, 2, 3]), quick_calls=(3600, [0, 3]))
def test_the_bar_is_redrawn_at_a_limited_rate(space, monkeypatch, seconds, drawn):
    monkeypatch.setattr(sweeps, "BAR_SECONDS", seconds)
    job, bars = map_of(space, 3), []
    space.report(*(value(call, "") for call in range(3)))
    job._sweep(None).values(return_errors=False, show_bar=bars.append)
    assert [bar.rpartition("|")[2].split()[0] for bar in bars] == [f"{done}/3" for done in drawn]


def test_a_job_without_calls_has_no_results_and_no_bar(space, capsys):
    assert kept_job(space, 0).results(progress=True) == []
    assert capsys.readouterr().err == "Waiting for job run\n"


def test_a_wait_for_a_kept_workers_job_covers_the_calls_that_the_job_had_at_its_start(space):
    completed = kept_job(space, 1).as_completed(10)
    add_call(space)
    space.report(value(1, "later"), value(0, "a"))
    assert list(completed) == [(0, "a")]


def test_an_outcome_that_comes_again_counts_once(space, monkeypatch):
    pages = [(value(0, "a"),), (value(0, "a"), value(1, "b"))]
    monkeypatch.setattr(OutcomeReader, "read", lambda *_: pages.pop(0))
    assert list(map_of(space, 2).as_completed()) == [(0, "a"), (1, "b")]


def test_a_call_that_did_not_finish_has_the_evidence_of_its_worker(space, monkeypatch):
    monkeypatch.setattr(following, "evidence", lambda *_: "; the end of stderr")
    job = map_of(space, 1)
    space.stop(job)
    with pytest.raises(orch.RemoteError, match="it was stopped; the end of stderr"):
        job.result()


def test_a_retry_of_a_map_without_workers_starts_a_worker(space):
    job = map_of(space, 3, group={"Count": 0})
    space.stop(job)
    assert job.retry_failed().describe()["TaskGroups"][0]["Count"] == 1


def test_a_retry_does_not_replace_its_submission_but_another_program_does(space):
    job = map_of(space, 2)
    job.submitted_index = job.describe()["JobModifyIndex"]
    space.stop(job)
    with pytest.raises(Timeout):
        job.retry_failed(memory=64).wait("complete", 0)
    map_of(space, 2, script="false")
    with pytest.raises(OrchError, match="replaced it"):
        job.wait("complete", 0)


@pytest.mark.parametrize("was_seen", [False, True])
def test_an_equal_job_that_was_registered_after_a_purge_is_another_submission(space, was_seen):
    job = space.register()
    job.submitted_index = job.describe()["JobModifyIndex"]
    if was_seen:
        list(job.logs())
    job.stop(purge=True)
    space.register()
    with pytest.raises(OrchError, match="replaced it"):
        job.wait("complete", 0)


def test_inputs_that_the_servers_pin_later_do_not_replace_a_submission(space):
    job = space.register()
    unpinned, pinned = job.describe(), job.describe()
    pinned["TaskGroups"][0]["Tasks"][0]["Orch"] = {"Inputs": ["model@1:local/model"]}
    job.submitted_index = pinned["JobModifyIndex"]
    for document in (unpinned, pinned):
        job._get = document.copy
        with pytest.raises(Timeout):
            job.wait("complete", 0)


def test_a_wait_continues_through_an_outage_until_its_own_timeout(space, monkeypatch):
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(retries, "RETRY_SECONDS", 0)
    job = space.register()
    space.stop(job)
    responses = [Unavailable("no leader"), Unavailable("no leader"), job._state()]
    job._state = lambda *_: in_turn(responses)
    with pytest.raises(Timeout, match="was not seen complete after 0 s: no leader"):
        job.wait("complete", 0)
    with pytest.raises(OrchError, match="it was stopped"):
        job.wait("complete", 60)


@cases("seconds, warnings", a_long_wait=(-1, 1), a_short_wait=(3600, 0))
def test_a_wait_for_capacity_gives_its_reason_once(space, monkeypatch, caplog, seconds, warnings):
    monkeypatch.setattr(handle, "QUIET_SECONDS", seconds)
    job = space.register()
    wait_until(lambda: job.state()["UnplacedEvalID"])
    list(itertools.islice(job._watch("running", 60, time.monotonic(), blocks=False), 3))
    assert caplog.text.count("job 'run' is waiting: nothing was placed yet") == warnings


def test_millions_of_items_are_cancelled_as_ranges(space, tmp_path):
    run = orch.run_command("true", array="0-3999999", cluster=space.cluster, working_dir=tmp_path)
    job = JobHandle(space.client, run.id, space.name)
    space.report(Outcome(call=5000, head=Head(5000, 0).encode()), job_id=job.id)
    assert len(job.cancel_items("1-3999999")) == 3_999_998
    assert job.cancel_items("0-3999999") == [0]
    calls = space.client.get("/v1/runs/summary", job=job.id, namespace=space.name).data["Calls"]
    assert [(group["Count"], group["Exception"]) for group in calls["Groups"]] == [(3_999_999, "cancelled")]
    assert not calls.get("IsReading")
    first = [item.index for item in itertools.islice(job._item_reader().finished(), 9000)]
    assert first == [5000, *range(1, 5000), *range(5001, 9001)]


def test_ranges_are_located_as_their_single_indexes_would_be():
    draw = random.Random(1)
    for _ in range(500):
        wanted, *present = (range(draw.randrange(20), draw.randrange(60), draw.randint(1, 6)) for _ in range(4))
        located = [
            pair for part in item_cancel.locate(wanted, present) for pair in zip(part.calls, part.indexes, strict=True)
        ]
        assert located == [(call, index) for call, index in enumerate(itertools.chain(*present)) if index in wanted]


def test_a_garbage_collected_job_gets_no_cancellation_and_no_retry(space):
    job = map_of(space, 2)
    space.stop(job)
    job._is_stored = lambda: False
    for change in (job.retry_failed, lambda: job.cancel_items(0)):
        with pytest.raises(BadRequest, match="was garbage-collected"):
            change()


def test_an_ordinary_job_has_no_items_to_cancel(space):
    with pytest.raises(BadRequest, match="neither an array nor a map"):
        space.register().cancel_items(0)


def test_the_cancellation_of_too_many_items_reads_no_further(space, monkeypatch):
    monkeypatch.setattr(item_cancel, "MAX_ITEMS", 2)
    items = iter(range(9))
    with pytest.raises(BadRequest, match="has no item 2"):
        map_of(space, 2).cancel_items(items)
    assert next(items) == 3


def test_cancelling_items_names_the_capability_that_reads_the_upload(space, monkeypatch):
    describe = Remote.describe
    monkeypatch.setattr(Remote, "describe", lambda remote: replace(describe(remote), input=None))
    with pytest.raises(Forbidden, match="needs the capability read-fs"):
        space.register(Orch=run_blocks.array(2)).cancel_items(0)


@pytest.fixture
def printing_call(space, monkeypatch):
    """A kept call that prints in two steps, and then returns."""

    def page(stdout, stderr=b"", *outcomes):
        output = PrintedOutput(stdout=stdout, stdout_size=len(stdout), stderr=stderr, stderr_size=len(stderr))
        return OutcomePage(outcomes=outcomes, output=output)

    kept_job(space, 1)
    pages = [page(b"a\nb"), page(b"a\nbc\n"), page(b"a\nbc\nd", b"!", value(0, 7))]
    monkeypatch.setattr(OutcomeReader, "read_call", lambda *_: pages.pop(0))
    return KeptCall(space.client, "run", space.name, position=0)


@cases(
    "settings, lines",
    so_far=({}, ["a", "b"]),
    until_the_end=({"follow": True}, ["a", "bc", "d"]),
    stderr=({"follow": True, "stderr": True}, ["!"]),
)
def test_the_lines_of_a_kept_call(printing_call, settings, lines):
    assert list(printing_call.logs(**settings)) == lines


@cases("stderr, chunks", stdout=(False, [b"a\nb", b"c\n", b"d"]), stderr=(True, [b"!"]))
def test_the_output_of_a_kept_call_is_followed(printing_call, stderr, chunks):
    assert list(printing_call.output("main", stderr=stderr)) == chunks


def test_a_person_sees_one_announcement_and_both_streams_of_a_kept_call(printing_call, monkeypatch, capsys):
    monkeypatch.setattr(call_output, "is_watched", lambda: True)
    monkeypatch.setattr(handle, "is_watched", lambda: True)
    assert printing_call.result() == 7
    assert capsys.readouterr().err == "Waiting for call 0 of job run\na\nbc\nd!"


def test_a_closed_stderr_does_not_fail_the_wait_for_a_kept_call(printing_call, monkeypatch):
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    sys.stderr.close()
    assert printing_call.result(progress=True) == 7


def test_a_kept_call_of_an_unknown_job_can_be_shown(space):
    text = KeptCall(space.client, "gone", space.name, position=0)._repr_html_()
    assert text.startswith("&lt;call 0 of job gone: ") and "submit it again" in text


@cases(
    "page, counts",
    a_claimed_call=(OutcomePage(claimed=1), (1, 0, 0, 1, 0)),
    a_result=(OutcomePage(outcomes=(value(0, "a"),)), (1, 1, 0, 0, 0)),
    an_error=(OutcomePage(outcomes=(failure(0),)), (1, 0, 1, 0, 0)),
)
def test_a_kept_call_is_counted_in_one_state(monkeypatch, page, counts):
    monkeypatch.setattr(OutcomeReader, "read_call", lambda *_: page)
    assert KeptCall(orch.Client("http://127.0.0.1:1"), "run", position=0).progress() == counts
