"""The upload of an overflow job is copied between the stores of two regions."""

import hashlib

import pytest

from orch.core.run_data import protocol
from orch.model.encoding.codec import pack
from orch.model.errors import NotFound
from orch.model.regions.multiregion import Message
from orch.model.run_data.stored import INPUT_NAME, Content, DataRecord
from orch.server.regions.uploads import COMMIT, copy_upload, receive_upload
from tests.server.lone_server import server as server
from tests.support.cases import cases
from tests.support.cluster import local_cluster

JOB = ("default", "train")
OWNER = (*JOB, 0)
MANIFEST = Content(size=1, inline=b"m")


def receive(server, operation, name, data):
    message = Message(namespace="default", job_id="train", goal=name, request=data)
    return receive_upload(server.run_data, operation, message)


async def test_the_other_region_gets_the_upload_and_the_checkpoint_to_resume_from_and_nothing_else(server, tmp_path):
    store, code = server.run_data, b"code"
    part = f"part-{hashlib.sha256(code).hexdigest()}"
    await store.write(JOB, part, code)
    await store.contents.write(OWNER, {"result-0": b"weights"}, inline_bytes=0)
    weights = store.record(OWNER, "result-0").content
    records = (
        DataRecord(name=INPUT_NAME, kind="input", content=MANIFEST),
        DataRecord(name="resume.0", kind="resume", content=MANIFEST, needs=weights.chunks),
    )
    await store.ask(protocol.COMMIT, protocol.Commit(job=JOB, records=records))
    async with local_cluster(tmp_path / "other", nodes=0, schedulers=0) as cluster:
        other = cluster.server
        await copy_upload(store, server.state, JOB, lambda *message: receive(other, *message), ())
        copied = {record.name: record for record in other.state().data_records(OWNER)}
        assert {name: one.is_upload for name, one in copied.items()} == {part: True, INPUT_NAME: True, "resume.0": True}
        in_chunks = DataRecord(name="weights", space=copied["resume.0"].space, content=weights)
        assert await other.run_data.contents.read(in_chunks) == b"weights"


@cases(
    "fields",
    a_result={"kind": "blob"},
    a_generation={"kind": "generation"},
    spans_of_the_other_store={"kind": "input", "spans": b"x"},
    a_fingerprint={"kind": "input", "fingerprint": b"x"},
)
async def test_another_region_cannot_commit(server, fields):
    records = [DataRecord(name=INPUT_NAME, kind="input"), DataRecord(name="second", **fields)]
    with pytest.raises(NotFound, match="only the upload of a run"):
        await receive(server, COMMIT, "", pack(records))
    assert not server.state().data_records(OWNER)
