"""The waits of an endpoint's requests, and what new routes mean for them. The test says which replica is ready."""

import asyncio
import time
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from orch.core.serving.dispatch import Backend
from orch.model.serving.routes import Route, Target, Update
from orch.server.serving.ingress import endpoint as endpoint_module
from orch.server.serving.ingress.endpoint import Call
from orch.server.serving.ingress.front import Front
from orch.server.serving.ingress.rejection import Rejection
from tests.support.cases import cases
from tests.support.cluster import until

TARGET = Target("host", 1, b"key")
ROUTE = Route("/team/chat", 10, 1, 600, targets=(TARGET,), digests=frozenset("ab"))


class Replica(Backend):
    is_closed = False

    def __init__(self, target, on_state):
        super().__init__(target)
        self.on_state = on_state

    async def close(self):
        self.is_closed = True


@pytest.fixture
async def front(monkeypatch):
    monkeypatch.setattr(endpoint_module, "Replica", Replica)
    made = Front(needs_token=True)
    made.apply(Update((ROUTE,)))
    yield made
    await made.close()


def arrive(endpoint, digest="a"):
    call = Call(time.monotonic(), digest=digest, abort=Mock())
    endpoint.dispatcher.begin(call, call.began)
    return call


async def waiting(endpoint):
    acquiring = asyncio.create_task(endpoint.acquire(arrive(endpoint)))
    await until(lambda: endpoint.dispatcher.waiting)
    return acquiring


async def test_a_caller_that_leaves_just_as_it_gets_a_replica_gives_the_replica_back(front):
    endpoint = front.endpoints[ROUTE.path]
    acquiring, replica = await waiting(endpoint), endpoint.replicas[TARGET]
    replica.set_ready(True)
    endpoint.update(ROUTE)
    acquiring.cancel()
    await asyncio.wait([acquiring])
    assert (acquiring.cancelled(), replica.open) == (True, 0)


async def test_a_finished_request_hands_its_replica_to_a_waiting_request(front):
    endpoint = front.endpoints[ROUTE.path]
    endpoint.update(replace(ROUTE, concurrency=1, max_replicas=2))
    endpoint.replicas[TARGET].set_ready(True)
    replica = await endpoint.acquire(arrive(endpoint))
    acquiring = await waiting(endpoint)
    endpoint.release(replica)
    assert not endpoint.dispatcher.waiting
    assert (await acquiring, replica.open) == (replica, 1)


async def test_a_full_replica_is_better_than_an_error_at_the_end_of_the_wait(front):
    endpoint = front.endpoints[ROUTE.path]
    endpoint.update(replace(ROUTE, concurrency=1, max_replicas=2, wait_seconds=0))
    (replica := endpoint.replicas[TARGET]).set_ready(True)
    assert [await endpoint.acquire(arrive(endpoint)) for _ in range(2)] == [replica] * 2
    assert not endpoint.dispatcher.waiting


async def test_the_wait_counts_from_a_requests_arrival_also_after_a_failed_replica(front):
    endpoint = front.endpoints[ROUTE.path]
    call = arrive(endpoint)
    call.began -= ROUTE.wait_seconds
    with pytest.raises(Rejection, match="no replica became ready within 600 s"):
        await asyncio.wait_for(endpoint.acquire(call), 60)


async def test_a_revocation_cuts_only_the_requests_of_its_token(front):
    calls = [arrive(front.endpoints[ROUTE.path], digest) for digest in ("a", "b", "")]
    front.apply(Update((replace(ROUTE, digests=frozenset("b")),)))
    assert [call.abort.called for call in calls] == [True, False, False]


@cases(
    "update, is_removed",
    named=(Update(removed=(ROUTE.path, "/team/unknown")), True),
    missing_from_all_routes=(Update(is_whole=True), True),
    among_all_routes=(Update((ROUTE,), is_whole=True), False),
    missing_from_a_change=(Update((replace(ROUTE, path="/team/other"),)), False),
)
async def test_a_removed_endpoint_rejects_its_waiting_requests_and_closes_its_replicas(front, update, is_removed):
    endpoint = front.endpoints[ROUTE.path]
    acquiring, replica = await waiting(endpoint), endpoint.replicas[TARGET]
    front.apply(update)
    assert (ROUTE.path in front.endpoints, bool(endpoint.dispatcher.waiting)) == (not is_removed, not is_removed)
    await front.close()
    with pytest.raises(Rejection, match="the endpoint is stopped"):
        await acquiring
    assert replica.is_closed


async def test_a_replica_that_becomes_ready_is_reported_at_once_and_its_heartbeats_are_not(front):
    replica, reports = front.endpoints[ROUTE.path].replicas[TARGET], []
    for is_ready in (False, True, True, False, True):
        front.has_news.clear()
        replica.set_ready(is_ready)
        replica.on_state()
        reports.append(front.has_news.is_set())
    assert reports == [False, True, False, False, True]


async def test_only_an_endpoint_with_replicas_has_a_count_of_ready_replicas(front):
    front.apply(Update((replace(ROUTE, path="/team/asleep", targets=()),)))
    assert front.count_ready() == {ROUTE.path: 0}
