"""The broker actor of a simulated cluster is killed and hung while users submit work."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

from orch.common.rpc.transport import LocalPeers
from orch.core.broker.protocol import Credit
from orch.core.broker.proxy import BrokerProxy
from orch.server.broker import Broker
from orch.server.leader.broker_link import LINGER, BrokerLink
from orch.server.leader.watchdog import Watchdog
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.cluster.options import BROKER_FAULTS, ClusterOptions, draw_cluster_options
from orch.sim.cluster.world import Cluster, VirtualClock, close_tasks
from orch.sim.loop import VirtualLoop
from orch.sim.worlds import CLUSTER
from tests.support.broker_cluster import make_eval

FIRST_SEEDS = {"a rebuilt broker lacks the deliveries in progress": 9}
"""Starting seeds for mutants that the earlier seeds do not find."""


def broker_faults(seed: int) -> ClusterOptions:
    options = draw_cluster_options(seed)
    return replace(options, faults=BROKER_FAULTS, nodes=4, duration=40.0, fault_every=2.0, request_every=0.5, loss=0.0)


@pytest.mark.slow
def test_no_evaluation_is_lost_with_the_broker() -> None:
    probes = CLUSTER.run(broker_faults(1), None).probes
    assert probes["crash_broker"] and probes["hang_broker"]


@pytest.mark.extended
@pytest.mark.parametrize("mutant", [m for m in CLUSTER_MUTANTS if "rebuilt broker" in m.name], ids=lambda m: m.name)
def test_the_checkers_detect_an_incomplete_rebuild(mutant) -> None:
    with mutant.planted():
        assert any(CLUSTER.violation_of(broker_faults(seed)) for seed in range(FIRST_SEEDS.get(mutant.name, 0), 40))


def test_the_leader_has_a_hung_broker_restarted_and_returns_to_it() -> None:
    cluster = Cluster(replace(draw_cluster_options(1), servers=1, nodes=1, loss=0.0))
    with shared_memory():
        cluster.loop.call_soon(cluster.begin)
        cluster.loop.run_until(5.0)
        leader, hung = cluster.leader(), cluster.process("broker-1")
        assert leader is not None
        seen = [leader.active_broker()]
        hung.held = []
        for until in (10.0, 40.0):
            cluster.loop.run_until(until)
            seen.append(leader.active_broker())
        is_replaced = cluster.process("broker-1") is not hung
        cluster.close()
    assert seen == ["broker-1", "", "broker-1"] and is_replaced


def test_only_a_broker_that_stays_away_causes_a_warning(monkeypatch) -> None:
    warnings = []
    monkeypatch.setattr("orch.server.leader.broker_link.log.warning", lambda text, *_: warnings.append(text))
    options = replace(draw_cluster_options(1), servers=1, nodes=1, loss=0.0)
    with shared_memory(), closing(Cluster(options)) as cluster:
        cluster.loop.call_soon(cluster.begin)
        cluster.loop.run_until(5.0)
        cluster.kill("broker-1")
        cluster.loop.run_until(12.0)
        assert not warnings
        cluster.loop.run_until(90.0)
        assert warnings == ["%s is not back yet: read its log"]


def test_an_idle_scheduler_gets_work_only_after_the_linger_or_for_a_full_batch() -> None:
    loop, proxy = VirtualLoop(Random(1)), BrokerProxy(1)
    clock, granted = VirtualClock(loop), []

    async def run() -> None:
        peers = LocalPeers()
        peers.add("broker", Broker())
        own = peers.seen_from("leader")
        link = BrokerLink(proxy, own, "broker", hangs=Watchdog(own), now=clock.now, ids=str, on_clean_up=list)
        for scheduler, size in (("first", 1), ("second", 1), ("third", 4)):
            began = clock.now()
            for number in range(size):
                proxy.enqueue(make_eval(f"{scheduler}{number}", f"{scheduler}{number}"), now=began)
            given = await link.dequeue(scheduler, Credit(scheduler, ("service",), 4), 5.0)
            granted.append((len(given), round((clock.now() - began) / LINGER)))

    loop.call_soon(loop.create_task, run())
    loop.run_until(3.0)
    close_tasks(loop)
    assert granted == [(1, 0), (1, 1), (4, 0)]
