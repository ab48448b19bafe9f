"""A node detects when something that it fingerprints becomes unhealthy, and when it recovers."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from orch.drivers.mock import MockDriver
from orch.model.node import DriverInfo
from tests.support.node import TestNode

HEALTHY = DriverInfo(detected=True, healthy=True, health_description="Healthy")
GONE = DriverInfo(detected=True, healthy=False, health_description="the daemon is gone")


def test_driver_failure_and_recovery_are_each_reported_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    driver, responses = MockDriver(), [HEALTHY]
    monkeypatch.setattr(driver, "fingerprint", lambda: responses[-1])
    node = TestNode(tmp_path, drivers={"mock_driver": driver})
    updates = threading.Semaphore(0)
    health = []

    def changed() -> None:
        health.append(node.client.fingerprint().drivers["mock_driver"].healthy)
        updates.release()

    try:
        node.client.fingerprint()
        node.client.watch_host(changed, period=0.01)
        for response in (GONE, HEALTHY):
            responses.append(response)
            assert updates.acquire(timeout=120)
        assert health == [False, True]
    finally:
        node.close()
