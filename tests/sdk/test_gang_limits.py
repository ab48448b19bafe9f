"""A gang with real tasks under a quota, and within one rack."""

import pytest

from orch.model.errors import Timeout
from tests.sdk.batch_jobs import TIMEOUT, batch_job, until_exists
from tests.support.cluster import until
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


def test_gang_holds_nothing_until_its_quota_allows_every_member(running, tmp_path):
    client = running.cluster.client
    client.put("/v1/quota", {"Name": "team", "Limits": [{"Region": "global", "RegionLimit": {"CPU": 300}}]})
    client.put("/v1/namespace", {"Name": "team", "Quota": "team"})
    first = batch_job("first", until_exists(tmp_path / "go"), cpu=100, namespace="team")
    running.cluster.submit(first).wait("running", TIMEOUT)
    gang = running.cluster.submit(batch_job("gang", "echo $RANK", count=3, cpu=100, gang=True, namespace="team"))
    wait_until(lambda: gang.describe()["StatusDescription"], "the blocked evaluation", timeout=TIMEOUT)
    with pytest.raises(Timeout, match="quota is exhausted"):
        gang.wait(timeout=0)
    assert gang.allocations() == []
    (tmp_path / "go").touch()
    assert sorted(gang.wait("complete", TIMEOUT).logs()) == ["0", "1", "2"]


def test_gang_waits_for_a_rack_that_has_capacity_for_every_member(running):
    async def add_nodes(*names):
        for name in names:
            options = {"cpu_total_compute": "1000", "network_interface": "lo"}
            running.local.start_node(name, meta={"rack": name[0]}, options=options)
        state = running.follower.state
        await until(lambda: set(names) <= {node.name for node in state().nodes() if node.is_ready})

    running.do(add_nodes("a1", "b1"))
    job = batch_job("racked", "echo ${node.unique.name}", count=2, cpu=700, gang=True, gang_within="${meta.rack}")
    gang = running.cluster.submit(job)
    wait_until(lambda: gang.describe()["StatusDescription"], "the blocked evaluation", timeout=TIMEOUT)
    assert gang.allocations() == []
    running.do(add_nodes("b2"))
    assert sorted(gang.wait("complete", TIMEOUT).logs()) == ["b1", "b2"]
