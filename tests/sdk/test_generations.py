"""Declared saves and the choice of a generation, through `orch run` and the SDK."""

import json

import pytest

import orch
from tests.support.projects import cli, write
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cache")]
TIMEOUT = 120
TRAIN = """
    import os, pathlib, orch
    for step in "12":
        pathlib.Path("ckpt/step").write_text(step)
        orch.save_complete(wait=step == "2")
    pathlib.Path("ckpt/step").write_text("torn")
    exit(1)
"""


def test_a_script_declares_its_saves_and_any_generation_can_be_resumed_or_downloaded(running, start, tmp_path):
    write(tmp_path, {"train.py": TRAIN, "show.py": "print(open('ckpt/step').read())"})
    job = start(TRAIN, checkpoint="ckpt")
    assert job.download(tmp_path / "newest", checkpoint=True, timeout=TIMEOUT)[0].read_text() == "torn"
    listed = job.generations()
    assert [(row.origin, row.is_default) for row in listed[:3]] == [
        ("failure", False),
        ("declared", True),
        ("declared", False),
    ]
    first = listed[2].id
    assert json.loads(cli(running, tmp_path, "job", "generations", "-json", job.id).stdout)[2]["ID"] == first
    assert cli(running, tmp_path, "job", "generations", "-t", "{{(index . 2).ID}}", job.id).stdout.strip() == first
    assert job.download(tmp_path / "first", checkpoint=True, generation=first)[0].read_text() == "1"
    listing = cli(running, tmp_path, "job", "outputs", "-checkpoint", "-list", "-generation", first, job.id)
    assert listing.stdout.split() == ["1", "ckpt/step"]

    default = cli(running, tmp_path, "run", "-resume", job.id, "show.py")
    assert (default.stdout, "The newest files are not restored" in default.stderr) == ("2\n", True)
    assert cli(running, tmp_path, "run", "-resume", job.id, "-generation", first, "show.py").stdout == "1\n"
    assert cli(running, tmp_path, "shell", "-resume", job.id, "-generation", first, stdin="cat ckpt/*\n").stdout == "1"
    unknown = cli(running, tmp_path, "run", "-resume", job.id, "-generation", "none", "show.py")
    assert (unknown.returncode, "has no generation 'none'" in unknown.stderr) == (125, True)
    alone = cli(running, tmp_path, "run", "-generation", first, "show.py")
    assert (alone.returncode, "resume" in alone.stderr, "Traceback" in alone.stderr) == (125, True, False)


def test_local_saves_stay_out_of_a_resumed_checkpoint(running, start, tmp_path):
    earlier = start("open('ckpt/step-200', 'w')", checkpoint="ckpt").wait("complete", TIMEOUT)
    write(tmp_path, {"ckpt/step-900": "of another run"})
    assert cli(running, tmp_path, "run", "-resume", earlier.id, "--", "ls", "ckpt").stdout == "step-200\n"


@pytest.mark.parametrize("declares", [False, True])
def test_the_retries_of_an_item_go_back_as_those_of_a_run(running, tmp_path, declares):
    script = """
        cd "$ORCH_CHECKPOINT_DIR"
        if [ -e last ]; then cat last; grep -q whole last; exit; fi
        echo whole >last
        {}
        echo torn >last; exit 1
    """
    stored = 'until [ -n "$(ls "$NOMAD_TASK_DIR"/code/go 2>/dev/null)" ]; do sleep 0.1; done'
    write(tmp_path, {"item.sh": script.format('sh "$ORCH_SAVE_COMPLETE" -wait' if declares else stored)})
    job_id = cli(running, tmp_path, "run", "-detach", "-array", "0-0", "-retries", "2", "--", "sh", "item.sh").stdout
    job = running.cluster.job(job_id.strip())
    if not declares:
        wait_until(job.generations, timeout=TIMEOUT)
        alloc = job.allocations()[0]["ID"]
        cli(running, tmp_path, "alloc", "exec", alloc, "sh", "-c", 'touch "$NOMAD_TASK_DIR"/code/go')
    [item] = job.wait("complete", TIMEOUT).items()
    assert cli(running, tmp_path, "job", "logs", "-item", "0", job.id).stdout.split() == ["torn"] * (not declares) + [
        "whole"
    ]
    assert item.exit_code == 0


def test_a_function_declares_a_save(running):
    def train():
        import os
        import pathlib

        pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR"], "step").write_text("1")
        orch.save_complete(wait=True)

    job = orch.function(train, cluster=running.cluster, cpus=0.1).submit()
    job.result(TIMEOUT)
    assert "declared" in {row.origin for row in job.generations()}
