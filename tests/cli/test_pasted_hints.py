"""A printed command does in a real shell what its message says."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import orch
from orch.task.pasting import shell_command

JOB = """
variable "conf" { type = string }
variable "other" { default = "" }
job "%s" {
  type = "batch"
  meta {
    conf  = var.conf
    other = var.other
  }
  task "t" {
    driver = "raw_exec"
    config { command = "/bin/true" }
  }
}
"""
VALUE = """{"lr": "0.1"} $HOME `id` it's"""


@pytest.fixture
def paste(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def in_shell(line, **variables):
        environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.defpath}", **variables}
        done = subprocess.run(["bash", "-c", line], env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, (line, done.stderr)
        return done.stdout

    return in_shell


@settings(max_examples=25, deadline=None)
@given(st.text("a-'\"$`\\ \n*;(~é", min_size=1))
def test_a_shell_reads_each_value_as_it_was(value):
    line = shell_command(r"printf '%s\0'", value, on=True, off=False, absent="", a_flag=(value,))
    words = subprocess.check_output(["sh", "-c", line]).decode().split("\0")[:-1]
    separator = ["--"] if value.startswith("-") and value != "-" else []
    assert words == ["-on", "-off=false", "-a-flag", value, *separator, value]


def test_the_command_of_a_plan_submits_the_planned_job(address, run, paste):
    client = orch.Client(address, namespace="pasted")
    client.put("/v1/namespace/pasted", {"Name": "pasted"})
    Path("my job.hcl").write_text(JOB % "pasted-plan")
    flags = ("-address", address, "-namespace", "pasted", "-token", "secret", "-hcl2-strict=false", "-verbose")
    planned = run("job", "plan", *flags, "-var", f"conf={VALUE}", "-var", "undeclared=1", "my job.hcl")
    line = re.search(r"orch job run -check-index 0 .*", planned.out)[0]
    assert "secret" not in line
    paste(f"{line} -detach")
    assert client.get("/v1/job/pasted-plan").data["Meta"]["conf"] == VALUE


def test_the_command_of_inspect_submits_the_same_variables(address, run, paste):
    client, source = orch.Client(address), JOB % "pasted-source"
    variables = f"conf = {json.dumps(VALUE)}\n"
    job = client.put("/v1/jobs/parse", {"JobHCL": source, "Variables": variables}).data
    submission = {"Source": source, "Format": "hcl2", "Variables": variables, "VariableFlags": {"other": "a b"}}
    client.put("/v1/jobs", {"Job": job, "Submission": submission})
    shown = run("job", "inspect", "-address", address, "-hcl", "-with-vars", "pasted-source")
    paste(shown.err.partition("$ ")[2].strip() + " -detach", ORCH_ADDR=address)
    assert client.get("/v1/job/pasted-source").data["Meta"] == {"conf": VALUE, "other": "a b"}


@pytest.mark.parametrize("job_id", ["a$(id);b'c", "-dash"])
def test_a_hint_names_a_job_with_any_id(address, run, paste, job_id):
    Path("job.hcl").write_text(JOB % job_id)
    assert run("job", "run", "-address", address, "-detach", "-var", "conf=1", "job.hcl").code == 0
    failed = run("alloc", "logs", "-address", address, "--", job_id)
    line = re.search(r"`(orch job \w+ .*?)`", failed.err)[1]
    paste(line, ORCH_ADDR=address)
