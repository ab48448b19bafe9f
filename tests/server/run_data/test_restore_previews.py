"""What the servers say that a restore would do."""

import asyncio

import msgspec
import pytest

from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.protocol import RestorePreview
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.server.run_data.sweeps import Sweeps
from tests.server.run_data.parts import SIZED, bucket_world, mark, parts_of, reserved
from tests.server.run_data.segments import store
from tests.support.store_world import DAY, world_of

OLD = {"a": b"old", "b": b"shared"}


def snapshot_of(world):
    return b"".join(world.client.read("/v1/operator/snapshot"))


def preview(world, snapshot):
    return msgspec.convert(world.client.put("/v1/operator/snapshot/preview", snapshot).data, RestorePreview)


def lose(directory, content):
    next(directory.rglob(f"{digest_of(content).hex()}-*")).unlink()


@pytest.mark.parametrize("min_rows", [2, 99])
def test_a_job_is_rewound_only_for_a_loss_that_the_snapshot_does_not_share(single, tmp_path, monkeypatch, min_rows):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", min_rows)
    store(single, OLD)
    snapshot = snapshot_of(single)
    store(single, OLD | {"a": b"new"}, 2)
    single.register("later")
    store(single, {"c": b"later"}, job="later")
    plan = preview(single, snapshot)
    assert [owner[1] for owner, size in plan.set_aside if size] == ["later"]
    assert not (plan.missing or plan.rewound or plan.store_problem or plan.is_store_unused)
    for content, rewound in ((b"shared", []), (b"new", ["run"])):
        lose(tmp_path, content)
        plan = preview(single, snapshot)
        assert [digest for _, digest in plan.missing] == [digest_of(b"shared")]
        assert [loss.missing_bytes for loss in plan.losses] == [6] * (min_rows == 2)
        assert [owner[1] for owner in plan.rewound] == rewound


def test_a_new_cluster_finds_the_objects_of_a_lost_cluster_only_in_the_same_bucket(single, tmp_path, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
    options = {"run_data.url": str(tmp_path / "shared")}
    with world_of(tmp_path / "old", options=options) as old:
        old.register()
        store(old, OLD)
        snapshot = snapshot_of(old)
    lose(tmp_path, b"old")
    assert [loss.missing_bytes for loss in preview(single, snapshot).losses] == [9]
    with world_of(tmp_path / "new", options=options) as new:
        plan = preview(new, snapshot)
        assert [digest for _, digest in plan.missing] == [digest_of(b"old")] and not plan.is_store_unused
        (tmp_path / "shared").rename(tmp_path / "unmounted")
        plan = preview(new, snapshot)
        assert "lacks its file" in plan.store_problem and plan.is_store_unused


def test_history_is_not_set_aside_and_a_lost_segment_rewinds_its_job(single, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    store(single, OLD)
    snapshot = snapshot_of(single)
    store(single, SIZED, 2)
    single.do(single.parts.server.run_data.contents.write(("default", key_of(HISTORY_OWNER), 0), {"piece": b"1"}))
    mark(single, "lost")
    plan = preview(single, snapshot)
    assert (plan.set_aside, [owner[1] for owner in plan.rewound]) == ((), ["run"])


def test_a_repeated_upload_is_set_aside_only_if_it_differs(single):
    def upload(**blobs):
        for job, content in blobs.items():
            with single.node(job) as remote:
                remote.call(protocol.DISCARD, protocol.Describe(job=("default", job)))
            single.client.put("/v1/blob/input", content, job=job)

    upload(same=b"1", changed=b"1")
    snapshot = snapshot_of(single)
    upload(same=b"1", changed=b"22")
    assert [(owner[1], size) for owner, size in preview(single, snapshot).set_aside] == [("changed", 2)]


def test_a_job_without_data_in_the_snapshot_has_nothing_to_rewind_to(single, tmp_path):
    snapshot = snapshot_of(single)
    store(single, OLD)
    lose(tmp_path, b"old")
    assert preview(single, snapshot).rewound == ()


def test_an_object_that_waits_for_its_deletion_is_missing_and_an_unsent_member_is_not(tmp_path, monkeypatch):
    with bucket_world(tmp_path) as world:
        monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 2)
        monkeypatch.setattr("orch.core.run_data.folds.MAX_UNUSED_ROWS", 1)
        assert len(reserved(world, b"unsent", b"also unsent")) == 2
        parts = parts_of(world)
        world.do(parts.folding.fold_rows())
        snapshot = snapshot_of(world)
        assert preview(world, snapshot).missing == ()
        world.purge()
        world.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(DAY, is_full=False))
        assert {digest for _, digest in preview(world, snapshot).missing} >= set(map(digest_of, SIZED.values()))


def test_no_job_is_rewound_for_a_chunk_that_only_seems_absent(single, monkeypatch):
    store(single, OLD)
    snapshot = snapshot_of(single)
    store(single, SIZED, 2)
    monkeypatch.setattr(parts_of(single).durability, "absent", lambda wanted: asyncio.sleep(0, wanted))
    assert preview(single, snapshot).rewound == ()
