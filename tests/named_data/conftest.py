"""A cluster with two nodes and ACLs, in which each test has a team of its own."""

import pytest

from tests.named_data.teams import Team
from tests.support.history import world_of


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("names"), {"acl_enabled": "true"}, nodes=2) as made:
        yield made


@pytest.fixture
def team(world, tmp_path):
    return Team(world, tmp_path)
