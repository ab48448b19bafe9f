"""Versions that are made from stored files, and what users say about a version afterwards."""

import pytest

import orch
from tests.named_data.teams import failure

pytestmark = pytest.mark.slow


def test_an_output_gets_a_name_afterwards_and_outlasts_its_job(team):
    team.put("corpus", {"f": "text"})
    options = {"Inputs": ["corpus:local/in"], "Outputs": ["local/out", "local/score"]}
    job = team.submit("train", "mkdir out; cp in/f out/w; echo 1 > score", options).wait("complete", 60)
    version = team.data.put("model", "job:train:out")
    assert (version.ref, version.size, version.job_id, version.inputs) == ("model@1", 4, "train", ("corpus@1",))
    job.stop(purge=True)
    assert team.read("model") == {"w": b"text"}


def test_the_output_of_a_failed_run_gets_no_name(team):
    failure(team.submit("train", "mkdir out; echo half > out/w; exit 1", {"Outputs": ["local/out"]}))
    with pytest.raises(orch.BadRequest, match="has not succeeded"):
        team.data.put("model", "job:train:out")
    assert team.data.list() == []


def test_files_are_added_to_a_version_that_is_not_here(team):
    team.put("corpus", {"day/1": "one", "index": "old", "a/b": "below", "c": "file"})
    team.write({"day/2": "two", "index": "new", "a": "file", "c/d": "below"}, "more")
    assert team.cli("data", "put", "-base", "corpus", "corpus", "more") == "corpus@2\n"
    assert team.data.show("corpus@2").versions[0].inputs == ("corpus@1",)
    team.data.delete("corpus@1")
    assert team.read("corpus") == {"day/1": b"one", "day/2": b"two", "index": b"new", "a": b"file", "c/d": b"below"}


def test_a_version_has_a_note_and_metadata(team):
    team.put("model", {"w": "1"})
    team.data.note("model", "first\x1b[2J try", meta={"loss": 0.5, "seed": 1})
    team.cli("data", "note", "-meta", "seed=", "-meta", "rate=3e-4", "model")
    assert "first\\x1b[2J try loss=0.5 rate=3e-4\n" in team.cli("data", "show", "model")
    with pytest.raises(orch.BadRequest, match="characters together"):
        team.data.note("model", "x" * 20_000)
    team.data.note("model", "")
    (version,) = team.data.show("model").versions
    assert (version.note, version.meta) == ("", {"loss": "0.5", "rate": "3e-4"})


def test_the_uis_list_of_files_follows_the_sharing(team, world, tmp_path):
    def listed(reader):
        return reader.cluster.client.get("/v1/tree", data=f"{team.name}/set@1").data["Items"]

    other = type(team)(world, tmp_path)
    team.put("set", {"d/a": "12"})
    with pytest.raises(orch.OrchError, match="set"):
        listed(other)
    team.data.share("set", other.name)
    assert listed(team) == listed(other) == [{"Name": "d/a", "Size": 2}]
