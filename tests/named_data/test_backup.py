"""Names in backups and snapshots."""

import os
from typing import get_args

import pytest

import orch
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.state.run_data import stored
from orch.model.run_data.stored import RecordKind
from tests.named_data.teams import Team, output
from tests.support.backups import command as command
from tests.support.history import batch, maintain, world_of
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
ACL = {"acl_enabled": "true"}


def test_a_model_outlasts_its_job_and_moves_to_new_hosts_in_a_backup(tmp_path, command):
    corpus = os.urandom(2 << 20)
    with world_of(tmp_path / "old", ACL) as old:
        team = Team(old, tmp_path)
        team.put("corpus", {"text": corpus})
        options = {"Inputs": ["corpus:local/data"], "Publish": ["model:local/out"]}
        job = team.submit("train", "mkdir out; cat data/text data/text > out/w", options).wait("complete")
        team.data.tag("model", "best")
        old.collect(job.id, team.name)
        job.stop(purge=True)
        maintain(old, 10**8)
        before = team.data.show("model")
        command(old, "operator backup save", tmp_path / "backup")
    with world_of(tmp_path / "new", ACL) as new:
        warnings = command(new, "operator snapshot restore", "-dry-run", tmp_path / "backup/state.snap").err
        assert f"missing for data model@1 in namespace '{team.name}': its files" in warnings
        command(new, "operator backup restore", tmp_path / "backup")
        new.client, new.token = orch.Client(new.address, token=old.token), old.token
        team.connect(new)
        assert team.data.show("model") == before
        assert team.read("model@best") == {"w": corpus * 2}
        assert output(team.submit("serve", "wc -c < in/w", {"Inputs": ["model@best:local/in"]})) == str(4 << 20)

        command(new, "operator snapshot save", tmp_path / "earlier.snap")
        assert team.put("model", {"w": "undone"}) == "model@2"
        assert "run data of data model@2" in command(new, "operator snapshot restore", tmp_path / "earlier.snap").err
        assert team.put("model", {"w": "next"}) == "model@3"


ITEM = """
[ $ORCH_ARRAY_INDEX != 1 ] || [ -e $ORCH_CHECKPOINT_DIR/tried ] || { touch $ORCH_CHECKPOINT_DIR/tried; exit 3; }
mkdir out; echo done > out/$ORCH_ARRAY_INDEX
"""
TRAIN = "cat data/f >> ckpt/seen; test $(wc -l < ckpt/seen) = 2; mkdir out; cp ckpt/seen out"
VALUE_BYTES = 1 << 20


def submit_map(settings, repaired):
    """The middle call fails until the file `repaired` exists. Each value is large enough for a blob."""

    @orch.function(**settings)
    def repeat(number):
        if number == 1 and not repaired.exists():
            raise RuntimeError("not repaired")
        return bytes([number]) * VALUE_BYTES

    return repeat.map(range(3))


def stored_kinds(world):
    """The kinds of the records, and `segment` if the chunk index has objects."""
    kinds = world.cluster.read(lambda state: {record.kind for record in stored.records(state).values()})
    return kinds | ({"segment"} if world.cluster.read(lambda state: len(stored.segments(state))) else set())


@pytest.mark.parametrize("old_starts", [1, 3])
def test_every_stored_kind_continues_in_a_younger_cluster_and_outlasts_a_restart(
    tmp_path, command, monkeypatch, old_starts
):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 3)
    for _ in range(old_starts - 1):  # each start raises the Raft term
        with world_of(tmp_path / "old", {}, nodes=0) as old:
            old.client.put("/v1/var/start", {"Items": {"k": "v"}})
    small = {"memory": 200, "cpu": 20, "working_dir": tmp_path / "project"}
    (tmp_path / "project").mkdir()
    (tmp_path / "f").write_text("text\n")
    weights = [os.urandom(3 * CHUNK_BYTES) for _ in range(2)]
    train = {"inputs": ["corpus:data"], "checkpoint": "ckpt", "publish": ["model:out"]}
    node = {"python.isolate": "0"}  # so the map sees the file that repairs it

    def write_other_kinds(world, number):
        """A version with a segment, a tag and a note; a variable; and a job for history."""
        data = orch.Cluster(world.client).data
        (tmp_path / "w").write_bytes(weights[number - 1])
        ref = data.put("weights", tmp_path / "w").ref
        data.tag(ref, "best")
        data.note(ref, f"note {number}")
        world.client.put("/v1/var/shared", {"Items": {"number": str(number)}})
        return world.finish(batch(f"past-{number}", f"echo log {number}"))[0]

    with world_of(tmp_path / "old", {}, node=node) as old:
        allocs = [write_other_kinds(old, 1)]
        old.collect("past-1")
        cluster = orch.Cluster(old.client)
        cluster.data.put("corpus", tmp_path / "f")
        settings = {"cluster": cluster, **small}
        array = orch.run_command("sh", "-ec", ITEM, array=range(3), max_parallel=1, publish=["items:out"], **settings)
        calls = submit_map(settings, tmp_path / "repaired")
        first = orch.run_command("sh", "-ec", "mkdir -p ckpt; touch ckpt/seen", checkpoint="ckpt", **settings)
        training = orch.run_command("sh", "-ec", TRAIN, resume=first.wait("complete"), **train, **settings)
        wait_until(lambda: all(run.status() == "dead" for run in (array, calls, training)))
        assert calls.progress().failed == 1
        assert stored_kinds(old) == {*get_args(RecordKind), "segment"}
        command(old, "operator backup save", tmp_path / "backup")
    (tmp_path / "repaired").touch()
    with world_of(tmp_path / "new", {}, node=node) as new:
        command(new, "operator backup restore", tmp_path / "backup")
        cluster = orch.Cluster(new.client)
        command(new, "job retry", array.id)
        cluster.job(calls.id).retry_failed(60).wait("complete", 60)
        orch.run_command("sh", "-ec", TRAIN, resume=training.id, cluster=cluster, **train, **small)
        wait_until(lambda: len(cluster.data.list()) == 4, "the versions of both runs", timeout=60)
        assert cluster.data.put("corpus", tmp_path / "f").ref == "corpus@2"
        allocs.append(write_other_kinds(new, 2))
    with world_of(tmp_path / "new", {}, node=node) as restarted:
        cluster = orch.Cluster(restarted.client)
        assert [item.exit_code for item in cluster.job(array.id).items()] == [0, 0, 0]
        assert list(cluster.job(calls.id).results(60)) == [bytes([number]) * VALUE_BYTES for number in range(3)]
        assert cluster.data.files("items") == {"0": 5, "1": 5, "2": 5}
        assert cluster.data.files("model") == {"seen": 10}
        assert cluster.data.show("corpus").version_count == 2
        versions = cluster.data.show("weights").versions
        assert [(version.note, version.tags) for version in versions] == [("note 2", ("best",)), ("note 1", ())]
        assert [cluster.data.get(f"weights@{number}", tmp_path / "got")[0].read_bytes() for number in (1, 2)] == weights
        assert restarted.client.get("/v1/var/shared").data["Items"] == {"number": "2"}
        restarted.collect("past-2")
        assert [restarted.log(alloc) for alloc in allocs] == [b"log 1\n", b"log 2\n"]
