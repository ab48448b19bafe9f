"""Each kind of run keeps what it writes, on a cluster and without a declared output."""

import os
from pathlib import Path

import pytest

import orch
from orch.model.errors import BadRequest
from tests.support.arrays import files
from tests.support.projects import cli

pytestmark = pytest.mark.slow
TIMEOUT = 180


@pytest.fixture
def settings(running, tmp_path):
    (tmp_path / "project").mkdir()
    return {"cluster": running.cluster, "working_dir": tmp_path / "project", "cpu": 100, "memory": "200MiB"}


def downloaded(job, tmp_path, **how):
    job.wait(timeout=TIMEOUT)
    job.download(tmp_path / "results", **how)
    return files(tmp_path / "results")


@pytest.mark.parametrize("command", ["run", "shell"])
def test_a_run_keeps_all_but_its_scratch(running, tmp_path, command):
    script = "mkdir tmp; echo 1 > tmp/a; echo 2 > model"
    words = ["-name", f"scratch-{command}", "-scratch", "tmp", *(["sh"] if command == "run" else [])]
    done = cli(running, tmp_path, command, *words, stdin=f"{script}; exit\n")
    assert done.returncode == 0, done.stderr
    listed = cli(running, tmp_path, "outputs", "-list", f"scratch-{command}")
    assert listed.stdout.split() == ["2", "model"], listed.stderr


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"scratch": ["/tmp"]}, "outside the run's working directory and home"),
        ({"scratch": ["*.tmp"]}, "is a pattern"),
        ({"scratch": [""]}, "is empty"),
        ({"scratch": ["out/tmp"], "outputs": ["out"]}, "out/tmp is in out, which is stored whole"),
    ],
)
def test_a_scratch_path_without_effect_is_rejected(settings, given, message):
    with pytest.raises(BadRequest, match=message):
        orch.run_command("true", **settings, **given)


def test_a_retried_call_starts_from_the_upload(settings, tmp_path):
    def append_rows():
        with Path("rows").open("a") as file:
            file.write("row\n")
        failed = Path(os.environ["NOMAD_ALLOC_DIR"], "failed")
        if not failed.exists():
            failed.touch()
            raise ValueError("diverged")
        return Path("rows").read_text()

    job = orch.function(append_rows, retries=1, **settings).submit()
    assert job.result(TIMEOUT) == "row\n"
