"""A run's summary in `orch job status` and in the API: who sees which part, and what history keeps."""

import re

import pytest

import orch
from orch.cli.main import main
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.model.command import HistoryUpdate
from orch.model.errors import Forbidden, NotFound
from orch.server.api.runs import nodes
from tests.support import run_blocks
from tests.support.history import batch, world_of
from tests.support.projects import git
from tests.support.wait import wait_until

TRAIN = f"""
import os, pathlib, random, time
weights = b"w" * (60 << 20)
pathlib.Path("out").mkdir()
pathlib.Path("out/a.txt").write_text("first")
pathlib.Path("out/b.txt").write_text("second")
pathlib.Path("out/model").write_bytes(random.Random(1).randbytes({CHUNK_BYTES} + 5))
pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR"], "state").write_text("step 3")
print("step 3 \\x1b]0;title\\x07")
while not pathlib.Path(os.environ["NOMAD_ALLOC_DIR"], "gate").exists():
    time.sleep(0.05)
raise RuntimeError("the loss is nan")
"""
COMMAND = "train.py --key 'a secret'"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("summary"), {"acl_enabled": "1"}) as made:
        yield made


@pytest.fixture
def cli(world, capsys):
    def run(*words):
        capsys.readouterr()
        assert main(["job", "status", "-address", world.address, "-token", world.token, *words]) == 0
        return capsys.readouterr().out

    return run


def summary(client, job_id):
    return client.get("/v1/runs/summary", job=job_id).data


def output(client, job_id, name):
    return b"".join(client.read("/v1/runs/output", job=job_id, name=name))


def holder(world, *capabilities):
    listed = ", ".join(f'"{name}"' for name in capabilities)
    return world.client_with("-".join(capabilities), f'namespace "default" {{ capabilities = [{listed}] }}')


def check_status(text):
    assert re.search(rf"^Name += lr=0.1\n(.*\n){{2,3}}Command += {COMMAND}\nCommit += [0-9a-f]{{40}}\n", text, re.M), (
        text
    )
    assert re.search(r"^Exception += RuntimeError: the loss is nan\nCheckpoint += \w+ ago, 6 B in 1 file$", text, re.M)
    assert 60 <= int(re.search(r"^Memory += (\d+) MiB at peak, of 256 MiB reserved$", text, re.M)[1]) <= 256
    assert "  step 3 \\x1b]0;title\\x07\n" in text and "  out/b.txt\n" in text and "To download 3 files" in text


def check_permissions(world, job_id):
    reader = holder(world, "read-job")
    for_readers = {"Commit", "Notes", "Resources", "Times"}
    assert set(summary(reader, job_id)) == for_readers
    log_reader = holder(world, "read-job", "read-logs")
    assert set(summary(log_reader, job_id)) == for_readers | {"Checkpoint", "Log", "Outputs"}
    assert summary(holder(world, "read-job", "read-fs"), job_id)["Command"] == COMMAND
    for path in ("runs/labels", "ui/jobs", "ui/job", "run-data/describe"):
        assert "a secret" not in str(log_reader.get(f"/v1/{path}", job=job_id).data), path
    assert log_reader.get("/v1/ui/jobs", search="a secret").data["Items"] == []
    assert output(log_reader, job_id, "out/b.txt") == b"second"
    with pytest.raises(Forbidden):
        output(reader, job_id, "out/b.txt")
    with pytest.raises(Forbidden):
        summary(holder(world, "read-logs"), job_id)


def test_a_run_is_summarized_while_it_runs_after_it_failed_and_in_history(world, cli, tmp_path, monkeypatch):
    (tmp_path / "train.py").write_text(TRAIN)
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    commit = git(tmp_path, "rev-parse", "HEAD")
    settings = {
        "working_dir": tmp_path,
        "cpu": 50,
        "memory": 256,
        "outputs": ["out"],
    }
    cluster = orch.Cluster(world.client)
    job = orch.run_script(tmp_path / "train.py", "--key", "a secret", name="lr=0.1", cluster=cluster, **settings)
    assert re.fullmatch("lr-0-1-[0-9a-f]{12}", job.id)
    wait_until(lambda: summary(world.client, job.id).get("Log", {}).get("Stdout"))
    assert re.search(r"^Memory += \d+ MiB now, \d+ MiB at peak, of 256 MiB reserved$", cli("lr-0-1"), re.M)
    assert "Peak" not in str(job.allocations())
    [directory] = world.parts.folder.glob(f"*/*/{job.allocations()[0]['ID']}/alloc")
    (directory / "gate").touch()
    wait_until(lambda: job.status() == "dead")
    check_status(cli(job.id))
    check_permissions(world, job.id)
    assert COMMAND not in cli("-json", job.id)
    assert f"{COMMAND} @{commit[:8]}" in cli()
    job.download(tmp_path)
    assert output(world.client, job.id, "out/model") == (tmp_path / "out/model").read_bytes()
    with pytest.raises(NotFound, match="no stored file"):
        output(world.client, job.id, "train.py")

    world.collect(job.id)
    check_status(cli(job.id))
    check_permissions(world, job.id)


def test_a_map_groups_its_failures_also_in_history(world, cli):
    @orch.function(cluster=orch.Cluster(world.client), cpu=50, memory=200, reuse=True)
    def score(item):
        if item == 5:
            raise KeyError("label")
        return 1 / (item % 2)

    job = score.map(range(30), max_parallel=1)
    job.results(return_errors=True)
    wait_until(lambda: job.status() == "dead")
    groups = (
        "    15  ZeroDivisionError: division by zero\n        items 0, 2, 4, 6, 8, 10, 12, 14, 16, 18 and 5 more\n"
        "     1  KeyError: 'label'\n        item 5\n"
    )
    for _ in range(2):
        text = cli(job.id)
        assert groups in text and "= 14 of 30 done, 16 failed" in text and "= score()" in text, text
        world.collect(job.id)


def test_a_run_of_an_earlier_release_has_its_log_but_no_command(world, cli):
    world.finish(batch("earlier", "echo hello", Orch=run_blocks.script(FetchesUpload=True)))
    text = cli("earlier")
    assert "  hello\n" in text and "of 16 MiB reserved" in text and "Command" not in text


def test_another_batch_job_has_no_summary(world, cli):
    world.finish(batch("plain", "echo hello"))
    text = cli("plain")
    assert [line.split(" =")[0].strip() for line in text.splitlines()[:3]] == ["ID", "Name", "Submit Date"]
    assert "Memory" not in text and "hello" not in text


@pytest.mark.parametrize("name", ["", " ", "a\nb", "x" * 65, 7])
def test_a_wrong_name_is_rejected_where_it_is_written(name):
    with pytest.raises(TypeError, match="name is a line of 1 to 64 characters"):
        orch.function(name=name)


def test_help_separates_the_flags_of_a_script_from_those_of_a_job_file(capsys):
    main(["run", "-help"])
    script, _, job_file = capsys.readouterr().out.partition("Options for a job file:")
    assert "-name=<name>" in script and "-output=<path>" in script and "-var=" not in script
    assert "-var=" in job_file and "-gpus" not in job_file


@pytest.mark.parametrize("part", ["resources_of", "log_end"])
def test_a_write_between_the_parts_of_a_summary_does_not_fail_it(world, tmp_path, monkeypatch, part):
    read = getattr(nodes, part)

    async def after_a_write(server, *arguments):
        await server.replica.propose(HistoryUpdate())
        return await read(server, *arguments)

    monkeypatch.setattr(nodes, part, after_a_write)
    (tmp_path / "short.py").write_text("print('done')")
    job = orch.run_script(
        tmp_path / "short.py", cluster=orch.Cluster(world.client), working_dir=tmp_path, cpu=50, memory=256
    )
    job.wait("complete")
    assert summary(world.client, job.id)["Log"]["Stdout"] == ["done"]
