"""A worker with a node-group label parks only if an autoscaler runs or the operator asks."""

from __future__ import annotations

import time

import pytest

from tests.support.ray_cluster import RayCluster
from tests.support.shared_host import eventually, shared_host

pytestmark = pytest.mark.extended
IDLE_SECONDS = 60


def test_a_worker_of_a_fixed_cluster_parks_only_on_request() -> None:
    with shared_host(gpus=1) as host:
        host.ray = RayCluster(host.directory, hosts=2)
        host.ray.environment["RAY_NODE_TYPE_NAME"] = "workers"
        host.ray.start("a")
        host.ray.start("b")
        host.up()
        deadline = time.monotonic() + IDLE_SECONDS + 15
        host.submit("blocked", 8)
        eventually(lambda: "demand" in host.user("groups") or time.monotonic() > deadline - IDLE_SECONDS, "demand")
        host.wait_for_groups()

        def has_parked() -> bool:
            return "orch-node-b" not in host.user("orch_actors")

        eventually(lambda: has_parked() or time.monotonic() > deadline, "the default idle timeout")
        assert not has_parked()
        host.api.stop_job("blocked")
        host.up("-option", "ray.idle_timeout=5s")
        eventually(has_parked, "the worker to park")
