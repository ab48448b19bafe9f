"""Actors stay reachable while the Ray head, which resolves actor names, is down."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

import pytest
from ray.core.generated.gcs_pb2 import ActorTableData
from ray.exceptions import ActorDiedError, ActorUnavailableError

from orch.common.protocols import to_any
from orch.common.rpc.batching import Sessions
from orch.common.rpc.transport import PROBE_NAME, STALLED_SECONDS, RayPeers, send
from orch.model.errors import NotFound, Timeout
from orch.model.method import Method
from orch.model.work import WorkClass
from orch.server.leader.watchdog import is_responsive
from tests.support.cluster import until
from tests.support.stepped_clock import SteppedClock


class Head:
    """A fake Ray head. Lookups block while `here` is clear; actor calls fail with `fate` if it is set."""

    def __init__(self) -> None:
        self.here = threading.Event()
        self.here.set()
        self.asked: list[str] = []
        self.fate: Exception | None = None
        self.state = ActorTableData.ALIVE

    def find(self, target: str) -> Any:
        self.asked.append(target)
        self.here.wait(60)
        if target == "nobody":
            raise NotFound("no actor is named nobody")

        async def respond(method: str, payload: bytes) -> bytes:
            if method == "poll":
                await asyncio.Event().wait()
            return b"+" + method.encode()

        sessions = Sessions(respond)

        def exchange(batch: bytes) -> Any:
            result: Future[bytes] = Future()
            if self.fate is not None:
                result.set_exception(self.fate)
            else:
                sessions.exchange(batch).add_done_callback(lambda reply: result.set_result(reply.result()))
            return SimpleNamespace(future=lambda: result)

        return SimpleNamespace(exchange=SimpleNamespace(remote=exchange), _get_local_state=lambda: self.state)


@pytest.fixture
def head() -> Iterator[Head]:
    made = Head()
    yield made
    made.here.set()  # let the blocked lookup threads exit


def test_known_actors_are_reachable_while_the_head_is_down(head: Head) -> None:
    async def story() -> None:
        peers = RayPeers(head.find)
        peers.meet(["server-2", "nobody"])
        await until(lambda: len(head.asked) == 2)
        assert await peers.call("server-2", "ping") == b"ping"
        head.here.clear()
        assert await peers.call("server-2", "ping") == b"ping"
        with pytest.raises(Timeout, match="locate server-3"):
            await peers.call("server-3", "ping", timeout=0.05)
        assert head.asked.count("server-2") == 1

    asyncio.run(story())


def test_a_call_to_an_unknown_agent_fails_soon_and_names_the_head(head: Head, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.common.rpc.transport.STALLED_SECONDS", 0.02)

    async def story() -> None:
        peers = RayPeers(head.find)
        head.here.clear()
        with pytest.raises(Timeout, match=r"node-a within 0\.02 s: the head is down or busy"):
            await peers.call("node-a", "ping", timeout=30)
        with pytest.raises(Timeout, match=r"server-2 within 0\.05 s"):
            await peers.call("server-2", "ping", timeout=0.05)
        with pytest.raises(Timeout, match="node-b within 1 s"):  # the first lookup has stalled
            await peers.call("node-b", "ping", timeout=30)

    asyncio.run(story())


def test_concurrent_lookups_of_an_actor_share_one_request_to_the_head(head: Head) -> None:
    async def story() -> None:
        peers = RayPeers(head.find)
        head.here.clear()
        for _ in range(20):
            with pytest.raises(Timeout):
                await peers.call("server-2", "ping", timeout=0.001)
        head.here.set()
        assert await peers.call("server-2", "ping") == b"ping"
        assert head.asked == ["server-2"]

    asyncio.run(story())


@pytest.mark.parametrize(
    ("fate", "asked"),
    [
        pytest.param(ActorUnavailableError("it is restarting", None), 1, id="away for a while"),
        pytest.param(ActorDiedError(), 2, id="gone for good"),
    ],
)
def test_a_handle_is_cached_until_its_actor_dies(head: Head, fate: Exception, asked: int) -> None:
    async def story() -> None:
        peers = RayPeers(head.find)
        head.fate = fate
        with pytest.raises(Timeout, match="the outcome is unknown"):
            await peers.call("server-2", "ping")
        head.fate = None
        assert await peers.call("server-2", "ping") == b"ping"
        assert head.asked.count("server-2") == asked

    asyncio.run(story())


def test_failed_calls_send_one_request_to_the_head_to_reveal_a_closed_connection(head: Head) -> None:
    async def story() -> None:
        peers = RayPeers(head.find)
        await peers.call("server-2", "ping")
        assert head.asked == ["server-2"]
        head.here.clear()
        head.fate = ActorUnavailableError("its old address refuses connections", None)
        for _ in range(5):
            with pytest.raises(Timeout):
                await peers.call("server-2", "ping")
        await until(lambda: head.asked == ["server-2", PROBE_NAME])

    asyncio.run(story())


def test_open_calls_fail_as_soon_as_ray_restarts_their_actor(head: Head) -> None:
    async def story() -> None:
        peers = RayPeers(head.find)
        poll = asyncio.create_task(peers.call("server-2", "poll", timeout=60))
        await peers.call("server-2", "ping")
        head.state = ActorTableData.RESTARTING
        with pytest.raises(Timeout, match="disconnected during poll; the outcome is unknown"):
            await poll

    asyncio.run(story())


def test_calling_an_unknown_actor_raises_not_found(head: Head) -> None:
    async def story() -> None:
        with pytest.raises(NotFound):
            await RayPeers(head.find).call("nobody", "ping")

    asyncio.run(story())


@pytest.mark.parametrize("replies", [True, False])
async def test_an_actor_that_replies_to_earlier_calls_is_alive(head: Head, replies: bool) -> None:
    handle = head.find("server-2")
    queued_pulse = SimpleNamespace(remote=asyncio.get_running_loop().create_future)
    handle.pulse = SimpleNamespace(options=lambda **_: queued_pulse)
    peers = RayPeers(lambda _: handle)
    await peers.call("server-2", "ping")
    check = asyncio.create_task(is_responsive(peers, "server-2", 0.5))
    if replies:
        await peers.call("server-2", "ping")
    assert await check == replies


async def test_only_the_oldest_open_lookup_shortens_the_wait_for_an_agent(head, monkeypatch):
    peers = RayPeers(head.find)
    await peers.call("server-1", "ping")
    now = asyncio.get_running_loop().time()
    clock = SteppedClock(monkeypatch)
    clock.now = now + 100
    head.here.clear()

    async def error_of(target, seconds, timeout=30):
        call = asyncio.create_task(peers.call(target, "ping", timeout=timeout))
        await clock.advance(seconds + 0.001)
        assert call.done()
        return str(call.exception())

    assert "node-a within 0.5 s" in await error_of("node-a", 0.5, timeout=0.5)
    assert f"node-b within {STALLED_SECONDS:g} s" in await error_of("node-b", STALLED_SECONDS)
    for target in ("node-c", "node-d"):
        assert f"{target} within 1 s" in await error_of(target, 1)


async def test_a_message_travels_in_its_own_class():
    served = []

    async def respond(method, _):
        served.append(method)
        return b"+"

    sessions = Sessions(respond)

    def exchange(batch):
        result = Future()
        sessions.exchange(batch).add_done_callback(lambda reply: result.set_result(reply.result()))
        return SimpleNamespace(future=lambda: result)

    handle = SimpleNamespace(exchange=SimpleNamespace(remote=exchange), _get_local_state=lambda: ActorTableData.ALIVE)
    peers = RayPeers(lambda _: handle)
    await peers.call("server-2", "first")
    methods = [Method(work.label, None, None, omits_none=True, work=work) for work in reversed(WorkClass)]
    await asyncio.gather(*(send(peers, "server-2", method, None) for method in methods))
    assert served == ["first", *(work.label for work in WorkClass)]


@pytest.mark.parametrize(("replier", "is_alive"), [("server-2", True), ("server-3", False)])
async def test_only_the_actors_own_replies_stand_in_for_its_pulse_also_on_a_new_link(
    head, monkeypatch, replier, is_alive
):
    queued_pulse = SimpleNamespace(remote=asyncio.get_running_loop().create_future)
    handles = {name: head.find(name) for name in ("server-2", "server-3")}
    handles["server-2"].pulse = SimpleNamespace(options=lambda **_: queued_pulse)
    peers = RayPeers(handles.get)
    for name in handles:
        await peers.call(name, "ping")
    with pytest.raises(Timeout):
        await peers.call(replier, "poll", timeout=0.001)
    now = asyncio.get_running_loop().time()
    clock = SteppedClock(monkeypatch)
    clock.now = now
    check = asyncio.create_task(is_responsive(peers, "server-2", 5))
    await clock.advance()
    await peers.call(replier, "ping")
    await clock.advance(6)
    assert check.result() == is_alive


async def test_a_pulse_bypasses_the_batches_and_returns_the_actors_response(head):
    async def pulse():
        return b"+own"

    groups = []
    handle = head.find("server-2")
    handle.pulse = SimpleNamespace(options=lambda **given: groups.append(given) or SimpleNamespace(remote=pulse))
    assert await RayPeers(lambda _: handle).call("server-2", to_any.PULSE.name) == b"own"
    assert groups == [{"concurrency_group": to_any.PULSE.name}]
