"""Leadership moves away from a slow disk, and a server that leads again starts from the state. Time is virtual."""

import pytest

from orch.model.errors import NoLeader
from orch.model.nodes.disk_speed import DiskSpeed
from tests.support.relayed_fleet import ask, followers, relayed, run
from tests.support.virtual_cluster import job

SPEEDS = (DiskSpeed(slow=2.0, slowest=2.0), DiskSpeed(slowest=0.01), DiskSpeed(slowest=0.001))


def test_the_fastest_disk_takes_over_and_a_second_term_serves_the_jobs_of_the_term_between(monkeypatch):
    def set_speeds(*slowest_first):
        for server, speed in zip(slowest_first, SPEEDS, strict=True):
            monkeypatch.setattr(server.replica.disk.sync_times, "speed", lambda _, speed=speed: speed)
        run(cluster, 15.0)

    def statuses():
        return [alloc.client_status for alloc in cluster.leader().state().allocs_by_job("default", "web")]

    with relayed(1) as cluster:
        first, (other, second) = cluster.leader(), followers(cluster)
        set_speeds(first, other, second)
        assert cluster.leader() is second
        with pytest.raises(NoLeader):
            first.active_broker()
        ask(cluster, "job.register", Job=job("web"))
        run(cluster, 5.0)
        set_speeds(second, other, first)
        assert (cluster.leader(), statuses()) == (first, ["running"])
        ask(cluster, "job.deregister", JobID="web", Namespace="default")
        run(cluster, 15.0)
        assert statuses() == ["complete"]
