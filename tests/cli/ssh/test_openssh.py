"""Host names, the entry of `~/.ssh/config` as OpenSSH reads it, and the host key."""

import shlex
import subprocess
import sys

import pytest

from orch.cli.failure import Failure
from orch.cli.ssh.openssh import host_key, host_of, run_of
from tests.support.programs import program


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("train", ("train", None)),
        ("Train.v2.orch", ("Train.v2", None)),
        ("rank12.train.orch", ("train", 12)),
        ("rank0.train.orch", ("train", 0)),
        ("rank1.orch", ("rank1", None)),
        ("rank1.train", ("rank1.train", None)),
    ],
)
def test_a_host_names_a_run_and_a_rank(word, expected):
    assert run_of(word) == expected


def test_a_host_has_only_the_characters_that_ssh_and_scp_take():
    assert host_of("nightly/periodic-17", 0) == "nightly-periodic-17.orch"
    assert host_of("-a b*", 2) == "rank2.a-b.orch"


def options_of(entry, host, tmp_path):
    (tmp_path / "config").write_text("# no last newline" + entry)
    printed = subprocess.check_output([program("ssh"), "-F", tmp_path / "config", "-TG", host], text=True)
    return dict(line.split(" ", 1) for line in printed.splitlines())


def test_the_entry_has_the_cluster_and_never_the_token(run, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["/opt/100% mine/orch"])
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "a 5% b"))
    monkeypatch.chdir(tmp_path)
    ran = run("ssh", "-config", "-token", "s3cret", "-namespace", "vision", "-ca-cert", "ca.pem")
    assert "s3cret" not in ran.out + ran.err and "ORCH_TOKEN" in ran.err
    options = options_of(ran.out, "train.orch", tmp_path)
    assert shlex.split(options["proxycommand"]) == [
        "/opt/100%% mine/orch", "ssh", "-address=http://127.0.0.1:9", "-namespace=vision",
        f"-ca-cert={tmp_path}/ca.pem", "--", "%n",
    ]  # fmt: skip
    assert options["userknownhostsfile"] == f"{tmp_path}/a 5% b/orch/ssh/known_hosts"
    assert "proxycommand" not in options_of(ran.out, "train.example", tmp_path)


def test_the_entry_of_one_run_names_its_host(run, tmp_path):
    entry = run("ssh", "-config", "-rank", "1", "my run").out
    assert shlex.split(options_of(entry, "rank1.my-run.orch", tmp_path)["proxycommand"])[-3:] == [
        "-rank=1",
        "--",
        "my run",
    ]
    assert "rank1.RUN.orch" in run("ssh", "-config", "-rank", "1").err


def test_the_host_key_lasts_and_its_entry_is_repaired(tmp_path):
    environment = {"XDG_CONFIG_HOME": str(tmp_path)}
    first = host_key(environment).export_public_key()
    (tmp_path / "orch/ssh/known_hosts").write_text("other")
    assert host_key(environment).export_public_key() == first
    assert (tmp_path / "orch/ssh/known_hosts").read_bytes() == b"* " + first
    (tmp_path / "orch/ssh/host_key").write_text("damaged")
    with pytest.raises(Failure, match="Delete it"):
        host_key(environment)
