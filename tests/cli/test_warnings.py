"""Commands that succeed, but not with the effect that the user expects, say so."""

import shlex

import pytest

from tests.cli.job_files import job

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def connected(run, address, monkeypatch):
    monkeypatch.setenv("ORCH_ADDR", address)


def test_a_namespace_file_names_the_settings_that_it_removes(run, tmp_path):
    file = tmp_path / "namespace.hcl"
    file.write_text('name = "replaced"\nfair_share_weight = 2\ncapabilities {\ndisabled_task_drivers = ["raw_exec"]\n}')
    assert [run("namespace", "apply", str(file)).err for _ in range(2)] == ["", ""]
    file.write_text('name = "replaced"\npolicy {\nmax_priority = 60\n}')
    for flags in (["-dry-run"], []):
        weight, capabilities = run("namespace", "apply", *flags, str(file)).err.splitlines()
        assert "removes the namespace's `fair_share_weight`, which was 2" in weight
        assert "`capabilities`" in capabilities and "raw_exec" in capabilities
    assert run("namespace", "apply", str(file)).err == ""


def test_an_unchanged_batch_job_says_how_to_run_again(run, tmp_path):
    file = job(tmp_path, "twice", f"echo >> {tmp_path}/runs")
    assert "unchanged" not in run("job", "run", "-wait", file).err
    again = run("job", "run", "-wait", file)
    assert "unchanged and has finished" in again.err
    assert run(*shlex.split(again.err.split("`")[1])[1:]).code == 0
    assert run("job", "run", "-wait", file).code == 0
    assert (tmp_path / "runs").read_text() == "\n\n"
