"""A pool that the leader drops is freed at once, because a quiet server rarely collects reference cycles."""

import gc
import weakref

import pytest

from orch.common.protocols.messages import CallRequest
from orch.server.run_data import calls
from orch.server.run_data.call_log import CallLog
from tests.support import run_blocks
from tests.support.wait import wait_until


@pytest.fixture
def no_collector():
    gc.disable()
    yield
    gc.enable()


@pytest.mark.parametrize("run", [run_blocks.kept_worker(3_600_000), run_blocks.function(3)], ids=["open", "fixed"])
def test_an_unused_pool_is_freed_without_a_collection(single, monkeypatch, no_collector, run):
    logs, load = [], CallLog.load
    monkeypatch.setattr(CallLog, "load", lambda log: logs.append(weakref.ref(log)) or load(log))
    single.register("calls", Orch=run)
    call_logs = single.parts.server.call_logs
    single.do(call_logs.serve(CallRequest(job=("default", "calls"))))
    (log,) = logs
    assert log() is not None
    monkeypatch.setattr(calls, "IDLE_SECONDS", -1)
    call_logs.trim()
    wait_until(lambda: log() is None, timeout=5)
