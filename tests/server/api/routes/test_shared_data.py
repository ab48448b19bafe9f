"""Who may share named data, what another team learns of it, and lineages with gaps."""

from functools import partial
from types import SimpleNamespace

import pytest

from orch.core.state.run_data import stored
from orch.model.errors import NotFound
from orch.model.run_data.named_data import DataVersionCreate, DataVersionsDelete
from orch.model.run_data.stored import INPUT_NAME, Content, DataCommit, DataRecord
from orch.server.api.routes import named_data, version_files
from tests.server.lone_server import call, capabilities_for, enter_request
from tests.server.lone_server import server as server
from tests.support.asking import ask

ORIGIN = {"Owner": "default/ann", "JobID": "train", "Commit": "abc", "Inputs": ("raw@1",), "Warnings": ("stale",)}


async def put(server, name, **origin):
    files = {"kind": "input", "content": Content(size=1, inline=b"m"), "warning": "stale"}
    space = stored.space_of(server.state(), "default")
    record = DataRecord(name=INPUT_NAME, namespace="default", job_id="upload 1", space=space, **files)
    await server.replica.propose(DataCommit(records=(record,), checked_index=server.state().index))
    await server.replica.propose(DataVersionCreate(namespace="default", name=name, upload="upload 1", **origin))


@pytest.fixture
async def model(server):
    """`model@1` is the output of the job `train`, and `model@2` an upload. The namespace `other` may read both."""
    await ask(server, "namespace.upsert", {"Namespace": {"Name": "other"}})
    await put(server, "model", owner="default/ann", job_id="train", commit="abc", inputs=("raw@1",))
    await put(server, "model")
    await call(named_data.share_data, server, path={"ref": "model"}, reader="other")


async def test_a_submitter_shares_only_with_read_fs(server, model):
    def shares(principal):
        return call(named_data.share_data, server, principal, path={"ref": "model"}, reader="other")

    assert await capabilities_for(shares, "submit-job") == {"read-fs"}


async def test_only_the_owner_sees_each_part_of_the_origin(server, model):
    for namespace, expected in (("default", ORIGIN), ("other", {})):
        info = await call(named_data.show_data, server, path={"ref": "default/model@1"}, namespace=namespace)
        assert {key: value for key, value in info["Versions"][0].items() if key in ORIGIN and value} == expected


async def test_a_list_of_all_namespaces_needs_read_job_in_each(server, model):
    def lists(principal):
        return call(named_data.list_data, server, principal, namespace="*")

    assert await capabilities_for(lists) == {"read-job"}


async def test_the_list_of_a_job_has_only_the_versions_of_that_job(server, model):
    async def listed(**values):
        return [one["Ref"] for info in await call(named_data.list_data, server, **values) for one in info["Versions"]]

    assert await listed() == ["model@2"]
    assert await listed(job="train") == await listed(job="train", namespace="*") == ["model@1"]
    assert await listed(job="eval", namespace="*") == await listed(job="train", namespace="other") == []


async def test_the_end_of_sharing_hides_the_files_at_once(server, model):
    def find():
        return call(partial(version_files.find_records, ref="default/model@1"), server, namespace="other")

    assert (await find())[0].number == 1
    await call(named_data.unshare_data, server, path={"ref": "model"}, reader="other")
    with pytest.raises(NotFound):
        await find()


async def test_a_lineage_has_each_version_once_and_skips_what_is_no_stored_version(server):
    await put(server, "gone")
    await put(server, "raw")
    await put(server, "clean", inputs=("raw@1", "gone@1"))
    await put(server, "model", inputs=("clean@1", "raw@1", "gone"))
    await server.replica.propose(DataVersionsDelete(namespace="default", name="gone", numbers=(1,)))
    await put(server, "gone")
    found = await call(named_data.data_lineage, server, path={"ref": "model"})
    assert [one["Ref"] for one in found] == ["model@1", "clean@1", "raw@1"]


async def test_a_version_of_an_unknown_upload_is_not_found(server):
    with pytest.raises(NotFound, match="no upload"):
        await call(named_data.create_data_version, server, path={"ref": "model"}, body={"Upload": "0" * 32})


async def test_blocks_are_cached_for_each_version_and_the_least_recently_used_go_first(server, monkeypatch):
    def blocks_of(entries):
        read.append(next(entries))
        return {b"digest": read[-1]}

    monkeypatch.setattr(version_files, "blocks_of", blocks_of)
    monkeypatch.setattr(version_files, "CACHED_BLOCKS", 2)
    enter_request(server)
    cache, read = version_files._RecentBlocks(), []
    for name in "adbacad":
        version = SimpleNamespace(records_owner=name)
        assert await cache.of(version, iter([name])) == {b"digest": name}
    assert read == list("adbcd")
