"""Every reader of a user's file accepts the same encodings, and rejects other bytes with the same error."""

import io
import json

import pytest

from orch.common.storage.keyring import read_master
from orch.model.errors import UserError
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.pins.packages import packages_of
from orch.sdk.launch.pins.python import version_file
from orch.sdk.launch.uploads.project_files import survey
from tests.support.threaded_cluster import threaded_cluster

LATIN = b"\n# caf\xe9\n"
ERROR = "line 2 is not valid text; save the file as UTF-8"
JOB = """variable "word" {}
job "a" {
  meta { word = var.word }
  task "t" {
    driver = "raw_exec"
    config { command = "true" }
  }
}
"""


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "job.hcl").write_text(JOB)
    (tmp_path / "latin").write_bytes(LATIN)


@pytest.mark.parametrize(
    "line",
    [
        "job run -output latin",
        "job run -output -var-file latin job.hcl",
        "fmt latin",
        "acl bootstrap latin",
        "acl policy apply name latin",
        "acl auth-method create -name a -type JWT -max-token-ttl 1h -token-locality local -config @latin",
        "context add latin",
        "namespace apply latin",
        "quota apply latin",
        "volume create latin",
        "node pool apply latin",
        "var put @latin",
        "webhook apply -secret-file latin name",
        "config validate latin",
    ],
)
def test_a_command_names_the_line_that_does_not_decode(run, line):
    ran = run(*line.split())
    assert ran.code == 1 and f"latin: {ERROR}" in ran.err


def test_standard_input_is_named_too(run, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(LATIN)))
    assert run("acl", "policy", "apply", "name", "-").err == f"Error: cannot read standard input: {ERROR}\n"


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("requirements.txt", {"requirements": "requirements.txt"}),
        ("environment.yml", {"requirements": "environment.yml"}),
        ("pyproject.toml", {"project": "."}),
    ],
)
def test_the_packages_of_a_run_name_the_line_that_does_not_decode(tmp_path, name, settings):
    (tmp_path / name).write_bytes(LATIN)
    with pytest.raises(UserError, match=f"{name}: {ERROR}"):
        packages_of(tmp_path, settings, None, {})


def test_a_python_version_file_is_text(tmp_path):
    (tmp_path / ".python-version").write_bytes(LATIN)
    with pytest.raises(UserError, match=f".python-version: {ERROR}"):
        version_file(tmp_path)


def test_a_policy_and_a_secret_are_sent_as_text(run, tmp_path, monkeypatch):
    secret, rules = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a", 'node { policy = "read" }  # größe'
    (tmp_path / "secret").write_text(secret + "\n", "utf-8-sig")
    (tmp_path / "rules").write_text(rules, "utf-16")
    with threaded_cluster(tmp_path / "cluster", server_options={"acl_enabled": "1"}) as cluster:
        monkeypatch.setenv("ORCH_ADDR", cluster.address)
        assert run("acl", "bootstrap", "secret").code == 0
        assert run("acl", "policy", "apply", "-token", secret, "name", "rules").code == 0
        assert Client(cluster.address, token=secret).get("/v1/acl/policy/name").data["Rules"] == rules


def test_a_variable_file_may_be_utf_16(run, tmp_path):
    (tmp_path / "values").write_text('word = "größe"\n', "utf-16")
    ran = run("job", "run", "-output", "-var-file", "values", "job.hcl")
    assert json.loads(ran.out)["Job"]["Meta"] == {"word": "größe"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_formatting_keeps_the_encoding(run, tmp_path, encoding):
    (tmp_path / "a.hcl").write_text('a="é"\n', encoding)
    assert run("fmt", "-diff", "a.hcl").out.endswith('-a="é"\n+a = "é"\n')
    assert (tmp_path / "a.hcl").read_bytes() == 'a = "é"\n'.encode(encoding)
    assert run("fmt", "-check", "a.hcl") == (0, "", "")


def test_an_ignore_file_that_git_cannot_read_is_rejected(tmp_path):
    (tmp_path / ".gitignore").write_text("latin\n", "utf-8-sig")
    assert any("latin" in note for note in survey(tmp_path).notes())
    (tmp_path / ".gitignore").write_text("latin\n", "utf-16")
    with pytest.raises(UserError, match=r"git cannot read .*\.gitignore.*save the file as UTF-8"):
        survey(tmp_path)


def test_a_keyring_file_is_text(tmp_path):
    (tmp_path / "key").write_text("ab" * 32 + "\n", "utf-16")
    assert read_master("key") == b"\xab" * 32
    with pytest.raises(UserError, match=f"latin: {ERROR}"):
        read_master("latin")
