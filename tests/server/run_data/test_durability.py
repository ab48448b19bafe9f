"""What the leader concludes from the copies that the servers and the bucket report."""

import asyncio
import os
import time
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.common.run_data.disk import ChunkDirectory
from orch.core.raft.messages import ConfState
from orch.core.run_data.chunks import digest_of
from orch.model.errors import DiskFull, Unavailable
from orch.model.run_data.stored import Chunk
from orch.sdk.launch.retries import patiently
from orch.server.run_data.durability import Durability
from orch.server.run_data.host import Workers
from tests.server.run_data.parts import SIZED, bucket_world, found, parts_of, raising, reserved, segments_of
from tests.server.run_data.segments import store
from tests.support.cases import cases
from tests.support.store_world import DAY, MIB


def test_a_single_copy_counts_as_present_and_is_spread_before_it_counts_as_durable(three, monkeypatch):
    with three.node() as remote:
        remote.reserve([(digest_of(b"alone"), 3 * MIB // 2)], 0)
    (alone,), (absent,) = found(three, b"alone"), reserved(three, b"absent")
    wanted, groups, durability = [absent, alone], [(1, 2, 3)], parts_of(three).durability
    parts_of(three, 2).copies.own_copy(alone, b"alone")
    assert three.do(durability.surely_absent(wanted)) == [absent]
    assert three.do(durability.absent([replace(alone, references=1), absent])) == [absent]
    with monkeypatch.context() as patch:
        patch.setattr(ChunkDirectory, "put", raising(DiskFull("full")))
        assert three.do(durability.spread(wanted, groups)) == ([alone], [absent])
        with pytest.raises(Unavailable, match=r"^1\.5 MiB of run data is not on a quorum"):
            three.do(durability.count_absent(wanted, groups))
    assert patiently(lambda: three.do(durability.count_absent(wanted, groups))) == 1
    assert three.copies(1) or three.copies(3)


def test_nothing_is_called_absent_without_the_responses_of_a_quorum(three, monkeypatch):
    (chunk,), parts = reserved(three, b"absent"), parts_of(three)

    def listed(needs_all_voters):
        return three.do(
            parts.listings.find(chunk.space, [chunk.digest], is_in_bucket=False, needs_all_voters=needs_all_voters)
        )

    assert listed(True) == {}
    monkeypatch.setattr(parts_of(three, 3).workers, "on_thread", raising(Unavailable("busy")))
    assert (three.do(parts.durability.surely_absent([chunk])), listed(False)) == ([chunk], {})
    with pytest.raises(Unavailable, match="server 3 may have the only copy"):
        listed(True)
    monkeypatch.setattr(parts_of(three, 2).workers, "on_thread", raising(Unavailable("busy")))
    assert three.do(parts.durability.spread([chunk], [(1, 2, 3)])) == ([chunk], [])
    with pytest.raises(Unavailable, match="only 1 of 3 servers"):
        three.do(parts.durability.surely_absent([chunk]))
    with pytest.raises(Unavailable, match="server 2 may have the only copy"):
        listed(False)


def test_a_suspect_copy_is_absent_for_an_upload_but_is_not_surely_absent(single):
    (chunk,), parts = reserved(single, b"content"), parts_of(single)
    parts.copies.disk.put(chunk.name, b"damaged")
    parts.copies.suspects.add(chunk.name)
    foreign = replace(chunk, is_in_bucket=True)
    assert single.do(parts.durability.absent([chunk])) == [chunk]
    assert single.do(parts.durability.surely_absent([chunk, foreign])) == [foreign]


def test_an_object_that_was_seen_is_trusted_for_a_while_unless_there_is_evidence(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world:
        parts, wanted = parts_of(world), found(world)
        monkeypatch.setattr("orch.server.run_data.durability.SEEN_SECONDS", -1)
        forgetful = Durability(parts.host, parts.workers, parts.copies)

        def absent(durability=parts.durability):
            return world.do(durability.count_absent(wanted, [(1,)]))

        assert absent(forgetful) == 0
        for chunk in wanted:
            (tmp_path / "shared" / chunk.name).unlink()
        assert (absent(), absent(forgetful)) == (0, 4)
        parts.copies.lost[wanted[0].key] = wanted[0]
        assert absent() == 1
        assert world.do(parts.durability.surely_absent(wanted[1:2])) == wanted[1:2]
        assert absent() == 2
        parts.copies.suspects.add(wanted[2].name)
        assert absent() == 3


def test_checked_members_are_doubted_only_after_a_loss_or_during_a_change_of_the_voters(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    store(single, SIZED)
    (segment,), (member, *_), parts = segments_of(single), found(single), parts_of(single)
    masks = {segment.id: 0b10011, 7: 0b1}
    assert parts.durability.doubted(masks) == {segment.id: 0b10000, 7: 0b1}
    assert parts.durability.doubted({segment.id: 0b11}) == {}
    parts.durability.next_groups = ((1, 2), (2,))
    assert parts.durability.doubted(masks) == masks
    parts.durability.next_groups = ()
    parts.copies.lost[member.key] = member
    assert parts.durability.doubted(masks) == masks


def test_a_check_is_repeated_when_a_change_of_the_voters_begins_but_not_when_the_change_is_abandoned(single):
    durability, changes, seen = parts_of(single).durability, [(), ((1, 2), (2,))], []

    async def check(groups):
        seen.append(groups)
        durability.next_groups = changes.pop()

    single.do(durability.checked(check))
    assert seen == [((1,),), ((1,), (1, 2))]


def test_a_listing_names_the_newest_object_of_a_digest_and_no_draft(tmp_path):
    with bucket_world(tmp_path) as world:
        chunk, *_ = found(world)
        for incarnation, days in (("0", 1), ("00", -1), ("1.draft", 2)):
            (path := tmp_path / "shared" / replace(chunk, incarnation=incarnation).name).touch()
            os.utime(path, (0, time.time() + days * DAY))
        find = partial(parts_of(world).listings.find, chunk.space, [chunk.digest, bytes(32)], needs_all_voters=True)
        assert [world.do(find(is_in_bucket=place)) for place in (True, False)] == [{chunk.digest: "0"}, {}]


@cases("conf", voter=ConfState(voters=(1, 2, 3)), non_voter=ConfState(voters=(1, 2), learners=(3,)))
async def test_the_only_copy_counts_although_its_server_responds_last(conf):
    async def survey(server, _, request, __):
        for _ in range(20 if server == 3 else 0):
            await asyncio.sleep(0)
        return [] if server == 3 or request.fetch else [0]

    chunk = Chunk(space="1-a", digest=bytes(32), size=1, incarnation="i", references=1)
    copies = SimpleNamespace(lost={}, is_in_cloud=False, absent_from_bucket=lambda _: asyncio.sleep(0, []))
    with closing(Workers()) as workers:
        durability = Durability(SimpleNamespace(conf=lambda: conf, call=survey), workers, copies)
        assert await durability.spread([chunk], [conf.voters]) == ([], [])
        assert await durability.absent([chunk]) == [chunk] * (3 not in conf.voters)


def test_a_change_of_the_voters_casts_no_doubt_on_the_members_of_a_bucket(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    with bucket_world(tmp_path) as world:
        (segment,), durability = segments_of(world), parts_of(world).durability
        durability.next_groups = ((1, 2), (2,))
        assert durability.doubted({segment.id: 0b11}) == {}
