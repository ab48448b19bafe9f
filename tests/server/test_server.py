"""What a server says of itself and of its peers, and how it routes calls."""

import asyncio
import math
import os

import pytest

from orch.common.protocols import to_any, to_server
from orch.common.protocols.messages import MembershipChange
from orch.model.errors import NoLeader, NotFound, Overloaded, StorageError, Timeout
from orch.model.work import WorkClass
from orch.server.rpc import router
from tests.server.lone_server import failing
from tests.server.lone_server import server as server
from tests.support.cases import cases
from tests.support.cluster import until

LOST = Timeout("no response")


async def test_a_ping_and_the_facts_name_the_trouble(server):
    server.replica.disk.writes_refused = "the disk is full"
    assert (await server.facts_of(1)).trouble == "the disk is full"
    server.trouble = "removed"
    status = await server.rpc.call_server(1, to_any.PING, None)
    assert status == {"id": 1, "leader": 1, "trouble": "removed", "pid": os.getpid(), "is_open": False}


@cases(
    "error, trouble",
    timeout=(LOST, ""),
    missing_actor=(NotFound("no actor"), ""),
    damaged_disk=(StorageError("the log is damaged"), "the log is damaged"),
)
async def test_a_server_is_down_at_its_last_known_host_after_a(server, monkeypatch, error, trouble):
    await server.facts_of(1)
    monkeypatch.setattr(server.rpc, "call_server", failing(error))
    found = [(one.is_alive, one.host, one.is_voter, one.trouble) for one in [await server.facts_of(n) for n in (1, 2)]]
    assert found == [(False, "h1", True, trouble), (False, "", False, trouble)]


@cases(
    "what, target, errors, next_leader, result",
    removal_of_the_leader_is_repeated=("remove", 1, [LOST], 2, "repeated"),
    removal_of_a_follower_may_have_happened=("remove", 2, [LOST], 2, LOST),
    addition_may_have_happened=("add", 2, [LOST], 2, LOST),
    transfer_that_has_happened=("transfer", 2, [LOST], 2, 2),
    transfer_that_another_server_has_won=("transfer", 2, [LOST], 3, LOST),
    elections_are_awaited=("add", 0, [NoLeader(), NoLeader()], 2, "repeated"),
)
async def test_a_membership_change_without_a_response(server, monkeypatch, what, target, errors, next_leader, result):
    left = list(errors)

    async def find_leader():
        return 1 if left else next_leader

    async def call(method, request):
        if method is not to_server.CHANGE_GROUP:  # a background task's call
            raise LOST
        if left:
            raise left.pop()
        return "repeated"

    with monkeypatch.context() as patch:
        patch.setattr(server.rpc, "find_leader", find_leader)
        patch.setattr(server.rpc, "call", call)
        change = server.change_group(MembershipChange(what=what, server=target))
        assert await asyncio.gather(change, return_exceptions=True) == [result]


async def test_a_call_of_an_actor_frees_its_seat_and_a_rejection_is_a_timeout_that_actors_retry(server, monkeypatch):
    admission = server.rpc.admission
    seats = admission.seats(WorkClass.CLUSTER)
    monkeypatch.setattr(seats, "limits", seats.limits._replace(idle=math.inf))  # an idle seat is not taken back
    assert to_server.CACHED_BYTES.work is WorkClass.CLUSTER
    await server.cached_bytes()
    await until(lambda: not seats.running, 20)
    monkeypatch.setattr(admission, "enter", failing(Overloaded("busy")))
    with pytest.raises(Timeout, match="busy"):
        await server.cached_bytes()
    assert await server.rpc.call(to_server.ECHO, None) is None, "a probe needs no seat"


async def test_a_forwarded_call_keeps_its_class(server, monkeypatch):
    async def send(peers, target, method, request, *, timeout):
        classes[request.method] = method.work
        return to_server.ECHO.encode_response(None)

    classes = {}
    monkeypatch.setattr(router, "send", send)
    monkeypatch.setattr(server.rpc, "find_leader", lambda: asyncio.sleep(0, 2))
    monkeypatch.setattr(server.replica, "loss_of", lambda _: asyncio.Event().wait())
    await server.rpc.call(to_server.ECHO, None)
    assert classes[to_server.ECHO.name] is to_server.ECHO.work is not WorkClass.CLUSTER


@cases(
    "leader, is_full, is_left_behind",
    follower=(2, True, True),
    follower_with_space=(2, False, False),
    leader=(1, True, False),
    server_without_a_leader=(0, True, False),
)
async def test_a_full_disk_leaves_only_a_follower_behind(server, monkeypatch, leader, is_full, is_left_behind):
    with monkeypatch.context() as patch:
        patch.setattr(type(server.replica), "leader", leader)
        patch.setattr(server.replica.disk, "waits_for_space", is_full)
        assert server.replica.is_left_behind == is_left_behind
