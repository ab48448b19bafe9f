"""What exists follows from the log: generations, quotas, deletion and restores."""

import pytest

from orch.model.errors import BadRequest, ChunksMissing, Conflict, NotFound
from orch.model.run_data.stored import Part
from tests.support.store_world import DAY, MIB, files_of, noise, send


def test_a_generation_exists_only_once_every_rank_has_committed(single):
    for rank in (0, 1):
        single.store({f"shard{rank}": b"step 1"}, 1, rank=rank, ranks=2)
    for number in (2, 3, 4):
        single.store({"shard0": b"later"}, number, ranks=2)
    assert single.generations() == [{"shard0": b"step 1", "shard1": b"step 1"}]


def test_the_three_newest_and_the_oldest_recent_generation_stay_and_a_delayed_commit_is_dropped(single):
    for number in (1, 2, 4, 5, 6, 3):
        single.store({"step": b"%d" % number}, number)
    assert single.generations() == [{"step": b"6"}, {"step": b"5"}, {"step": b"4"}, {"step": b"1"}]


def test_equal_content_is_stored_once_within_a_namespace_only(single):
    files = {"weights": noise(9 * MIB)}
    single.client.put("/v1/namespace/team", {"Name": "team"})
    assert single.store(files) == 9 * MIB
    assert single.store(files, job="other") == 0
    assert single.store(files, namespace="team") == 9 * MIB
    assert {name: size // MIB for name, size in single.usage().items()} == {"default": 9, "team": 9}


def test_an_interrupted_upload_continues_and_takes_no_quota(single):
    with single.user("next") as remote:
        send(remote, {"first": noise(MIB)})
        assert not single.usage()
        record, sent = send(remote, {"first": noise(MIB), "second": noise(2 * MIB, 1)})
        remote.commit(record)
        single.register("next")
        assert sent == 2 * MIB
        assert files_of(remote, [remote.describe().input])["first"] == noise(MIB)


@pytest.mark.parametrize("loss", ["expired", "unsent"])
def test_a_commit_without_its_chunks_is_rejected(single, loss):
    with single.node() as remote:
        record, _ = send(remote, {"weights": noise(MIB)}, Part(number=1))
        if loss == "expired":
            single.rounds(DAY)
        else:
            single.copies(1)[0].unlink()
        with pytest.raises(ChunksMissing):
            remote.commit(record)
    assert single.generations() == []


def test_at_the_quota_the_previous_generation_makes_way_and_the_last_stays(single):
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 3 * MIB}})
    for number in (1, 2):
        single.store({"weights": noise(2 * MIB, number)}, number)
    for job, size in (("run", 4 * MIB), ("other", 2 * MIB)):
        with pytest.raises(BadRequest, match="max_stored_bytes"):
            single.store({"weights": noise(size)}, 3, job=job)
    assert single.generations() == [{"weights": noise(2 * MIB, 2)}]


def test_a_purge_frees_the_quota_at_once_and_the_disk_minutes_later(single):
    single.store({"weights": noise(MIB)})
    single.purge()
    single.register()
    single.rounds(200)
    assert (single.generations(), single.usage(), len(single.copies(1))) == ([], {}, 1)
    single.rounds(100)
    assert single.copies(1) == []


def test_an_upload_waits_an_hour_for_its_job(single):
    single.client.put("/v1/blob/part-0", b"input", job="never")
    single.rounds(3500)
    assert single.usage() == {"default": 5}
    single.rounds(100)
    assert not single.usage()


def test_a_restore_can_be_undone_within_the_deletion_delay_even_on_a_low_disk(single, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.upkeep.LOW_BYTES", 1 << 60)
    before = b"".join(single.client.read("/v1/operator/snapshot"))
    single.register("new")
    single.store({"weights": noise(MIB)}, job="new")
    single.store({"step": b"2"})
    after = b"".join(single.client.read("/v1/operator/snapshot"))
    single.client.put("/v1/operator/snapshot", before)
    single.rounds(DAY - 1)
    assert (single.generations(), single.generations("new")) == ([{"step": b"2"}], [])
    single.client.put("/v1/operator/snapshot", after)
    single.rounds(2 * DAY)
    assert single.generations("new") == [{"weights": noise(MIB)}]


@pytest.mark.parametrize("size", [0, 5, 9 * MIB])
def test_a_blob_is_written_once(single, size):
    for _ in range(2):
        single.client.put("/v1/blob/result-0", noise(size), job="run")
    with pytest.raises(Conflict, match="written once"):
        single.client.put("/v1/blob/result-0", b"other", job="run")
    with pytest.raises(BadRequest, match="another SHA-256 digest"):
        single.client.put(f"/v1/blob/part-{'0' * 64}", noise(size), job="run")
    with pytest.raises(NotFound):
        single.client.get("/v1/blob/result-1", job="run")
    assert b"".join(single.client.read("/v1/blob/result-0", job="run")) == noise(size)
