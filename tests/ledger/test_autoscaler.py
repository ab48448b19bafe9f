"""A blocked GPU job scales a cluster up, runs, and lets the cluster scale down, with Ray's real autoscaler."""

from __future__ import annotations

import time

import pytest

from tests.support.shared_host import eventually, shared_host

pytestmark = pytest.mark.extended
IDLE_SECONDS = 30
WORKER = {"CPU": 2, "GPU": 1, "memory": 4 << 30, "object_store_memory": 80_000_000, "orch_host_w": 1}


def test_a_blocked_job_adds_a_worker_that_is_removed_when_idle() -> None:
    with shared_host(gpus=1) as host:
        host.start_autoscaled_head(WORKER, IDLE_SECONDS / 60)
        host.up("-option", "ray.idle_timeout=5s")
        [head] = eventually(host.api.nodes, "the head's node")
        host.api.set_eligibility(head["ID"], False)  # all fake hosts see the same fake GPU
        assert [host.user("scaling", name) for name in ("gpu", "ray.head.default")] == ["elastic", "fixed"]
        host.submit("train", 1)
        assert host.running("train") == ["GPU-0"]
        assert host.user("nodes") == 2

        host.orch("down")
        deadline = time.monotonic() + 1.5 * IDLE_SECONDS
        eventually(lambda: host.user("nodes") < 2 or time.monotonic() > deadline, "the autoscaler's idle timeout")
        assert host.user("nodes") == 2
        host.up("-option", "ray.idle_timeout=5s")
        assert host.running("train") == ["GPU-0"]

        host.api.stop_job("train")
        eventually(lambda: "orch-node-w" not in host.user("orch_actors"), "the worker to park")
        host.submit("again", 1)
        assert host.running("again") == ["GPU-0"]
        assert host.user("nodes_ever") == 2

        host.api.stop_job("again")
        eventually(lambda: host.user("nodes") == 1, "the autoscaler to remove the worker")
        host.wait_for_groups()
