"""The servers compute what a namespace is charged, whatever a client states."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from orch.common.run_data.transfer import Sender, read_content
from orch.core.run_data import tree
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.model.errors import BadRequest, ChunksMissing, DiskFull
from orch.model.run_data.stored import INPUT_NAME, Content, DataRecord
from tests.support.store_world import MIB, files_of, noise, send


def limit(world, size, namespace="default"):
    world.client.put(f"/v1/namespace/{namespace}", {"Name": namespace, "Policy": {"MaxStoredBytes": size}})


def abandon(world, seed, namespace="default"):
    with world.user(f"abandoned-{seed}", namespace) as remote:
        return send(remote, {"file": noise(MIB, seed)})[0]


def unfinished(world):
    return world.client.get("/v1/usage/storage", unfinished=True).data


def test_unfinished_uploads_are_limited_and_make_way_once_they_are_idle(single):
    limit(single, 2 * MIB + 1000)
    oldest = abandon(single, 1)
    newer = abandon(single, 2)
    with pytest.raises(BadRequest, match=f"{2 * MIB} bytes of unfinished uploads"):
        abandon(single, 3)
    assert (unfinished(single), len(single.copies(1))) == ({"default": 2 * MIB}, 2)
    single.rounds(60)
    abandon(single, 3)
    with single.user("next") as remote:
        with pytest.raises(ChunksMissing):
            remote.commit(oldest)
        remote.commit(newer)
    assert unfinished(single) == {"default": MIB}


def test_concurrent_reservations_share_the_limit(single):
    limit(single, 3 * MIB)

    def reserves(number):
        try:
            with single.user() as remote:
                return bool(remote.reserve([(digest_of(b"%d" % number), MIB)], 0))
        except BadRequest:
            return False

    with ThreadPoolExecutor(8) as pool:
        assert 1 <= sum(pool.map(reserves, range(8))) <= 3


def test_a_repeated_upload_is_charged_once(single):
    limit(single, MIB + 1000)
    for _ in range(2):
        abandon(single, 1)
    assert unfinished(single) == {"default": MIB}


def test_unfinished_uploads_count_for_their_own_namespace_on_a_full_disk(single, monkeypatch):
    for team in ("speech", "vision"):
        limit(single, 0, team)
    for seed in range(4):
        abandon(single, seed, "speech")
    monkeypatch.setattr(single.parts.server.run_data.copies, "room", lambda: 2 * MIB - 1)
    with pytest.raises(DiskFull, match='"speech" has used up its share'), single.node("run", "speech") as remote:
        send(remote, {"file": noise(MIB, 8)})
    abandon(single, 9, "vision")


def test_reserving_first_and_sending_later_does_not_pass_the_share(single, monkeypatch):
    for team in ("speech", "vision"):
        limit(single, 0, team)
    with single.user("next", "speech") as remote:
        remote.reserve([(digest_of(noise(MIB, seed)), MIB) for seed in range(8)], 0)
        monkeypatch.setattr(single.parts.server.run_data.copies, "room", lambda: MIB)
        with pytest.raises(DiskFull, match='"speech" has used up its share'):
            remote._put(digest_of(noise(MIB)), noise(MIB))


def test_system_gc_drops_the_uploads_that_have_stopped(single):
    abandon(single, 1)
    single.rounds(60)
    abandon(single, 2)
    single.client.put("/v1/system/gc")
    assert unfinished(single) == {"default": 2 * MIB}, "a long upload does not renew its first chunks"
    single.rounds(60)
    single.client.put("/v1/system/gc")
    single.rounds()
    assert (unfinished(single), single.copies(1)) == ({}, [])


@pytest.mark.parametrize(("size", "count"), [(10, 64), (64 * CHUNK_BYTES, 64), (CHUNK_BYTES + 1, 1), (10, 0)])
def test_a_manifest_whose_size_does_not_match_its_chunks_is_rejected(single, size, count):
    with single.user("next") as remote, Sender(remote) as sender:
        digest = sender.add(bytes(CHUNK_BYTES))
        sender.flush()
        record = DataRecord(name=INPUT_NAME, kind="input", content=Content(size=size, chunks=digest * count))
        with pytest.raises(BadRequest, match="does not match its chunks"):
            remote.commit(record)


def test_a_reader_stops_at_the_stated_size(single):
    single.store({"file": noise(MIB)})
    with single.user() as remote, pytest.raises(BadRequest, match="more than its 10 bytes"):
        list(read_content(remote, Content(size=10, chunks=digest_of(noise(MIB)) * 64)))


@pytest.mark.parametrize("wrong", [10, CHUNK_BYTES])
def test_a_wrong_reservation_neither_blocks_nor_charges_the_correct_upload(single, wrong):
    with single.user("next") as remote:
        remote.reserve([(digest_of(noise(MIB)), wrong)], 0)
        remote.commit(send(remote, {"file": noise(MIB)})[0])
        single.register("next")
        assert files_of(remote, [remote.describe().input]) == {"file": noise(MIB)}
    assert single.usage()["default"] // MIB == 1


def test_an_upload_implies_few_directories_that_it_does_not_list():
    paths = [b"local/%d" % number + b"/d" * 2030 for number in range(50)]
    with pytest.raises(BadRequest, match="directories that it does not list"):
        tree.check_depth(Manifest.plain(map(Entry, paths)))
    listed = [Entry(path, Kind.DIRECTORY) for path in tree.ancestors(paths[:6])]
    tree.check_depth(Manifest.plain((*listed, *map(Entry, paths[:7]))))
