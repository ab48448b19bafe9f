"""Data directories and snapshots of every format version open whole."""

import asyncio
import sqlite3
import urllib.request
from contextlib import asynccontextmanager, closing
from functools import partial

import pytest

from orch import Client, Cluster, RemoteError
from orch.core.watchers.volumes import claims_of
from orch.sdk.client.async_client import AsyncClient
from orch.server.api.http.server import serve
from tests.compat.opening import json_of, replayed_tables
from tests.support.cluster import LocalCluster, _listens, local_cluster, until
from tests.support.many_chunks import shards, uploaded_files
from tests.support.pinned_data import PINNED, read_expected, unpack
from tests.support.ports import free_port


@pytest.fixture(params=PINNED, ids=lambda path: path.name)
def fixtures(request):
    return request.param


@pytest.fixture(autouse=True)
def no_unmount_retries(monkeypatch):
    """A fixture's node has a volume whose CSI plugin never returns, and its shutdown would wait for that plugin."""
    monkeypatch.setattr("orch.node.csi.volumes.UNMOUNT_TIMEOUT", 0.0)


@pytest.fixture
def expected(fixtures):
    return read_expected(fixtures)


def holds(new, old):
    """Whether every old value is there; a later release may add fields."""
    if isinstance(old, dict):
        return isinstance(new, dict) and all(key in new and holds(new[key], value) for key, value in old.items())
    if isinstance(old, list):
        return isinstance(new, list) and len(new) == len(old) and all(map(holds, new, old, strict=True))
    return new == old


@pytest.mark.slow
@pytest.mark.parametrize("source", ["data directory", "snapshot"])
def test_every_row_of_every_table_is_read(source, fixtures, expected, tmp_path):
    if source == "snapshot":
        tables = json_of("operator", "snapshot", "state", fixtures / "cluster.snap")
    else:
        tables = replayed_tables(fixtures, tmp_path)
    empty = {name for name, rows in expected["tables"].items() if not rows}
    assert empty <= {"restore_parts", "data_garbage"}  # only during a restore, and during a deletion from a bucket
    for name, rows in expected["tables"].items():
        found = tables.get(name, [])
        assert len(found) == len(rows), name
        assert all(any(holds(new, old) for new in found) for old in rows), name


async def check_secrets(address, expected):
    client = AsyncClient(address, token=expected["token"])
    try:
        assert (await client.get("/v1/var/db")).data["Items"] == {"password": "sesame"}
        assert (await client.get("/v1/namespace/team")).data["Description"] == "Forschung ü"
    finally:
        await client.close()


@asynccontextmanager
async def upgraded(fixtures, directory):
    """Today's server and node on the directories of a fixture."""
    unpack(fixtures / "server.tar.zst", directory / "server-1")
    unpack(fixtures / "node.tar.zst", directory / "n1")
    cluster, port, closed_port = LocalCluster(directory), free_port(), free_port()
    cluster.address = f"http://127.0.0.1:{port}"
    try:
        server = cluster.start_server(1, options={"acl_enabled": "1", "job_gc_threshold": "876000h"})
        server.regions.links.route = lambda address: f"127.0.0.1:{closed_port}"  # the fixture's other region
        server.spawn("server", partial(serve, server, "127.0.0.1", port))
        await until(lambda: _listens(port) and server.replica.is_leader)
        cluster.start_node("n1", node_class="upgraded", options={"driver.denylist": "docker,podman,java,qemu,exec"})
        await until(lambda: [one.node_class for one in server.state().nodes()] == ["upgraded"])
        yield cluster
    finally:
        await cluster.close()


@pytest.mark.slow
async def test_a_server_and_a_node_start_on_their_old_directories(fixtures, expected, tmp_path):
    (node,) = expected["tables"]["nodes"]
    report = next(
        one for one in expected["tables"]["allocs"] if one["JobID"] == "report" and one.get("JobVersion") == 7
    )
    async with upgraded(fixtures, tmp_path) as cluster, AsyncClient(cluster.address, expected["token"]) as client:
        await check_secrets(cluster.address, expected)
        (now,) = cluster.server.state().nodes()
        assert (now.id, now.meta["rack"]) == (node["ID"], "r7")
        listed = (await client.get(f"/v1/client/fs/stat/{report['ID']}?path=alloc/logs/t.stdout.0")).data
        assert listed["Size"] == len("7\n")
        with closing(sqlite3.connect(f"file:{tmp_path}/n1/node.db?mode=ro", uri=True)) as database:
            assert database.execute("SELECT kind, reason FROM quarantine").fetchall() == []


def check_runs(cluster, runs):
    """The results of `pin.run_python`."""
    assert cluster.job(runs["function"]).result(60) == {"inverse": 0.25, "text": "Größe", "raw": b"\x00\xff"}
    if "kept" in runs:  # from format version 6
        call = cluster.job(runs["kept"], call=1)
        assert (call.result(60), list(call.logs())) == (4, ["doubling 2"])
    first, failed, last = cluster.job(runs["map"]).results(60, return_errors=True)
    assert (first["inverse"], last["inverse"]) == (1, 0.5)
    assert isinstance(failed, RemoteError) and "ZeroDivisionError" in str(failed)
    with pytest.raises(RemoteError, match="ZeroDivisionError"):
        cluster.job(runs["map"]).results(60)
    script = cluster.job(runs["script"])
    script.wait("complete", timeout=60)
    assert [line.strip() for line in script.logs()] == ["trained for 3 epochs"]


@pytest.mark.slow
@pytest.mark.parametrize("fixtures", [one for one in PINNED if "runs" in read_expected(one)], ids=lambda one: one.name)
async def test_the_sdk_reads_the_results_of_old_runs(fixtures, expected, tmp_path):
    async with upgraded(fixtures, tmp_path) as cluster:
        await asyncio.to_thread(check_runs, Cluster(Client(cluster.address, expected["token"])), expected["runs"])


@pytest.mark.parametrize(
    "fixtures", [one for one in PINNED if read_expected(one)["tables"].get("data_names")], ids=lambda one: one.name
)
async def test_the_sdk_downloads_old_named_data(fixtures, expected, tmp_path):
    async with upgraded(fixtures, tmp_path) as cluster:
        data = Cluster(Client(cluster.address, expected["token"])).data
        files = await asyncio.to_thread(data.get, "model@best", tmp_path / "model")
    assert {one.name: one.read_text() for one in files} == {"weights": "TO BE OR NOT TO BE"}


@pytest.mark.parametrize(
    "fixtures", [one for one in PINNED if read_expected(one)["tables"].get("data_segments")], ids=lambda one: one.name
)
async def test_the_members_of_old_segments_are_read(fixtures, expected, tmp_path):
    async with upgraded(fixtures, tmp_path) as cluster:
        files = await asyncio.to_thread(uploaded_files, Client(cluster.address, expected["token"]), "sharded")
    assert files == shards(range(300))


async def test_the_snapshot_is_restored_into_a_new_cluster(fixtures, expected, tmp_path):
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        url, data = f"{cluster.address}/v1/operator/snapshot", (fixtures / "cluster.snap").read_bytes()
        await asyncio.to_thread(lambda: urllib.request.urlopen(urllib.request.Request(url, data, method="PUT")).close())
        await check_secrets(cluster.address, expected)
        (volume,) = cluster.server.state().csi_volumes()
        assert [claim.allocation_id for claim in claims_of(volume)] == list(volume.write_allocs) != []
