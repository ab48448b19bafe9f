"""Single control messages and the owner of a store."""

import asyncio
import hashlib
from contextlib import suppress
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.common.run_data.backup import BackupChunks
from orch.common.run_data.bucket import Bucket
from orch.common.run_data.remote import Remote
from orch.core.run_data import protocol
from orch.core.run_data.chunks import SMALL_BYTES, digest_of
from orch.core.run_data.protocol import Scope
from orch.core.run_data.rules import sweep_of
from orch.core.state.run_data import stored
from orch.model.errors import (
    BadRequest,
    ChunksMissing,
    Conflict,
    NoLeader,
    NotFound,
    StorageError,
    Unavailable,
)
from orch.model.run_data.segments import SEGMENTS
from orch.model.run_data.stored import CHUNKS, Part
from orch.server.run_data.copies import Copies
from orch.server.run_data.scrubs import Scrubs
from tests.server.run_data.parts import (
    SIZED,
    add_non_voter,
    bucket_world,
    found,
    parts_of,
    raising,
    reserved,
    segments_of,
)
from tests.server.run_data.segments import store
from tests.support.many_chunks import send_apart
from tests.support.store_world import flip, noise, world_of
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


def test_only_a_node_gets_the_bucket_and_the_names_of_its_objects(tmp_path, monkeypatch):
    monkeypatch.setattr(protocol, "MAX_BATCH", 3)
    with bucket_world(tmp_path) as world, world.node() as remote:
        scope, wanted = Scope(namespace="default"), found(world)
        digests = tuple(chunk.digest for chunk in wanted)
        assert remote.call(protocol.ACCESS, protocol.AskAccess(scope=scope)).bucket is None
        names = remote.call(protocol.LOCATE, protocol.Locate(scope=scope, digests=(bytes(32), digests[0])))
        assert names == ["", wanted[0].name]
        monkeypatch.setattr(Copies, "get", raising(Conflict("the server was asked")))
        remote.prepare(digests)
        assert list(map(remote.get, digests)) == list(SIZED.values())


def test_a_node_backs_off_from_a_throttled_write_and_sends_a_failed_write_to_a_server(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world, world.node() as remote:
        errors, put = [StorageError("no route"), Unavailable("the store failed: status 503")], Bucket.put
        monkeypatch.setattr(Bucket, "put", lambda *call: raising(errors.pop())() if errors else put(*call))
        remote.reserve([(digest_of(b"new"), 3)], 0)
        with pytest.raises(Unavailable, match="503"):
            remote.put(digest_of(b"new"), b"new")
        remote.put(digest_of(b"new"), b"new")
        assert remote.get(digest_of(b"new")) == b"new"


def test_a_client_sends_a_small_chunk_in_a_message_and_a_node_uses_the_port(single):
    def control(method, request):
        methods.append(method)
        return single.do(single.parts.server.run_data.ask(method, request))

    for settings, more, method in (
        ({}, 0, protocol.PUT),
        ({}, 1, protocol.ACCESS),
        ({"is_node": True}, 0, protocol.ACCESS),
    ):
        methods, content = [], noise(SMALL_BYTES + more)
        (chunk,) = reserved(single, content)
        with Remote(control, ("default", "run"), **settings) as remote:
            remote.prepare([chunk.digest])
            remote.put(chunk.digest, content)
        assert methods == [method]


def test_a_store_is_claimed_by_the_first_write_and_is_expected_afterwards(tmp_path, caplog):
    with world_of(tmp_path / "cluster", options={"run_data.url": str(tmp_path / "shared")}) as world:
        ownership, marker = world.parts.server.run_data.ownership, tmp_path / "shared/orch-run-data"
        world.do(ownership.confirm())
        assert world.do(ownership.is_unused()) and not world.do(ownership.problem(expects_marker=False))
        world.do(ownership.confirm(will_write=True))
        assert marker.exists() and not world.do(ownership.is_unused())
        marker.unlink()
        assert not world.do(ownership.is_unused()) and not world.do(ownership.lasting_problem())
        for content, owner, named in (
            (b"old", "a cluster of release 0.4.0", "not named"),
            (b"Owner: x", "cluster x", "x"),
        ):
            marker.write_bytes(content)
            assert f"belongs to {owner}," in world.do(ownership.lasting_problem())
            world.do(ownership.take_over())
            assert f"whose owner was {named}" in caplog.text


def test_the_status_has_the_first_error_of_a_round_and_no_guess_about_the_room(single, monkeypatch):
    monkeypatch.setattr(Scrubs, "delete_files", raising(StorageError("first")))
    monkeypatch.setattr(Scrubs, "tend_disk", raising(StorageError("second")))
    monkeypatch.setattr(Copies, "room", raising(StorageError("third")))
    other, run_data = add_non_voter(single), single.parts.server.run_data
    single.do(run_data.upkeep.round(0))
    parts_of(single, other).listings.orphan_bytes = 7
    statuses = wait_until(lambda: len(seen := single.do(run_data.upkeep.statuses())) == 2 and seen)
    assert statuses == [protocol.CopyStatus(server=1, error="first"), protocol.CopyStatus(server=other)]
    with pytest.raises(BadRequest, match="no store to take over"):
        single.do(run_data.ownership.take_over())


def test_a_blob_is_an_upload_until_its_job_is_registered(single):
    run_data, name = single.parts.server.run_data, "part-" + hashlib.sha256(b"1").hexdigest()
    for job in ("run", "later"):
        single.do(run_data.write(("default", job), name, b"1"))
        assert run_data.record(single.do(run_data.owner(("default", job))), name).is_upload == (job == "later")
    with pytest.raises(BadRequest, match=f"its name is {name}"):
        single.do(run_data.write(("default", "run"), "part-" + "f" * 64, b"1"))
    with pytest.raises(Conflict, match="job 'run' is registered already"):
        single.do(run_data.resume(("default", "run"), "later"))


def test_a_backup_without_an_index_object_offers_its_intact_strays(single, tmp_path, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, SIZED)
    store(single, {"row": b"row"}, 2)
    (segment,), members, backup = segments_of(single), found(single), BackupChunks(tmp_path / "backup")
    used = single.cluster.read(lambda state: list(stored.chunks(state).values()))
    tables = {CHUNKS: used + reserved(single, b"unused"), SEGMENTS: [segment]}
    remotes = {chunk.space: single.parts.server.run_data.contents.blocking(chunk.space) for chunk in used}
    backup.download(remotes, members + found(single, b"row"), int)
    flip(next((tmp_path / "backup").rglob(members[0].digest.hex())))
    needed = backup.needed(tables)
    assert needed == (used, [segment])
    assert {one.key: one.size for one in backup.strays(needed)} == {one.key: one.size for one in members[1:]}
    assert backup.needed(tables | {SEGMENTS: [replace(segment, cohorts=())]}) == (found(single, b"row"), [])
    backup.download(remotes, used, int)
    assert set(backup.needed(tables).chunks) == {*members, *used}
    text = segment.digest.hex()
    assert (tmp_path / "backup/chunks/0-index" / text[:2] / text).exists()


def test_the_rounds_count_whole_seconds_and_carry_the_rest_over(single, monkeypatch):
    run_data, times = single.parts.server.run_data, [1061.25, 1040.5, 1020.75, 1000]
    rounds, loop = calls_of(monkeypatch, run_data.upkeep, "round"), SimpleNamespace(time=times.pop)
    clock = SimpleNamespace(get_running_loop=lambda: loop, sleep=lambda _: asyncio.sleep(0))
    with monkeypatch.context() as patch, pytest.raises(IndexError):
        patch.setattr("orch.server.run_data.store.asyncio", clock)
        single.do(run_data.run())
    assert rounds == [(20,), (20,), (21,)]


def test_a_missing_input_is_explained_and_a_follower_reserves_nothing(single):
    for source, text in (
        ("job:other:out", "did not exist when"),
        ("job:other@7:out", "no longer have"),
        ("corpus@1", '"default" has no data'),
    ):
        with single.node() as remote, pytest.raises(NotFound, match=text):
            remote.call(protocol.FIND_INPUTS, protocol.FindInputs(job=("default", "run"), sources=(source,)))
    with pytest.raises(NoLeader):
        parts_of(single, add_non_voter(single)).durability.term()


@pytest.mark.parametrize("event", ["fold", "deletion"])
def test_a_commit_outlasts_a_fold_of_its_rows_but_not_their_deletion(single, monkeypatch, event):
    parts, events = parts_of(single), [event]
    checked = parts.durability.checked

    async def overtaken(check):
        result, state = await checked(check), parts.host.state()
        match events and events.pop():
            case "fold":
                await parts.folding.create([(row,) for row in wanted], (), state.index)
            case "deletion":
                await parts.host.propose(sweep_of(wanted, state.index))
        return result

    with single.node() as remote:
        record, _ = send_apart(remote, SIZED, Part(number=1))
        wanted = found(single)
        monkeypatch.setattr(parts.durability, "checked", overtaken)
        with suppress(ChunksMissing):
            remote.commit(record)
    assert single.generations() == [SIZED] * (event == "fold")
