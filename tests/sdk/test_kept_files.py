"""Each kind of run keeps what it writes, on a cluster and without a declared output."""

import os
import re
import subprocess
from pathlib import Path

import pytest

import orch
from orch.model.errors import BadRequest
from orch.sdk.jobs.stored_files import files_note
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
    flags = ("-name", f"scratch-{command}", "-scratch", "tmp")
    if command == "shell":
        done = cli(running, tmp_path, "shell", *flags, stdin=f"{script}; exit\n")
    else:
        done = cli(running, tmp_path, "run", *flags, "sh", "-c", script)
    assert done.returncode == 0, done.stderr
    listed = cli(running, tmp_path, "outputs", "-list", f"scratch-{command}")
    assert listed.stdout.split() == ["2", "model"], listed.stderr


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"scratch": ["/tmp"]}, "outside the run's working directory, its parent and the home"),
        ({"scratch": ["../../tmp"]}, "is outside"),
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
        for name in ("rows", "../rows"):
            with Path(name).open("a") as file:
                file.write("row\n")
        failed = Path(os.environ["NOMAD_ALLOC_DIR"], "failed")
        if not failed.exists():
            failed.touch()
            raise ValueError("diverged")
        return Path("rows").read_text()

    job = orch.function(append_rows, retries=1, **settings).submit()
    assert job.result(TIMEOUT) == "row\n"
    assert downloaded(job, tmp_path) == {"rows": b"row\n", "parent/rows": b"row\n"}


@pytest.mark.parametrize("how", [{"reuse": True}, {"keep_warm": "1s"}], ids=["reuse", "kept"])
def test_a_retried_call_of_a_lasting_process_starts_over(running, settings, tmp_path, how):
    def append_row(number):
        with Path(f"rows-{number}").open("a") as file:
            file.write("row\n")
        failed = Path(os.environ["NOMAD_ALLOC_DIR"], f"failed-{number}")
        if not failed.exists():
            failed.touch()
            raise ValueError("diverged")

    function = orch.function(append_row, retries=1, **how, **settings)
    if "reuse" in how:
        job = function.map(range(2), max_parallel=1)
    else:
        job = running.cluster.job([function.submit(number) for number in range(2)][-1].id)
    assert downloaded(job, tmp_path) == {"rows-0": b"row\n", "rows-1": b"row\n"}
    generations = re.findall(r"Item \d has left no checkpoint.* -generation[ =](\w+)", "\n".join(job.logs(stderr=True)))
    job.download(tmp_path / "failed", generation=generations[1])
    assert files(tmp_path / "failed") == {"rows-1": b"row\n"}


@pytest.mark.parametrize("how", [{}, {"array": "0"}], ids=["command", "array"])
def test_the_status_names_files_two_levels_above_the_upload(running, settings, tmp_path, how):
    script = "cd ../..; mkdir -p data/processed; echo 1 | tee x data/processed/z tmp/a secrets/b"
    job = orch.run_command("sh", "-c", script, **settings, **how)
    job.wait("complete", TIMEOUT)
    names = "../../data/processed/z, ../../x\n"
    assert f"are not stored: {names}" in cli(running, tmp_path, "status", job.id).stdout
    assert f"only on the node: {names}" in files_note(job.client, (job.namespace, job.id)) + "\n"


OUTSIDE = """
set -e
mkdir -p home parent ../results ../tmp ../lib ../items ../packages ../bin
for name in home/x parent/x ../home/x ../x ../results/model ../tmp/x ../lib/x ../items/x ../packages/x ../bin/x; do
    printf $name >> $name
done
for name in ../.orchard ../lib/orch_x; do printf $name >> $name; done
ln -s ../results/model latest
ln -s "$PWD/home/x" ../results/absolute
"""
PLACED = {
    "home/x": b"home/x",
    "parent/x": b"parent/x",
    "home_/x": b"../home/x",
    **{f"parent_/{name}": f"../{name}".encode() for name in ("x", "results/model", "lib/x", "items/x")},
    **{f"parent_/{name}": f"../{name}".encode() for name in ("packages/x", "bin/x", ".orchard", "lib/orch_x")},
    "latest": b"../results/model",
    "parent_/results/absolute": b"home/x",
}


def contents(directory):
    """Through links."""
    return {
        path.relative_to(directory).as_posix(): path.read_bytes() for path in directory.rglob("*") if path.is_file()
    }


@pytest.mark.parametrize("kind", ["command", "array", "function", "map", "reuse", "kept"])
def test_files_of_the_home_and_above_the_upload_have_their_places(running, settings, tmp_path, kind):
    def write_outside(is_writer=True):
        if is_writer:
            subprocess.run(["sh", "-c", OUTSIDE], check=True)

    settings["scratch"] = ["../tmp"]
    if kind in ("command", "array"):
        job = orch.run_command("sh", "-c", OUTSIDE, **settings, **({"array": "0"} if kind == "array" else {}))
    elif kind in ("map", "reuse"):
        job = orch.function(write_outside, reuse=kind == "reuse", **settings).map([True, False], max_parallel=1)
    else:
        call = orch.function(write_outside, **settings, **({"keep_warm": "1s"} if kind == "kept" else {})).submit()
        job = running.cluster.job(call.id)
    job.wait("complete", TIMEOUT)
    job.download(tmp_path / "all")
    assert contents(tmp_path / "all") == PLACED
    job.download(tmp_path / "one", paths=["../results/model"])
    assert contents(tmp_path / "one") == {"parent_/results/model": b"../results/model"}


def test_each_item_has_its_own_files_above_the_upload(settings, tmp_path):
    script = "printf $ORCH_ARRAY_INDEX >> ../model.pt"
    job = orch.run_command("sh", "-c", script, array="0-2", max_parallel=1, **settings)
    assert downloaded(job, tmp_path) == {f"parent/{name}": content for name, content in MODELS.items()}


MODELS = {f"model.item-{index}.pt": b"%d" % index for index in range(3)}


def listed_by_the_server(running, job, role="outputs"):
    return running.cluster.client.get("/v1/tree", job=job.id, role=role).data


FAILS_ONCE = 'mkdir "$NOMAD_ALLOC_DIR/$ORCH_ARRAY_INDEX" 2>/dev/null && exit 1 || true'


@pytest.mark.parametrize("reuse", [False, True])
def test_a_retried_item_starts_over_and_its_failed_attempt_can_be_fetched(settings, tmp_path, reuse):
    script = f"echo row >> rows-$ORCH_ARRAY_INDEX; {FAILS_ONCE}; echo last >> rows-$ORCH_ARRAY_INDEX"
    job = orch.run_command("sh", "-c", script, array="0-1", max_parallel=1, retries=1, reuse=reuse, **settings)
    assert downloaded(job, tmp_path) == {"rows-0": b"row\nlast\n", "rows-1": b"row\nlast\n"}
    generations = re.findall(r"Item \d has left no checkpoint.* -generation[ =](\w+)", "\n".join(job.logs(stderr=True)))
    assert len(generations) == 2
    job.download(tmp_path / "failed", generation=generations[1])
    assert files(tmp_path / "failed") == {"rows-1": b"row\n"}


@pytest.mark.parametrize("retries", [0, 1])
def test_an_item_that_continues_from_its_save_has_its_files(settings, tmp_path, retries):
    """Without retries, `orch job retry` runs the item on a new worker."""
    script = """
        mkdir -p out parent; for name in out/rows parent/rows ../rows ../home/rows; do echo row >> $name; done
        [ -e "$ORCH_CHECKPOINT_DIR/step" ] || { echo 1 > "$ORCH_CHECKPOINT_DIR/step"; exit 1; }
    """
    job = orch.run_command("sh", "-c", script, array="0", retries=retries, outputs=["out"], **settings)
    if not retries:
        job.retry_failed(TIMEOUT)
    job.wait("complete", TIMEOUT)
    names = ("out/rows", "parent/rows", "parent_/rows", "home/rows")
    assert downloaded(job, tmp_path, paths=names) == dict.fromkeys(names, b"row\nrow\n")


def test_each_item_of_an_array_keeps_its_model(running, settings, tmp_path):
    job = orch.run_command("sh", "-c", "printf $ORCH_ARRAY_INDEX > model.pt", array="0-2", max_parallel=1, **settings)
    assert downloaded(job, tmp_path) == MODELS
    assert "To download 3 files" in cli(running, tmp_path, "status", job.id).stdout


def test_with_a_declared_output_each_item_also_keeps_its_model(running, settings, tmp_path):
    script = "touch score; printf $ORCH_ARRAY_INDEX > model.pt"
    job = orch.run_command("sh", "-c", script, array="0-2", max_parallel=1, outputs=["score"], **settings)
    assert downloaded(job, tmp_path, paths=["model.pt"]) == MODELS
    assert str(listed_by_the_server(running, job, "changes")).count("model.pt") == 3


def test_each_call_of_a_map_keeps_its_model(running, settings, tmp_path):
    job = orch.function(lambda seed: Path("model.pt").write_text(str(seed)), **settings).map(range(3), max_parallel=1)
    assert job.results(TIMEOUT) == [1, 1, 1]
    assert downloaded(job, tmp_path) == MODELS
    assert str(listed_by_the_server(running, job)).count("model.pt") == 3
    assert "To download 3 files" in cli(running, tmp_path, "status", job.id).stdout


def test_a_map_with_reuse_keeps_the_files_of_its_workers(settings, tmp_path):
    save = orch.function(lambda seed: Path(f"model-{seed}").write_text("1"), reuse=True, **settings)
    assert downloaded(save.map(range(2), max_parallel=1), tmp_path) == {"model-0": b"1", "model-1": b"1"}


def test_a_kept_worker_keeps_its_files(running, settings, tmp_path):
    call = orch.function(lambda: Path("model").write_text("1"), keep_warm="1s", **settings).submit()
    assert call.result(TIMEOUT) == 1
    assert downloaded(running.cluster.job(call.id), tmp_path) == {"model": b"1"}
