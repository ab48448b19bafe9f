import pytest

from tests.node.task_hooks.runs import Runs
from tests.support.store_world import world_of


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("servers")) as made:
        yield made


@pytest.fixture
def runs(world, tmp_path, monkeypatch):
    return Runs(world, tmp_path, monkeypatch)
