"""The overload benchmark sees a server that has not recovered."""

from __future__ import annotations

from benchmarks.overload.flood import Flood
from orch.model.work import WorkClass
from tests.support.cluster import local_cluster
from tests.support.overload import taken


async def test_a_backlog_of_reads_is_measured_although_writes_are_quick(tmp_path):
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        flood = Flood([("127.0.0.1", int(cluster.address.rpartition(":")[2]))], [], "")
        async with taken(cluster.server, WorkClass.READ, deadline=1.0):
            outcome = await flood.run({"lists": 20}, 0.2)
    assert outcome.statuses[429] and outcome.backlog > 0.5
