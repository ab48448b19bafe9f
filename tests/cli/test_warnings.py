"""Commands that succeed, but not with the effect that the user expects, say so."""

import shlex

import pytest

from tests.cli.job_files import job

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def connected(run, address, monkeypatch):
    monkeypatch.setenv("ORCH_ADDR", address)


def test_an_unchanged_batch_job_says_how_to_run_again(run, tmp_path):
    file = job(tmp_path, "twice", f"echo >> {tmp_path}/runs")
    assert "unchanged" not in run("job", "run", "-wait", file).err
    again = run("job", "run", "-wait", file)
    assert "unchanged and has finished" in again.err
    assert run(*shlex.split(again.err.split("`")[1])[1:]).code == 0
    assert run("job", "run", "-wait", file).code == 0
    assert (tmp_path / "runs").read_text() == "\n\n"
