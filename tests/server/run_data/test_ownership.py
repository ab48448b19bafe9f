"""Only the cluster that a store names writes and deletes there."""

import asyncio
from contextlib import contextmanager, nullcontext
from random import Random
from types import SimpleNamespace

import pytest

from orch.cli.main import main
from orch.common.clock import Sources
from orch.core.run_data import marker
from orch.model.errors import Conflict, Unavailable
from orch.model.levels import Release
from orch.server.run_data.owner_rule import confirm_owner
from orch.server.run_data.ownership import Ownership
from orch.server.run_data.sweeps import Sweeps
from tests.server.run_data.parts import bucket_world, parts_of
from tests.support.bucket import bucket  # noqa: F401
from tests.support.store_world import DAY, MIB, noise, send, world_of
from tests.support.wait import wait_until

FILES = {"weights": noise(MIB)}
OTHER = {"weights": noise(MIB, 1)}
OLD_MARKER = b"Run data of an orch cluster.\n"


@pytest.fixture
def options(bucket):  # noqa: F811
    return {"run_data.url": "s3://ml/prod", "run_data.endpoint": bucket.options["archive.endpoint"]}


def operator(world, words, *arguments):
    assert main(["operator", *words.split(), "-address", world.cluster.address, *map(str, arguments)]) == 0


@pytest.mark.parametrize(("kind", "is_old"), [("backup", False), ("snapshot", False), ("backup", True)])
def test_a_restored_cluster_only_reads_until_it_takes_over(bucket, options, tmp_path, capsys, kind, is_old):  # noqa: F811
    with world_of(tmp_path / "a", options=options) as original, world_of(tmp_path / "b", options=options) as drill:
        original.register()
        original.store(FILES)
        operator(original, f"{kind} save", tmp_path / "saved")
        if is_old:
            bucket.objects["prod/orch-run-data"] = OLD_MARKER
        before = dict(bucket.objects)
        operator(drill, f"{kind} restore", tmp_path / "saved")
        assert marker.TAKE_OVER in capsys.readouterr().err
        assert drill.generations() == [FILES]
        with drill.user("new") as remote, pytest.raises(Conflict, match="belongs to"):
            send(remote, OTHER)
        drill.purge()
        drill.rounds(2 * DAY)
        assert "belongs to" in drill.client.get("/v1/run-data/health").data["Servers"][0]["Error"]
        assert bucket.objects == before
        operator(drill, "run-data take-over")
        drill.rounds()
        assert list(bucket.objects) == ["prod/orch-run-data"]
        assert drill.store(OTHER) == MIB
        with pytest.raises(Unavailable, match="belongs to"):
            original.store(OTHER, 2)


def test_a_mistyped_prefix_gets_no_object(bucket, options, tmp_path):  # noqa: F811
    with world_of(tmp_path, options=options) as world:
        world.register()
        world.store(FILES)
        world.stop(1)
        world.start(1, options={**options, "run_data.url": "s3://ml/prdo"})
        world.elect(1)
        with pytest.raises(Unavailable, match=r"correct run_data\.url"):
            world.store(OTHER, 2)
        assert all(name.startswith("prod/") for name in bucket.objects)


@pytest.mark.parametrize("occasion", ["upload", "round", "finalize"])
def test_a_cluster_from_level_4_adds_its_name_to_the_marker(bucket, options, tmp_path, monkeypatch, occasion):  # noqa: F811
    with old_world(tmp_path, monkeypatch, 4, options) as world:
        bucket.objects["prod/orch-run-data"] = OLD_MARKER
        if occasion == "upload":
            world.store(FILES)
        elif occasion == "round":
            world.rounds()
        else:
            operator(world, "upgrade finalize")
        assert marker.owner_in(bucket.objects["prod/orch-run-data"]) == world.parts.cluster_id


@contextmanager
def old_world(directory, monkeypatch, level, options):
    """A cluster that was created at this level, and has been restarted with this release."""
    with monkeypatch.context() as patch:
        patch.setattr("orch.actors.server.Sources", lambda: Sources(release=Release(oldest=level, newest=level)))
        with world_of(directory, options=options) as world:
            wait_until(lambda: world.cluster.read(lambda state: state.cluster_id))
    with world_of(directory, options=options) as world:
        yield world


@pytest.mark.parametrize(("level", "is_claimed"), [(4, True), (5, False), (6, False)])
def test_a_store_without_an_owner_is_mounted_after_the_level_has_risen(tmp_path, monkeypatch, level, is_claimed):
    options = {"run_data.url": str(tmp_path / "shared")}
    with old_world(tmp_path / "cluster", monkeypatch, level, options) as world:
        world.stop(1)
        (tmp_path / "shared").mkdir(exist_ok=True)
        (tmp_path / "shared" / marker.NAME).write_bytes(OLD_MARKER)
        world.start(1, options=options)
        world.elect(1)
        ownership = world.parts.server.run_data.ownership
        assert (world.do(ownership.problem(expects_marker=True)) == "") == is_claimed
        with nullcontext() if is_claimed else pytest.raises(Unavailable, match="take-over"):
            world.do(ownership.confirm())
        assert bool(marker.owner_in((tmp_path / "shared" / marker.NAME).read_bytes())) == is_claimed


def test_no_store_is_inherited_after_finalize(bucket, options, tmp_path, monkeypatch):  # noqa: F811
    with old_world(tmp_path, monkeypatch, 4, options) as world:
        operator(world, "upgrade finalize")
        bucket.objects["prod/orch-run-data"] = OLD_MARKER
        with pytest.raises(Unavailable, match="take-over"):
            world.do(world.parts.server.run_data.ownership.confirm())


def test_a_damaged_marker_still_counts_as_a_marker_and_gives_a_printable_owner():
    rng = Random(0)
    for _ in range(2000):
        content = bytearray(marker.encode("0123456789abcdef"))
        content[rng.randrange(len(content))] = rng.randrange(256)
        assert marker.owner_in(bytes(content)).isprintable()


def test_queued_deletions_expect_the_marker_and_a_new_cluster_refuses_a_store_without_an_owner(tmp_path):
    with bucket_world(tmp_path) as world:
        world.purge()
        parts = parts_of(world)
        world.do(Sweeps(parts.host, parts.workers, parts.copies, {}).sweep(DAY, is_full=False))
        after_a_restart = Ownership(parts.host, parts.copies)
        assert after_a_restart.expects_marker()
        (tmp_path / "shared" / marker.NAME).write_bytes(OLD_MARKER)
        assert world.do(after_a_restart.problem(expects_marker=True))


async def test_a_store_that_a_concurrent_write_has_claimed_is_not_taken_for_unmounted():
    owners = ["own", None]
    store = SimpleNamespace(
        owner=lambda: asyncio.sleep(0, owners.pop()),
        has_unmarked_data=lambda: asyncio.sleep(0, True),
        expects_marker=lambda: True,
        rejection=lambda owner: marker.rejection("s3://ml", owner, "own"),
    )
    assert await confirm_owner(store, lambda: asyncio.sleep(0), will_write=True)


def test_a_marker_with_windows_line_ends_names_its_owner():
    assert marker.owner_in(marker.encode("a-1").replace(b"\n", b"\r\n")) == "a-1"
