"""Feature levels in a cluster of two releases. Existing fields and a command stand for what the next release adds."""

import asyncio
import json
import urllib.error
import urllib.request
from contextlib import asynccontextmanager
from functools import partial

import pytest
from msgspec.structs import replace

from orch.common.clock import Sources
from orch.core.state.snapshots.archive import digest, dump, load
from orch.core.state.snapshots.pieces import Head
from orch.core.state.store import StateStore
from orch.model.command import NamespaceDelete, NamespaceUpsert, NodeUpdateStatus
from orch.model.command_base import Together
from orch.model.encoding.codec import encode_command, pack, unpack
from orch.model.errors import BadRequest, OrchError, StorageError
from orch.model.levels import FORMAT_VERSION as LEVEL
from orch.model.levels import Release, reported_release
from orch.model.tenants.security import Namespace
from orch.sdk.client.async_client import AsyncClient
from orch.server.api.http.server import serve
from tests.support.cluster import LocalCluster, _listens, until
from tests.support.ports import free_port

OLD = Release(version="1.0", oldest=LEVEL, newest=LEVEL)
NEW = Release(
    version="2.0", oldest=LEVEL, newest=LEVEL + 1, added=frozenset({"Namespace.meta", "Task.user", "NamespaceDelete"})
)
THIRD = Release(version="3.0", oldest=LEVEL + 1, newest=LEVEL + 2)
ADVICE = "run `orch operator upgrade finalize`"


class Hosts:
    """Servers and nodes that start with a given release. Server 1 has the API."""

    def __init__(self, directory, monkeypatch, voters):
        self.cluster = LocalCluster(directory)
        self.fatal = []
        self._monkeypatch = monkeypatch
        self._voters = voters

    async def server(self, number, release):
        if number in self.cluster.servers:
            await self.cluster.end_server(number)
        sources = partial(Sources, release=release, give_up=self.fatal.append)
        self._monkeypatch.setattr("orch.actors.server.Sources", sources)
        server = self.cluster.start_server(number, self._voters)
        if number == 1:
            port = free_port()
            server.spawn("server", partial(serve, server, "127.0.0.1", port))
            await until(lambda: _listens(port))
            self.cluster.address = f"http://127.0.0.1:{port}"
            self._monkeypatch.setenv("ORCH_ADDR", self.cluster.address)

    async def node(self, release):
        if "n1" in self.cluster.nodes:
            await self.cluster.nodes.pop("n1").close()
        self._monkeypatch.setattr("orch.actors.node.own_release", lambda: release)
        self.cluster.start_node("n1", options={"driver.allowlist": "raw_exec"})

    def node_versions(self):
        return [reported_release(node.attributes).version for node in self.cluster.server.state().nodes()]

    async def lead(self, number):
        def leads():
            self.cluster.server.replica.core.transfer_leader(number)
            self.cluster.server.replica.wake()
            return self.cluster.servers[number].replica.is_established

        await until(leads)

    async def agree(self):
        await until(lambda: len({digest(one.replica.store) for one in self.cluster.servers.values()}) == 1)

    async def put(self, path, body):
        async with AsyncClient(self.cluster.address) as client:
            await client.put(path, body)

    async def snapshot(self, data=None):
        request = urllib.request.Request(f"{self.cluster.address}/v1/operator/snapshot", data)
        request.method = "PUT" if data else "GET"
        return await asyncio.to_thread(lambda: urllib.request.urlopen(request).read())


@pytest.fixture
def start(tmp_path, monkeypatch):
    @asynccontextmanager
    async def start(release, servers=1, name="cluster"):
        voters = tuple(range(1, servers + 1))
        hosts = Hosts(tmp_path / name, monkeypatch, voters)
        try:
            for number in voters:
                await hosts.server(number, release)
            await until(lambda: hosts.cluster.server.state().cluster_id)
            yield hosts
        finally:
            await hosts.cluster.close()

    return start


@pytest.fixture
def upgrade(run):
    return lambda *words: asyncio.to_thread(run, "operator", "upgrade", *words)


async def test_upgrade_roll_back_and_finalize(start, upgrade):
    tagged = {"Name": "team", "Meta": {"a": "b"}}
    task = {"Name": "t", "Driver": "raw_exec", "User": "ada", "Config": {"command": "/bin/true"}}
    job = {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}
    async with start(OLD, servers=3) as hosts:
        servers = hosts.cluster.servers
        await hosts.node(OLD)
        await until(lambda: [node.status for node in hosts.cluster.server.state().nodes()] == ["ready"])
        assert "no upgrade is in progress" in (await upgrade("status")).out

        await hosts.server(1, NEW)
        for leader in (2, 1):  # an older leader would drop the fields, so the server that gets the request checks
            await hosts.lead(leader)
            for path, body in (("/v1/namespace/team", tagged), ("/v1/jobs", job)):
                with pytest.raises(OrchError, match=ADVICE):
                    await hosts.put(path, body)
        batch = Together(commands=(encode_command(NamespaceUpsert(namespaces=(Namespace(meta={"a": "b"}),))),))
        for command in (NamespaceDelete(namespaces=("team",)), batch):
            with pytest.raises(BadRequest, match=ADVICE):
                await servers[1].replica.propose(command)
        rejected = await upgrade("finalize")
        assert rejected.code == 1 and "first upgrade h2, h3, n1 to orch 2.0" in rejected.err

        await hosts.put("/v1/namespace/first", {"Name": "first"})
        await servers[1].replica.need_snapshot()
        await hosts.put("/v1/namespace/second", {"Name": "second"})
        await hosts.server(1, OLD)  # reads the snapshot and the log that the new release wrote
        await until(lambda: servers[1].state().namespace("second"))
        await hosts.agree()

        for number in (1, 2):
            await hosts.server(number, NEW)
        await hosts.cluster.end_server(3)
        await hosts.lead(1)
        assert "start the server on" in (await upgrade("finalize")).err
        await hosts.server(3, NEW)
        assert "first upgrade n1 to orch 2.0" in (await upgrade("finalize")).err
        await hosts.node(NEW)
        await until(lambda: hosts.node_versions() == ["2.0"])
        shown = json.loads((await upgrade("status", "-json")).out)
        assert shown["Level"] == LEVEL and ADVICE in shown["NextStep"]
        assert [member["Version"] for member in shown["Members"]] == ["2.0"] * 4

        for _ in range(2):
            assert (await upgrade("finalize")).out == f"The cluster is at feature level {LEVEL + 1}\n"
        await hosts.put("/v1/namespace/team", tagged)
        await hosts.put("/v1/jobs", job)
        await hosts.agree()
        assert hosts.fatal == []

        await hosts.server(3, OLD)
        await until(lambda: hosts.fatal)
        assert f"format {LEVEL + 1}" in hosts.fatal[0] and servers[3].state().namespace("team") is None


async def test_a_node_that_was_down_during_the_upgrade_stays_out(start, upgrade, caplog):
    async with start(OLD) as hosts:
        await hosts.node(OLD)
        await until(lambda: [node.status for node in hosts.cluster.server.state().nodes()] == ["ready"])
        await hosts.cluster.nodes.pop("n1").close()
        await hosts.server(1, NEW)
        await hosts.lead(1)
        (node,) = hosts.cluster.server.state().nodes()
        await hosts.cluster.server.replica.propose(NodeUpdateStatus(node_id=node.id, status="down"))
        assert (await upgrade("finalize")).code == 0
        await hosts.node(OLD)
        await until(lambda: f"runs orch 1.0, which supports feature level {LEVEL}, but" in caplog.text)
        assert hosts.cluster.server.state().node(node.id).status == "down"
        await hosts.node(NEW)
        await until(lambda: hosts.cluster.server.state().node(node.id).status == "ready")


async def test_a_restore_never_changes_the_level(start):
    async with start(OLD, name="old") as old, start(NEW, name="new") as new:
        assert new.cluster.server.state().level == LEVEL + 1
        older, newer = await old.snapshot(), await new.snapshot()
        await new.snapshot(older)
        assert new.cluster.server.state().level == LEVEL + 1
        await old.server(1, NEW)
        await old.lead(1)
        with pytest.raises(urllib.error.HTTPError) as rejected:
            await old.snapshot(newer)
        assert ADVICE in rejected.value.read().decode()
        assert old.cluster.server.state().level == LEVEL


async def test_data_of_a_skipped_release_gets_the_newest_level_only_by_finalize(start, upgrade):
    async with start(OLD) as hosts:
        await hosts.server(1, THIRD)
        await hosts.put("/v1/namespace/team", {"Name": "team"})
        assert hosts.cluster.server.state().level == THIRD.oldest
        assert ADVICE in (await upgrade("status")).out
        await upgrade("finalize")
        assert hosts.cluster.server.state().level == THIRD.newest


def test_a_snapshot_of_the_next_release_is_read_until_the_level_rises():
    first, *rest = dump(StateStore())()
    head = unpack(first, Head)
    assert load([pack(replace(head, marks=head.marks | {"empty table": 0})), *rest]).snapshot().namespace("default")
    with pytest.raises(StorageError, match=f"format {LEVEL + 1}"):
        load([pack(replace(head, format=LEVEL + 1)), *rest])
