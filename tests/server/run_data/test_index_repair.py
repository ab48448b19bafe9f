"""Reads and requests while the index is damaged, incomplete or slow."""

import asyncio
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.core.run_data.chunks import digest_of
from orch.core.state.run_data import stored
from orch.model.errors import DataLost, NotFound, PreconditionFailed, Unavailable
from orch.model.run_data.stored import Content, DataRecord
from orch.server.run_data import index_repair
from orch.server.run_data.index import ChunkIndex
from orch.server.run_data.index_repair import DOUBT_SECONDS
from tests.server.run_data.parts import SIZED, bucket_world, found, mark, parts_of, raising, reserved, segments_of
from tests.server.run_data.segments import FILES, health, store, store_as_rows
from tests.support.store_world import DAY, flip, saved, world_of
from tests.support.thread_calls import calls_of


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 8)


def restart_without(world, *names):
    world.stop(1)
    for name in names:
        shutil.rmtree(Path(world.parts.server_dir(1), name))
    world.start(1)
    world.elect(1)
    return world.parts.server.run_data


def test_a_manifest_that_is_lost_with_its_index_is_not_called_deleted(single, tmp_path):
    store(single, FILES)
    (record,) = single.cluster.read(lambda state: list(stored.records(state).values()))
    next(tmp_path.rglob(f"{record.content.chunks.hex()}-*")).unlink()
    run_data = restart_without(single, "chunks/0-index", "chunk-index")
    single.rounds()
    for read in (single.generations, lambda: single.do(run_data.index.unfold([record]))):
        with pytest.raises(DataLost, match="its part of the index"):
            read()
    with pytest.raises(NotFound):
        single.do(run_data.copies.get((record.space, digest_of(b"other"))))


def test_a_request_learns_how_much_of_the_index_is_left_and_how_long_a_doubt_lasts(single, tmp_path, monkeypatch):
    store(single, FILES)
    (segment,) = single.cluster.read(lambda state: list(stored.segments(state).values()))
    flip(next(tmp_path.rglob(f"{segment.digest.hex()}-*")))
    index, may_read, read = restart_without(single, "chunk-index").index, asyncio.Event(), ChunkIndex.read

    async def read_late(*arguments):
        await may_read.wait()
        return await read(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(ChunkIndex, "read", read_late)
        patch.setattr("orch.server.run_data.index_repair.WAIT_SECONDS", 0)
        with pytest.raises(Unavailable, match="1 of 1 segments are left"):
            single.do(index.load(segment.space, 0))
        with pytest.raises(Unavailable, match="'default': 1 segments are left"):
            store(single, FILES, 2)
    monkeypatch.setattr("orch.server.run_data.index_repair.DOUBT_SECONDS", 6000)
    single.cluster.loop.call_soon_threadsafe(may_read.set)
    with pytest.raises(Unavailable, match="lasts 100 min longer"):
        store(single, FILES, 2)


@pytest.mark.parametrize("has_bucket", [False, True])
def test_of_two_twins_reads_and_the_merge_take_the_twin_with_an_object(tmp_path, monkeypatch, has_bucket):
    options = {"run_data.url": str(tmp_path / "shared")} if has_bucket else {}
    with world_of(tmp_path / "cluster", options=options) as world:
        world.register()
        store_as_rows(world, FILES, monkeypatch)
        restore = saved(world)
        world.purge()
        world.rounds(DAY)
        world.register("other")
        size = store(world, FILES, job="other")
        restore()
        assert world.generations() == [FILES]
        world.rounds()
        assert (world.generations(), world.usage()) == ([FILES], {"default": size})


@pytest.fixture
def clock(monkeypatch):
    """The clock of the repair's doubts."""
    made = SimpleNamespace(now=0, time=lambda: made.now)
    monkeypatch.setattr(index_repair, "asyncio", SimpleNamespace(get_running_loop=lambda: made, wait=asyncio.wait))
    return made


def file_of(world, digest):
    return next(path for path in world.copies(1) if digest.hex() in path.name)


def settle_without_own_copy(world, segment):
    parts = parts_of(world)
    parts.index._file.remove([segment.id])
    world.do(parts.repair.settle(segment.space))


def store_with_manifest(world):
    """Returns the segment, and the file of the manifest."""
    store(world, FILES)
    (segment,), (record,) = segments_of(world), world.cluster.read(lambda state: list(stored.records(state).values()))
    return segment, file_of(world, record.content.chunks)


def test_a_good_read_of_an_index_object_starts_its_doubt_again(single, clock):
    segment, _ = store_with_manifest(single)
    for _ in range(2):
        flip(file_of(single, segment.digest))
        for minutes in (10, 9):
            with pytest.raises(Unavailable, match=f"lasts {minutes} min longer"):
                settle_without_own_copy(single, segment)
            clock.now += 60
        flip(file_of(single, segment.digest))
        settle_without_own_copy(single, segment)
        clock.now += DOUBT_SECONDS


def test_a_rebuild_waits_for_a_manifest_that_reads_badly_and_leaves_room_for_a_lost_member(single, monkeypatch):
    segment, manifest = store_with_manifest(single)
    for digest in (segment.digest, digest_of(FILES["shard-00003"])):
        file_of(single, digest).unlink()
    flip(manifest)
    with pytest.raises(Unavailable, match="reads as damaged"):
        settle_without_own_copy(single, segment)
    flip(manifest)
    listings, quorum_is_enough = parts_of(single).listings, []

    async def find(*arguments, original=listings.find, **settings):
        quorum_is_enough.append(not settings["needs_all_voters"])
        return await original(*arguments, **settings)

    monkeypatch.setattr(listings, "find", find)
    settle_without_own_copy(single, segment)
    assert set(quorum_is_enough) == {False}, "a server that is down may have the last copy"
    assert (store(single, FILES, 2), single.generations()) == (len(FILES["shard-00003"]), [FILES] * 2)


def test_lost_manifests_are_looked_for_once_in_each_interval(single, tmp_path, clock):
    segment, manifest = store_with_manifest(single)
    file_of(single, segment.digest).unlink()
    away = manifest.rename(tmp_path / "away")
    mark(single, "lost")
    lost = segments_of(single)

    def revive(now):
        clock.now = now
        single.do(parts_of(single).repair.revive(segment.space))
        return segments_of(single)

    assert revive(0) == revive(DOUBT_SECONDS) == lost
    away.rename(manifest)
    assert revive(2 * DOUBT_SECONDS - 1) == lost
    assert [one.condition for one in revive(2 * DOUBT_SECONDS)] == ["restored"], "its members may have twins"


def test_the_chunks_of_a_blob_need_no_manifest_and_may_return_only_as_a_whole(single, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.contents.CHUNK_BYTES", 1)
    run_data, content = single.parts.server.run_data, b"01234567"
    owner = single.do(run_data.owner(("default", "run")))
    single.do(run_data.contents.write(owner, {"blob": content, "start": b"01", "inline": b"x"}, inline_bytes=1))
    (segment,) = segments_of(single)
    file_of(single, segment.digest).unlink()
    settle_without_own_copy(single, segment)
    assert single.do(run_data.read(owner, "blob")) == content

    (segment,) = segments_of(single)
    mark(single, "lost")
    for digest, may_return in ((segment.digest, True), (digest_of(b"7"), True), (digest_of(b"0"), False)):
        file_of(single, digest).unlink()
        assert single.do(parts_of(single).repair.may_return(segment.space)) == may_return


def test_a_malformed_manifest_loses_its_segment_and_blocks_nothing(single):
    contents = [b"%d" % number for number in range(8)]
    with single.node() as remote:
        for chunk, content in zip(reserved(single, *contents), contents, strict=True):
            remote.put(chunk.digest, content)
        needs = b"".join(map(digest_of, contents))
        remote.commit(DataRecord(name="odd", content=Content(size=1, inline=b"?"), needs=needs))
    (segment,) = segments_of(single)
    file_of(single, segment.digest).unlink()
    settle_without_own_copy(single, segment)
    assert [loss.missing_bytes for loss in health(single).lost] == [8]


def test_a_merge_keeps_the_twin_with_the_newest_pin_and_starts_again_after_a_change(single, monkeypatch):
    segment, _ = store_with_manifest(single)
    parts, (member,) = parts_of(single), found(single, FILES["shard-00003"])
    twin = replace(member, address=0, incarnation="pinned", pin_clock=9)
    parts.copies.own_copy(twin, FILES["shard-00003"])
    searches = [{}, {member.digest: [member, twin]}]
    mark(single, "restored")
    monkeypatch.setattr(parts.index, "search", lambda *_: asyncio.sleep(0, searches.pop()))
    monkeypatch.setattr(parts.folding, "create", raising(PreconditionFailed("a record was deleted")))
    merges = calls_of(monkeypatch, parts.folding, "create")
    single.do(parts.repair.settle(segment.space))
    assert ([members for members, *_ in merges], segments_of(single)[0].condition) == ([[[twin, member]]], "")


def test_a_readable_segment_is_neither_revived_nor_rebuilt_after_one_bad_read(single, monkeypatch):
    segment, _ = store_with_manifest(single)
    parts = parts_of(single)
    single.do(parts.repair.revive(segment.space))

    async def miss_once(_, read=parts.index.read):
        monkeypatch.setattr(parts.index, "read", read)
        return b""

    monkeypatch.setattr(parts.index, "read", miss_once)
    settle_without_own_copy(single, segment)
    assert (segments_of(single), parts.index.unloaded(segment.space)) == ([segment], [])


def test_one_manifest_in_a_bucket_rebuilds_each_of_its_lost_segments(tmp_path, monkeypatch, clock):
    monkeypatch.setattr("orch.core.run_data.folds.MAX_MEMBERS", 12)
    with bucket_world(tmp_path) as world:
        store(world, FILES, 2)
        shutil.rmtree(tmp_path / "shared/0-index")
        mark(world, "lost")
        lost = segments_of(world)
        for clock.now in (0, DOUBT_SECONDS):
            world.do(parts_of(world).repair.revive(lost[0].space))
        assert [one.sizes for one in segments_of(world)] == [one.sizes for one in lost]
        assert world.generations() == [FILES, SIZED]


def test_the_merged_twins_of_each_store_get_a_segment_of_their_own(single, monkeypatch):
    store_with_manifest(single)
    parts, (first, second, *_) = parts_of(single), found(single, *FILES.values())
    twins = {one.digest: [one, one] for one in (first, replace(second, is_in_bucket=True))}
    mark(single, "restored")
    monkeypatch.setattr(parts.index, "search", lambda *_: asyncio.sleep(0, twins))
    monkeypatch.setattr(parts.folding, "create", lambda *_: asyncio.sleep(0))
    merges = calls_of(monkeypatch, parts.folding, "create")
    single.do(parts.repair.settle(first.space))
    assert [members for members, *_ in merges] == [[pair] for pair in twins.values()]
