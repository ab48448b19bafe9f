"""A cluster whose data is below the levels of this release. Today's code stands in for the old release."""

import asyncio
from functools import partial
from pathlib import Path

import pytest

from orch.common.clock import Sources
from orch.common.storage.snapshots import SnapshotStore
from orch.core.state.snapshots.archive import digest, load
from orch.core.state.snapshots.pieces import read_pieces
from orch.model.command import ApplyPlanResults, JobRegister, NamespaceUpsert
from orch.model.errors import NoLeader
from orch.model.levels import Release, this_release
from orch.model.tenants.security import Namespace
from tests.support.cluster import LocalCluster, until
from tests.support.given_state import deployment, version

NEW = this_release("new")
TEAM = NamespaceUpsert(namespaces=(Namespace(name="team"),))


class Servers:
    def __init__(self, directory, monkeypatch):
        self.cluster = LocalCluster(directory)
        self._monkeypatch = monkeypatch
        self._voters = ()

    async def create(self, level, count=1):
        self._voters = tuple(range(1, count + 1))
        await self.restart(Release(version="old", oldest=level, newest=level), *self._voters)
        await until(lambda: all(server.state().cluster_id for server in self.cluster.servers.values()))
        return await self.leader()

    async def restart(self, release, *numbers):
        for number in set(numbers) & set(self.cluster.servers):
            await self.cluster.end_server(number)
        self._monkeypatch.setattr("orch.actors.server.Sources", partial(Sources, release=release))
        for number in numbers:
            self.cluster.start_server(number, self._voters)

    async def leader(self):
        def established():
            return [server for server in self.cluster.servers.values() if server.replica.is_established]

        await until(established)
        return established()[0]

    def newest_snapshot(self, number):
        snapshots = SnapshotStore(Path(self.cluster.server_dir(number), "snapshots"))
        return list(snapshots.load(snapshots.indexes()[-1]))


@pytest.fixture
async def servers(tmp_path, monkeypatch):
    made = Servers(tmp_path, monkeypatch)
    yield made
    await made.cluster.close()


@pytest.mark.parametrize("level", [4, 5])
async def test_the_level_rises_and_is_saved_before_a_duty_or_a_write(servers, level):
    await (await servers.create(level)).replica.propose(TEAM)
    await servers.restart(NEW, 1)
    replica = servers.cluster.server.replica
    was_elected = False
    while not replica.is_established:
        if replica.leader and replica.store.snapshot().cluster_id:
            was_elected = True
            assert not replica.is_leader
            assert isinstance(replica.offer(TEAM).exception(), NoLeader)
        await asyncio.sleep(0)
    saved = load(servers.newest_snapshot(1)).snapshot()
    assert was_elected and saved.level == NEW.oldest and saved.namespace("team")
    assert replica.opening.may_claim_unowned_stores() == (level == 4)


async def test_a_node_that_starts_with_the_servers_is_accepted(servers):
    await servers.create(4)
    await servers.restart(NEW, 1)
    servers.cluster.start_node("n1", options={"driver.allowlist": "raw_exec"})
    await until(lambda: [node.status for node in servers.cluster.server.state().nodes()] == ["ready"])
    assert servers.cluster.server.state().level == NEW.oldest


async def test_the_level_stays_while_a_server_of_the_old_release_runs(servers, caplog):
    await servers.create(4, count=3)
    await servers.restart(NEW, 1, 2)
    everyone = servers.cluster.servers

    def is_refused():
        everyone[3].replica.core.transfer_leader(1)
        everyone[3].replica.wake()
        return "which the server on h3 does not support: upgrade all hosts together" in caplog.text

    await until(is_refused)
    assert [server.state().level for server in everyone.values()] == [4, 4, 4]
    with pytest.raises(NoLeader):
        await everyone[2].replica.read_barrier(0.2)
    await servers.restart(NEW, 3)
    await servers.leader()
    await until(lambda: len({digest(server.replica.store) for server in everyone.values()}) == 1)
    assert all(server.replica.opening.may_claim_unowned_stores() for server in everyone.values())
    for number in everyone:
        await until(lambda number=number: has_new_snapshot(servers, number))


def has_new_snapshot(servers, number):
    directory = Path(servers.cluster.server_dir(number), "snapshots")
    is_saved = any(int(path.stem) > 1 for path in directory.glob("*.snapshot"))
    return is_saved and read_pieces(servers.newest_snapshot(number))[0].format == NEW.oldest


async def test_the_level_before_the_newest_is_left_alone(servers):
    await servers.create(NEW.oldest)
    await servers.restart(NEW, 1)
    leader = await servers.leader()
    assert (leader.state().level, leader.replica.opening.may_claim_unowned_stores()) == (NEW.oldest, False)


async def test_a_service_that_the_old_release_left_short_is_evaluated(servers):
    replica = (await servers.create(4)).replica
    await replica.propose(JobRegister(job=version(0), namespace="default"))
    await replica.propose(ApplyPlanResults(deployment=deployment("failed")))
    await servers.restart(NEW, 1)
    assert [evaluation.job_id for evaluation in (await servers.leader()).state().evals()] == ["web"]
