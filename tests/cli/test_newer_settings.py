"""Settings of namespaces and nodes, from their files to their effect."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from orch.config.files.loader import load
from orch.sdk.client.sync_client import Client
from tests.cli.job_files import job
from tests.support.cli import Run
from tests.support.cluster import local_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

NAMESPACE = """name = "claims"
required_extra_claims {
  unique = "${job.namespace}:${job.id}:${task.name}:${other}"
}
optional_extra_claims {
  place  = "dc:${node.datacenter}"
  unused = "x"
}
"""


def with_block(file: str, block: str) -> str:
    Path(file).write_text(Path(file).read_text().replace("config {", f"{block}\nconfig {{"))
    return file


def test_extra_claims(address: str, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    (tmp_path / "namespace.hcl").write_text(NAMESPACE)
    assert run("namespace", "apply", str(tmp_path / "namespace.hcl")).code == 0
    token = tmp_path / "token"
    identity = 'identity {\nname = "a"\naud = ["a"]\nttl = "1h"\nfile = true\nextra_claims = ["place", "forged"]\n}'
    file = with_block(job(tmp_path, "who", f"cp secrets/nomad_a.jwt {token}"), identity)
    assert run("job", "run", "-detach", "-namespace", "claims", file).code == 0
    wait_until(lambda: token.exists() and token.read_text(), "the token")
    claims = json.loads(base64.urlsafe_b64decode(token.read_text().split(".")[1] + "=="))
    assert claims["extra_claims"] == {"unique": "claims:who:main:${other}", "place": "dc:dc1"}
    run("job", "stop", "-purge", "-namespace", "claims", "who")
    wait_until(lambda: run("namespace", "delete", "claims").code == 0, "the deletion of the namespace")


def test_a_job_with_vault_gets_a_warning_while_no_node_has_vault(address: str, run: Run, tmp_path: Path) -> None:
    ran = run("job", "run", "-detach", "-address", address, with_block(job(tmp_path, "no-vault", "true"), "vault {}"))
    Client(address).delete("/v1/job/no-vault", purge=True)
    assert ran.code == 0 and "set the node option vault.address" in ran.out + ran.err


async def test_a_node_can_start_ineligible(tmp_path: Path) -> None:
    (tmp_path / "agent.hcl").write_text("client { default_ineligible = true }\nserver { plan_apply_pipeline = 2 }")
    value = load([tmp_path / "agent.hcl"]).values["option.default_ineligible"].value
    async with local_cluster(tmp_path, options={"default_ineligible": value}) as cluster:
        assert [node.scheduling_eligibility for node in cluster.server.state().nodes()] == ["ineligible"]
