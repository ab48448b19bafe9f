"""A writer gives up after a Conflict, so a change of leader must not look like a Conflict."""

import pytest

from orch.model.errors import Unavailable
from orch.model.stored import DataRecord
from orch.rundata.core import protocol
from tests.support.store_world import world_of


def test_a_commit_during_a_leadership_transfer_can_be_repeated(tmp_path):
    async def commit_during_transfer(server):
        assert server.replica.core.transfer_leader(2) is None
        request = protocol.Commit(job=("default", "run"), records=(DataRecord(name="result"),))
        await server.run_data.ask(protocol.COMMIT, request)

    with world_of(tmp_path, servers=3) as world, pytest.raises(Unavailable, match="transfer"):
        world.do(commit_during_transfer(world.parts.servers[1]))
