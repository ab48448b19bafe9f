"""Chunks in an object store. Every bucket has a loopback endpoint."""

import pytest

from orch.model.errors import DataLost, SystemFailure
from orch.rundata.server.copies import Copies
from tests.history.test_archive import bucket, key_file  # noqa: F401
from tests.rundata.store.world import DAY, MIB, files_of, flip, noise, world_of

FILES = {"weights": noise(9 * MIB), "step": b"7"}


@pytest.mark.parametrize("scheme", ["s3", "gs"])
def test_nodes_use_the_bucket_directly_and_clients_never_get_its_key(bucket, scheme, tmp_path, monkeypatch):  # noqa: F811
    options = {"run_data.url": f"{scheme}://ml/prod", "run_data.endpoint": bucket.options["archive.endpoint"]}
    if scheme == "s3":
        options["run_data.credentials_file"] = key_file(tmp_path, "KEY")["archive.credentials_file"]
    with world_of(tmp_path, options=options) as world:
        world.register()
        with monkeypatch.context() as patch:
            patch.delattr(Copies, "put")
            patch.delattr(Copies, "get")
            world.store(FILES)
            assert world.generations() == [FILES]
        with world.user() as remote:
            assert files_of(remote, remote.describe().generations[0]) == FILES
        assert "Bucket" not in world.client.get("/v1/run-data/access").data
        assert (len(bucket.objects), world.copies(1)) == (4, [])
        world.purge()
        bucket.is_denied = True
        world.rounds(DAY)
        assert "status 403" in world.client.get("/v1/run-data/health").data["Servers"][0]["Error"]
        bucket.is_denied = False
        world.rounds()
        assert list(bucket.objects) == ["prod/orch-run-data"]


def test_a_directory_that_is_not_mounted_is_neither_written_nor_taken_for_lost_data(tmp_path):
    shared = tmp_path / "shared"
    with world_of(tmp_path, options={"run_data.url": str(shared)}) as world, world.node() as remote:
        world.register()
        world.store(FILES)
        assert {path.stat().st_mode & 0o077 for path in (shared, *shared.rglob("*"))} == {0}
        shared.rename(tmp_path / "away")
        for transfer in (lambda: world.store(FILES, 2), lambda: files_of(remote, remote.describe().generations[0])):
            with pytest.raises(SystemFailure, match="mount the store"):
                transfer()
        assert not shared.exists()
        (tmp_path / "away").rename(shared)
        assert world.generations() == [FILES]
        flip(next(shared.glob("*/*/*")))
        with pytest.raises(DataLost):
            world.generations()


def test_data_on_the_disks_stays_readable_when_a_store_is_named(single, tmp_path):
    single.store(FILES)
    single.stop(1)
    single.start(1, options={"run_data.url": str(tmp_path / "shared")})
    single.elect(1)
    single.store({**FILES, "step": b"8"}, 2)
    assert single.generations() == [{**FILES, "step": b"8"}, FILES]
    assert len(list(tmp_path.glob("shared/*/*/*"))) == 1
