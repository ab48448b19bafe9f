"""A follower that hears nothing pulls the leader's messages."""

import asyncio
from types import SimpleNamespace

import pytest

from orch.common.protocols import to_server
from orch.core.raft.messages import Message, MessageKind, decode_message, encode_message
from orch.model.errors import Timeout
from orch.server.consensus.raft_transport import PULL_WAIT_SECONDS, RECENT_SECONDS, RaftTransport
from tests.support.stepped_clock import SteppedClock

HEARTBEAT = Message(MessageKind.HEARTBEAT, to=2, sender=1)


@pytest.fixture
async def world(monkeypatch):
    """A transport whose calls wait until the test resolves their `response`."""
    made = SimpleNamespace(clock=SteppedClock(monkeypatch), calls=[], response=None)

    async def call(target, method, payload=b"", *, timeout):
        made.calls.append(method)
        made.response = asyncio.get_running_loop().create_future()
        return await made.response

    callbacks = dict.fromkeys(("unreachable", "snapshot_done", "read_snapshot", "need_snapshot"), lambda *_: None)
    made.links = RaftTransport(SimpleNamespace(call=call), address=str, **callbacks)
    yield made
    monkeypatch.undo()
    await made.links.close()


async def pulls_after(world, seconds):
    await world.clock.advance(seconds)
    world.links.pull_if_silent(2, 1, 1.0)
    await world.clock.advance()
    return world.calls.count(to_server.PULL_RAFT.name)


async def test_one_pull_begins_once_the_leader_is_silent(world):
    await world.links.serve([encode_message(Message(MessageKind.HEARTBEAT_REPLY, to=2, sender=1))])
    assert [await pulls_after(world, seconds) for seconds in (1.0, 0.25, 0.25)] == [0, 1, 1]
    assert world.links.heard_recently() == [1]
    await world.clock.advance(RECENT_SECONDS)
    assert world.links.heard_recently() == []


async def test_the_next_pull_waits_after_a_lost_call(world):
    pause = PULL_WAIT_SECONDS
    await pulls_after(world, 0)
    world.response.set_exception(Timeout("no response"))
    assert [await pulls_after(world, seconds) for seconds in (0.75 * pause, 0.25 * pause)] == [1, 2]


async def test_a_waiting_pull_gets_a_message_at_once_and_in_no_call(world):
    pull = asyncio.create_task(world.links.serve_pull(2))
    await world.clock.advance()
    world.links.send([HEARTBEAT])
    await world.clock.advance()
    assert (list(map(decode_message, pull.result())), world.calls) == ([HEARTBEAT], [])


async def test_the_leader_calls_again_once_the_pulls_have_ended(world):
    pull = asyncio.create_task(world.links.serve_pull(2))
    await world.clock.advance(PULL_WAIT_SECONDS)
    assert pull.result() == []
    for calls in ([], [to_server.RAFT.name]):
        world.links.send([HEARTBEAT])
        await world.clock.advance(PULL_WAIT_SECONDS)
        assert world.calls == calls


async def test_a_call_that_fails_during_pulls_loses_no_queued_message(world):
    world.links.send([HEARTBEAT])
    await world.clock.advance()
    await asyncio.gather(world.links.serve_pull(2), world.clock.advance(PULL_WAIT_SECONDS))
    world.links.send([HEARTBEAT])
    world.response.set_exception(Timeout("no response"))
    await world.clock.advance()
    pull = asyncio.create_task(world.links.serve_pull(2))
    await world.clock.advance()
    assert list(map(decode_message, pull.result())) == [HEARTBEAT]
