"""What a user gets back from a run: whole outputs, edited uploads and live progress."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import orch
from orch.common.run_data.transfer import read_generation
from orch.core.run_data.manifest import FileRole
from orch.sdk.client.run_data import open_remote
from tests.support.projects import cli, write

pytestmark = pytest.mark.slow


def start(running, directory, *words):
    env = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    command = [Path(sys.executable).with_name("orch"), *words]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return subprocess.Popen(command, cwd=directory, env=env, **pipes)


def test_a_model_is_whole_in_any_directory(running, tmp_path):
    project, other = tmp_path / "project", tmp_path / "other"
    write(project, {"model/config": "{}", "model/stale": "old"})
    script = 'rm model/stale; echo w >model/weights; ln -s "$PWD/model/weights" model/latest'
    job = orch.run_command("sh", "-c", script, outputs=["model"], working_dir=project, cluster=running.cluster)
    assert sorted(path.name for path in job.download(project)) == ["latest", "weights"]
    assert [path.read_text() for path in project.glob(".orch-kept/*/model/stale")] == ["old"]
    files = {path.name: path.read_text() for path in job.download(other)}
    assert files == {"config": "{}", "latest": "w\n", "weights": "w\n"}
    assert (other / "model/latest").readlink() == Path("weights")
    assert b"".join(running.cluster.client.read("/v1/runs/output", job=job.id, name="model/config")) == b"{}"


def test_edited_and_new_files_are_named_after_ctrl_c(running, tmp_path):
    write(tmp_path, {"a.ipynb": "old", "b.ipynb": "old"})
    script = "echo new >a.ipynb; touch c.ipynb; echo ready; sleep 600"
    with start(running, tmp_path, "run", "--", "sh", "-c", script) as process:
        assert process.stdout.readline() == b"ready\n"
        process.send_signal(signal.SIGINT)
        errors = process.communicate(timeout=60)[1].decode()
    assert "The run wrote a.ipynb, c.ipynb\n" in errors
    advice = re.search(r"To download the files: orch (.*)\n", errors)[1].split()
    assert (tmp_path / "a.ipynb").read_text() == "old"
    assert cli(running, tmp_path, "job", "outputs", "-edits", "-list", advice[-1]).stdout.split() == ["4", "a.ipynb"]
    assert cli(running, tmp_path, *advice).returncode == 0
    assert (tmp_path / "a.ipynb").read_text() == "new\n"
    assert running.cluster.job(advice[-1]).download(tmp_path / "copy", edits=True) == [tmp_path / "copy/a.ipynb"]


def test_edits_are_as_confidential_as_the_upload(running, tmp_path):
    write(tmp_path, {"settings": "old"})
    job = orch.run_command(
        "sh", "-c", "echo new >settings; echo 1 >out", outputs=["out"], working_dir=tmp_path, cluster=running.cluster
    )
    job.wait("complete")
    client = running.cluster.client
    rules = 'namespace "default" { capabilities = ["read-job", "read-logs"] }'
    client.put("/v1/acl/policy/logs", {"Name": "logs", "Rules": rules})
    token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["logs"]}).data["SecretID"]
    with open_remote(orch.Client(running.address, token=token), ("default", job.id), lambda step: step()) as remote:
        generation = remote.describe().generations[0]
        manifest = read_generation(remote, generation)
        assert [remote.get(entry.chunks) for entry in manifest.stored_entries if entry.size] == [b"1\n"]
    assert (manifest.omitted, generation[0].needs) == ({FileRole.UNDECLARED: 1}, b"")


@pytest.mark.parametrize("flags", [["-output=*.csv"], ["-output=?.ipynb", "-array=0-1"]])
def test_a_pattern_is_rejected_before_the_work(running, tmp_path, flags):
    write(tmp_path, {"a.ipynb": ""})
    done = cli(running, tmp_path, "run", *flags, "--", "true", stdin="")
    assert done.returncode and "is a pattern: name each file" in done.stderr


def test_a_followed_log_shows_a_progress_bar_before_its_line_ends(running, tmp_path):
    script = r"""trap 'printf "\r2/2\ndone"; exit' INT TERM; printf '\r1/2'; while :; do sleep 0.1; done"""
    job = orch.run_command("sh", "-c", script, working_dir=tmp_path, cluster=running.cluster)
    with start(running, tmp_path, "job", "logs", "-f", "-stdout", job.id) as process:
        shown = b""
        while not shown.endswith(b"\r1/2"):
            more = process.stdout.read1()
            assert more
            shown += more
        job.stop()
        assert process.stdout.read() == b"\r2/2\n" + shown.removesuffix(b"\r1/2") + b"done\n"
