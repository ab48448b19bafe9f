"""Only the cluster that an archive's marker names writes or deletes there."""

import pytest

from orch.cli.main import main
from orch.model.errors import BadRequest, Unavailable
from orch.server.history.archive_owner import MARKER, TAKE_OVER
from tests.server.history.archive_state import collected, is_archived
from tests.support.history import world_of
from tests.support.wait import wait_until


def operator(world, *words):
    assert main(["operator", *words[:2], "-address", world.address, *map(str, words[2:])]) == 0


def error(world):
    return world.client.get("/v1/history/health").data["Error"]


def objects(archive):
    return {path: path.read_bytes() for path in archive.rglob("*") if path.is_file()}


def archived(world, name):
    alloc = collected(world, name, f"echo {name}")
    wait_until(lambda: is_archived(world, name))
    return alloc


def test_a_restored_cluster_only_reads_until_it_takes_over(tmp_path):
    archive = tmp_path / "archive"
    options = {"archive.url": str(archive)}
    with world_of(tmp_path / "a", options) as original, world_of(tmp_path / "b", options) as drill:
        archived(original, "kept")
        archived(drill, "unrelated")  # before the restore, the cluster has a directory of its own
        operator(original, "backup", "save", tmp_path / "saved")
        operator(drill, "backup", "restore", tmp_path / "saved")
        before = objects(archive)
        drill.client.delete("/v1/job/kept", purge=True)
        wait_until(lambda: "belongs to cluster" in error(drill))
        assert objects(archive) == before
        operator(drill, "archive", "take-over")
        wait_until(lambda: drill.row("kept") is None and not error(drill))
        assert objects(archive).keys() < before.keys()
        collected(original, "later", "true")
        wait_until(lambda: "belongs to cluster" in error(original))


def test_a_mistyped_prefix_gets_no_object(tmp_path):
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive)}) as world:
        archived(world, "first")
        archive.rename(tmp_path / "the real archive")
        world.parts.server.history.archive_owner._owned_directory = ""  # as after a restart
        collected(world, "second", "true")
        wait_until(lambda: TAKE_OVER in error(world))
        assert "correct archive.url" in error(world) and not objects(archive)
        operator(world, "archive", "take-over")
        wait_until(lambda: is_archived(world, "second"))


def test_an_archive_of_an_earlier_release_is_inherited_only_before_the_upgrade_is_final(tmp_path, monkeypatch):
    with world_of(tmp_path, {"archive.url": str(tmp_path / "archive")}) as world:
        archived(world, "first")
        [path] = tmp_path.glob(f"archive/*/{MARKER}")
        path.unlink()
        with pytest.raises(Unavailable, match=r"release 0\.4\.0"):
            world.do(world.parts.server.history.archive_owner.confirm())
        monkeypatch.setattr("orch.formats.unowned_stores.UnownedStores.may_claim", lambda *_: True)
        world.client.put("/v1/operator/upgrade/finalize")
        assert path.exists()


def test_a_takeover_needs_an_archive(tmp_path):
    with world_of(tmp_path, {}) as world, pytest.raises(BadRequest, match=r"archive\.url is not set"):
        world.client.put("/v1/operator/archive/take-over")
