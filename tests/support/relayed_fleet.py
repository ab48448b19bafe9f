"""Real servers and node agents in virtual time, with followers that hold the polls."""

from __future__ import annotations

from contextlib import closing, contextmanager
from dataclasses import replace

from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.world import Cluster
from tests.support import asking
from tests.support.virtual_cluster import job

TTL = 60
"""Polls then last 30 s, as with 10,000 nodes."""


@contextmanager
def relayed(nodes, ttl=TTL, **changes):
    calm = {"loss": 0.0, "latency": 0.0005, "thinking": 0.0, "disk_seconds": 0.001, "clock_skew": 0.0, "schedulers": 1}
    options = replace(draw_cluster_options(2), nodes=nodes, heartbeat_ttl=ttl, **{"relays": True, **calm, **changes})
    with shared_memory(), closing(Cluster(options)) as cluster:
        cluster.loop.call_soon(cluster.begin)
        run(cluster, 45.0)
        yield cluster


def run(cluster, seconds):
    cluster.loop.run_until(cluster.loop.time() + seconds)


def followers(cluster):
    return [server for server in cluster.servers() if server is not cluster.leader()]


def ask(cluster, operation, **arguments):
    leader = cluster.leader()
    cluster.loop.create_task(
        asking.ask(leader, operation, arguments), context=cluster.process(f"server-{leader.id}").context
    )


def seconds_to_deliver(cluster, name):
    """How long a system job takes to reach every node."""
    began = cluster.loop.time()
    ask(cluster, "job.register", Job=job(name, Type="system"))
    while not all(any(one.alloc.job_id == name for one in host.runners()) for host in cluster.hosts.values()):
        assert cluster.loop.time() < began + 60.0
        run(cluster, 0.01)
    return cluster.loop.time() - began


def disturbed_nodes(cluster):
    return [node.name for node in cluster.leader().state().nodes() if len(node.events) > 1]
