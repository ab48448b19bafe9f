"""Reading, cancelling and retrying the calls of a map and the items of an array, whose outcomes the test reports."""

import asyncio
import pickle

import pytest

import orch
from orch.model.errors import BadRequest, OrchError, Timeout
from orch.model.runs.calls import CALLS_KEY, KEEP_WARM_KEY, ROUND_KEY, Outcome
from orch.sdk import call_results, item_cancel
from orch.sdk.handle import JobHandle
from orch.sdk.launch.task import heads
from orch.sdk.launch.task.item_record import Head
from tests.support.cases import cases


def value(call, result):
    return Outcome(call=call, head=heads.inline(pickle.dumps(result)))


def failure(call):
    return Outcome(call=call, is_error=True, head=heads.inline(b"ValueError: bad rate"))


def map_of(space, calls, **fields):
    return space.register(Meta={CALLS_KEY: str(calls)}, **fields)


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
    assert (lines[0], lines[2], lines[-1]) == ("Waiting for job run", f"run [{' ' * 30}] 0/2", f"run [{'#' * 30}] 2/2")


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
    assert (retried["Stop"], retried["Meta"][ROUND_KEY], group["Count"]) == (False, "1", 2)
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
    "meta, is_replaced",
    a_map=({CALLS_KEY: "2"}, False),
    another_job=({}, True),
)
def test_other_resources_replace_a_submission_unless_it_is_a_map(space, meta, is_replaced):
    job = space.register(Meta=meta)
    job.submitted_index = job.describe()["JobModifyIndex"]
    space.register(Meta=meta, task={"Resources": {"CPU": 20, "MemoryMB": 32}}, group={"Count": 2})
    with pytest.raises(OrchError) as caught:
        job.wait("complete", 0)
    assert ("version 1 replaced it" in str(caught.value)) == is_replaced


def test_a_map_has_no_more_workers_than_calls(space):
    job = map_of(space, 3, group={"Name": "main"})
    job.set_max_parallel(8)
    assert job.describe()["TaskGroups"][0]["Count"] == 3


def test_a_kept_call_that_its_stopped_job_left_has_ended(space):
    job = space.register(Meta={CALLS_KEY: "0", KEEP_WARM_KEY: "60000"})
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
