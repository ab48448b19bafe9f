"""What a resumed run starts from, and what it says about its inputs."""

import re

import pytest

from tests.named_data.teams import failure, output

pytestmark = pytest.mark.slow


def test_a_run_that_resumes_from_a_dependency_gets_the_last_files(team):
    gate = team.directory.parent / "gate"
    gated = team.submit("gate", f"until test -e {gate}; do sleep 0.05; done", {})
    first = team.run(
        "mkdir shards; touch shards/a shards/b; echo 9 > ckpt/step", outputs=["shards"], checkpoint="ckpt", after=gated
    )
    second = team.run("echo $(ls shards; cat ckpt/step)", outputs=["shards"], resume=first, after=first)
    gate.touch()
    assert output(second) == "a b 9"


def test_a_run_fails_if_the_dependency_to_resume_from_stores_nothing(team):
    gate = team.directory.parent / "gate"
    first = team.submit("gate", f"until test -e {gate}; do sleep 0.05; done", {})
    second = team.run("true", resume=first.id, after=first.id)
    gate.touch()
    assert "it has no stored checkpoint" in failure(second)


def test_a_resumed_run_gets_the_earlier_runs_whole_checkpoint_and_no_local_save(team):
    team.write({"state/base": "a"})
    first = team.run("echo d > state/delta", checkpoint="state", include=["state"]).wait("complete", 60)
    team.write({"state/base": "b", "state/local": "c"})
    assert output(team.run("cat state/*", resume=first)) == "ad"
    assert output(team.run("ls -A state", checkpoint="state")) == ""


def test_a_resumed_run_reads_the_earlier_version_unless_it_names_another(team, caplog):
    settings = {"inputs": ["corpus:data"], "checkpoint": "ckpt", "publish": ["model:out"]}
    team.put("corpus", {"f": "first"})
    first = team.run("cat data/f > ckpt/seen; exit 1", **settings)
    assert re.search(r"Input corpus@1 in data: put (just now|\d+ seconds? ago)", caplog.text)
    failure(first)
    team.world.collect(first.id, team.name)
    team.put("corpus", {"f": "second"})
    script = "mkdir out; cat ckpt/seen data/f | tee out/seen"
    assert output(second := team.run(script, resume=first.id, **settings)) == "firstfirst"
    assert "corpus@1 in data: as in the resumed run, put" in team.cli("job", "status", second.id)
    assert output(team.run(script, resume=first.id, **{**settings, "inputs": ["corpus@2:data"]})) == "firstsecond"
    assert team.data.show("model").versions[0].inputs == ("corpus@2", "corpus@1")


def test_a_pin_says_when_no_dependency_has_published_its_version(team, caplog):
    team.put("model", {"w": "last week's"})
    team.run("true", inputs=["model:w"], after=team.submit("train", "true", {}).id)
    assert "Input model@1 in w: not from a job in after, but put" in caplog.text
