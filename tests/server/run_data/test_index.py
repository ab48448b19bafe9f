"""Lookups among the members of segments, folds, and the deletion of members."""

import asyncio
from contextlib import closing

import pytest
from msgspec.structs import replace

from orch.common.run_data import increments
from orch.common.run_data.disk import ChunkDirectory
from orch.common.run_data.transfer import Sender
from orch.core.run_data import folds
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.protocol import Unreadable
from orch.core.run_data.rules import DISCARDED_SECONDS
from orch.core.state.run_data import stored
from orch.model.errors import ChunksMissing, DataLost, DiskFull, NotFound, PreconditionFailed, Unavailable
from orch.model.run_data.segments import SegmentCreate
from orch.model.run_data.stored import DataRecord, Part
from orch.server.run_data.copies import Copies
from orch.server.run_data.folding import Folding
from orch.server.run_data.index import ChunkIndex
from orch.server.run_data.listings import Listings
from orch.server.run_data.sweeps import Sweeps
from orch.server.run_data.tours import Tour
from tests.server.run_data.parts import (
    SIZED,
    add_non_voter,
    bucket_world,
    found,
    mark,
    parts_of,
    raising,
    reserved,
    segments_of,
)
from tests.server.run_data.segments import health, rows, store, store_as_rows
from tests.support.many_chunks import send_apart, shards
from tests.support.store_world import DAY, flip, saved
from tests.support.thread_calls import calls_of


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch):
    monkeypatch.setattr(folds, "MIN_ROWS", 4)
    monkeypatch.setattr(folds, "MIN_RECORD_ROWS", 1)


def new_index(world, directory, get=None, *, has_bucket=False):
    parts = parts_of(world)
    return closing(ChunkIndex(parts.host, parts.workers, directory, get or parts.copies.get, has_bucket=has_bucket))


def test_a_search_loads_the_segments_only_for_a_chunk_that_may_be_a_member(single, tmp_path):
    store(single, SIZED)
    (row,), (member, *_) = reserved(single, b"row"), found(single)
    (tmp_path / "index").mkdir()
    (tmp_path / "index/index.sqlite").write_bytes(b"damaged" * 99)
    with new_index(single, tmp_path / "index") as index:
        assert single.do(index.search(row.space, [])) == single.do(index.peek(row.space, [member.digest])) == {}
        assert single.do(index.search(row.space, [row.digest])) == {row.digest: [row]} and index.unloaded(row.space)
        assert single.do(index.search(row.space, [member.digest])) == {member.digest: [member]}
        strays = ["no chunk", member.name + "0"]
        assert single.do(index.unknown([row.name, member.name, *strays])) == strays
    mark(single, "restored")
    with new_index(single, tmp_path / "restored") as index:
        single.do(index.search(row.space, [row.digest]))
        assert not index.unloaded(row.space), "the row may have a twin"


def test_members_belong_to_one_space_and_a_lost_segment_has_no_members(single):
    single.client.put("/v1/namespace/team", {"Name": "team"})
    for namespace in ("default", "team"):
        with single.node(namespace=namespace) as remote:
            remote.commit(send_apart(remote, SIZED)[0])
    index, digest = parts_of(single).index, digest_of(b"1")
    for segment in segments_of(single):
        assert [chunk.space for chunk in single.do(index.search(segment.space, [digest]))[digest]] == [segment.space]
    mark(single, "lost")
    assert found(single) == [None] * 4
    assert single.do(index.members(segment.id)) == single.do(index.members(7)) == []


def test_an_unreachable_index_object_counts_as_absent_only_after_a_restore_or_a_loss(single, tmp_path):
    store(single, SIZED)
    (segment,), foreign = segments_of(single), {"restore_index": 1, "is_in_bucket": True}

    def read(error, has_bucket=False, **fields):
        with new_index(single, tmp_path / "index", raising(error), has_bucket=has_bucket) as index:
            return single.do(index.read(replace(segment, **fields)))

    assert read(DataLost("")) == read(NotFound("")) == b""
    assert read(Unavailable(""), condition="restored") == read(Unavailable(""), **foreign) == b""
    for fields in ({}, {"restore_index": 1}, {"is_in_bucket": True}, {**foreign, "has_bucket": True}):
        with pytest.raises(Unavailable):
            read(Unavailable(""), **fields)


def test_a_server_needs_either_the_index_object_or_its_own_copy(single, tmp_path):
    store(single, SIZED)
    (segment,), members = segments_of(single), found(single)
    records = single.cluster.read(lambda state: list(stored.records(state).values()))

    def assert_readable(index):
        assert set(single.do(index.members(segment.id))) == set(members)
        assert sum(single.do(index.unfold(records))[1].values()) == 15

    with new_index(single, tmp_path / "index") as index:
        assert_readable(index)
        next(tmp_path.rglob(f"{segment.digest.hex()}-*")).unlink()
        assert_readable(parts_of(single).index)
        for call, argument in ((index.members, segment.id), (index.unfold, records), (index.load, segment.space)):
            with pytest.raises(Unreadable):
                single.do(call(argument))
        assert not any(one.address for one in single.do(Tour(parts_of(single).host, index, is_in_bucket=False).take(9)))


def test_the_files_of_a_lost_segment_may_return_while_its_index_object_or_a_manifest_exists(single, tmp_path):
    store(single, shards(range(20)))
    (segment,), repair = segments_of(single), parts_of(single).repair
    (record,) = single.cluster.read(lambda state: list(stored.records(state).values()))
    assert not single.do(repair.may_return(segment.space))
    mark(single, "lost")
    paths = [next(tmp_path.rglob(f"{digest.hex()}-*")) for digest in (segment.digest, record.content.chunks)]
    for kept in (*paths, None):
        for path in paths:
            path.unlink(missing_ok=True)
        if kept:
            kept.write_bytes(b"damaged")
        assert single.do(repair.may_return(segment.space)) == bool(kept)


def test_the_manifests_of_a_lost_segment_are_read_again_only_after_a_while(single, tmp_path, monkeypatch):
    store(single, SIZED)
    (segment,), repair = segments_of(single), parts_of(single).repair
    mark(single, "lost")
    single.do(repair.revive(segment.space))
    assert [one.condition for one in segments_of(single)] == ["restored"]
    mark(single, "lost")
    flip(next(tmp_path.rglob(f"{segment.digest.hex()}-*")))
    single.do(repair.revive(segment.space))
    assert not any(found(single))
    monkeypatch.setattr("orch.server.run_data.index_repair.DOUBT_SECONDS", 0)
    for error in (Unavailable("down"), PreconditionFailed("folded")):
        with monkeypatch.context() as patch:
            patch.setattr(Folding, "create", raising(error))
            single.do(repair.revive(segment.space))
    single.do(repair.revive(segment.space))
    assert [chunk.size for chunk in found(single)] == [1, 2, 4, 8] and single.generations() == [SIZED]


def test_a_commit_folds_only_enough_new_rows_and_succeeds_without_its_fold(single, monkeypatch):
    store(single, shards(range(3)))
    store(single, shards(range(6)), 2)
    for number, error in enumerate((DiskFull("full"), ChunksMissing("expired")), 3):
        with single.node() as remote, monkeypatch.context() as patch:
            record, _ = send_apart(remote, shards(range(10 * number, 10 * number + 4)), Part(attempt=1, number=number))
            patch.setattr(Copies, "put", raising(error))
            remote.commit(record)
    assert not segments_of(single)
    store(single, shards([0, 6, 7, 8, 9]), 5)
    assert [len(segment.sizes) for segment in segments_of(single)] == [4]


def test_a_round_folds_a_bounded_number_of_plans_and_no_row_without_a_durable_index_object(single, monkeypatch, caplog):
    caplog.set_level("INFO", "orch.rundata")
    monkeypatch.setattr(folds, "PLAN_ROWS", 4)
    monkeypatch.setattr("orch.server.run_data.folding.PLANS", 2)
    store_as_rows(single, shards(range(13)), monkeypatch)
    before, folding = len(rows(single)), parts_of(single).folding
    single.do(folding.fold_rows())
    assert len(rows(single)) == before - 8
    assert f"moved 4 chunks from the state to the index of run data; {before - 4} rows remain" in caplog.messages
    monkeypatch.setattr(ChunkDirectory, "put", lambda *_: None)
    writes = calls_of(monkeypatch, ChunkDirectory, "put")
    single.do(folding.fold_rows())
    assert (len(rows(single)), len(writes)) == (before - 8, 1)


def test_members_expire_by_the_clock_and_wait_while_the_bucket_has_much_garbage(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.sweeps.MAX_GARBAGE", 4)
    with bucket_world(tmp_path) as world:
        store(world, shards(range(4)), 2)
        parts, before = parts_of(world), segments_of(world)
        sweeps = Sweeps(parts.host, parts.workers, parts.copies, {})

        def sweep(seconds):
            world.do(sweeps.sweep(seconds, is_full=False))
            return world.cluster.read(stored.clock), len(segments_of(world))

        assert sweep(7) == (0, 2)
        world.purge()
        assert sweep(DISCARDED_SECONDS - 1) == (DISCARDED_SECONDS - 1, 2)
        assert sweep(1) == sweep(0) == (DISCARDED_SECONDS, 1)
        world.do(parts.listings.count_orphans())
        assert parts.listings.orphan_bytes == 0
        world.do(sweeps.empty_garbage())
        assert sweep(0) == (DISCARDED_SECONDS, 0)
        world.do(parts.index.prune())
        assert [world.do(parts.index.cached(segment)) for segment in before] == [b"", b""]


def test_an_unreadable_index_postpones_deletions_without_an_error(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world:
        store(world, {"row": b"row"}, 2)
        world.purge()
        parts = parts_of(world)
        parts.copies.disk.put(found(world)[0].name, b"1")
        parts.copies.suspects.add(found(world)[0].name)
        monkeypatch.setattr(Listings, "count_orphans", lambda _: asyncio.sleep(0))
        for method in ("members", "search"):
            monkeypatch.setattr(ChunkIndex, method, raising(Unreadable("damaged")))
        world.rounds(DAY)
        assert (health(world).error, len(world.copies(1)), len(parts.copies.suspects)) == ("", 1, 1)
        assert len(list(tmp_path.glob("shared/*-default/*/*"))) == 5


def test_a_node_learns_addresses_from_its_own_newest_manifest_and_only_for_many_chunks(single, monkeypatch):
    with single.node() as remote, Sender(remote) as sender:
        files = [shards(range(4 * at, 4 * at + 4)) for at in range(4)]
        for at, some in enumerate(files):
            remote.commit(send_apart(remote, some, Part(number=1 + at // 2, rank=at % 2, ranks=2))[0])
        reads, reservations = (
            calls_of(monkeypatch, increments, "read_manifest"),
            calls_of(monkeypatch, remote, "reserve"),
        )
        for rank, at, count, manifests in ((0, 2, 3, 0), (0, 2, 4, 1), (0, 0, 4, 2), (1, 3, 4, 1), (1, 2, 4, 3)):
            del reads[:], reservations[:]
            known, digests = increments.Increments(rank), list(map(digest_of, files[at].values()))[:count]
            assert known.keep(remote, sender, digests) == known.keep(remote, sender, digests) == set()
            assert (len(reads), bool(reservations)) == (manifests, not manifests)
        for error in (NotFound("replaced"), DataLost("lost")):
            monkeypatch.setattr(increments, "read_manifest", raising(error))
            assert increments.Increments(0).keep(remote, sender, [*digests, bytes(32)]) == {bytes(32)}


def test_a_few_new_chunks_beside_known_chunks_need_no_manifest(single, monkeypatch):
    store(single, SIZED)
    known, digests = increments.Increments(0), list(map(digest_of, SIZED.values()))
    with single.node() as remote, Sender(remote) as sender:
        known.keep(remote, sender, digests)
        requests = calls_of(monkeypatch, remote, "folded_records")
        assert (known.keep(remote, sender, [*digests[:3], bytes(32)]), requests) == ({bytes(32)}, [])


def test_a_restore_rewrites_only_twins_and_discards_no_object_that_twins_share(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world:
        store_as_rows(world, shards(range(4)), monkeypatch, number=2)
        before, restore = found(world), saved(world)
        world.rounds()
        restore()
        commands = calls_of(monkeypatch, type(parts_of(world).host), "propose")
        world.do(parts_of(world).repair.settle(before[0].space))
        assert [chunk.address for chunk in found(world)] == [chunk.address for chunk in before]
        assert [one.garbage for _, one in commands if isinstance(one, SegmentCreate)] == [()]


def test_a_key_that_damage_hides_neither_fails_a_reader_nor_lets_a_file_be_deleted(single):
    store(single, SIZED)
    (member, *_), parts = found(single), parts_of(single)
    for lookup, expected in (
        (lambda: parts.index.unknown([member.name]), []),
        (lambda: parts.copies.get(member.key), b"1"),
    ):
        parts.index._file._database.execute("DELETE FROM keys")
        assert single.do(lookup()) == expected


def test_an_unreadable_index_object_holds_up_no_other_segment(single, tmp_path, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.index.LOAD_SEGMENTS", 1)
    store(single, SIZED)
    store(single, shards(range(4)), 2)
    space = found(single)[0].space
    with new_index(single, tmp_path / "index") as index:
        first, _ = index.unloaded(space)
        next(tmp_path.rglob(f"{first.digest.hex()}-*")).unlink()
        with pytest.raises(Unreadable):
            single.do(index.load(space))
        assert index.unloaded(space) == [first]


def test_a_follower_loads_the_index_in_its_round_and_fetches_the_members_of_a_rebuilt_segment(single):
    store(single, SIZED)
    member, *_ = found(single)
    other = add_non_voter(single)
    follower, upkeep = parts_of(single, other), single.parts.servers[other].run_data.upkeep
    assert follower.index.unloaded(member.space)
    single.do(upkeep.round(0))
    assert not follower.index.unloaded(member.space) and single.do(upkeep.status()).error == ""
    mark(single, "lost")
    single.do(follower.host.read_barrier())
    follower.copies.disk.delete(member.name)
    single.do(follower.copies.fetch([member]))
    assert follower.copies.disk.get(member.name) == b"1"


def test_a_fold_waits_for_no_other_space(single, monkeypatch):
    folding = parts_of(single).folding
    with monkeypatch.context() as patch:
        patch.setattr(folds, "MIN_ROWS", 1 << 30)
        store(single, SIZED)
    assert not segments_of(single)

    async def fold_beside_a_request():
        with folding.yielding("9-other"):
            await asyncio.wait_for(folding.fold_rows(), 30)

    monkeypatch.setattr("orch.server.run_data.folding.YIELD_SECONDS", 60)
    single.do(fold_beside_a_request())
    assert rows(single) == []


def test_a_moved_member_must_be_durable_and_a_foreign_bucket_gets_no_garbage(single, monkeypatch):
    store(single, SIZED)
    (member, *_), (row,), parts = found(single), reserved(single, b"row"), parts_of(single)

    async def spread(wanted, _):
        return [chunk for chunk in wanted if chunk == member], []

    monkeypatch.setattr(parts.durability, "spread", spread)
    with pytest.raises(Unavailable, match="not on a quorum"):
        single.do(parts.folding.create([(member,)], (), 0))
    commands, foreign = calls_of(monkeypatch, parts.host, "propose"), replace(member, is_in_bucket=True)
    with pytest.raises(PreconditionFailed):
        single.do(parts.folding.create([(row, foreign)], (), 0))
    assert [one.garbage for (one,) in commands if isinstance(one, SegmentCreate)] == [()]


def test_a_sweep_follows_the_configured_delay_and_hurries_on_a_full_disk(single, monkeypatch):
    store(single, SIZED)
    reserved(single, b"unsent")
    parts = parts_of(single)
    sweeps = Sweeps(parts.host, parts.workers, parts.copies, {"run_data.deletion_delay": "2h"})
    for seconds, stays in ((7199, True), (1, False)):
        single.do(sweeps.sweep(seconds, is_full=False))
        assert any(found(single, b"unsent")) == stays
    single.purge()
    single.do(sweeps.sweep(0, is_full=True))
    assert single.cluster.read(lambda state: list(stored.chunks(state))) == []


def test_a_sweep_ends_although_unmerged_twins_block_its_deletions(single, monkeypatch):
    store(single, SIZED)
    reserved(single, b"unsent")
    mark(single, "restored")
    monkeypatch.setattr("orch.core.run_data.rules.MAX_DELETIONS", 1)
    parts, proposals = parts_of(single), [parts_of(single).host.propose]
    monkeypatch.setattr(parts.host, "propose", lambda command: proposals.pop()(command))
    single.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(DAY, is_full=False))
    assert all(found(single, b"unsent")) and not proposals


def test_a_node_reads_no_manifest_that_cannot_tell_it_an_address(single, monkeypatch):
    for number in (1, 2):
        store(single, SIZED, number)
    store(single, {"row": b"row"}, 3)
    digests, unknown = list(map(digest_of, SIZED.values())), [bytes([number]) * 32 for number in range(4)]
    with single.node() as remote, Sender(remote) as sender:
        remote.commit(DataRecord(name="blob", needs=b"".join(digests)))
        assert [record.part.number for record in remote.folded_records()] == [1, 2]
        reads = calls_of(monkeypatch, increments, "read_manifest")
        assert increments.Increments(0).keep(remote, sender, digests + unknown) == set(unknown)
        assert [record.part.number for _, record in reads] == [2]


def test_only_the_expired_members_leave_the_disks_however_much_garbage_the_bucket_has(single, monkeypatch):
    monkeypatch.setattr(folds, "MAX_UNUSED_ROWS", 2)
    monkeypatch.setattr("orch.server.run_data.sweeps.MAX_GARBAGE", 0)
    reserved(single, *SIZED.values())
    single.rounds()
    single.rounds(1)
    reserved(single, b"22")
    single.rounds(DAY - 1)
    assert [chunk.size for chunk in found(single) if chunk and chunk.address] == [2]
    mark(single, "lost")
    parts = parts_of(single)
    single.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(1, is_full=False))
    assert not segments_of(single)


def test_one_sweep_deletes_all_expired_records_and_the_spare_generations(single, monkeypatch):
    for number in (1, 2, 3):
        store(single, {}, number)
    with single.node("never") as remote:
        remote.commit(*(DataRecord(name=name) for name in "abc"))
    monkeypatch.setattr("orch.core.run_data.rules.MAX_DELETIONS", 1)
    parts = parts_of(single)
    single.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(DAY, is_full=True))
    records = single.cluster.read(lambda state: list(stored.records(state).values()))
    assert [record.part and record.part.number for record in records] == [2, 3]
