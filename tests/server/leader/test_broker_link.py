"""The leader gets its deliveries from the broker actor, and keeps scheduling while the actor is gone."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from orch.model.encoding.codec import unpack
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import JOB

pytestmark = pytest.mark.slow


async def place(cluster: LocalCluster, name: str) -> None:
    eval_id = (await ask(cluster.server, "job.register", {"Job": JOB | {"ID": name}}))["EvalID"]
    await until(lambda: (found := cluster.server.state().eval(eval_id)) and found.status == "complete")


async def deliveries_of_the_actor(cluster: LocalCluster) -> int:
    return int(unpack(await cluster.peers.seen_from("test").call("broker-1", "ping"), Any)["deliveries"])


async def test_scheduling_moves_into_the_leader_and_back_to_the_actor(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0) as cluster:
        await place(cluster, "first")
        assert await deliveries_of_the_actor(cluster) == 1
        cluster.peers.remove("broker-1")
        await place(cluster, "second")
        assert not cluster.server.active_broker()
        cluster.start_broker(1)
        await until(cluster.server.active_broker)
        await place(cluster, "third")
        assert await deliveries_of_the_actor(cluster) == 1
