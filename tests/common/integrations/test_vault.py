"""The Vault client: options and TLS verification."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from orch.common.integrations.vault import VaultServer, open_vaults
from orch.config.settings.node_options import check_options
from orch.model.errors import OrchError, UserError
from tests.support.ports import free_port
from tests.support.vault import vault_program
from tests.support.wait import wait_until


def test_each_cluster_has_its_options() -> None:
    options = {
        "vault.address": "http://a:8200/",
        "vault.east.address": "https://b:8200",
        "vault.east.namespace": "shop",
    }
    check_options(options)
    found = open_vaults({**options, "gc_max_age": "1h"})
    assert {name: (vault.address, vault.namespace) for name, vault in found.items()} == {
        "default": ("http://a:8200", ""),
        "east": ("https://b:8200", "shop"),
    }


def test_invalid_options_are_reported_together() -> None:
    wrong = {
        "vault.address": "127.0.0.1:8200",
        "vault.refresh": "often",
        "vault.east.namespace": "shop",
        "vault.east.adress": "http://b:8200",
    }
    with pytest.raises(UserError) as rejected:
        check_options(wrong)
    assert str(rejected.value).splitlines() == [
        "the options vault.east.… need vault.east.address, the URL of that Vault cluster",
        'the option vault.address must be an address such as https://vault.example.org:8200, not "127.0.0.1:8200"',
        'the option vault.refresh must be a duration such as 90s, 10m or 24h, not "often"',
        'unknown node option "vault.east.adress"; did you mean "vault.address"?',
    ]


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """Settings for a Vault that serves TLS, including its CA certificate."""
    program, directory, port = vault_program(), tmp_path_factory.mktemp("tls"), free_port()
    command = [
        program, "server", "-dev-tls", f"-dev-tls-cert-dir={directory}", "-dev-root-token-id=root",
        "-dev-no-store-token", f"-dev-listen-address=127.0.0.1:{port}",
    ]  # fmt: skip
    with (directory / "log").open("wb") as log:
        server = subprocess.Popen(command, stdout=log, stderr=log, env={"HOME": str(directory)})
    try:
        wait_until(lambda: "Root Token" in (directory / "log").read_text(), "vault")
        yield {"vault.address": f"https://127.0.0.1:{port}", "vault.ca_file": str(directory / "vault-ca.pem")}
    finally:
        server.kill()
        server.wait()


@pytest.mark.slow
def test_tokens_go_only_to_a_vault_that_passes_tls_verification(tls: dict[str, str], tmp_path: Path) -> None:
    for good in (
        tls,
        {**tls, "vault.tls_server_name": "localhost"},
        {"vault.address": tls["vault.address"], "vault.tls_skip_verify": "1"},
    ):
        assert VaultServer(good).ask("GET", "auth/token/lookup-self", token="root").data["id"] == "root"
        assert VaultServer(good).fingerprint()["accessible"] == "true"
    for bad, problem in (
        ({"vault.address": tls["vault.address"]}, "certificate verify failed"),
        ({**tls, "vault.tls_server_name": "other"}, "not valid for 'other'"),
        ({**tls, "vault.ca_file": str(tmp_path / "none")}, "cannot load the TLS files for Vault .*none.: No such file"),
        (
            {"vault.address": tls["vault.address"].replace("https", "http")},
            "returned 400: Client sent an HTTP request",
        ),
    ):
        with pytest.raises(OrchError, match=problem):
            VaultServer(bad).ask("GET", "auth/token/lookup-self", token="root")
