"""`orch.Executor` on a cluster: real futures, workers that follow the calls, and the caller's code."""

import asyncio
import concurrent.futures
import os
import queue
import sys
import textwrap
import threading
import time

import pytest

import orch
from orch.sdk.function.results import OutcomeReader
from orch.sdk.kept_worker import dispatcher
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 60


@pytest.fixture
def executor(running):
    made = []

    def make(max_workers, **settings):
        made.append(orch.Executor(max_workers, cluster=running.cluster, cpu=100, memory="200MiB", **settings))
        return made[-1]

    yield make
    for pool in made:
        pool.shutdown(wait=False, cancel_futures=True)
    for job in running.cluster.jobs():
        job.stop()
    for pool in made:
        pool.shutdown()


@pytest.fixture
def main(monkeypatch):
    """Defines names in `__main__`, as a script or a notebook does."""
    module = type(sys)("__main__")
    monkeypatch.setitem(sys.modules, "__main__", module)

    def run(code):
        exec(textwrap.dedent(code), vars(module))
        return module

    return run


def live_workers(job):
    return [alloc for alloc in job.allocations() if alloc["ClientStatus"] in ("pending", "running")]


def test_futures_of_different_callables_share_a_worker_and_outlive_the_executor(running, executor):
    async def double(number):
        return 2 * number

    async def through_asyncio():
        return await asyncio.get_running_loop().run_in_executor(pool, pow, 2, 3), await first.handle()

    large = os.urandom(200_000)
    with executor(1) as pool:
        first = pool.submit(os.getpid)
        futures = [pool.submit(double, 2), pool.submit(lambda: print("hi") or os.getpid()), pool.submit(bytes, large)]
        assert not concurrent.futures.wait(futures, TIMEOUT).not_done
        assert [future.result() for future in futures] == [4, first.result(), large]
        assert asyncio.run(through_asyncio()) == (8, first.result())
        assert list(pool.map(abs, range(-2000, 0), timeout=TIMEOUT)) == list(range(2000, 0, -1))
        printing = [pool.submit(print, number) for number in range(50)]
    assert [list(future.handle().logs()) for future in printing] == [[str(number)] for number in range(50)]
    job = running.cluster.job(first.handle().id).wait("complete", TIMEOUT)
    assert job.results()[:2] == [first.result(), 4]


def test_a_lone_call_takes_one_request_and_its_callback_can_wait_for_a_further_call(executor, monkeypatch):
    monkeypatch.setattr(dispatcher, "QUICK_SECONDS", 10)
    pool = executor(1)
    assert pool.submit(time.sleep, 0).result(TIMEOUT) is None
    wait_until(lambda: not any(job.has_reader for job in pool._dispatcher._jobs))
    reads = []
    read = OutcomeReader.read
    monkeypatch.setattr(OutcomeReader, "read", lambda *args: reads.append(args) or read(*args))
    positions = queue.SimpleQueue()
    future = pool.submit(time.sleep, 0.2)
    assert (future.result(TIMEOUT), reads) == (None, [])
    pool.submit(time.sleep, 0.2).add_done_callback(
        lambda _: positions.put(pool.submit(abs, 1).handle(TIMEOUT).position)
    )
    assert positions.get(timeout=TIMEOUT) == 3


def test_a_failure_is_the_calls_own_and_fails_no_other_call(executor):
    class Refused(LookupError):
        def __init__(self, code, reason):
            super().__init__(f"{code}: {reason}")
            self.code = code

    def refuse():
        raise Refused(7, "no")

    pool = executor(1)
    raising, crashing = pool.submit(refuse), pool.submit(os._exit, 3)
    unsent, fine = pool.submit(id, threading.Lock()), pool.submit(abs, -1)
    error = raising.exception(TIMEOUT)
    assert (type(error), error.args, error.code) == (Refused, ("7: no",), 7)
    assert 'raise Refused(7, "no")' in str(error.__cause__)
    assert isinstance(crashing.exception(TIMEOUT), orch.RemoteError)
    assert (type(unsent.exception()), fine.result(TIMEOUT)) == (TypeError, 1)
    with pytest.raises(Refused, match="call 0 of job") as caught:
        raising.handle().result()
    assert isinstance(caught.value, orch.RemoteError) and caught.value.code == 7


def test_workers_start_for_waiting_calls_leave_when_idle_and_start_again(running, executor):
    pool = executor(3, keep_warm=1)
    first = pool.submit(abs, -1)
    assert first.result(TIMEOUT) == 1
    job = running.cluster.job(first.handle().id)
    assert len(job.allocations()) == 1
    busy = pool.submit(time.sleep, 600)
    wait_until(busy.running, timeout=TIMEOUT)
    for _ in range(2):
        sleeping = [pool.submit(time.sleep, 600) for _ in range(3)]
        wait_until(lambda: sum(future.running() for future in sleeping) == 2, timeout=TIMEOUT)  # noqa: B023
        assert [future.cancel() for future in sleeping] == [False, False, True]
        assert len(live_workers(job)) == 3
        for future in sleeping[:2]:
            future.handle().stop()
            assert "cancelled" in str(future.exception(TIMEOUT))
        wait_until(lambda: len(live_workers(job)) == 1, timeout=TIMEOUT)
    busy.handle().stop()
    job.wait("complete", TIMEOUT)
    later = pool.submit(abs, -2)
    assert (later.result(TIMEOUT), later.handle().id != job.id) == (2, True)


def test_calls_outlive_a_worker_and_fail_with_their_job(running, executor):
    pool = executor(2)
    assert pool.submit(abs, -1).result(TIMEOUT) == 1
    futures = [pool.submit(lambda number: time.sleep(0.3) or number, number) for number in range(8)]
    job = running.cluster.job(futures[0].handle().id)
    oldest = job.allocations()[-1]["ID"]
    running.cluster.client.put(f"/v1/client/allocation/{oldest}/signal", {"Signal": "SIGKILL"})
    assert [future.result(TIMEOUT) for future in futures] == list(range(8))
    sleeping = pool.submit(time.sleep, 600)
    sleeping.handle()
    job.stop()
    assert "did not finish" in str(sleeping.exception(TIMEOUT))
    assert pool.submit(abs, -2).result(TIMEOUT) == 2


def test_a_further_function_joins_the_workers_and_a_changed_global_reaches_the_next_call(executor, main, caplog):
    module = main("""
        SEEN = []
        RATES = {"rate": 1}
        def load(): return "state"
        def note(state, value): SEEN.append(value); return state, list(SEEN)
        def scale(state, value): return len(SEEN), RATES["rate"] * value
    """)
    pool = executor(1, setup=module.load)
    futures = [pool.submit(module.note, 1), pool.submit(module.scale, 5), pool.submit(module.note, 2)]
    module.SEEN = []
    futures.append(pool.submit(module.note, 3))
    assert not caplog.text
    module.RATES["rate"] = 2
    futures.append(pool.submit(module.scale, 5))
    values = [("state", [1]), (1, 5), ("state", [1, 2]), ("state", [3]), (0, 10)]
    assert [future.result(TIMEOUT) for future in futures] == values
    assert [future.handle().position for future in futures] == [0, 1, 2, 3, 0]
    assert "starts new workers" in caplog.text


def test_a_map_with_a_buffer_reads_ahead_only_so_far_and_cancels_what_is_not_read(executor, capsys):
    numbers = iter(range(100))
    pool = executor(1)
    values = pool.map(lambda number: print(number) or time.sleep(number and 600), numbers, buffersize=4)
    assert (next(numbers), next(values), next(numbers)) == (4, None, 6)
    assert capsys.readouterr().out == "0\n"
    values.close()
    job = pool.submit(abs, 0).handle()
    assert orch.JobHandle(job.client, job.id).progress().failed >= 1


def test_a_setting_that_calls_cannot_share_gives_each_call_its_own_run(executor, tmp_path):
    def write(text):
        with open("out.txt", "w") as file:
            return 1 / file.write(text)

    with executor(1, outputs=["out.txt"]) as pool:
        futures = [pool.submit(write, text) for text in ("ab", "", "never")]
        assert futures[2].cancel()
    assert (futures[0].result(), isinstance(futures[1].exception(), ZeroDivisionError)) == (0.5, True)
    assert [path.read_text() for path in futures[0].handle().download(tmp_path)] == ["ab"]


def test_an_interrupt_ends_the_wait_and_leaves_the_calls_running(executor, caplog):
    with pytest.raises(KeyboardInterrupt), executor(1) as pool:
        future = pool.submit(time.sleep, 600)
        job_id = future.handle().id
        raise KeyboardInterrupt
    assert not future.done() and f"orch cancel {job_id}" in caplog.text


@pytest.mark.parametrize("cancelled_by", ["the future", "the shutdown", "the handle"])
def test_a_job_without_a_worker_leaves_the_queue_when_its_calls_are_cancelled(executor, cancelled_by):
    pool = executor(2, gpus=64)
    future = pool.submit(abs, 1)
    call = future.handle()
    if cancelled_by == "the future":
        assert future.cancel()
    pool.shutdown(wait=False, cancel_futures=cancelled_by == "the shutdown")
    if cancelled_by == "the handle":
        call.stop()
    wait_until(lambda: call.state()["State"] == "stopped", "the job's end", TIMEOUT)
    pool.shutdown()
    assert future.cancelled()


def test_a_job_whose_worker_waits_for_a_replacement_ends_when_its_calls_are_cancelled(running, executor):
    pool = executor(1)
    assert pool.submit(abs, -1).result(TIMEOUT) == 1
    slow, waiting = pool.submit(time.sleep, 600), pool.submit(abs, 1)
    wait_until(slow.running)
    job = running.cluster.job(waiting.handle().id)
    (worker,) = live_workers(job)
    eligibility = f"/v1/node/{worker['NodeID']}/eligibility"
    job.client.put(eligibility, {"Eligibility": "ineligible"})
    try:
        job.client.put(f"/v1/client/allocation/{worker['ID']}/signal", {"Signal": "SIGKILL"})
        wait_until(lambda: job.state()["IsWaiting"] and not live_workers(job), "a replacement that waits")
        slow.handle().stop()
        pool.shutdown(cancel_futures=True)
        job.wait("complete", TIMEOUT)
    finally:
        job.client.put(eligibility, {"Eligibility": "eligible"})


def test_a_shutdown_cancels_the_calls_that_wait(executor):
    pool = executor(1)
    futures = [pool.submit(time.sleep, 1) for _ in range(100)]
    futures[-1].handle()
    pool.shutdown(cancel_futures=True)
    assert not concurrent.futures.wait(futures, 0).not_done
    assert all(future.cancelled() for future in futures[2:])
    with pytest.raises(RuntimeError, match="after shutdown"):
        pool.submit(abs, 1)
