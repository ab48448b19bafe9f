"""Names in backups and snapshots."""

import os

import pytest

import orch
from tests.named_data.teams import Team, output
from tests.support.backups import command  # noqa: F401
from tests.support.history import maintain, world_of

pytestmark = pytest.mark.slow
ACL = {"acl_enabled": "true"}


def test_a_model_outlasts_its_job_and_moves_to_new_hosts_in_a_backup(tmp_path, command):  # noqa: F811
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
