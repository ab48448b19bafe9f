"""A whole cluster with TLS, started and accessed as users do."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from orch.actors.wiring.api_port import listen
from orch.cli.main import main
from orch.cluster import dev
from orch.config.settings.records import ClusterSettings, ServerSettings
from orch.model.errors import UserError
from orch.sdk.client.sync_client import Client
from tests.support.certificates import SERVER, client_tls, make, server_options
from tests.support.cluster import local_cluster, until
from tests.support.ports import free_port
from tests.support.wait import wait_until

BIN = Path(sys.executable).parent
JOB = """
job "hello" {
  type = "batch"
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/echo"
        args    = ["hello by TLS"]
      }
    }
  }
}
"""
PROGRAM = "import orch; job = orch.submit('hello.hcl'); job.wait(timeout=120); print(*job.logs())"


def test_invalid_tls_files_are_rejected_before_anything_starts(tmp_path: Path) -> None:
    make(tmp_path, "-server")
    (tmp_path / f"{SERVER}-key.pem").unlink()
    settings = ClusterSettings(http_port=free_port(), server_options=server_options(tmp_path))
    with pytest.raises(UserError, match=f"tls.key_file: .*{SERVER}-key.pem cannot be read"), dev(settings):
        pass


def test_no_certificate_is_signed_with_the_key_of_another_ca(tmp_path, monkeypatch, capsys):
    make(tmp_path, "-server")
    make(tmp_path / "other", "-server")
    monkeypatch.chdir(tmp_path)
    assert main(["tls", "cert", "create", "-cli", "-ca", "other/nomad-agent-ca.pem"]) == 1
    assert "nomad-agent-ca-key.pem is not the key of the CA in other/" in capsys.readouterr().err
    assert not list(tmp_path.glob("global-cli-*"))


def test_a_server_reports_missing_tls_files_and_listens_once_they_exist(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """This happens when Ray restarts the server while an operator is replacing the files."""
    make(tmp_path, "-server")
    make(tmp_path, "-cli")
    key, away = tmp_path / f"{SERVER}-key.pem", tmp_path / "away.pem"
    key.rename(away)
    port, options = free_port(), server_options(tmp_path)

    async def story() -> None:
        async with local_cluster(tmp_path / "cluster", nodes=0, schedulers=0) as cluster:
            server = cluster.server
            server.settings = {**server.settings, **options}
            settings = ServerSettings(id=1, data_dir="", http_port=port, options=options)
            server.spawn("server", partial(listen, server, settings))
            await until(lambda: "cannot serve TLS: tls.key_file" in server.trouble)
            away.rename(key)
            await until(lambda: server.tunnels.is_open)
            client = Client(f"https://127.0.0.1:{port}", tls=client_tls(tmp_path))
            assert (await asyncio.to_thread(client.get, "/v1/status/leader")).data
            assert not server.trouble

    asyncio.run(story())
    assert caplog.text.count("cannot serve TLS") == 1


@pytest.mark.slow
def test_cli_and_sdk_use_tls_with_a_whole_cluster(tmp_path: Path) -> None:
    make(tmp_path, "-server")
    make(tmp_path, "-cli")
    (tmp_path / "hello.hcl").write_text(JOB)
    port, log = free_port(), tmp_path / "dev.log"
    options = [f"-server-option={name}={value}" for name, value in server_options(tmp_path).items()]
    tls = client_tls(tmp_path)
    environment = {
        **os.environ,
        "NOMAD_ADDR": f"https://127.0.0.1:{port}",
        "NOMAD_CACERT": tls.ca,
        "NOMAD_CLIENT_CERT": tls.cert,
        "NOMAD_CLIENT_KEY": tls.key,
    }

    def run(*words: str) -> str:
        response = subprocess.run(
            words, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=180, check=False
        )
        assert response.returncode == 0, response.stdout + response.stderr
        return response.stdout

    with log.open("w") as output:
        cluster = subprocess.Popen(
            [BIN / "orch", "dev", "-temporary", "-http-port", str(port), *options], stdout=output, stderr=output
        )
    try:
        wait_until(lambda: "ready after" in log.read_text() or cluster.poll() is not None, "orch dev")
        assert f"https://127.0.0.1:{port}" in log.read_text()
        assert "hello by TLS" in run(sys.executable, "-c", PROGRAM)
        (alloc,) = json.loads(run(str(BIN / "orch"), "job", "allocs", "-json", "hello"))
        assert run(str(BIN / "orch"), "alloc", "logs", alloc["ID"]) == "hello by TLS\n"
    finally:
        cluster.send_signal(signal.SIGTERM)
        cluster.wait(120)
