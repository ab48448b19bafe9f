"""The manual's shell examples for operators run on real clusters.

An in-process cluster has no Ray, so the test starts the cluster with the settings of an example's `orch up` line.
"""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import pytest

from orch.config.files import load as load_config
from orch.config.files.layers import to_settings
from tests.manual.fragments import FRAGMENT_WRAPPERS, flag_values, orch_commands
from tests.support.consul import TestConsul
from tests.support.issuer import Issuer, new_key, signed
from tests.support.manual.examples import example
from tests.support.manual.shell import Shell, cluster_shell, run_without_cluster, without
from tests.support.vault import RealVault
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

ANY_CONSUL = 'constraint {\nattribute = "${attr.consul.version}"\noperator = "is_set"\n}'
"""Replaces the implicit constraint, which excludes the tests' old Consul."""
HOSTS = {"b": "h2", "d": "h4", "e": "h5"}
"""The in-process cluster's names for the manual's hosts."""


def peers(shell: Shell) -> dict[str, bool]:
    """Whether each server is a voter, by host."""
    servers = json.loads(shell.eventually("orch operator api /v1/operator/raft/configuration"))["Servers"]
    hosts = {str(number): server.settings["host"] for number, server in dict(shell.cluster.servers).items()}
    return {hosts.get(one["ID"], "not running"): one["Voter"] for one in servers}


def test_snapshots_and_node_maintenance(tmp_path: Path) -> None:
    with cluster_shell(tmp_path) as shell:
        shell.run("orch var put saved value=1")
        shell.run(example("upgrades.md", "snapshot save") + example("recovery.md", "snapshot inspect"))
        shell.run("orch var put later value=2")
        shell.run(example("recovery.md", "snapshot restore"))
        assert [one["Path"] for one in shell.client.variables()] == ["saved"]
        shell.run(example("recovery.md", "backup save"))
        drain, enable = example("deployment.md", "orch node drain -enable -self").splitlines()
        shell.run(drain)
        assert shell.client.nodes()[0]["SchedulingEligibility"] == "ineligible"
        shell.run(enable)
        assert shell.client.nodes()[0]["SchedulingEligibility"] == "eligible"
        shell.run(example("deployment.md", "openssl rand"))
        assert (shell.directory / "ray-token").stat().st_mode & 0o777 == 0o600


def change_peers(shell: Shell, command: str) -> None:
    """Run a Raft command until it has had its effect: the command fails while an election is in progress."""
    host = re.search(r"-host=(\w+)", command)

    def has_effect() -> bool:
        shell.attempt(command)
        return HOSTS[host[1]] in peers(shell) if host else "h2" not in peers(shell)

    if "-peer " in command:
        wait_until(has_effect, command)
    else:
        shell.eventually(command)


@pytest.mark.parametrize(
    ("page", "voters"),
    [
        ("deployment.md", {"h1": True, "h3": True, "h4": True, "h5": False}),
        ("recovery.md", {"h1": True, "h2": True, "h3": True}),
    ],
)
def test_membership_changes(page: str, voters: dict[str, bool], tmp_path: Path) -> None:
    with cluster_shell(tmp_path, servers=3, nodes=0) as shell:
        shell.replacements |= {f"-host={name}": f"-host={host}" for name, host in HOSTS.items()}
        shell.eventually("orch operator autopilot set-config -server-stabilization-time=1s")
        for command in example(page, "remove-peer -peer-id=2").splitlines():
            change_peers(shell, command)
        wait_until(lambda: peers(shell) == voters, f"the peers {voters}")


def test_the_host_configuration_file(tmp_path: Path) -> None:
    (tmp_path / "host.hcl").write_text(
        example("reference/configuration.md", "node_class").replace("/mnt/models", str(tmp_path))
    )
    settings = to_settings(load_config([tmp_path / "host.hcl"]).values)
    fields = ("datacenter", "node_pool", "node_class", "meta", "host_volumes", "host_networks")
    given = {name: getattr(settings, name) for name in fields}
    with cluster_shell(tmp_path, options=settings.node_options, **given) as shell:
        node = shell.client.node(shell.client.nodes()[0]["ID"])
    assert (node["Datacenter"], node["NodePool"], node["Meta"]["rack"]) == ("east", "gpu", "r12")
    assert node["ReservedResources"]["Memory"]["MemoryMB"] == 4096
    assert node["HostVolumes"]["models"]["ReadOnly"]


def test_acls_login_and_the_keyring_file(tmp_path: Path) -> None:
    """A local issuer replaces both identity providers. The OIDC login needs a browser: see tests/server/api."""
    keyring = example("security.md", "/etc/orch/keyring").replace("/etc/orch", str(tmp_path))
    options = {"acl_enabled": "1", "keyring_file": next(orch_commands(keyring))[-1]}
    run_without_cluster(without(keyring, "orch up"), tmp_path)
    key, now = new_key("ci"), int(time.time())
    issuer = Issuer(key)
    try:
        with cluster_shell(tmp_path, server_options=options) as shell:
            script = example("security.md", "orch acl policy apply readers")
            shell.write("readers.hcl", re.search(r"# (namespace .*)", script)[1])
            shell.environment["NOMAD_TOKEN"] = re.search(r"Secret ID *= (\S+)", shell.run("orch acl bootstrap"))[1]
            assert "[readers]" in shell.run(script)
            assert shell.run(example("security.md", "orch context env")).rstrip().endswith("[]")
            shell.replacements |= {f"https://{name}.example.org": issuer.address for name in ("id", "token")}
            shell.environment["CI_TOKEN"] = signed(
                key, iss=issuer.address, aud="orch", repository="shop/web", iat=now, exp=now + 900
            )
            assert "[readers]" in shell.run(without(example("security.md", "sso.json"), "orch login"))
    finally:
        issuer.close()


def test_tls(tmp_path: Path) -> None:
    script = example("security.md", "tls.verify_https_client").replace("/etc/orch", str(tmp_path))
    certificates, up, client = script.split("\n\n")
    run_without_cluster(certificates, tmp_path)
    with cluster_shell(tmp_path, server_options=flag_values(next(orch_commands(up)), "-server-option")) as shell:
        assert "jobs: none" in shell.run(client)
        assert shell.attempt(without(client, "export NOMAD_CLIENT_CERT")).returncode == 1


def test_certificates_for_two_regions(tmp_path: Path) -> None:
    run_without_cluster(example("federation.md", "orch tls ca create"), tmp_path)
    named = re.findall(r"/([\w-]+\.pem)", example("federation.md", "authoritative_region"))
    assert named and all((tmp_path / name).exists() for name in named)


def test_vault(tmp_path: Path) -> None:
    """The job's image is a placeholder, so a shell prints the secret."""
    vault = RealVault(tmp_path)
    vault.start()
    up, status = example("reference/vault.md", "orch up").replace("http://127.0.0.1:8200", vault.address).splitlines()
    try:
        with cluster_shell(tmp_path, options=flag_values(next(orch_commands(up)), "-option")) as shell:
            vault.call("POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
            token = vault.call("POST", "auth/token/create", {})["auth"]["client_token"]
            shell.environment |= {"VAULT_ADDR": vault.address, "VAULT_TOKEN": token}
            shell.environment["PATH"] += f":{Path(vault.program).parent}"
            shell.run(example("reference/vault.md", "vault auth enable"))
            shell.eventually(status, "vault.accessible")
            shell.eventually(example("reference/vault.md", "vault kv put"))
            script = 'echo "password: $PASSWORD"; exec sleep 600'
            shell.submit(example("reference/vault.md", 'job "shop"'), script=script)
            shell.logs("shop", "password: sesame", "running")
            fragment = example("reference/vault.md", 'secret "database"')
            source = FRAGMENT_WRAPPERS["a task"].replace('job "j"', 'job "shop"') % fragment
            shell.run("orch job stop -detach shop")
            shell.allocation("shop", "complete")
            shell.submit(source, script=script.replace("password", "secret block"))
            shell.logs("shop", "secret block: sesame", "running")
    finally:
        vault.kill()


def test_consul(tmp_path: Path) -> None:
    """A shell replaces nginx. The test reads the configuration that nginx would get."""
    consul = TestConsul()
    consul.start()
    server = "exec python3 -m http.server --bind 127.0.0.1 $NOMAD_PORT_http"
    try:
        with cluster_shell(tmp_path, options=consul.options, network_interface="lo") as shell:
            source = (
                example("reference/consul.md", 'job "site"').replace("{ static = 8080 }", "{}").replace('"10s"', '"1s"')
            )
            source = re.sub(r'group "\w+" \{', rf"\g<0>\n{ANY_CONSUL}", source)
            shell.submit(source, script=f"trap '' HUP; {server}")

            def allocations() -> list[dict]:
                return [one for one in shell.client.job_allocations("site") if one["TaskGroup"] == "proxy"]

            (proxy,) = wait_until(allocations, "the proxy's allocation")
            wait_until(lambda: len(consul.service("web")) == 2, "both instances in Consul")
            for instance in consul.service("web"):
                line = f"server 127.0.0.1:{instance['Service']['Port']};"
                shell.eventually(f"orch alloc fs {proxy['ID']} nginx/local/nginx.conf", line)
    finally:
        consul.kill()
