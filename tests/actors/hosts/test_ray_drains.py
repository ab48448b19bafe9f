"""What the servers and a node agent do when Ray drains a host."""

import asyncio
import threading
import time
from types import SimpleNamespace

import pytest

from orch.actors import supervisor
from orch.actors.hosts import ray_drains
from orch.actors.hosts.ray_drains import Departure, RayDrains, plan_departure
from orch.actors.supervisor import Host
from orch.common.protocols.status import ServerFacts
from orch.common.rpc import ray_internals
from orch.model.errors import NotFound, Timeout
from orch.model.values import HOUR, MILLISECOND, SECOND
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.small_jobs import sleeper

B = ServerFacts(id=2, host="b", last_index=5)
C = ServerFacts(id=3, host="c", last_index=7)
DEAD_C = ServerFacts(id=3, host="c", last_index=7, is_alive=False)
SICK_C = ServerFacts(id=3, host="c", last_index=7, trouble="its disk is full")
SOON, NEVER = 30, 0


@pytest.mark.parametrize(
    ("deadlines", "others", "is_leader", "expected"),
    [
        pytest.param({"a": SOON}, [B, C], True, Departure(successor=3), id="the longest log succeeds"),
        pytest.param({"a": SOON}, [B, DEAD_C], True, Departure(successor=2), id="no dead successor"),
        pytest.param({"a": SOON}, [B, SICK_C], True, Departure(successor=2), id="no degraded successor"),
        pytest.param({"a": SOON, "c": SOON}, [B, C], True, Departure(successor=2), id="no draining successor"),
        pytest.param({"a": NEVER, "x": SOON}, [B, C], False, Departure(exit_after=("a",)), id="spare follower"),
        pytest.param({"a": SOON, "x": NEVER}, [B, DEAD_C], False, Departure(exit_after=("a", "x")), id="needed"),
        pytest.param({"a": NEVER}, [B, DEAD_C], False, Departure(), id="needed, without a deadline"),
        pytest.param({"a": SOON}, [B], False, Departure(exit_after=("a",)), id="one of two"),
        pytest.param({"a": SOON}, [], True, Departure(exit_after=("a",)), id="the only server"),
        pytest.param({"a": NEVER}, [], True, Departure(), id="the only server, without a deadline"),
        pytest.param({"a": NEVER, "x": SOON}, [B], False, Departure(), id="one of two, without a deadline"),
    ],
)
def test_the_departure_of_a_server(deadlines, others, is_leader, expected):
    assert plan_departure("a", deadlines, others, is_leader=is_leader, voters=len(others) + 1) == expected


@pytest.fixture
def ray(monkeypatch):
    """Stands for Ray's head. `draining` has the deadlines in ms by Ray's node ID, which is `id-` and a host's name."""
    head = SimpleNamespace(draining={}, actors=[], suspended=[], polls=0)

    def draining_nodes():
        head.polls += 1
        return dict(head.draining)

    hosts = [Host(f"orch_host_{name}", name, f"id-{name}") for name in ("n1", "n2", "h1", "h2", "h3")]
    monkeypatch.setattr(ray_drains, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(ray_internals, "draining_nodes", draining_nodes)
    monkeypatch.setattr(supervisor, "hosts", lambda: hosts)
    monkeypatch.setattr(supervisor, "has_actor", lambda name: name in head.actors)
    monkeypatch.setattr(supervisor, "actor_names", lambda: head.actors)
    monkeypatch.setattr(supervisor, "suspend_actor", head.suspended.append)
    return head


def follow_drains(cluster, server):
    drains = RayDrains(server, cluster.peers.seen_from(f"server-{server.id}"), f"h{server.id}")
    server.spawn("hosts", drains.run)


async def test_a_drained_hosts_task_moves_within_the_notice_and_then_its_agent_exits(tmp_path, ray):
    async with local_cluster(tmp_path) as cluster:
        job = sleeper("job", ShutdownDelay=HOUR)
        await ask(cluster.server, "job.register", {"Job": job})

        def statuses():
            return {alloc.node_name: alloc.client_status for alloc in cluster.server.state().allocs()}

        await until(lambda: statuses() == {"n1": "running"})
        other, has_exited = cluster.start_node("n2"), threading.Event()
        cluster.nodes["n1"].exit_after_drain = has_exited.set
        follow_drains(cluster, cluster.server)
        deadline = (time.time_ns() + 2 * SECOND) // MILLISECOND
        ray.draining = {"id-n1": deadline, "id-n2": deadline, "id-unknown": 0}  # n2 has `ray.follow_drain=0`

        await until(has_exited.is_set)
        del cluster.nodes["n1"]
        await until(lambda: statuses() == {"n1": "complete", "n2": "running"})
        eligible = [node.id for node in cluster.server.state().nodes() if node.scheduling_eligibility == "eligible"]
        assert eligible == [other.client.node_id]
        assert ray.suspended == []


async def test_a_leader_on_a_drained_host_transfers_leadership_and_exits_after_the_agent(tmp_path, ray):
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        old = cluster.server
        agent, scheduler = f"node-h{old.id}", f"scheduler-{old.id}-1"
        ray.actors += [agent, scheduler, f"scheduler-{old.id}0-1"]
        ray.draining = {f"id-h{old.id}": 0}
        follow_drains(cluster, old)
        await until(lambda: cluster.server.replica.is_leader and cluster.server is not old)
        polls = ray.polls
        await until(lambda: ray.polls > polls + 2)
        assert ray.suspended == []

        ray.actors.remove(agent)
        await until(lambda: len(ray.suspended) >= 3)
        assert ray.suspended[:3] == [scheduler, f"broker-{old.id}", f"server-{old.id}"]


async def test_the_only_server_warns_once_of_a_drain_that_it_holds_up(tmp_path, ray, caplog):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        ray.draining = {"id-h1": 0}
        follow_drains(cluster, cluster.server)
        await until(lambda: ray.polls > 3)
        assert caplog.text.count("its server keeps running") == 1
        assert ray.suspended == []


async def follow(monkeypatch, rounds, *, is_leader=True):
    """Run a server whose own host stays. Returns what the agents were told, and the number of counted faults."""
    told, faults, left = [], [], list(rounds)

    def draining_nodes():
        if not left:
            raise SystemExit
        if isinstance(left[0], Exception):
            raise left.pop(0)
        return left.pop(0)

    async def send(_, target, __, deadline, timeout):
        told.append((target, deadline))
        raise NotFound("the host has no agent")

    async def to_thread(function):
        return function()

    telemetry = SimpleNamespace(fault=lambda *_, **__: faults.append(None))
    server = SimpleNamespace(replica=SimpleNamespace(is_leader=is_leader, telemetry=telemetry))
    monkeypatch.setattr(ray_drains, "POLL_SECONDS", 0)
    monkeypatch.setattr(ray_drains, "send", send)
    monkeypatch.setattr(ray_drains, "asyncio", SimpleNamespace(**{**vars(asyncio), "to_thread": to_thread}))
    monkeypatch.setattr(ray_internals, "draining_nodes", draining_nodes)
    with pytest.raises(SystemExit):
        await RayDrains(server, None, "h1").run()
    return told, len(faults)


@pytest.mark.parametrize("is_leader", [True, False])
async def test_only_the_leader_tells_the_agents_their_deadlines_in_ns(ray, monkeypatch, is_leader):
    expected = [("node-n1", 7 * MILLISECOND), ("node-n2", 0)] * is_leader
    assert await follow(monkeypatch, [{"id-n1": 7, "id-unknown": 1, "id-n2": 0}], is_leader=is_leader) == (expected, 0)


async def test_the_hosts_are_listed_again_only_for_an_unknown_host(monkeypatch):
    lists = iter([[Host("orch_host_n1", "", "first")], [Host("orch_host_n1", "", "second")]])
    monkeypatch.setattr(supervisor, "hosts", lists.__next__)
    assert await follow(monkeypatch, [{}, {"first": 0}, {"first": 0}, {"second": 0}]) == ([("node-n1", 0)] * 3, 0)


async def test_an_error_is_logged_once_in_a_row_and_only_a_bug_counts_as_a_fault(ray, monkeypatch, caplog):
    outage = Timeout("the head is away")
    rounds = [outage, outage, {}, outage, KeyError("a bug"), {"id-n1": 0}]
    assert await follow(monkeypatch, rounds) == ([("node-n1", 0)], 1)
    assert caplog.text.count("cannot follow the hosts") == 3


async def test_the_last_server_exits_only_after_the_agents_of_all_draining_hosts(tmp_path, ray):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        ray.draining, ray.actors = {"id-h1": 1, "id-n1": 1}, ["node-n1"]
        follow_drains(cluster, cluster.server)
        await until(lambda: ray.polls > 2)
        assert ray.suspended == []
        ray.actors.clear()
        await until(lambda: "server-1" in ray.suspended)
