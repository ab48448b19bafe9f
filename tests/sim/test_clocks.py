"""Wrong clocks on real servers in virtual time."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace

import pytest

from orch.common.clock import Clock
from orch.common.protocols import to_server
from orch.common.protocols.messages import Ask
from orch.core.watchers.clocks import Judgement, Offset, judge
from orch.model.encoding.codec import pack
from orch.model.values import HOUR, MINUTE, SECOND
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.world import BEGIN, Cluster
from orch.sim.worlds import CLUSTER

FIVE_HOURS = 18_000.0
PAST_A_COLLECTION = 320.0


class Site:
    def __init__(self, cluster):
        self.cluster = cluster

    def run(self, seconds):
        self.cluster.loop.run_until(self.cluster.loop.time() + seconds)

    @property
    def leader(self):
        return self.cluster.leader()

    def server(self, number):
        return next(server for server in self.cluster.servers() if server.id == number)

    def named(self):
        return {server.id for server in self.cluster.servers() if server._facts(None).trouble}

    def error_of(self, server):
        """How wrong the time is with which a server stamps writes, in seconds."""
        return round((server.clock.now() - BEGIN) / SECOND - self.cluster.loop.time())

    def submit(self, job_id, seconds=1, **group):
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "x", "seconds": seconds}}
        job = {"ID": job_id, "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task], **group}]}
        request = Ask(operation="job.register", arguments=pack({"Job": job, "JobID": job_id, "Namespace": "default"}))
        self.cluster.loop.create_task(self.cluster.ask_from("user").call_until(to_server.EXECUTE, request, within=20))
        self.run(10)
        assert self.allocs(job_id)

    def allocs(self, job_id):
        return self.leader.state().allocs_by_job("default", job_id)

    def node_events(self):
        return {event.message for node in self.leader.state().nodes() for event in node.events}


@contextmanager
def site(servers, errors=None, nodes=1):
    options = replace(draw_cluster_options(2), servers=servers, nodes=nodes, schedulers=1, loss=0.0, clock_skew=0.0)
    cluster = Cluster(replace(options, thinking=0.01))
    cluster.clock_errors |= errors or {}
    with shared_memory():
        try:
            cluster.loop.call_soon(cluster.begin)
            cluster.loop.run_until(10.0)
            yield Site(cluster)
        finally:
            cluster.close()


@pytest.mark.parametrize("error", [FIVE_HOURS, -FIVE_HOURS])
def test_a_server_that_starts_wrong_is_named_does_not_lead_and_follows_the_correction(error):
    with site(3, {"server-1": error}) as here:
        assert here.named() == {1}
        assert f"is 5h0m0s {'ahead of' if error > 0 else 'behind'} a quorum" in here.server(1).timekeeper.error
        terms = []
        here.server(1).timekeeper._on_role = terms.append
        here.leader.replica.core.transfer_leader(1)
        here.run(5)
        assert terms and not any(terms) and here.leader.id != 1
        here.server(1).timekeeper._on_role = here.server(1)._on_role
        here.cluster.set_clock("server-1", 0.0)
        here.run(7)
        assert here.named() == set() and here.error_of(here.server(1)) == 0
        here.leader.replica.core.transfer_leader(1)
        here.run(5)
        here.submit("job")
        assert here.leader.id == 1


def test_a_leader_does_not_follow_a_step_that_the_others_contradict():
    with site(3) as here:
        wrong = here.leader
        here.cluster.set_clock(f"server-{wrong.id}", FIVE_HOURS)
        here.run(10)
        assert here.named() == {wrong.id} and here.leader is not wrong and here.error_of(wrong) == 0
        here.cluster.kill(f"server-{here.leader.id}")
        here.run(10)
        here.submit("job")
        assert here.leader is not wrong


def test_a_wrong_server_leads_if_no_other_server_can():
    with site(3, {"server-1": FIVE_HOURS}) as here:
        here.leader.replica.core.transfer_leader(1)
        for number in (2, 3):
            here.server(number).replica.core.member.campaign = lambda forced=False: None
        here.run(15)
        here.submit("job")
        assert here.leader.id == 1 and here.leader.clock.deletion_time() == 0


def test_two_servers_that_disagree_keep_a_leader_and_delete_nothing():
    with site(2) as here:
        here.submit("done")
        number = 3 - here.leader.id
        here.cluster.kill(f"server-{number}")
        here.cluster.set_clock(f"server-{number}", FIVE_HOURS)
        here.cluster.start(f"server-{number}")
        here.run(10)
        here.leader.replica.core.transfer_leader(number)
        here.run(PAST_A_COLLECTION)
        assert here.leader.id == number and here.named() == {1, 2}
        assert here.allocs("done")


@pytest.mark.parametrize(("servers", "stepped"), [(1, (1,)), pytest.param(3, (1, 2), marks=pytest.mark.extended)])
def test_a_step_of_a_quorum_is_followed_but_expires_no_node_and_deletes_no_result(servers, stepped):
    with site(servers) as here:
        here.submit("done")
        for number in stepped:
            here.cluster.set_clock(f"server-{number}", FIVE_HOURS)
        here.run(PAST_A_COLLECTION + 20)
        assert here.error_of(here.leader) == FIVE_HOURS and here.named() == {*range(1, servers + 1)} - {*stepped}
        assert here.allocs("done") and here.node_events() == {"Node registered"}


def test_a_single_server_that_boots_with_a_wrong_clock_deletes_no_result():
    with site(1) as here:
        here.submit("done")
        here.cluster.kill("server-1")
        here.cluster.set_clock("server-1", FIVE_HOURS)
        here.cluster.start("server-1")
        here.run(PAST_A_COLLECTION)
        here.submit("later")
        assert here.allocs("done")
        here.cluster.set_clock("server-1", 0.0)
        here.run(12)
        assert here.error_of(here.leader) == 0 and "behind the newest write" in here.leader.timekeeper.error


def test_a_scheduler_sets_deadlines_by_the_leaders_clock():
    with site(1, {"scheduler-0": -FIVE_HOURS}, nodes=2) as here:
        here.submit("single", seconds=0, Disconnect={"LostAfter": HOUR, "Replace": False})
        (alloc,) = here.allocs("single")
        assert abs(alloc.create_time - here.leader.clock.now()) < MINUTE
        here.cluster.kill(here.leader.state().node(alloc.node_id).name)
        here.run(90)
        assert [(one.id, one.client_status) for one in here.allocs("single")] == [(alloc.id, "unknown")]


def test_a_pause_of_any_length_is_no_wrong_clock():
    with site(3) as here:
        for seconds in (1.5, 20, 45, 90):
            paused = here.cluster.process(f"server-{here.leader.id}")
            paused.held = []
            here.run(seconds)
            here.cluster.loop.resume(paused)
            for _ in range(60):
                here.run(0.1)
                assert not here.named()


def test_a_slow_response_proves_nothing():
    own = Offset(0, 0)
    assert judge(1, {1: own, 2: Offset(-HOUR, SECOND)}, (1, 2)) == Judgement()
    assert judge(1, {1: own, 2: Offset(-HOUR, -2 * MINUTE)}, (1, 2)) == Judgement(opponents=(2,))
    assert judge(1, {1: own, 2: Offset(-SECOND, SECOND)}, (1, 2, 3)).is_confirmed


def test_a_doubt_ends_and_a_pause_is_no_drift(monkeypatch):
    clock = Clock()
    clock.doubt(5 * HOUR, until=clock.now() + HOUR)
    assert round((clock.now() - clock.deletion_time()) / HOUR) == 5
    start = clock._monotonic()
    monkeypatch.setattr(clock, "_monotonic", lambda: start + 2 * HOUR)
    assert clock.deletion_time() == clock.now()
    readings = iter((start - HOUR, start + HOUR))
    monkeypatch.setattr(clock, "_monotonic", lambda: next(readings))
    assert clock.drift() == 0


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(4))
def test_invariants_hold_under_wrong_clocks_and_crashes(seed):
    faults = ("wrong_clock", "crash_leader", "crash_server", "crash_scheduler", "pause")
    options = replace(draw_cluster_options(seed), faults=faults, nodes=4, fault_every=3.0, duration=60.0)
    assert CLUSTER.violation_of(options) is None
