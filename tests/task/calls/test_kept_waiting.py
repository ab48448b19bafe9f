"""How a kept worker waits between calls and ends, with a real worker."""

import pickle

from orch.task.calls import heads
from tests.support.wait import wait_until
from tests.task.small_functions import counted, function


def test_a_worker_asks_again_until_the_leader_dismisses_it(bench):
    bench.grant["ShouldWait"] = True
    bench.start_kept(function("number")).dismiss()
    wait_until(lambda: len(bench.exchanges) > 2 or bench.process.poll() is not None)
    assert bench.process.poll() is None
    bench.grant["ShouldWait"] = False
    assert bench.finish() == 0
    assert all(exchange["SkipsCheckpoints"] for exchange in bench.exchanges)


def test_an_exchange_without_a_response_is_repeated(bench):
    bench.prelude = "from orch_task.calls import kept_worker; kept_worker.RESPONSE_SECONDS = 0.01\n"
    bench.prelude += "import time; time.sleep = lambda seconds: None"
    bench.start_kept(function("number"))
    wait_until(lambda: bench.connections > 1)
    bench.dismiss()
    assert bench.finish() == 0


def test_a_call_is_retried_and_reported_once(bench):
    bench.start_kept(function("count('attempts') == 2 or number or fail()"), retries=1)
    calls = [bench.submit(0), bench.submit(7, head=heads.inline(pickle.dumps(((), {"number": 7}))))]
    wait_until(lambda: len(bench.outcomes) == 2)
    assert (list(map(bench.value, calls)), counted(bench, "attempts")) == ([True, 7], 3)
    assert [row["Call"] for exchange in bench.exchanges for row in exchange.get("Outcomes", ())] == calls


def test_a_dismissed_worker_does_not_wait_for_its_functions_exit_handlers(bench):
    bench.prelude = "from orch_task.calls import kept_worker; kept_worker.EXIT_SECONDS = 0.05"
    bench.start_kept(function("atexit.register(forever) and 1"))
    bench.submit(0)
    wait_until(lambda: bench.outcomes)
    bench.dismiss()
    assert bench.finish() == 0
