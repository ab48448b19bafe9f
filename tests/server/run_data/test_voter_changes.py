"""What the guard of membership changes reports, and how long commits must satisfy the next voters."""

from contextlib import suppress

import pytest

from orch.common.run_data.disk import ChunkDirectory
from orch.core.raft.messages import Change, ChangeKind
from orch.model.errors import Conflict, CopiesPending, DiskFull, OrchError, Unavailable
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.server.run_data.index import ChunkIndex
from tests.server.run_data.parts import SIZED, add_non_voter, found, parts_of, raising, reserved
from tests.server.run_data.segments import store
from tests.support.store_world import MIB


def change(world, kind, server, *, error=None, accepts_loss=False):
    """Pass the guard without writing the change."""

    async def guarded():
        async with world.parts.server.run_data.changing(Change(kind, server), *[True] * accepts_loss):
            if error:
                raise error

    world.do(guarded())


def test_the_next_voters_count_while_the_outcome_of_a_change_is_unknown(single):
    for error, is_open in ((Unavailable("timeout"), True), (Conflict("rejected"), False), (None, False)):
        with suppress(OrchError):
            change(single, ChangeKind.ADD_VOTER, 2, error=error)
        assert parts_of(single).durability.next_groups == ((1, 2), (2,)) * is_open


def test_a_promotion_says_how_much_is_left_of_rows_and_members(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 3)
    store(single, {name: name.encode() * MIB for name in "abc"})
    store(single, {"copied": b"d" * MIB, "lacking": b"e" * (MIB // 2)}, 2)
    reserved(single, bytes(MIB))
    other = add_non_voter(single)
    single.do(parts_of(single, other).copies.fetch(found(single, b"d" * MIB)))
    monkeypatch.setattr(ChunkDirectory, "put", raising(DiskFull("full")))
    with pytest.raises(CopiesPending, match=r"at most 3\.5 MiB are left"):
        change(single, ChangeKind.ADD_VOTER, other)
    assert parts_of(single).durability.next_groups == ()


def test_a_server_stays_for_a_badly_reading_file_that_no_other_server_has(single):
    other = add_non_voter(single)
    for job in "abcdefg":
        store(single, {"w": b"content"}, job=job)
    (chunk,), staying, leaving = found(single, b"content"), parts_of(single).copies, parts_of(single, other).copies
    staying.disk.delete(chunk.name)
    change(single, ChangeKind.REMOVE, other)
    for copies in (staying, leaving):
        copies.disk.put(chunk.name, b"damaged")
        copies.suspects.add(chunk.name)
    change(single, ChangeKind.REMOVE, other)
    staying.disk.delete(chunk.name)
    change(single, ChangeKind.REMOVE, 99)
    with pytest.raises(Conflict, match=r"cannot read .*\(default/a, .*/e and 2 more\): check that server's disk"):
        change(single, ChangeKind.REMOVE, other)
    assert not staying.lost
    change(single, ChangeKind.REMOVE, other, accepts_loss=True)
    assert list(staying.lost) == [chunk.key]


def test_only_a_forced_removal_passes_over_a_segment_that_cannot_be_listed(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    store(single, SIZED)
    other = add_non_voter(single)
    monkeypatch.setattr(ChunkIndex, "members", raising(Unavailable("the index is away")))
    with pytest.raises(CopiesPending, match="the index is away"):
        change(single, ChangeKind.REMOVE, other)
    change(single, ChangeKind.REMOVE, other, accepts_loss=True)


def test_a_promotion_first_applies_the_checked_commits_and_then_copies_only_what_is_in_use(single):
    store(single, {"w": b"content"})
    reserved(single, b"never sent")
    other = add_non_voter(single)
    before = single.cluster.read(lambda state: state.index)
    change(single, ChangeKind.ADD_VOTER, other)
    assert single.cluster.read(lambda state: state.index) > before
    (chunk,) = found(single, b"content")
    assert any(path.match(chunk.name) for path in single.copies(other))
    change(single, ChangeKind.ADD_VOTER, 1)  # no server leaves, so no copy is a last copy


def test_a_non_voter_stays_while_it_has_or_may_have_the_only_copy_of_a_chunk_in_use(single):
    other = add_non_voter(single)
    store(single, {"w": b"content"})
    reserved(single, b"never sent")
    (chunk,), own = found(single, b"content"), parts_of(single).copies
    single.do(parts_of(single, other).copies.fetch([chunk]))
    data = (path := next(path for path in single.copies(1) if path.match(chunk.name))).read_bytes()
    path.unlink()
    with pytest.raises(CopiesPending, match=f"server {other} has the only copy"):
        change(single, ChangeKind.REMOVE, other, accepts_loss=True)
    single.stop(other)
    with pytest.raises(Conflict, match=r"is unreachable, .*\(default/run\): start that server"):
        change(single, ChangeKind.REMOVE, other)
    own.disk.put(chunk.name, data)
    change(single, ChangeKind.REMOVE, other)
    assert not own.lost


def test_the_loss_of_job_history_is_named_as_such(single):
    other = add_non_voter(single)
    single.stop(other)
    single.do(
        single.parts.server.run_data.contents.write(("default", key_of(HISTORY_OWNER), 0), {"piece": bytes(5000)})
    )
    single.copies(1)[0].unlink()
    with pytest.raises(Conflict, match=r"\(job history\): start that server"):
        change(single, ChangeKind.REMOVE, other)
