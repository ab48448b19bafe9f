"""Resumed runs, discarded uploads, blobs, and the status of a server."""

from itertools import combinations

import pytest

from orch.core.run_data import protocol
from orch.core.state.run_data.input_pins import kept_prefix
from orch.model.errors import BadRequest, Conflict, DataLost, DiskFull, NotFound
from orch.model.run_data.data_refs import OutputRef
from orch.model.run_data.generations import generation_id
from orch.model.run_data.stored import Content, DataRecord, Part, upload_name
from orch.server.run_data.contents import stream_content
from orch.server.run_data.copies import Copies
from orch.server.run_data.upkeep import LOW_BYTES
from tests.server.run_data.segments import health
from tests.support.memory_store import Memory
from tests.support.store_world import files_of


def resume(world, job, *wanted):
    world.do(world.parts.server.run_data.resume(("default", job), "run", *wanted))
    with world.node(job) as remote:
        assert remote.describe().resume[0].is_upload
        return files_of(remote, remote.describe().resume)


def test_a_run_resumes_once_from_the_best_or_the_chosen_generation(single):
    with pytest.raises(NotFound, match="no stored checkpoint"):
        resume(single, "best")
    for number in (1, 2):
        single.store({"w": b"%d" % number}, number)
    with single.node() as remote:
        data = remote.describe()
    assert data.is_final and data.namespace_index
    assert resume(single, "best") == {"w": b"2"}
    assert resume(single, "chosen", generation_id(data.generations[1])) == resume(single, "chosen") == {"w": b"1"}
    with pytest.raises(Conflict, match="registered already"):
        resume(single, "run")
    for path in single.copies(1):
        path.unlink()
    with pytest.raises(DataLost, match="the checkpoint of job 'run' is lost"):
        resume(single, "late")
    with single.node() as remote:
        remote.commit(DataRecord(name="other", kind="generation", part=Part(slot="1" * 8)))
    with pytest.raises(BadRequest, match="several tasks"):
        resume(single, "late")


def test_only_the_named_upload_of_an_unregistered_job_is_discarded(single):
    releases = ["", "a" * 16, "b" * 16]
    with single.node("new") as remote:
        remote.commit(*(DataRecord(name=upload_name(release), kind="input") for release in releases))
        for discarded, left in ((releases[1], releases[::2]), ("", releases[2:])):
            remote.call(protocol.DISCARD, protocol.Describe(job=("default", "new"), release=discarded))
            assert [release for release in releases if remote.describe(release=release).input] == left
        with pytest.raises(Conflict, match="'run' is registered"):
            remote.call(protocol.DISCARD, protocol.Describe(job=("default", "run")))
        with pytest.raises(BadRequest, match="needs a record"):
            remote.commit()


def test_a_blob_is_read_whole_or_in_any_range(single, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.contents.CHUNK_BYTES", 3)
    store, blobs = single.parts.server.run_data, {"inline": b"ab", "one": b"abc", "two": b"abcd", "more": b"01234567"}
    owner = single.do(store.owner(("default", "run")))
    single.do(store.contents.write(owner, blobs, inline_bytes=2))
    assert {name: single.do(store.read(owner, name)) for name in blobs} == blobs
    record = store.record(owner, "more")
    assert len(single.copies(1)) == 5 and not record.is_upload

    async def read(start, end):
        return [part async for part in store.contents.blocks(record.space, record.content.chunks, start, end)]

    for start, end in combinations(range(9), 2):
        parts = single.do(read(start, end))
        assert all(parts) and b"".join(parts) == blobs["more"][start:end]
    with pytest.raises(DataLost, match="shorter than its manifest"):
        single.do(read(7, 9))


def test_the_limit_counts_sent_bytes_but_neither_replaced_nor_imported_data(single):
    single.store({"w": bytes(3000)})
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 5000}})
    for only_adds, room in ((True, 5000 - single.usage()["default"]), (False, 5000)):
        with single.node(only_adds=only_adds) as remote:
            assert remote.reserve([(bytes(32), 100)], room - 100)
            with pytest.raises(BadRequest):
                remote.reserve([(bytes(32), 100)], room - 99)
    store = single.parts.server.run_data
    owner = single.do(store.owner(("default", "run")))
    with pytest.raises(BadRequest):
        single.do(store.contents.write(owner, {"large": bytes(6000)}))
    single.do(store.contents.write(owner, {"large": bytes(6000)}, is_import=True))
    assert single.usage()["default"] > 9000


def test_the_status_tells_a_low_disk_from_a_full_disk(single, monkeypatch):
    for room, flags in (
        (LOW_BYTES, {}),
        (protocol.FULL_BYTES, {"is_low": True}),
        (protocol.FULL_BYTES - 1, {"is_low": True, "is_full": True}),
    ):
        monkeypatch.setattr(Copies, "room", lambda _, room=room: room)
        assert health(single) == protocol.CopyStatus(server=1, **flags)


def test_a_namespace_exceeds_its_share_only_while_a_quarter_of_the_disk_stays_free(single, monkeypatch):
    def reserve(namespace, digest, size, room):
        monkeypatch.setattr(Copies, "room", lambda _: room)
        with single.node(namespace=namespace) as remote:
            return remote.reserve([(digest * 32, size)], 0)

    single.client.put("/v1/namespace/a", {"Name": "a"})
    assert reserve("a", b"1", 500, 501)
    single.client.put("/v1/namespace/b", {"Name": "b"})
    for namespace, most, room in (("a", 250, 500), ("b", 800, 850)):
        with pytest.raises(DiskFull, match=f'"{namespace}" has used up its share'):
            reserve(namespace, b"2", most + 1, room)
        assert reserve(namespace, b"2", most, room)


def test_a_node_of_the_previous_release_gets_its_flags(single):
    with single.node() as remote:
        data = remote.describe()
    assert data.level >= 6 and data.hides_edits and data.takes_choices and data.resumes_after


def test_new_files_are_taken_only_without_a_limit(single):
    with single.node() as remote:
        assert remote.describe().takes_new_files
        single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 5000}})
        assert not remote.describe().takes_new_files


def test_an_input_from_another_job_is_the_readers_own_copy_of_that_output(single):
    sources = [OutputRef("train", "out", index) for index in (7, 8)]
    names = [kept_prefix("default", source) + "0" for source in sources]
    with single.node() as remote:
        remote.commit(*(DataRecord(name=name) for name in names))
        request = protocol.FindInputs(job=("default", "run"), sources=tuple(map(str, sources)))
        inputs = remote.call(protocol.FIND_INPUTS, request)
    assert [[record.name for record in files.records] for files in inputs] == [[name] for name in names]


def test_a_stream_reads_no_more_chunks_than_the_stated_size_needs(monkeypatch):
    monkeypatch.setattr("orch.server.run_data.contents.CHUNK_BYTES", 3)
    source = Memory({bytes(32): b"abc"})
    streams = [stream_content(source, Content(size=size, chunks=bytes(32 * 9))) for size in (3, 4)]
    assert list(map(b"".join, streams)) == [b"abc", b"abcabc"]
    assert b"".join(stream_content(source, Content(size=2, inline=b"ab"))) == b"ab"
