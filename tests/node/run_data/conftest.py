"""A cluster whose nodes store run data without delay."""

import pytest

from orch.core.run_data.pacing import Timing
from tests.support.history import world_of
from tests.support.steered_run import Run

SHORT = {
    "node.run_data.tasks.storer.TIMING": Timing(
        poll=0.1, quick_poll=0.05, quiet=0.3, interval=0.3, overdue=2, declared_poll=0.05
    ),
    "node.run_data.tasks.transfers.TOLERATED_SECONDS": 0,
    "node.run_data.tasks.restore.RECYCLED_FROM_BYTES": 1 << 20,
    "node.task_hooks.run_data.STOPPED_SECONDS": 0,
    "server.history.notifier.HEALTH_SECONDS": 0.1,
}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        for name, value in SHORT.items():
            patch.setattr(f"orch.{name}", value)
        with world_of(tmp_path_factory.mktemp("generations"), {}, nodes=2) as made:
            yield made


@pytest.fixture
def run(world, tmp_path):
    made = Run(world, tmp_path)
    yield made
    made.stop()
