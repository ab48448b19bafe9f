"""The agent's flags, and the configuration keys that the flags set."""

from __future__ import annotations

from typing import Final

from orch.cli import agent_flags
from orch.cli.command import Call
from orch.cli.flags import parse
from orch.config.files.loader import FlagValue

KEYS: Final = {
    "agent -server": "server { enabled = true }",
    "agent -client": "client { enabled = true }",
    "agent -acl-enabled": "acl { enabled = true }",
    "agent -acl-replication-token=own": 'acl { replication_token = "own" }',
    "agent -bind=127.0.0.9": 'bind_addr = "127.0.0.9"',
    "agent -node=own": 'name = "own"',
    "agent -dc=own": 'datacenter = "own"',
    "agent -region=own": 'region = "own"',
    "agent -log-level=debug": 'log_level = "debug"',
    "agent -log-json": "log_json = true",
    "agent -data-dir=/own": 'data_dir = "/own"',
    "agent -plugin-dir=/own": 'plugin_dir = "/own"',
    "agent -bootstrap-expect=3": "server { bootstrap_expect = 3 }",
    "agent -join=own": 'server { server_join { start_join = ["own"] } }',
    "agent -retry-join=own": 'server { server_join { retry_join = ["own"] } }',
    "agent -servers=a,b": 'client { servers = ["a", "b"] }',
    "agent -node-class=own": 'client { node_class = "own" }',
    "agent -node-pool=own": 'client { node_pool = "own" }',
    "agent -network-interface=lo": 'client { network_interface = "lo" }',
    "agent -meta=a=own": 'client { meta { a = "own" } }',
    "agent -consul-ssl": "consul { ssl = true }",
    "agent -consul-verify-ssl=false": "consul { verify_ssl = false }",
    "agent -consul-address=127.0.0.1:1": 'consul { address = "127.0.0.1:1" }',
    "agent -consul-token=own": 'consul { token = "own" }',
    "agent -consul-ca-file=/own": 'consul { ca_file = "/own" }',
    "agent -consul-cert-file=/own": 'consul { cert_file = "/own" }',
    "agent -consul-key-file=/own": 'consul { key_file = "/own" }',
    "agent -vault-enabled=false": "vault { enabled = false }",
    "agent -vault-address=http://127.0.0.1:2": 'vault { address = "http://127.0.0.1:2" }',
    "agent -vault-tls-skip-verify": "vault { tls_skip_verify = true }",
    "agent -vault-namespace=own": 'vault { namespace = "own" }',
    "agent -vault-create-from-role=own": 'vault { create_from_role = "own" }',
    "agent -vault-tls-server-name=own": 'vault { tls_server_name = "own" }',
    "agent -vault-ca-file=/own": 'vault { ca_file = "/own" }',
    "agent -vault-ca-path=/own": 'vault { ca_path = "/own" }',
    "agent -vault-cert-file=/own": 'vault { cert_file = "/own" }',
    "agent -vault-key-file=/own": 'vault { key_file = "/own" }',
}


def given(*words: str) -> tuple[FlagValue, ...]:
    return tuple(agent_flags.given(Call("agent", parse(agent_flags.FLAGS, list(words)))))
