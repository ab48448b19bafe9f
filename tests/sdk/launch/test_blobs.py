"""A submitter's blobs, on their way to a real server."""

import pytest

from orch.core.run_data.chunks import SMALL_BYTES, digest_of
from orch.model.errors import BadRequest, ChunksMissing, Conflict, NotFound
from orch.model.run_data.names import argument_part
from orch.sdk.client.run_data import blob_content, commit_blobs
from orch.sdk.launch.blobs import BlobWriter
from tests.support.cases import cases
from tests.support.store_world import noise

NAME = argument_part("key", 0)


def write(space, blobs):
    with BlobWriter(space.client, *space.key, lambda step: step()) as writer:
        writer.write(blobs)


@cases(
    "sizes, commits",
    an_empty_blob=([0], 0),
    a_small_blob=([SMALL_BYTES], 0),
    a_large_blob=([SMALL_BYTES + 1], 1),
    several_blobs=([1, SMALL_BYTES + 1, 1], 1),
)
def test_the_store_gets(space, monkeypatch, sizes, commits):
    space.register()
    made = []
    monkeypatch.setattr("orch.sdk.launch.blobs.commit_blobs", lambda *given: made.append(commit_blobs(*given)))
    blobs = {argument_part("key", number): noise(size) for number, size in enumerate(sizes)}
    write(space, blobs)
    stored = {name: b"".join(space.client.read(f"/v1/blob/{name}", namespace=space.name, job="run")) for name in blobs}
    assert (stored, len(made)) == (blobs, commits)
    assert [blob_content(space.client, space.key, name).size for name in blobs] == sizes


def test_a_blob_needs_its_job_and_is_written_once(space):
    data = noise(SMALL_BYTES + 1)
    with pytest.raises(NotFound):
        write(space, {NAME: data})
    space.register()
    write(space, {NAME: data})
    write(space, {NAME: data})
    with pytest.raises(Conflict):
        write(space, {NAME: data + b"."})


@cases(
    "name, digest, error",
    a_result=("result-0", digest_of(b"x"), BadRequest),
    an_invalid_name=(f"{NAME}/", digest_of(b"x"), BadRequest),
    two_chunks=(NAME, digest_of(b"x") * 2, BadRequest),
    a_chunk_that_was_not_sent=(NAME, digest_of(b"x"), ChunksMissing),
)
def test_a_commit_rejects(space, name, digest, error):
    space.register()
    with pytest.raises(error):
        commit_blobs(space.client, space.key, {name: digest})
