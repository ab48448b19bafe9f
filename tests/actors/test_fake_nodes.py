"""Fake nodes: one agent simulates many nodes, which the servers treat like real nodes."""

from __future__ import annotations

from pathlib import Path

from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import mock_job, ready, start_fake_nodes, statuses


def deployed(cluster: LocalCluster) -> tuple[int, str]:
    newest = cluster.server.state().latest_deployment("default", "web")
    return newest.job_version, newest.status


async def test_jobs_run_on_fake_nodes(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0) as cluster:
        agent = start_fake_nodes(cluster)
        await until(lambda: ready(cluster) == 30)
        await ask(cluster.server, "job.register", {"Job": mock_job("web", "service", 60)})
        await ask(cluster.server, "job.register", {"Job": mock_job("good", "batch", 20, run_for="20ms")})
        await ask(cluster.server, "job.register", {"Job": mock_job("bad", "batch", 20, run_for="1ms", exit_code=3)})
        await until(lambda: statuses(cluster, "web") == {"running": 60})
        await until(lambda: statuses(cluster, "good") == {"complete": 20})
        await until(lambda: statuses(cluster, "bad") == {"failed": 20})
        await until(lambda: deployed(cluster) == (0, "successful"))
        changed = mock_job("web", "service", 60)
        changed["TaskGroups"][0]["Services"][0]["Tags"] = ["new"]  # an in-place update that still needs a deployment
        await ask(cluster.server, "job.register", {"Job": changed})
        await until(lambda: deployed(cluster) == (1, "successful"))
        assert statuses(cluster, "web") == {"running": 60}
        await ask(cluster.server, "job.deregister", {"JobID": "web"})
        await until(lambda: statuses(cluster, "web") == {"complete": 60})
        await agent.close()


async def test_fake_nodes_follow_a_new_leader(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0) as cluster:
        agent = start_fake_nodes(cluster)
        await until(lambda: ready(cluster) == 30)
        await ask(cluster.server, "job.register", {"Job": mock_job("web", "service", 10)})
        await until(lambda: statuses(cluster, "web") == {"running": 10})
        old = cluster.server
        cluster.peers.remove(f"server-{old.id}")
        del cluster.servers[old.id]
        await old.close()
        await until(lambda: any(server.replica.is_leader for server in cluster.servers.values()))
        await ask(cluster.server, "job.register", {"Job": mock_job("web", "service", 40)})
        await until(lambda: statuses(cluster, "web") == {"running": 40})
        await agent.close()
