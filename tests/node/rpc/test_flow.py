"""A blocking source as a stream: bytes flow from a thread to a reader, with backpressure."""

import threading

import pytest

from orch.common.rpc.streams import batches_of
from orch.model.errors import DriverError, NotFound, SystemFailure
from orch.node.rpc.flow import READ_AHEAD, Flow
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.wait import TIMEOUT


async def test_all_data_arrives_in_order_and_then_the_stream_ends():
    flow = await Flow(iter([b"one ", b"", b"two ", b"three"])).start()
    assert [part async for batch in batches_of(flow) for part in batch] == [b"one ", b"two ", b"three"]


async def test_a_source_that_fails_at_once_does_not_start():
    def broken():
        raise NotFound("no such file")
        yield b""

    with pytest.raises(NotFound, match="no such file"):
        await Flow(broken()).start()


@cases(
    "error, kind",
    of_orch=(DriverError("the task ended"), DriverError),
    of_the_system=(OSError("the task ended"), SystemFailure),
    of_a_bug=(KeyError("the task ended"), SystemFailure),
)
async def test_a_later_failure_is_raised_after_the_data(monkeypatch, error, kind):
    def half():
        yield b"begun"
        raise error

    monkeypatch.setattr("orch.node.rpc.flow.fault", lambda *_: None)
    flow = await Flow(half()).start()
    assert await flow.read() == [b"begun"]
    with pytest.raises(kind, match="the task ended"):
        await flow.read()


async def test_a_slow_reader_holds_the_source_back_and_a_close_frees_the_source():
    made, freed = [], threading.Event()

    def endless():
        try:
            while True:
                made.append(b"x")
                yield b"x"
        finally:
            freed.set()

    flow = await Flow(endless()).start()
    await until(lambda: len(made) > READ_AHEAD)
    taken = len(await flow.read())
    await until(lambda: len(made) > READ_AHEAD + taken)
    flow.close()
    await until(freed.is_set)
    assert len(made) == READ_AHEAD + taken + 1


async def test_a_close_stops_a_blocked_source():
    stopped, freed = threading.Event(), threading.Event()

    def blocking():
        try:
            yield b""
            stopped.wait(2 * TIMEOUT)
            yield b"late"
        finally:
            freed.set()

    flow = await Flow(blocking(), stopped.set).start()
    flow.close()
    flow.close()
    await until(freed.is_set)
