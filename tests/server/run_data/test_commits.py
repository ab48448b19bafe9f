"""What the leader checks before it trusts a reserved chunk, and which unfinished chunks make way."""

from functools import partial

import pytest
from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.rules import sweep_of
from orch.core.state.run_data import stored
from orch.model.allocs.alloc import TaskState
from orch.model.command import ApplyPlanResults
from orch.model.errors import BadRequest, ChunksMissing, Conflict, NoLeader, PreconditionFailed, Unavailable
from orch.model.run_data.stored import DataRecord, Part, upload_name
from orch.server.run_data.unfinished import IDLE_SECONDS, Unfinished
from tests.server.run_data.parts import SIZED, bucket_world, found, mark, parts_of, reserved
from tests.server.run_data.segments import store
from tests.support import run_blocks
from tests.support.bucket import bucket as bucket
from tests.support.state_commands import make_alloc
from tests.support.store_world import world_of
from tests.support.thread_calls import calls_of


def reserve(remote, *contents):
    """The contents that must be sent."""
    missing = remote.reserve([(digest_of(content), len(content)) for content in contents], 0)
    return [content for content in contents if digest_of(content) in missing]


@pytest.mark.parametrize("min_rows", [2, 99])
def test_a_commit_counts_the_chunks_that_were_not_sent_or_not_reserved(single, monkeypatch, min_rows):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", min_rows)
    contents = [b"%d" % number for number in range(7)]
    record = DataRecord(name="blob", needs=b"".join(map(digest_of, contents)))
    with single.node() as remote:
        reserve(remote, *contents[:4])
        for sent, content in enumerate(contents):
            with pytest.raises(ChunksMissing, match=f"lacks {7 - sent} of the 7 chunks"):
                remote.commit(record)
            assert reserve(remote, content) == [content]
            remote.put(digest_of(content), content)
        remote.commit(record)
        assert remote.look_for(record.digests) == set()
        for path in single.copies(1):
            if "0-index" not in path.parts:
                path.unlink()
        assert remote.look_for(record.digests) == set(record.digests)


def test_an_uncommitted_object_in_a_cloud_counts_only_if_it_reads_well(bucket, tmp_path):
    options = {"run_data.url": "s3://ml/prod", "run_data.endpoint": bucket.options["archive.endpoint"]}
    with world_of(tmp_path, options=options) as world, world.node() as remote:
        for content in reserve(remote, b"intact", b"damaged"):
            remote.put(digest_of(content), content)
        (name,) = (name for name, content in bucket.objects.items() if content == b"damaged")
        bucket.objects[name] = b"DAMAGED"
        assert reserve(remote, b"intact", b"damaged", b"unsent") == [b"damaged", b"unsent"]
        remote.commit(DataRecord(name="intact", needs=digest_of(b"intact")))
        for content in (b"damaged", b"unsent") * 2:
            with pytest.raises(ChunksMissing):
                remote.commit(DataRecord(name="other", needs=digest_of(content)))


def test_only_as_many_idle_chunks_make_way_as_the_limit_needs(single):
    def sizes():
        return single.cluster.read(lambda state: sorted(row.size for row in stored.chunks(state).values()))

    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 100}})
    with single.node() as remote:
        for size in (10, 20, 30, 40):
            reserve(remote, bytes(size))
        single.rounds(IDLE_SECONDS - 1)
        with pytest.raises(BadRequest, match="100 bytes of unfinished"):
            reserve(remote, b"1")
        single.rounds(2)
        reserve(remote, bytes(10), bytes(50))
        assert sizes() == [10, 40, 50]
        for seconds, left in ((IDLE_SECONDS - 1, [10, 40, 50]), (1, [])):
            single.rounds(seconds)
            remote.call(protocol.DROP_UNFINISHED, protocol.Done())
            assert sizes() == left


def test_a_wrong_size_drops_no_chunk_that_was_sent_or_committed(single):
    store(single, {"lost": b"lost"})
    single.copies(1)[0].unlink()
    with single.node() as remote:
        reserve(remote, b"sent")
        remote.put(digest_of(b"sent"), b"sent")
        missing = remote.reserve([(digest_of(content), 9) for content in (b"sent", b"lost")], 0)
        assert (missing, [chunk.size for chunk in found(single, b"sent", b"lost")]) == ((digest_of(b"lost"),), [4, 4])


def test_only_the_leader_takes_requests_and_only_possible_chunks(single, monkeypatch):
    with single.node() as remote:
        with pytest.raises(BadRequest, match="a digest of 32 bytes"):
            remote.reserve([(b"short", 1)], 0)
        monkeypatch.setattr(parts_of(single).host, "leading_term", lambda: 0)
        for request in (partial(reserve, remote, b"1"), partial(remote.commit, DataRecord(name="blob"))):
            with pytest.raises(NoLeader):
                request()


def test_a_store_of_another_owner_lets_a_client_keep_chunks_but_takes_no_chunk_and_no_fold(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world, world.node() as remote:
        (tmp_path / "shared/orch-run-data").write_bytes(b"Run data of release 0.4.0")
        assert remote.reserve([(digest_of(b"1"), 0)], 0) == ()
        monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
        monkeypatch.setattr("orch.core.run_data.folds.MIN_RECORD_ROWS", 4)
        for write in (
            partial(remote.reserve, [(digest_of(b"1"), 0), (bytes(32), 1)], 0),
            lambda: world.do(parts_of(world).folding.fold_rows()),
        ):
            with pytest.raises(Unavailable, match="belongs to"):
                write()


def test_a_reservation_renews_and_pins_members_and_a_renewed_member_keeps_the_whole_upload(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    monkeypatch.setattr("orch.core.run_data.folds.MAX_UNUSED_ROWS", 2)
    reserved(single, *SIZED.values())
    single.rounds()
    single.rounds(IDLE_SECONDS)
    with single.node() as remote:
        reserve(remote, b"1")
        pinned = ((digest_of(b"22"), 0),)
        remote.call(
            protocol.RESERVE, protocol.Reserve(scope=protocol.Scope(namespace="default"), chunks=pinned, pin=True)
        )
        remote.call(protocol.DROP_UNFINISHED, protocol.Done())
    clocks = [(chunk.idle_clock, chunk.pin_clock) for chunk in found(single) if chunk.address]
    assert clocks == [(IDLE_SECONDS, None), (IDLE_SECONDS, IDLE_SECONDS), (0, None), (0, None)]

    mark(single, "restored")
    unfinished = Unfinished(parts_of(single).host, parts_of(single).index)
    with pytest.raises(PreconditionFailed):  # nothing is deleted until the twins are merged
        single.do(unfinished.check("default", found(single)[0].space, 1, ()))


def test_a_chunk_that_is_reserved_again_during_its_check_is_not_committed(single, monkeypatch):
    (chunk,), parts = reserved(single, b"content"), parts_of(single)
    single.do(parts.copies.put(chunk.key, b"content"))

    async def count_and_lose(*arguments, count_absent=parts.durability.count_absent):
        count = await count_absent(*arguments)
        await parts.host.propose(sweep_of([chunk], parts.host.state().index))
        request = protocol.Reserve(scope=protocol.Scope(space=chunk.space), chunks=((chunk.digest, chunk.size),))
        await parts.host.call_leader(protocol.RESERVE, request)
        return count

    monkeypatch.setattr(parts.durability, "count_absent", count_and_lose)
    yields = calls_of(monkeypatch, parts.folding, "yielding")
    with single.node() as remote, pytest.raises(ChunksMissing, match="deleted before its commit"):
        remote.commit(DataRecord(name="blob", needs=chunk.digest))
    assert yields == [(chunk.space,)] * 2, "folds wait for the commit and for the reservation"


def test_a_replaced_attempt_commits_blobs_but_no_generation(single):
    job, started = single.cluster.read(lambda state: state.job("default", "run")), {"t": TaskState(started_at=1)}
    for name, status in (("first", "stop"), ("second", "run")):
        alloc = make_alloc(name, "run", task_group="g", desired_status=status, task_states=started)
        single.do(parts_of(single).host.propose(ApplyPlanResults(job=job, allocs_updated=(alloc,))))
    blob, generation = DataRecord(name="blob", time=7), DataRecord(name="g", kind="generation", part=Part())
    with single.node() as remote:
        remote.commit(blob, alloc_id="first")
        with pytest.raises(Conflict, match="has taken over"):
            remote.commit(replace(blob, name="other"), generation, alloc_id="first")
        remote.commit(generation, alloc_id="second")
    records = single.cluster.read(lambda state: list(stored.records(state).values()))
    assert {one.name: one.alloc_id for one in records} == {"blob": "", "g": "second"}
    assert records[0].time == 7 < records[1].time


def test_a_registered_service_keeps_only_the_uploads_that_its_versions_name(single):
    named, unnamed = "a" * 16, "b" * 16
    with single.node("web") as remote:
        remote.commit(*(DataRecord(name=upload_name(release), kind="input") for release in (named, unnamed)))
        single.register("web", Type="service", Orch=run_blocks.endpoint(named))
        with pytest.raises(Conflict, match="'web' is registered"):
            remote.call(protocol.DISCARD, protocol.Describe(job=("default", "web"), release=named))
        remote.call(protocol.DISCARD, protocol.Describe(job=("default", "web"), release=unnamed))
    assert single.cluster.read(lambda state: [key[3] for key in stored.records(state)]) == [upload_name(named)]


def test_an_object_in_a_cloud_is_read_back_once_in_a_while_and_only_before_its_commit(bucket, tmp_path, monkeypatch):
    options = {"run_data.url": "s3://ml/prod", "run_data.endpoint": bucket.options["archive.endpoint"]}
    with world_of(tmp_path, options=options) as world:
        (chunk,), parts = reserved(world, b"content"), parts_of(world)
        world.do(parts.copies.put(chunk.key, b"content"))
        assert world.do(parts.durability.absent([chunk])) == []
        bucket.objects[f"prod/{chunk.name}"] = b"DAMAGED"
        assert world.do(parts.durability.absent([chunk])) == []
        monkeypatch.setattr(parts.durability, "_seen_until", 0)
        assert world.do(parts.durability.absent([replace(chunk, references=1), replace(chunk, hold="discarded")])) == []
        assert world.do(parts.durability.absent([chunk])) == [chunk]
        del bucket.objects["prod/orch-run-data"]
        assert "lacks its file" in world.do(world.parts.server.run_data.ownership.lasting_problem())
