"""A periodic or parameterized job has no task of its own, so `job logs` points to the jobs that it has launched."""

from pathlib import Path

import pytest

from tests.support.cli import Run

JOB = """job "NAME" {
  type        = "batch"
  datacenters = ["nowhere"]
  BLOCK
  task "main" {
    driver = "raw_exec"
    config { command = "/bin/true" }
  }
}"""


@pytest.mark.parametrize(
    ("name", "block", "launch"),
    [
        ("yearly", 'periodic { crons = ["0 0 1 1 *"] }', ("periodic", "force")),
        ("on-demand", "parameterized {}", ("dispatch",)),
    ],
)
def test_the_advice_finds_the_launched_job(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str, block: str, launch: tuple[str]
) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    file = tmp_path / "job.hcl"
    file.write_text(JOB.replace("NAME", name).replace("BLOCK", block))
    assert run("job", "run", "-detach", str(file)).code == 0
    assert run("job", *launch, "-detach", name).code == 0

    of_parent = run("job", "logs", name)
    assert of_parent.code == 1
    assert f"`orch logs '{name}/*'`" in of_parent.err
    assert f'No logs found for job "{name}/' in run("logs", f"{name}/*").err

    assert run("stop", "-purge", "-detach", "-yes", f"{name}/*").code == 0
    assert run("job", "stop", "-purge", "-detach", name).code == 0
