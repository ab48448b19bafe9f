"""What counts against a namespace's limit, and what makes way."""

import asyncio
import os
from contextlib import suppress

import pytest

from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.model.errors import BadRequest, DiskFull
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.stored import Content, DataRecord, Part
from orch.server.run_data.copies import Copies
from orch.server.run_data.unfinished import IDLE_SECONDS
from tests.server.run_data.parts import SIZED, found, parts_of, reserved
from tests.server.run_data.segments import store
from tests.support.many_chunks import send_apart
from tests.support.tar_archives import OUTPUT, blobs_of, member, packed


def limit(world, size):
    world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": size}})


def blob(size):
    return DataRecord(name="result", content=Content(size=size, inline=bytes(size)))


def test_caches_and_history_count_and_a_negative_claim_does_not(single, monkeypatch):
    monkeypatch.setattr(type(parts_of(single).host), "cached_bytes", lambda *_: asyncio.sleep(0, 30))
    single.do(single.parts.server.run_data.contents.write(("default", key_of(HISTORY_OWNER), 0), {"piece": bytes(6)}))
    limit(single, 100)
    with single.node(only_adds=True) as remote:
        remote.commit(blob(14))
        for sent_bytes in (0, -9):
            assert remote.reserve([(bytes(32), 50)], sent_bytes)
            with pytest.raises(BadRequest, match="max_stored_bytes"):
                remote.reserve([(bytes(32), 51)], sent_bytes)
        limit(single, 1)
        assert remote.reserve([(bytes(32), 0)], 0), "keeping a chunk adds nothing"


@pytest.mark.parametrize("occasion", ["reservation", "commit", "low disk"])
def test_spare_generations_make_way_unless_that_cannot_help(single, monkeypatch, occasion):
    for number in (1, 2, 3):
        store(single, {"w": bytes([number]) * 500}, number)
    limit(single, used := single.usage()["default"])
    with single.node("other", only_adds=True) as remote:
        with pytest.raises(BadRequest):
            remote.reserve([(bytes(32), used + 1)], 0)
        single.rounds()
        assert len(single.generations()) == 3
        if occasion == "reservation":
            remote.reserve([(bytes(32), 100)], 0)
        elif occasion == "commit":
            remote.commit(blob(100))
        else:
            monkeypatch.setattr(Copies, "room", lambda _: 1)
            single.rounds()
    assert len(single.generations()) < 3 and single.generations()[0] == {"w": bytes([3]) * 500}


def test_no_limit_applies_to_history_or_to_the_conversion_of_an_archive(single):
    run_data = single.parts.server.run_data
    owner = single.do(run_data.owner(("default", "run")))
    limit(single, 1)
    single.do(run_data.contents.write(("default", key_of(HISTORY_OWNER), 0), {"piece": bytes(5000)}))
    single.do(run_data.contents.write(owner, blobs_of(OUTPUT, packed(member("local/out/x", 5000))), is_import=True))
    with single.node() as remote:
        ((record,),) = remote.describe().generations
    assert (record.owner, record.file_bytes) == (owner, 5000)


def test_the_last_space_is_shared_only_between_namespaces_in_use(single, monkeypatch):
    def is_admitted(namespace, size, room):
        monkeypatch.setattr(Copies, "room", lambda _: room)
        with single.node(namespace=namespace) as remote, suppress(DiskFull):
            return bool(remote.reserve([(os.urandom(32), size)], 0))
        return False

    monkeypatch.setattr("orch.server.run_data.commits.KEPT_BYTES", 100)
    single.client.put("/v1/namespace/team", {"Name": "team"})
    assert is_admitted("team", 5000, 5001) and is_admitted("default", 1, 9)
    assert [room for room in (-1, 0, 1, 106, 107, 108) if not is_admitted("team", 7, room)] == [1, 106]


def test_idle_members_of_an_unfinished_upload_are_dropped(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    monkeypatch.setattr("orch.core.run_data.folds.MAX_UNUSED_ROWS", 2)
    reserved(single, *SIZED.values())
    single.rounds()
    store(single, {"a": b"1"})
    for seconds, left in ((IDLE_SECONDS - 1, 4), (1, 1)):
        single.rounds(seconds)
        single.do(single.parts.server.run_data.ask(protocol.DROP_UNFINISHED, protocol.Done()))
        assert len([chunk for chunk in found(single) if chunk and chunk.address]) == left


def test_caches_and_history_count_against_a_commit(single, monkeypatch):
    monkeypatch.setattr(parts_of(single).host, "cached_bytes", lambda _: asyncio.sleep(0, 30))
    single.do(
        single.parts.server.run_data.contents.write(("default", key_of(HISTORY_OWNER), 0), {"piece": bytes(5000)})
    )
    limit(single, 5100)
    with single.node(only_adds=True) as remote:
        assert remote.reserve([(bytes(32), 70)], 0)
        with pytest.raises(BadRequest, match="30 bytes of caches"):
            remote.commit(blob(71))
        remote.commit(blob(70))


def test_no_spare_generation_makes_way_for_another_namespace(single):
    for number in (1, 2, 3):
        store(single, {"w": bytes([number]) * 500}, number)
    single.client.put("/v1/namespace/team", {"Name": "team", "Policy": {"MaxStoredBytes": 10}})
    with single.node(namespace="team") as remote, pytest.raises(BadRequest):
        remote.commit(blob(11))
    assert len(single.generations()) == 3


def test_a_namespace_over_its_share_may_still_replace_a_lost_chunk(single, monkeypatch):
    single.client.put("/v1/namespace/team", {"Name": "team"})
    with single.node() as remote:
        remote.commit(send_apart(remote, SIZED, Part(number=1))[0])
        (lost, *_), (unsent,) = found(single), reserved(single, b"unsent")
        parts_of(single).copies.disk.delete(lost.name)
        monkeypatch.setattr(Copies, "room", lambda _: 1)
        with pytest.raises(DiskFull, match="its share"):
            remote.put(unsent.digest, b"unsent")
        remote.put(lost.digest, b"1")
    assert single.generations() == [SIZED]


def test_a_chunk_in_use_needs_no_room_and_spare_generations_make_room_up_to_the_limit(single):
    for number in (1, 2, 3):
        store(single, {"w": bytes([number]) * 500}, number)
    limit(single, used := single.usage()["default"])
    with single.node("other", only_adds=True) as remote:
        assert not remote.reserve([(digest_of(bytes([1]) * 500), 500)], 0)
        assert len(single.generations()) == 3
        assert remote.reserve([(bytes(32), used // 3)], 0)
