"""The transitions of a host's runs of Ray. Each line gives a time and an event, then the state and the actions.

The cluster has the server hosts a, b and c. The head `OLD` is on host a, and `NEW` is on host b.
"""

import pytest
from msgspec.structs import astuple, replace

from orch.cluster.agent import host_events as on
from orch.cluster.agent.election import Head, Vote
from orch.cluster.agent.head_move import NO_QUORUM_SECONDS, STANDBY_SECONDS, transition
from orch.cluster.agent.host_state import RETURN_SECONDS, Host, HostState, Ray
from orch.cluster.agent.status import Status
from tests.support.cases import cases
from tests.support.host_settings import NEW, OLD

THIRD = Head(term=3, host="c", run="3", address="c:1")


class Transcript:
    """One host's state. A Ray is shown as the host of its head, with "..." while it starts."""

    def __init__(self, name, *, is_server=True, has_long_checks=True):
        host = Host(name=name, is_server=is_server, servers=3, head_timeout=10, has_long_checks=has_long_checks)
        self.state = HostState(host=host)

    def at(self, now, event):
        self.state, actions = transition(self.state, event, now=now)
        state = describe(self.state.rays)
        return f"{state}: {', '.join(map(describe, actions))}" if actions else state


def describe(value):
    match value:
        case str():
            return value
        case Head():
            return value.host
        case Ray():
            return value.head.host if value.run else f"{value.head.host}..."
    return " ".join([type(value).__name__, *map(describe, astuple(value))])


def peer(name, head=None, *, is_standby=False, servers=()):
    """A server host that follows `head`, and has servers on the Rays of these heads."""
    return Status(
        vote=Vote(host=name, head=head, is_standby=is_standby),
        address=(name, 1),
        is_server=True,
        versions="",
        server_head=next(iter(servers), None),
        has_new_server=head in servers,
    )


def polled(*names, servers=()):
    return on.Polled(others=tuple(map(peer, names)), server_heads=servers)


def elected(head, *names, has_raylet=True):
    return on.Elected(head=head, others=tuple(map(peer, names)), has_raylet=has_raylet)


def checked(head, *, may_join=True, is_published=True):
    return on.HeadChecked(head=head, may_join=may_join, is_published=is_published)


def old_ray(*hosts, has_raylet=True):
    return on.OldRayChecked(elected=NEW, hosts=hosts, has_raylet=has_raylet)


def probed(*, head=True, raylet=True):
    return on.Probed(head_responds=head, raylet_responds=raylet, seconds=10)


def failed(head, *, has_raylet=True):
    return on.Failed(elected=head, has_raylet=has_raylet)


def running(name, **settings):
    """A host whose Ray has run with the head `OLD` since the time 0."""
    host = Transcript(name, **settings)
    assert host.at(0, on.Resumed(head=OLD, run="1", has_server=host.state.host.is_server)) == "OneRay a"
    return host


def moving(name):
    """A host that has started a second Ray, for the head `NEW`, at the time 100."""
    host = running(name)
    host.at(100, elected(NEW))
    assert host.at(100, on.Spawned(head=NEW)) == "TwoRays a b..."
    return host


def test_a_host_joins_a_head_once_it_may():
    host = Transcript("c")
    assert host.at(0, checked(OLD, may_join=False, is_published=False)) == "NoRay"
    assert host.at(1, checked(OLD)) == "NoRay: StartRay a"
    assert host.at(1, on.Spawned(head=OLD)) == "OneRay a..."
    assert host.at(5, on.Started(run="1")) == "OneRay a"
    assert host.at(6, elected(OLD)) == "OneRay a"
    assert host.at(6, checked(OLD)) == "OneRay a"
    assert host.at(7, checked(OLD, is_published=False)) == "OneRay a: Publish a"


def test_the_actors_keep_their_ray_until_the_new_head_has_taken_over():
    host = running("c")
    assert host.at(20, elected(NEW)) == "OldRayOnly a: ReportMove a b, Release, KillHead a"
    assert host.at(20, checked(NEW, may_join=False)) == "OldRayOnly a"
    assert host.at(25, checked(NEW)) == "OldRayOnly a: StartRay b"
    assert host.at(25, on.Spawned(head=NEW)) == "TwoRays a b..."
    assert not host.state.is_taking_over
    assert host.at(30, on.Started(run="2")) == "TwoRays a b"
    assert host.state.is_taking_over
    assert host.at(31, old_ray(peer("b", NEW, is_standby=True), peer("c", NEW))) == "TwoRays a b"
    assert host.at(32, old_ray(peer("a", OLD))) == "TwoRays a b"
    assert host.at(40, old_ray(peer("b", NEW))) == "OneRay b: StopOldRay a"
    assert not host.state.is_taking_over


def test_a_ray_without_a_raylet_is_not_kept():
    host = running("c")
    assert host.at(20, elected(NEW, has_raylet=False)) == "NoRay: ReportMove a b, Release, StopRay a"
    host = running("c")
    assert host.at(20, elected(NEW)) == "OldRayOnly a: ReportMove a b, Release, KillHead a"
    assert host.at(21, old_ray(has_raylet=False)) == "NoRay: StopOldRay a"


def test_a_host_stays_with_a_head_that_returns():
    host = moving("c")
    assert host.at(101, elected(OLD)) == "OldRayOnly a: ReportMove b a, Release, StopRay b"
    assert host.at(101, checked(OLD, may_join=False)) == "OldRayOnly a: ReturnTo a"
    assert host.at(101, on.Returned()) == "OneRay a"


def test_a_second_move_keeps_the_ray_that_has_the_actors():
    host = moving("c")
    assert host.at(101, elected(THIRD)) == "OldRayOnly a: ReportMove b c, Release, StopRay b"
    assert host.at(101, checked(THIRD, may_join=False)) == "OldRayOnly a: StartRay c"


def test_a_new_head_at_the_old_address_needs_the_old_ray_gone():
    host, again = running("c"), replace(OLD, term=2, run="2")
    assert host.at(20, elected(again)) == "OldRayOnly a: ReportMove a a, Release, KillHead a"
    assert host.at(20, checked(again)) == "NoRay: StopOldRay a, StartRay a"


def test_a_head_whose_gcs_hangs_resigns_and_keeps_its_actors():
    host = running("a")
    assert host.at(1, probed(head=False)) == "OneRay a"
    assert host.at(2, probed()) == "OneRay a"
    assert host.at(900, probed(head=False)) == "OneRay a"
    assert host.at(901, probed(head=False)) == "OneRay a: ReportHang the Ray head does not respond"
    assert not host.state.is_last_resort([peer("b", servers=[NEW])])
    assert host.state.is_last_resort([peer("b", servers=[OLD])])
    assert host.at(901, failed(OLD)) == "OldRayOnly a: Resign, Release, KillHead a"
    assert host.state.is_last_resort([])


def test_a_head_whose_raylet_fails_stops_its_actors():
    host = running("a")
    assert [host.at(now, probed(raylet=False)) for now in (1, 2, 3)] == ["OneRay a"] * 3
    assert host.at(4, probed(raylet=False)) == "OneRay a: ReportHang the raylet does not respond"
    assert host.at(4, failed(OLD)) == "NoRay: Resign, Release, StopRay a"
    assert running("a").at(4, failed(OLD, has_raylet=False)) == "NoRay: Resign, Release, StopRay a"


def test_each_failure_doubles_the_wait_until_a_ray_has_run_for_a_while():
    host = running("c")
    assert host.at(10, failed(OLD)) == "NoRay: Release, StopRay a"
    assert host.at(11, checked(OLD)) == "NoRay"
    assert host.at(12, checked(OLD)) == "NoRay: StartRay a"
    assert host.at(12, failed(OLD)) == "NoRay: Release"
    assert host.at(15, checked(OLD)) == "NoRay"
    assert host.at(16, checked(OLD)) == "NoRay: StartRay a"
    assert host.at(16, on.Spawned(head=OLD)) == "OneRay a..."
    assert host.at(200, failed(OLD)) == "NoRay: Release, StopRay a"
    assert host.at(207, checked(OLD)) == "NoRay"
    assert host.at(208, on.Spawned(head=OLD)) == "OneRay a..."
    assert host.at(209, on.Started(run="2")) == "OneRay a"
    assert host.at(239, failed(OLD)) == "NoRay: Release, StopRay a"
    assert host.at(240, checked(OLD)) == "NoRay: StartRay a"


@cases(
    ("reached", "servers", "has_long_checks", "is_rejected", "now", "may_start"),
    with_a_quorum=("a", (OLD,), True, True, 1, True),
    alone_while_the_network_may_return=("", (OLD,), True, False, 1, False),
    alone_for_long=("", (OLD,), True, False, RETURN_SECONDS, True),
    alone_with_short_checks=("", (OLD,), False, False, 1, True),
    alone_without_a_server=("", (), True, False, 1, True),
    rejected=("", (), True, True, 1, False),
)
def test_whether_a_host_may_start_a_head(reached, servers, has_long_checks, is_rejected, now, may_start):
    host = running("c", has_long_checks=has_long_checks)
    host.at(now, polled(*reached, servers=servers))
    assert host.state.may_start_head(is_rejected=is_rejected, now=now) == may_start


def test_a_host_starts_no_head_before_its_retry():
    host = running("c")
    host.at(10, failed(OLD))
    host.at(10, polled("a", "b"))
    assert [host.state.may_start_head(is_rejected=False, now=now) for now in (11, 12)] == [False, True]


@cases(
    ("name", "head", "reached", "is_in_use"),
    a_member_that_reaches_the_head=("c", OLD, "a", True),
    a_member_that_reaches_only_another_host=("c", OLD, "b", False),
    a_member_that_has_moved_on=("c", NEW, "ab", False),
    a_head_with_a_quorum=("a", OLD, "b", True),
    a_head_without_a_quorum=("a", OLD, "", False),
)
def test_a_head_stays_in_use_only_while_it_cannot_have_declared_hosts_dead(name, head, reached, is_in_use):
    host = running(name)
    host.at(10, polled(*reached, servers=(OLD,)))
    host.at(10, elected(head, *reached))
    assert host.state.head_in_use(now=RETURN_SECONDS) == OLD
    assert host.state.head_in_use(now=RETURN_SECONDS + 10) == (OLD if is_in_use else None)


def test_a_server_host_uses_a_head_only_through_its_server():
    server, client = running("c"), running("x", is_server=False)
    for host in (server, client):
        host.at(1, polled("a"))
    assert (server.state.head_in_use(now=1), client.state.head_in_use(now=1)) == (None, OLD)
    assert running("c", has_long_checks=False).state.head_in_use(now=1) is None


def standby(*others, head=NEW, has_up_ended=False, awaits_hosts=False, settled_at=0):
    """Host b has the new head, and a server on each Ray."""
    return on.StandbyChecked(
        head=head,
        hosts=(peer("b", head, servers=(OLD, head)), *others),
        has_up_ended=has_up_ended,
        awaits_hosts=awaits_hosts,
        hosts_settled_at=settled_at,
    )


ON_BOTH, ON_OLD = peer("c", NEW, servers=(OLD, NEW)), peer("c", NEW, servers=(OLD,))


@cases(
    ("event", "seconds", "takes_over"),
    a_quorum_has_started=(standby(ON_BOTH, has_up_ended=True), 10, True),
    orch_up_still_runs=(standby(ON_BOTH), 10, False),
    orch_up_runs_for_too_long=(standby(ON_BOTH), STANDBY_SECONDS + 1, True),
    orch_up_has_had_all_hosts_only_briefly=(standby(ON_BOTH, settled_at=200), STANDBY_SECONDS + 1, False),
    many_hosts_have_yet_to_join=(standby(ON_BOTH, has_up_ended=True, awaits_hosts=True), 10, False),
    no_quorum_has_started=(standby(ON_OLD, has_up_ended=True), 10, False),
    no_quorum_has_started_for_long=(standby(ON_OLD, has_up_ended=True), 10 * STANDBY_SECONDS, False),
    the_old_ray_has_just_lost_its_quorum=(standby(peer("c", NEW)), NO_QUORUM_SECONDS, False),
    the_old_ray_has_no_quorum=(standby(peer("c", NEW)), NO_QUORUM_SECONDS + 1, True),
)
def test_the_old_ray_stays_until_a_quorum_has_started(event, seconds, takes_over):
    """Host a is lost."""
    host = moving("b")
    host.at(100 + seconds, polled("c"))
    assert host.at(100 + seconds, event) == ("TwoRays a b...: EndStandby" if takes_over else "TwoRays a b...")


@pytest.mark.parametrize(("term", "takeover"), [(2, 100 + STANDBY_SECONDS + NO_QUORUM_SECONDS + 1), (0, 106)])
def test_a_standby_that_is_cut_off_waits_for_hosts_that_may_serve_unless_it_began_alone(term, takeover):
    host, event = moving("b"), standby(head=replace(NEW, term=term))
    host.at(100, polled())
    assert next(now for now in range(100, 1000) if "EndStandby" in host.at(now, event)) == takeover
