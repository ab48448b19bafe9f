"""Files of several origins meet in one directory: those of two ranks, of an upload and a run, or of two versions."""

import subprocess

import pytest

import orch
from orch.common.run_data.transfer import Sender
from orch.model.run_data.stored import INPUT_NAME, DataRecord
from orch.sdk.launch.transfers import open_store
from tests.named_data.teams import failure, stderr
from tests.support.steered_run import GANG

pytestmark = pytest.mark.slow
PUBLISH = {"Publish": ["model:local/out"]}


def test_a_gang_counts_a_file_once_and_fails_if_its_ranks_differ(team):
    job = team.submit("differs", "mkdir out; echo $NOMAD_ALLOC_INDEX > out/loss", PUBLISH, **GANG)
    assert "different contents to local/out/loss" in failure(job)
    assert team.data.list() == []
    team.submit("gang", "mkdir out; echo same > out/w", PUBLISH, **GANG).wait("complete", 60)
    assert team.data.show("model").versions[0].size == sum(map(len, team.read("model").values())) == 5


def test_a_group_without_a_gang_publishes_nothing_if_its_allocations_differ(team):
    job = team.submit("shards", "mkdir out; echo $NOMAD_ALLOC_INDEX > out/part", PUBLISH, group={"Count": 2})
    assert "different contents to local/out/part" in failure(job)
    assert team.data.list() == []


def test_readers_learn_that_an_old_version_has_the_file_of_only_one_allocation(team, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.storer.check_group", lambda *_: None)  # as in release 0.6.0
    team.submit("shards", "mkdir out; echo $NOMAD_ALLOC_INDEX > out/part", PUBLISH, group={"Count": 2}).wait("complete")
    warning = "different versions of part, and model@1 has only one"
    assert warning in stderr(team, team.submit("read", "true", {"Inputs": ["model:local/in"]}))
    assert warning in team.cli("data", "get", "model")


@pytest.mark.parametrize("settings", [{}, {"nodes": 2}])
def test_local_files_in_the_published_directory_need_include_and_are_not_enough(team, settings):
    team.write({"out/old": "old", "out/config": "{}"})
    settings = {"publish": ["model:out"], **settings}
    assert "wrote no data to out" in failure(team.run("true", include=["out/config"], **settings))
    team.run("echo new > out/new", **settings).wait("complete", 60)
    team.run("echo new > out/new", include=["out/config"], **settings).wait("complete", 60)
    assert (team.data.files("model@1"), team.data.files("model@2")) == ({"new": 4}, {"config": 2, "new": 4})


def test_an_input_names_the_projects_files_that_it_hides(team, caplog):
    team.put("corpus", {"rows": "1"})
    team.write({"data/loader.py": "pass", "data/rows.csv": "local data"})
    team.run("true", inputs=["corpus:data"])
    assert "hides these files of the project from the run: data/loader.py. " in caplog.text
    subprocess.run("git init -q && git add data/rows.csv", shell=True, cwd=team.directory, check=True)
    team.run("true", inputs=["corpus:data"])
    assert "from the run: data/rows.csv. " in caplog.text


def test_an_input_cannot_replace_the_script(team):
    team.put("model", {"w": "1"})
    script = team.write({"model/train.py": "pass"}) / "model/train.py"
    with pytest.raises(orch.BadRequest, match=r"would replace model/train\.py"):
        orch.run_script(script, inputs=["model:model"], cluster=team.cluster, working_dir=team.directory)


def test_repeated_digests_of_an_upload_are_stored_once(team, world):
    with open_store(team.cluster.client, (team.name, "j"), 0) as remote, Sender(remote) as sender:
        digest = sender.add(b"hello")
        sender.flush()
        remote.commit(DataRecord(name=INPUT_NAME, kind="input", needs=digest * 10_000))
    (record,) = world.cluster.read(lambda state: state.data_records((team.name, "j", 0)))
    assert record.needs == digest
