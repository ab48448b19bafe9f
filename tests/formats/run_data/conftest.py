import pytest

from tests.support.store_world import world_of


@pytest.fixture
def single(tmp_path):
    with world_of(tmp_path) as world:
        world.register()
        yield world


@pytest.fixture
def three(tmp_path):
    with world_of(tmp_path, 3) as world:
        world.register()
        yield world
