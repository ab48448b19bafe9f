"""Workers share the calls of a map, and what has finished stays readable."""

import asyncio
import os
import pickle
import threading
import time
from pathlib import Path

import pytest

import orch
from orch.model.errors import BadRequest, Timeout
from orch.server.run_data.copies import Copies
from orch.task.calls import heads
from tests.support.marks import needs_isolation
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 90


@pytest.fixture
def remote(running):
    return orch.function(cluster=running.cluster, cpu=100, memory="200MiB")


@pytest.fixture
def gated(remote):
    """A call with a negative argument waits for `release`."""

    @remote
    def call(number):
        while number < 0 and not Path(os.environ["NOMAD_TASK_DIR"], ".orch/go").exists():
            time.sleep(0.02)
        return number, os.environ["NOMAD_ALLOC_ID"]

    return call


def release(running, run):
    for alloc in run.allocations():
        for directory in running.directory.glob(f"*/alloc/{alloc['ID']}/main/local/.orch"):
            (directory / "go").touch()


def wait_for(run, **counts):
    wait_until(lambda: counts.items() <= run.progress()._asdict().items(), str(counts), timeout=TIMEOUT)


def test_a_slow_call_holds_back_no_other_and_the_workers_can_be_scaled(running, gated):
    run = gated.options(reuse=True).map([*range(50), -1, *range(50), -2, 50], max_parallel=1)
    wait_for(run, succeeded=50, running=1, waiting=52)
    run.set_max_parallel(3)
    wait_for(run, succeeded=101, running=2)
    completed = run.as_completed(TIMEOUT)
    assert {next(completed)[0] for _ in range(101)} == set(range(103)) - {50, 101}
    run.set_max_parallel(1)
    wait_until(lambda: release(running, run) or run.progress().succeeded == 103, "the rest", timeout=TIMEOUT)
    assert sorted(position for position, _ in completed) == [50, 101]
    assert [number for number, _ in run.results(TIMEOUT)] == [*range(50), -1, *range(50), -2, 50]


def test_long_calls_get_all_of_their_workers(running, gated):
    long = gated.map([-1] * 7)
    wait_for(long, running=7)
    release(running, long)
    long.wait("complete", TIMEOUT)
    assert len({alloc["CreateIndex"] for alloc in long.allocations()}) > 1


def test_results_stay_readable_after_a_stop_and_the_rest_is_retried(running, gated):
    run = gated.map([1, -1, 2], max_parallel=1)
    wait_for(run, succeeded=1, running=1)
    run.stop()
    first, second, third = run.results(TIMEOUT, return_errors=True)
    assert (first[0], second.call, third.call) == (1, 1, 2)
    assert "did not finish: it was stopped" in str(second)
    with pytest.raises(orch.RemoteError, match="call 1"):
        run.results(0)
    run.retry_failed(TIMEOUT)
    wait_until(lambda: release(running, run) or run.progress().succeeded == 3, "the retry", timeout=TIMEOUT)
    assert run.results(TIMEOUT)[0] == first


def test_results_stay_readable_after_the_time_limit(gated):
    first, second = gated.options(time_limit="6s").map([1, -1], max_parallel=1).results(TIMEOUT, return_errors=True)
    assert first[0] == 1 and "time limit" in str(second)


@pytest.mark.parametrize("reuse", [False, True])
def test_a_call_beyond_the_time_limit_fails_no_other_call(gated, reuse):
    run = gated.options(time_limit="6s", reuse=reuse).map([-1, 1, 2], max_parallel=1)
    first, *others = run.results(TIMEOUT, return_errors=True)
    assert "time limit" in str(first) and [number for number, _ in others] == [1, 2]


def test_a_killed_worker_is_replaced_and_the_dependants_run(running, remote, gated):
    run = gated.options(reuse=True).map([-1, -2, 3], max_parallel=2)
    dependant = remote(abs).options(after=run).submit(-1)
    wait_for(run, running=2)
    run.client.put(f"/v1/client/allocation/{run.allocations()[0]['ID']}/signal", {"Signal": "SIGKILL"})
    wait_until(lambda: len(run.allocations()) == 3, "the replacement", timeout=TIMEOUT)
    wait_until(lambda: release(running, run) or run.progress().succeeded == 3, "the calls", timeout=TIMEOUT)
    run.wait("complete", TIMEOUT)
    assert dependant.result(TIMEOUT) == 1


def test_the_replacement_of_a_stopped_worker_makes_only_the_unfinished_calls(running, gated):
    run = gated.map([1, -1, 2], max_parallel=1)
    wait_for(run, succeeded=1, running=1)
    (lost,) = run.allocations()
    run.client.put(f"/v1/allocation/{lost['ID']}/stop")
    wait_until(lambda: run.allocations()[-1]["ClientStatus"] == "complete", "the worker to stop", timeout=TIMEOUT)
    wait_until(lambda: release(running, run) or run.progress().succeeded == 3, "the rest", timeout=TIMEOUT)
    assert [worker == lost["ID"] for _, worker in run.results(TIMEOUT)] == [True, False, False]


def test_only_failed_calls_are_retried(remote):
    @remote
    def flaky(number):
        print(number)
        return number / (1 if os.environ["NOMAD_MEMORY_LIMIT"] == "210" else number)

    run = flaky.map([0, 4], max_parallel=1)
    with pytest.raises(orch.RemoteError, match="ZeroDivisionError"):
        run.results(TIMEOUT)
    assert run.retry_failed(TIMEOUT, memory=210).results(TIMEOUT) == [0, 1]
    assert run.progress() == (2, 2, 0, 0, 0)
    assert sorted(run.wait("complete", TIMEOUT).logs()) == ["0", "0", "4"]


def test_setup_runs_once_for_each_process_and_again_after_a_crash_or_a_timeout(remote):
    class Model:
        def __init__(self):
            self.calls = 0

        def predict(self, what):
            self.calls += 1
            if what == "crash":
                os._exit(9)
            if what == "hang":
                threading.Event().wait()
            return self.calls if what != "raise" else 1 / 0

    predict = remote(Model.predict).options(setup=Model, timeout="2s")
    items = ["ok", "raise", "ok", "crash", "ok", "hang", "ok", "ok"]
    values = predict.map(items, max_parallel=1).results(TIMEOUT, return_errors=True)
    assert [one for one in values if isinstance(one, int)] == [1, 3, 1, 1, 2]
    assert "status 9" in str(values[3]) and "timeout of 2 s" in str(values[5])
    assert [predict("ok"), predict("ok")] == [1, 2]


@needs_isolation
def test_a_failed_setup_and_exhausted_memory_are_explained(remote):
    broken = remote(abs).options(setup=lambda: {}["weights"]).map(range(100), max_parallel=1)
    greedy = remote(lambda: len(b"x" * (900 << 20))).submit()
    with pytest.raises(orch.RemoteError, match=r"(?s)did not finish.*KeyError: 'weights'"):
        broken.results(TIMEOUT)
    with pytest.raises(orch.RemoteError, match="memory limit of 200 MiB"):
        greedy.result(TIMEOUT)


@pytest.mark.parametrize(
    "settings", [{"setup": 1}, {"timeout": 0}, {"timeout": "soon"}, {"reuse": "yes"}, {"setup": int, "reuse": False}]
)
def test_a_wrong_setting_is_rejected_where_it_is_written(settings):
    with pytest.raises(TypeError, match=next(iter(settings))):
        orch.function(**settings)


def test_a_cancelled_wait_ends_its_thread(gated):
    run = gated.submit(-1)

    async def cancel():
        waits = run.result_async(), run.wait_async("complete"), anext(run.logs_async(follow=True))
        for wait in (*waits, anext(run.as_completed_async())):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(wait, 0.05)

    asyncio.run(cancel())
    wait_until(lambda: all(one.name != "orch-wait" for one in threading.enumerate()), "the threads to end")
    run.stop()


def test_the_namespace_of_the_connection_applies_and_its_limit_is_explained(running, remote):
    client = running.cluster.client
    client.put("/v1/namespace", {"Name": "small", "Policy": {"MaxStoredBytes": 2 << 20}})
    small = orch.Cluster(orch.Client(running.address, token=client.token, namespace="small"))
    run = remote(os.urandom).options(cluster=small).map([1, 3 << 20], max_parallel=1)
    assert any("max_stored_bytes" in line for line in small.job(run.id).logs(follow=True, stderr=True))
    assert 0 < client.get("/v1/usage/storage").data["small"] < 2 << 20
    run.stop()


def test_results_in_format_version_2_are_read_and_leave_classes_alone(running):
    import cloudpickle

    class Point:
        scale = 1

    task = orch.Task("main", orch.raw_exec("/bin/true"))
    run = running.cluster.submit(
        orch.Job(
            "old",
            orch.Group("main", task, count=0),
            type="batch",
            run={"function": {"calls": 3}, "fetches_upload": True},
        )
    )
    blobs = {"result-0": pickle.dumps(7), "error-1": b"ValueError: no", "result-2": cloudpickle.dumps(Point())}
    for name, data in blobs.items():
        running.do(running.follower.run_data.write(("default", "old"), name, heads.inline(data)))
    Point.scale = 2
    seven, error, point = run.results(TIMEOUT, return_errors=True)
    assert (seven, error.traceback, point.scale, run.progress()) == (7, "ValueError: no", 2, (3, 2, 1, 0, 0))
    with pytest.raises(BadRequest, match="earlier release"):
        run.retry_failed(TIMEOUT)


def test_a_wait_outlasts_an_outage_of_the_blob_store(running, remote, monkeypatch):
    run = remote(bytes).submit(2 << 20).wait("complete", TIMEOUT)
    monkeypatch.setattr("orch.sdk.launch.retries.RETRY_SECONDS", 0)
    failures = [Timeout("no quorum")] * 3
    get = Copies.get

    async def failing(*arguments, **named):
        if failures:
            raise failures.pop()
        return await get(*arguments, **named)

    monkeypatch.setattr(Copies, "get", failing)
    with pytest.raises(Timeout, match="no quorum"):
        run.result(0)
    assert run.result(TIMEOUT) == bytes(2 << 20)
    assert not failures


def test_batch_inference_makes_each_call_once_across_the_loss_of_the_leader(running, remote):
    def square(loaded, number):
        print(number)
        time.sleep(0.002)
        return number**loaded

    run = remote(square).options(setup=lambda: 2).map(range(3000), max_parallel=2)
    completed = run.as_completed(TIMEOUT)
    first = next(completed)
    running.do(running.local.end_server(running.local.server.id))
    assert sorted([first, *completed]) == [(number, number**2) for number in range(3000)]
    run.wait("complete", TIMEOUT)
    assert sorted(map(int, run.logs())) == list(range(3000))
