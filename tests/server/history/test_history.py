"""Logs, outputs and records of batch jobs, after garbage collection and after the loss of a node."""

import os
import shutil

import pytest

import orch
from orch.common.protocols.messages import LeaveHost
from orch.core.run_data.protocol import DESCRIBE, Describe
from orch.core.state.workloads.job_history import saved_allocs
from orch.model.errors import Forbidden, NotFound, UserError
from orch.server.api.http import history
from orch.server.history.archive_owner import MARKER
from orch.server.options import check_server_options
from tests.support.disk import unmount_all
from tests.support.history import LONG, OUTPUT, batch, cli, maintain, stored, world_of
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

TRAIN = "echo weights > local/model; echo epoch 1; echo loss is NaN >&2; exit 3"


@pytest.fixture(scope="module")
def world(tmp_path_factory, short_rounds):
    with world_of(tmp_path_factory.mktemp("history"), {"acl_enabled": "1"}, servers=3) as made:
        yield made


def test_a_collected_job_keeps_its_status_logs_and_outputs(world, tmp_path):
    [alloc] = world.finish(batch("night", TRAIN, task=OUTPUT))
    before = world.client.get("/v1/outcome/job/night").data
    world.collect("night")
    maintain(world, later=7200)
    with pytest.raises(NotFound):  # as Nomad's clients expect
        world.client.get("/v1/job/night")
    assert world.client.get("/v1/outcome/job/night").data == before
    assert world.client.get("/v1/ui/job", job="night").data
    assert "failed" in cli(world, "status", "night")
    assert sorted(cli(world, "job", "logs", "nig").splitlines()) == ["g[0] main | epoch 1", "g[0] main | loss is NaN"]
    assert cli(world, "alloc", "logs", "-stderr", alloc[:8]) == "loss is NaN\n"
    cli(world, "job", "outputs", "-o", str(tmp_path), "night")
    assert (tmp_path / "model").read_text() == "weights\n"
    job = orch.Cluster(world.client).job("night")
    assert (job.status(), job.outcome()["ExitCode"]) == ("dead", 3)
    assert "epoch 1" in "".join(job.logs())

    cli(world, "job", "stop", "-purge", "night")
    for read in (lambda: world.log(alloc), job.outcome, lambda: world.generations("night")):
        with pytest.raises(NotFound):
            read()


def test_history_follows_the_acl_and_ends_with_its_namespace(world):
    world.client.put("/v1/namespace/team", {"Name": "team"})
    [alloc] = world.finish(batch("private", TRAIN, task=OUTPUT, Namespace="team"))
    world.collect("private", "team")
    stranger = world.client_with("stranger", 'namespace "default" { policy = "write" }')
    viewer = world.client_with("viewer", 'namespace "team" { capabilities = ["read-job"] }')
    reader = world.client_with("reader", 'namespace "team" { capabilities = ["read-logs"] }')
    assert world.log(alloc, client=reader) == b"epoch 1\n"
    assert viewer.get(f"/v1/allocation/{alloc}", history=True).data["JobID"] == "private"
    for client in (stranger, viewer):
        with pytest.raises(Forbidden):
            world.log(alloc, client=client)
        with pytest.raises(Forbidden):
            world.generations("private", "team", client)
    for path in ("/v1/job/private", "/v1/outcome/job/private", f"/v1/allocation/{alloc}", f"/v1/ui/allocation/{alloc}"):
        for namespace in ("team", "default", "*"):
            with pytest.raises((Forbidden, NotFound)):
                stranger.get(path, history=True, namespace=namespace)
    assert stranger.get("/v1/allocations", prefix=alloc[:8], history=True, namespace="*").data == []
    assert "private" not in str(stranger.get("/v1/history/jobs", namespace="*").data)

    assert max(stored(world, "team")) > 0
    world.client.delete("/v1/namespace/team")
    world.client.put("/v1/namespace/team", {"Name": "team"})
    with pytest.raises(NotFound):
        world.log(alloc)
    maintain(world, later=300)
    assert stored(world, "team") == [0, 0, 0]


def test_a_long_log_is_whole(world):
    [alloc] = world.finish(batch("long", "seq 5000"))
    world.collect("long")
    assert world.log(alloc) == LONG
    assert world.log(alloc, origin="end", offset=5) == b"5000\n"
    assert world.log(alloc, "stderr") == b""


def test_logs_outlive_the_directory_of_their_allocation(world):
    [alloc] = world.finish(batch("wiped", "echo kept"))
    wait_until(lambda: saved_allocs(world.row("wiped")))
    runner = world.parts.nodes["n1"].client.runner(alloc)
    assert runner.wait_until_finished(30)
    shutil.rmtree(runner.folders.root)
    assert world.log(alloc) == b"kept\n"


def test_a_node_that_returns_late_cannot_replace_the_kept_outputs(world):
    world.finish(batch("late", TRAIN, task=OUTPUT))
    world.collect("late")
    with pytest.raises(NotFound):
        world.do(world.parts.server.run_data.ask(DESCRIBE, Describe(job=("default", "late"), successor="next")))
    assert world.generations("late")


def test_many_tasks_share_their_pieces(world):
    allocs = world.finish(batch("many", "echo $NOMAD_ALLOC_ID", group={"Count": 12}))
    world.collect("many")
    assert [world.log(one).decode().strip() for one in allocs] == allocs
    assert not any(piece.is_partial for piece in world.row("many").logs)


def test_history_without_a_date_makes_way_for_run_data(world):
    world.client.put("/v1/namespace/small", {"Name": "small", "Policy": {"MaxStoredBytes": 20_000}})
    [alloc] = world.finish(batch("old", "head -c 4000 /dev/urandom", Namespace="small"))
    world.collect("old", "small")
    assert max(stored(world, "small")) > 4000
    world.client.put("/v1/blob/part-0", os.urandom(19_000), namespace="small", job="next")
    wait_until(lambda: world.row("old") is None)
    maintain(world, later=600)
    assert max(stored(world, "small")) == 19_000
    with pytest.raises(NotFound):
        world.log(alloc)


def test_a_lost_node_leaves_the_output_of_its_running_task(tmp_path, request):
    request.addfinalizer(lambda: unmount_all(tmp_path))
    with world_of(tmp_path, {}) as world:
        world.submit(batch("spot", f"echo step 1; for _ in $(seq 600); do test -e {tmp_path}/end || sleep 0.1; done"))
        [piece] = wait_until(lambda: (row := world.row("spot")) and row.logs)
        [alloc] = world.client.get("/v1/job/spot/allocations").data

        world.parts.peers.remove("node-n1")
        world.do(world.parts.nodes.pop("n1").close())
        (tmp_path / "end").touch()
        world.client.put(f"/v1/node/{piece.node_id}/purge")
        wait_until(lambda: world.client.get(f"/v1/allocation/{alloc['ID']}").data["ClientStatus"] == "lost")
        assert world.log(alloc["ID"]) == b"step 1\n[orch: the node was lost, and later output with it]\n"


@pytest.mark.parametrize("how", ["drain", "leave"])
def test_a_node_is_released_only_after_its_logs_are_stored(tmp_path, monkeypatch, how):
    monkeypatch.setattr("orch.server.history.keeper.ROUND_SECONDS", 3.0)
    with world_of(tmp_path, {}) as world:
        [alloc] = world.finish(batch("last", "echo done"))
        node = world.parts.nodes["n1"]
        if how == "drain":
            path = f"/v1/node/{node.client.node_id}"
            world.client.put(f"{path}/drain", {"DrainSpec": {"Deadline": 10**12}})
            wait_until(lambda: not world.client.get(path).data["Drain"])
        else:
            wait_until(lambda: not world.do(node.leave(LeaveHost())))
            del world.parts.nodes["n1"]
        assert alloc[:13] in saved_allocs(world.row("last"))
        world.parts.peers.remove("node-n1")
        assert world.log(alloc) == b"done\n"


def test_the_archive_keeps_everything_and_recovers_from_a_failure(tmp_path):
    archive = tmp_path / "archive"
    archive.write_text("not a directory")
    options = {"archive.url": str(archive), "history.max_mb": "1"}
    with world_of(tmp_path, options) as world:
        [alloc] = world.finish(batch("big", "seq 5000; head -c 2000000 /dev/urandom > local/model", task=OUTPUT))
        wait_until(lambda: (row := world.row("big")) and row.record and saved_allocs(row))
        assert world.client.get("/v1/outcome/job/big").data["Status"] == "complete"
        assert all(piece.awaits_archive for piece in world.row("big").pieces)
        archive.unlink()
        wait_until(lambda: all(piece.is_archived for piece in world.row("big").pieces))
        world.collect("big")
        wait_until(lambda: not world.row("big").output_bytes)
        maintain(world, later=300)
        assert stored(world, "default")[0] < 1 << 20
        assert world.log(alloc) == LONG
        assert world.log(alloc, offset=len(LONG) - 5) == b"5000\n"
        cli(world, "job", "outputs", "-o", str(tmp_path / "out"), "big")
        assert (tmp_path / "out/model").stat().st_size == 2_000_000
        maintain(world, later=3600)
        assert stored(world, "default")[0] < 1 << 20, "the copy for the download is deleted again"
        assert not any(path.stat().st_mode & 0o077 for path in (archive, *archive.rglob("*")))
        archive.chmod(0o755)
        checks = {check["ID"]: check for check in world.client.get("/v1/operator/hardening").data}
        assert str(archive) in checks["file-modes"]["Detail"]
        world.client.delete("/v1/job/big", purge=True)
        wait_until(lambda: world.row("big") is None)
        assert [one.name for one in archive.rglob("*") if one.is_file()] == [MARKER]


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"archive.url": "logs"}, "an absolute path"),
        ({"archive.url": "s3://key:secret@bucket"}, "s3://BUCKET"),
        ({"archive.retention": "24h"}, "without the server option archive.url"),
        ({"history.max_mb": "0"}, "from 1 to"),
    ],
)
def test_invalid_options_are_rejected(options, problem):
    with pytest.raises(UserError, match=problem):
        check_server_options(options)


def test_the_logs_of_a_collected_job_restore_its_record_once(world, monkeypatch):
    world.finish(batch("quiet", "echo only stdout"))
    world.collect("quiet")
    restored, restore = [], history._restored
    monkeypatch.setattr(history, "_restored", lambda *given: restored.append(given) or restore(*given))
    assert "only stdout" in cli(world, "job", "logs", "quiet")
    assert len(restored) == 1
