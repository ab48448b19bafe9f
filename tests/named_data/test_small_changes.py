"""What a new version costs the store and a node, and what another team gets of reused packs."""

import os

import pytest
from msgspec.structs import replace

import orch
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender, read_files
from orch.core.run_data import manifest_pages
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import Entry, Manifest, chunks_of
from orch.core.state.run_data import stored
from orch.model.errors import StorageError
from orch.model.util.sizes import MIB
from orch.node.run_data.tasks import input_room
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.versions import SharedVersion, open_chunks, own_manifests
from orch.server.api.routes import version_files
from tests.named_data.teams import Team, failure, output
from tests.support.steered_run import PINNED

IMAGES = {f"train/{number}": os.urandom(10_000) for number in range(10)}


def stored_bytes(team):
    return team.world.cluster.read(stored.usage)[team.name]


def stored_entries(team, ref):
    client = team.cluster.client
    with open_chunks(client) as remote:
        return tree_entries(read_files(remote, own_manifests(client, ref)))


@pytest.fixture
def other(world, tmp_path):
    return Team(world, tmp_path)


def test_removed_and_moved_files_store_nothing_again_until_half_of_their_pack_is_unused(team):
    team.put("images", IMAGES)
    before = stored_bytes(team)
    moved = {path.replace("train/1", "val/1"): content for path, content in list(IMAGES.items())[1:]}
    assert team.read(team.put("images", {**moved, "new": b"new"})) == {**moved, "new": b"new"}
    assert stored_bytes(team) - before < 5000
    few = dict(list(moved.items())[:4])
    assert team.read(team.put("images", few)) == few
    team.data.delete("images@1")
    team.data.delete("images@2")
    assert 40_000 <= stored_bytes(team) < 45_000


def test_a_base_keeps_its_packs_although_they_are_mostly_unused(team):
    team.put("images", IMAGES)
    replaced = dict.fromkeys(list(IMAGES)[1:], b"replaced")
    team.data.put("images", team.write(replaced, "added"), base="images")
    assert team.read("images") == {**IMAGES, **replaced}


def test_a_pack_that_the_store_has_lost_is_not_reused(team, monkeypatch):
    first = chunks_of(stored_entries(team, team.put("images", IMAGES)))
    monkeypatch.setattr(Remote, "look_for", lambda _, digests: set(digests))
    second = chunks_of(stored_entries(team, team.put("images", dict(list(IMAGES.items())[1:]))))
    assert set(first).isdisjoint(second)


def test_a_token_that_cannot_read_the_previous_version_can_put(team, world):
    team.put("images", IMAGES)
    rules = f'namespace "{team.name}" {{\n capabilities = ["submit-job"]\n}}'
    token = world.client_with(f"{team.name}-writer", rules).token
    writer = orch.Cluster(Client(world.address, token=token, namespace=team.name))
    assert writer.data.put("images", team.write(IMAGES, "again")).ref == "images@2"


def test_another_team_gets_nothing_of_a_removed_file_that_is_still_in_a_pack(team, other, monkeypatch):
    monkeypatch.setattr(manifest_pages, "PAGE_ENTRIES", 4)
    team.put("images", {**IMAGES, "train/5-private": b"SECRET"})
    (pack,) = chunks_of(stored_entries(team, "images"))
    assert chunks_of(stored_entries(team, team.put("images", IMAGES))) == [pack]
    team.data.delete("images@1")
    team.data.share("images", other.name)
    ref, client = f"{team.name}/images@2", other.cluster.client
    assert other.read(ref) == IMAGES
    shared = SharedVersion(client, ref)
    (block,) = chunks_of(shared.manifest.entries)
    assert shared.get(block) == b"".join(IMAGES.values())
    for digest in (pack, digest_of(b"SECRET"), (2).to_bytes(32)):
        with pytest.raises(orch.NotFound, match="no block"):
            list(client.read(f"/v1/run-data/shared/{ref}", digest=digest.hex()))
    team.data.share("images", other.name, revoke=True)
    with pytest.raises(orch.NotFound, match="shares no data"):
        shared.get(block)


def test_a_wrong_block_is_noticed(team, other, monkeypatch):
    team.put("images", IMAGES)
    team.data.share("images", other.name)
    monkeypatch.setattr(version_files.Block, "cut_from", lambda _, content: content[::-1])
    with pytest.raises(StorageError, match="does not match"):
        other.read(f"{team.name}/images")


def test_another_team_does_not_get_the_losing_file_of_a_rank(team, other, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.storer.check_group", lambda *_: None)  # as in release 0.6.0
    script = "mkdir out; echo rank$NOMAD_ALLOC_INDEX > out/same"
    team.submit("ranks", script, {"Publish": ["model:local/out"]}, group={"Count": 2}).wait("complete")
    assert len(own_manifests(team.cluster.client, "model")) == 2
    team.data.share("model", other.name)
    shared = SharedVersion(other.cluster.client, f"{team.name}/model@1")
    assert [shared.get(entry.chunks) for entry in shared.manifest.entries] == [team.read("model")["same"]]


def test_a_manifest_beyond_the_limit_is_not_read_for_another_team(team, other, monkeypatch):
    team.put("images", IMAGES)
    team.data.share("images", other.name)
    monkeypatch.setattr(version_files, "MAX_MANIFEST_BYTES", 100)
    with pytest.raises(orch.BadRequest, match="too many files"):
        other.data.files(f"{team.name}/images")


def test_a_node_fetches_and_needs_room_for_only_the_new_files_of_a_version(team, monkeypatch):
    def get(remote, digest, get=Remote.get):
        fetched.append(len(content := get(remote, digest)))
        return content

    def note_room(room, shared, directory, total, written=0, make=input_room.InputRoom.__init__):
        needed.append(total - written)
        make(room, shared, directory, total, written)

    def read(job_id):
        return output(team.submit(job_id, "cat in/* | wc -c", {"Inputs": ["shards:local/in"]}, **PINNED))

    fetched, needed = [], []
    team.data.put("shards", team.write({"large": os.urandom(2 * MIB), "small": b"small"}, "shards"))
    assert read("first") == str(2 * MIB + 5)
    team.data.put("shards", team.write({"more": b"more"}, "shards"))
    monkeypatch.setattr(Remote, "get", get)
    monkeypatch.setattr(input_room.InputRoom, "__init__", note_room)
    assert read("second") == str(2 * MIB + 9)
    assert (fetched, needed[0]) == ([4], 4)
    assert len({(tree / "large").stat().st_ino for tree in team.trees()}) == 1


def test_a_stated_size_of_0_passes_neither_the_quota_nor_the_check_of_a_nodes_disk(team, world, monkeypatch):
    def understate(sender, manifest, *arguments, finish=Sender.finish):
        return replace(finish(sender, manifest, *arguments), file_bytes=0)

    def enlarge(sender, _manifest, *arguments):
        chunks = sender.add(bytes(8 * MIB)) * 2**17
        copies = (Entry(b"%d" % number, size=2**40, digest=bytes(32), chunks=chunks) for number in range(2))
        return understate(sender, Manifest.plain(copies), *arguments)

    monkeypatch.setattr(Sender, "finish", understate)
    with pytest.raises(orch.BadRequest, match="states 0 bytes, but its files have 1:"):
        team.put("small", {"file": "x"})
    monkeypatch.setattr("orch.server.api.routes.named_data.MAX_CHECKED_BYTES", 0)  # as for a very long manifest
    monkeypatch.setattr(Sender, "finish", enlarge)
    assert team.data.show(team.put("huge", {"file": "x"})).versions[0].size == 0
    reader = team.submit("reader", "true", {"Inputs": ["huge:local/in"]}, **PINNED)
    assert f"{2 * 2**20} MiB more of the node's disk" in failure(reader)
    team.data.delete("huge@1")
    monkeypatch.setattr(Sender, "finish", understate)
    world.client.put(f"/v1/namespace/{team.name}", {"Name": team.name, "Policy": {"MaxStoredBytes": 3 * MIB}})
    team.put("first", {"weights": os.urandom(2 * MIB)})
    with pytest.raises(orch.BadRequest, match="max_stored_bytes"):
        team.put("second", {"weights": os.urandom(2 * MIB)})
