"""Concurrent writes that read the state each decide on the state that the previous write has left."""

import asyncio

import pytest

from orch.core.operations.base import operation_type
from orch.core.operations.named_data import NoteData, TagData
from orch.model.errors import BadRequest
from orch.sdk.client.sync_client import Client
from orch.sdk.data.named_data import NamedData
from tests.support.cases import cases
from tests.support.cluster import local_cluster


@pytest.fixture
async def named(tmp_path):
    """A server with the version `model@1`, and a client's view of that server's named data."""
    (files := tmp_path / "files").mkdir()
    (files / "weights").write_text("1")
    async with local_cluster(tmp_path / "cluster", nodes=0, schedulers=0, http=True) as cluster:
        data = NamedData(lambda: Client(cluster.address))
        await asyncio.to_thread(data.put, "model", files)
        yield cluster.server, data


async def test_concurrent_notes_keep_each_others_keys(named):
    server, data = named
    await asyncio.gather(*(server.execute(NoteData("default", "model@1", meta=((key, "1"),))) for key in "abc"))
    (version,) = (await asyncio.to_thread(data.show, "model")).versions
    assert version.meta == {"a": "1", "b": "1", "c": "1"}


async def test_concurrent_tags_stay_within_the_limit(named, monkeypatch):
    server, _ = named
    monkeypatch.setattr("orch.core.operations.named_data.MAX_TAGS", 2)
    writes = (server.execute(TagData("default", "model@1", tag=tag)) for tag in ("best", "stable", "newest"))
    results = await asyncio.gather(*writes, return_exceptions=True)
    assert [isinstance(result, BadRequest) for result in results] == [False, False, True]


@cases(
    "names",
    tokens=["acl.token.upsert", "acl.token.delete", "federation.revoke"],
    data_tags=["data.tag", "data.delete"],
    one_time_tokens=["acl.onetime.make", "acl.onetime.exchange"],
    roles=["acl.role.upsert", "acl.role.delete"],
    methods=["acl.method.upsert", "acl.method.delete"],
    binding_rules=["acl.rule.upsert", "acl.rule.delete"],
    webhooks=["webhook.upsert", "webhook.delete"],
    kept_results=["result.keep"],
    scheduler=["scheduler.configure"],
    autopilot=["autopilot.configure"],
)
def test_the_operations_on_one_kind_of_record_share_a_lock(names):
    (lock,) = {operation_type(name).LOCK for name in names}
    assert lock
