"""What a version gets from earlier attempts and from inputs, and what orch says about that."""

import re
import sqlite3
from contextlib import closing

import pytest

from tests.named_data.teams import Team, failure, output, stderr
from tests.support.marks import needs_isolation
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
PARTS = """
mkdir -p out; echo rows > out/same
if test -e {mark}; then echo rows > out/second; exit; fi
echo rows > out/first; {save}; touch {mark}; {end}
"""
ON_FIRST_NODE = {"attribute": "${node.unique.name}", "operator": "=", "value": "n1"}
RETRY = {"RestartPolicy": {"Attempts": 2, "Delay": 10**7, "Mode": "fail"}}


def interrupted(team, how, save="true", **options):
    mark = team.directory / "mark"
    script = PARTS.format(mark=mark, save=save, end="exit 1" if how == "retry" else "exec sleep 600")
    options |= {"Publish": ["rows:local/out"], "Checkpoint": "local/ckpt"}
    job = team.submit("prepare", script, options, group=RETRY)
    if how == "move":
        wait_until(mark.exists)
        team.world.client.put(f"/v1/allocation/{job.allocations()[0]['ID']}/stop", namespace=team.name)
    wait_until(team.data.list, timeout=60)
    return job, team.data.show("rows").versions[0]


@pytest.mark.parametrize("how", ["retry", "move"])
def test_without_a_checkpoint_a_version_has_only_the_last_attempts_files(team, how):
    job, _ = interrupted(team, how)
    assert sorted(team.data.files("rows")) == ["same", "second"]
    (generation,) = re.findall(r"`orch job outputs -generation (\w+) prepare`", stderr(team, job))
    assert sorted(path.name for path in job.download(team.directory, generation=generation)) == ["first", "same"]


def test_a_retry_that_appends_publishes_each_row_once(team):
    mark = "$NOMAD_ALLOC_DIR/tried"
    script = f"mkdir -p out; seq 50 >> out/rows; test -e {mark} || {{ touch {mark}; exit 1; }}; seq 51 100 >> out/rows"
    team.run(script, publish=["table:out"], retries=1).wait("complete", 60)
    assert len(team.read("table")["rows"].split()) == 100


def test_an_attempt_that_continues_from_its_checkpoint_keeps_the_published_files(team):
    interrupted(team, "retry", save="echo 1 > ckpt/step")
    assert sorted(team.data.files("rows")) == ["first", "same", "second"]


def test_links_into_inputs_become_files_that_outlast_the_inputs(team, world, tmp_path):
    other = Team(world, tmp_path)
    large = bytes(range(256)) * 40_000
    other.put("base", {"tokenizer/vocabulary": "words", "tokenizer/large": large, "private": "unlinked"})
    other.data.share("base", team.name)
    team.put("own", {"config": "{}"})
    script = "mkdir out; ln -s ../a/tokenizer out/tokenizer; ln -s $PWD/b/config out/config"
    options = {"Inputs": [f"{other.name}/base:local/a", "own:local/b"], "Publish": ["model:local/out"]}
    team.submit("train", script, options).wait("complete", 60)
    other.data.delete("base@1")
    team.data.delete("own@1")
    assert team.read("model") == {"tokenizer/vocabulary": b"words", "tokenizer/large": large, "config": b"{}"}


def test_the_links_of_an_arrays_items_into_inputs_become_files(team, world, tmp_path):
    other = Team(world, tmp_path)
    other.put("base", {"tokenizer/0": "zero", "tokenizer/1": "one"})
    other.data.share("base", team.name)
    team.put("own", {"config": "{}"})
    script = "i=$ORCH_ARRAY_INDEX; mkdir out; ln -s ../a/tokenizer/$i out/$i; ln -s $PWD/b out/b$i"
    inputs = [f"{other.name}/base:a", "own:b"]
    team.run(script, array=range(2), max_parallel=1, inputs=inputs, publish=["model:out"]).wait("complete", 60)
    other.data.delete("base@1")
    team.data.delete("own@1")
    assert team.read("model") == {"0": b"zero", "1": b"one", "b0/config": b"{}", "b1/config": b"{}"}


@pytest.mark.parametrize("script", ["mkdir -p out; echo w > out/w; ln -sf /etc out/link", "true"])
def test_an_error_of_publishing_is_not_retried(team, script):
    again = {"ReschedulePolicy": {"Attempts": 2, "Interval": 10**12, "Delay": 5 * 10**9, "Unlimited": False}}
    job = team.submit("train", f"echo ran; {script}", {"Publish": ["model:local/out"]}, group=RETRY | again)
    assert "out" in failure(job)
    assert (list(job.logs()), len(job.allocations())) == (["ran"], 1)


def test_a_deletion_names_what_keeps_the_bytes(team, caplog):
    job = team.submit("train", "mkdir out; seq 9999 > out/w", {"Publish": ["model:local/out"]}).wait("complete", 60)
    team.data.put("copy", team.data.get("model", team.directory / "got")[0])
    team.data.delete("model@1")
    assert caplog.messages[-2:] == [
        "Bytes stay stored for other versions: copy@1",
        f"Bytes stay stored for these jobs, until `orch job stop -purge JOB`: {job.id}",
    ]


READS_DATABASE = """
import os, sqlite3
print(sqlite3.connect("file:data/sub/labels.db?mode=ro", uri=True).execute("select * from t").fetchall())
assert not os.path.exists("data/sub/cache")
open("data/sub/cache", "x").close()
for change in (lambda path: open(path, "a"), os.remove, lambda path: os.replace("data/sub/cache", path)):
    try:
        change("data/sub/labels.db")
    except PermissionError:
        print("read-only")
"""


@needs_isolation
def test_a_library_makes_private_files_in_an_input_whose_own_files_stay_read_only(team, tmp_path):
    (tmp_path / "set/sub").mkdir(parents=True)
    with closing(sqlite3.connect(tmp_path / "set/sub/labels.db")) as database:
        database.executescript("pragma journal_mode=wal; create table t(x); insert into t values (1);")
    team.data.put("labels", tmp_path / "set")
    team.write({"read.py": READS_DATABASE})
    for _ in range(2):
        job = team.run("python read.py", inputs=["labels:data"], constraint=ON_FIRST_NODE)
        assert output(job).split() == ["[(1,)]", *["read-only"] * 3]
