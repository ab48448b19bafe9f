"""Three servers under network partitions: no write is lost, and a rejoining server causes no election."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from orch.model.errors import NoLeader
from orch.sdk.client.sync_client import Client
from tests.support.group import HOSTS, Group, three_servers
from tests.support.network import Network, network
from tests.support.ray_cluster import worker_of
from tests.support.wait import wait_until
from tests.support.writes import Writers

pytestmark = [pytest.mark.slow, pytest.mark.extended]

CUTS = {"from both": (True, True), "one way, so that it is not heard": (True, False)}
"""Whether the leader's outgoing messages are dropped, and whether its incoming messages are."""


@pytest.fixture(scope="module")
def hosts() -> Iterator[Network]:
    with network(*HOSTS) as made:
        yield made


@pytest.fixture(scope="module")
def group(hosts: Network, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Group]:
    """Wait until all actors have started: Ray never registers an actor that was starting when the partition began."""
    with three_servers(tmp_path_factory.mktemp("data"), hosts) as group:
        for host in HOSTS:
            wait_until(lambda host=host: worker_of(group.ray, f"node-{host}"), f"the agent of {host} to answer")
        yield group


@pytest.mark.parametrize(("sends", "hears"), CUTS.values(), ids=CUTS)
def test_a_partitioned_leader_is_replaced_and_rejoins(hosts: Network, group: Group, sends: bool, hears: bool) -> None:
    writers = Writers(group.addresses, prefix=f"p{hears:d}-")
    try:
        wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
        place = wait_until(group.leader, "a leader", timeout=60)
        for other in HOSTS:
            if sends and other != HOSTS[place - 1]:
                hosts.cut(HOSTS[place - 1], other)
            if hears and other != HOSTS[place - 1]:
                hosts.cut(other, HOSTS[place - 1])
        cut = time.monotonic()
        pause = wait_until(lambda: writers.first_after(cut), "the others to write", timeout=60)
        alone = Client(group.addresses[place - 1], group.ray.token, timeout=30.0)
        assert alone.get("/v1/namespaces", stale=True).data, "what it knows can still be read"
        if hears:
            with pytest.raises(NoLeader):
                alone.get("/v1/namespaces", consistent=True)

        term = group.term()
        hosts.heal()
        healed = time.monotonic()
        wait_until(lambda: group.is_back(place), "the lost one to follow", timeout=120)
        print(json.dumps({"cut": [sends, hears], "pause_s": round(pause, 2),
                          "back_after_s": round(time.monotonic() - healed, 2)}))  # fmt: skip
    finally:
        hosts.heal()
        writers.stop()
    group.check(writers)
    assert group.term() == term, "who comes back calls no election"


def test_restarted_followers_elect_a_leader_after_losing_the_leaders_host(hosts: Network, group: Group) -> None:
    """The leader's host also runs the Ray head, the only source of the other servers' addresses."""
    if group.leader() != 1:
        group.clients[0].put("/v1/operator/raft/transfer-leadership?id=1", {})
        wait_until(lambda: group.leader() == 1, "the server beside Ray's head to lead", timeout=60)
    for place in (2, 3):
        group.restart(place)
    writers = Writers(group.addresses, prefix="n")
    try:
        wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
        for other in HOSTS[1:]:
            hosts.cut(HOSTS[0], other)
            hosts.cut(other, HOSTS[0])
        cut = time.monotonic()
        wait_until(lambda: writers.first_after(cut), "the others to write", timeout=40)
    finally:
        hosts.heal()
        writers.stop()
    group.check(writers)
