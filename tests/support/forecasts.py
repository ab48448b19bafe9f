"""For tests that ask a server in this process for forecasts."""

import pytest

from orch.server.api.http import worker_process


@pytest.fixture(autouse=True)
def prompt_forecasts(monkeypatch):
    """At its usual low priority, a forecast's process starves beside the other test workers."""
    monkeypatch.setattr(worker_process, "NICENESS", 0)
