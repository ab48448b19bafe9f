"""A missed heartbeat is reported once, on time, and never for a node that keeps sending heartbeats."""

from __future__ import annotations

from random import Random

from hypothesis import given
from hypothesis import strategies as st

from orch.core.watchers.heartbeats import MAX_EXPIRED_AT_ONCE, HeartbeatPolicy, Heartbeats
from orch.model.nodes.node import DOWN
from orch.model.values import SECOND
from tests.support.broker_cluster import Cluster, make_node


def test_new_leader_waits_the_failover_ttl_before_heartbeats_expire() -> None:
    cluster = Cluster(make_node("n1"), make_node("gone", status=DOWN))
    beats = Heartbeats(rng=Random(1))
    beats.restore(cluster.store.snapshot(), now=0)
    assert beats.silent(now=299 * SECOND) == ()
    assert beats.silent(now=300 * SECOND) == ("n1",)
    assert beats.silent(now=900 * SECOND) == ()


def test_a_restarting_node_has_the_failover_ttl_until_its_new_agent_is_heard() -> None:
    beats = Heartbeats(rng=Random(1))
    for node_id in ("returns", "stays away"):
        beats.hear(node_id, now=0)
        beats.expect_restart(node_id, now=0)
        beats.hear(node_id, now=SECOND)
        beats.shorten(node_id, since=SECOND)
    beats.expect_restart("unknown", now=0)
    assert beats.silent(now=100 * SECOND) == ()
    beats.end_restart("returns")
    beats.hear("returns", now=100 * SECOND)
    assert beats.silent(now=130 * SECOND) == ("returns",)
    assert beats.silent(now=299 * SECOND) == ()
    assert beats.silent(now=300 * SECOND) == ("stays away",)


def test_missed_heartbeats_of_many_nodes_are_reported_in_batches() -> None:
    beats = Heartbeats(rng=Random(1), has_left=lambda _: True)
    for number in range(1000):
        beats.hear(f"n{number}", now=0)
    portions = []
    while (due := beats.next_wake()) is not None:
        portions.append(beats.silent(now=due + 3600 * SECOND))
    assert max(map(len, portions)) == MAX_EXPIRED_AT_ONCE
    assert sum(map(len, portions)) == 1000


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 40)), max_size=40))
def test_node_misses_its_heartbeat_exactly_when_its_ttl_and_grace_have_passed(beats: list[tuple[int, int]]) -> None:
    heartbeats = Heartbeats(rng=Random(1), policy=HeartbeatPolicy(per_second=0))
    deadlines: dict[str, int] = {}
    now = 0
    for node, pause in beats:
        now += pause * SECOND
        expected = {name for name, due in deadlines.items() if due <= now}
        assert set(heartbeats.silent(now=now)) == expected
        for name in expected:
            del deadlines[name]
        deadlines[f"n{node}"] = now + heartbeats.hear(f"n{node}", now=now) + 10 * SECOND


def test_a_leader_pause_does_not_count_as_missed_heartbeats() -> None:
    beats = Heartbeats(rng=Random(1))
    beats.look(now=0)
    beats.hear("n1", now=0)
    for second in (1000, 1001):
        beats.look(now=second * SECOND)
        assert beats.silent(now=second * SECOND) == ()
    due = beats.next_wake()
    assert due is not None and 1010 * SECOND < due < 1040 * SECOND
    for second in range(1002, 1041):
        beats.look(now=second * SECOND)
    assert beats.silent(now=1040 * SECOND) == ("n1",)


def test_shortening_one_deadline_spares_the_rest_of_a_large_cluster() -> None:
    cluster = Cluster(*(make_node(f"n{number}") for number in range(2000)))
    beats = Heartbeats(rng=Random(1))
    beats.restore(cluster.store.snapshot(), now=0)
    for node in ("n1", "n2", "unknown"):
        beats.shorten(node, since=2 * SECOND)
    beats.shorten("n1", since=12 * SECOND)  # later evidence does not postpone the deadline
    beats.hear("n2", now=15 * SECOND)
    assert beats.silent(now=21 * SECOND) == ()
    assert beats.silent(now=22 * SECOND) == ("n1",)
    assert beats.silent(now=60 * SECOND) == ()


def test_no_node_expires_and_no_time_counts_while_the_leader_is_behind() -> None:
    beats = Heartbeats(rng=Random(1))
    beats.look(now=0)
    beats.hear("n1", now=0)
    due = beats.next_wake()
    assert not beats.has_late_nodes
    beats.is_behind = True
    assert (beats.silent(now=100 * SECOND), beats.next_wake(), beats.has_late_nodes) == ((), None, True)
    beats = Heartbeats(rng=Random(1))
    beats.look(now=0)
    beats.hear("n1", now=0)
    beats.is_behind = True
    beats.look(now=SECOND)
    beats.is_behind = False
    assert beats.next_wake() == due + SECOND
