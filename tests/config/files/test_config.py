"""Each key of a configuration file becomes a setting, a warning or an error."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from pathlib import Path

import pytest

from orch.cli.main import main
from orch.config.files import Config, ConfigError, host_paths, load, nomad_keys
from orch.config.files.labels import from_labels
from orch.config.files.layers import from_settings, redacted, to_settings, under
from orch.config.files.translate import ALWAYS, RENAMED
from orch.model.nodes.node import HostNetwork
from orch.model.volumes.volume import ClientHostVolume

SAMPLE = """
# HCL 1: quoted keys, commas, blocks on one line
datacenter = "zürich"
data_dir   = "/srv/orch"
bind_addr  = "0.0.0.0"
ports { http = 4700, serf = 0x1300 }
acl = { enabled = true }
server { enabled = true  bootstrap_expect = 3  server_join { retry_join = ["a", "b",] } }
client {
  enabled   = "true"
  node_pool = "gpu"
  servers   = ["b", "c:4647"]
  options { "driver.raw_exec.enable" = "1" }
  meta { rack = "r1"  "a.b" = true  owner = "${var}" }
  reserved { memory = 512 }
  host_volume "data.v1" { path = "/mnt/data", read_only = true }
  host_network "lan" { cidr = "10.0.0.0/8" }
}
/* plugins */
plugin "docker" { config { allow_privileged = true  volumes { enabled = true }  allow_caps = ["chown", "kill"] } }
plugin "mine" { args = ["-v"]  config { size = 2  pool { name = "x" } } }
vault { name = "east"  address = "https://vault.example:8200" }
ray { port = 6400  labels { team = "ml" } }
"""


def read(directory: Path, text: str | bytes, name: str = "a.hcl") -> Config:
    (directory / name).write_bytes(text.encode() if isinstance(text, str) else text)
    return load([directory / name])


def test_a_nomad_file_becomes_settings(tmp_path: Path) -> None:
    config = read(tmp_path, SAMPLE)
    settings, host = to_settings(config.values), config.host
    assert config.warnings == ()
    assert (settings.datacenter, settings.node_pool, settings.servers) == ("zürich", "gpu", 3)
    assert (settings.data_dir, settings.http_host, settings.http_port) == ("/srv/orch", "0.0.0.0", 4700)
    assert settings.meta == {"rack": "r1", "a.b": "true", "owner": "${var}"}
    assert settings.server_options == {"acl_enabled": "1"}
    assert settings.node_options == {
        "driver.raw_exec.enable": "1",
        "reserved.memory": "512",
        "docker.privileged.enabled": "1",
        "docker.volumes.enabled": "1",
        "docker.caps.allowlist": "chown,kill",
        "plugin.mine": '{"args": ["-v"], "config": {"pool": {"name": "x"}, "size": 2}}',
        "vault.east.address": "https://vault.example:8200",
    }
    assert settings.host_volumes == (ClientHostVolume(name="data.v1", path="/mnt/data", read_only=True),)
    assert settings.host_networks == (HostNetwork(name="lan", cidr="10.0.0.0/8"),)
    assert (host.join, host.serf_port, host.is_server, host.is_client) == (("a", "b", "c:4647"), 0x1300, True, True)
    assert (host.ray, host.ray_labels) == ({"port": "6400"}, {"team": "ml"})
    assert config.values["node_pool"].source == f"{tmp_path}/a.hcl:11"
    assert to_settings(from_settings(settings, "")) == settings


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_config_files_saved_on_windows_parse_the_same(tmp_path: Path, encoding: str) -> None:
    assert read(tmp_path, SAMPLE.replace("\n", "\r\n").encode(encoding)) == read(tmp_path, SAMPLE)


def test_a_directory_is_merged_deeply_in_name_order(tmp_path: Path) -> None:
    read(tmp_path, 'client { enabled = true  node_class = "old"  meta { a = 1 } }')
    document = {"client": [{"node_class": "gpu", "meta": {"b": "2"}, "host_volume": [{"v": [{"path": "/v"}]}]}]}
    read(tmp_path, "// generated\n" + json.dumps({**document, "region": None}), "b.json")
    (tmp_path / ".#a.hcl").write_text("{{{")
    (tmp_path / "ray-token").write_text("{{{")
    merged = {"client.enabled": "1", "node_class": "gpu", "meta.a": "1", "meta.b": "2", "host_volume.v.path": "/v"}
    assert under(load([tmp_path]).values, "") == merged


def test_a_server_without_a_client_block_runs_no_tasks(tmp_path: Path) -> None:
    assert read(tmp_path, "server { enabled = true }").host.is_client is False
    assert read(tmp_path, 'server { enabled = true } client { node_pool = "a" }').host.is_client is None


def test_an_empty_file_is_a_warning(tmp_path: Path) -> None:
    assert read(tmp_path, "").warnings == (f"{tmp_path}/a.hcl: the file is empty",)


def test_a_disabled_vault_is_not_used(tmp_path: Path) -> None:
    assert not read(tmp_path, 'vault { enabled = false  address = "https://vault.example" }').values


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('client {\n node_clas = "x" }', '2: unknown key client.node_clas; did you mean "node_class"'),
        ('plugin "docker" { config { volume { } } }', "unknown key plugin.docker.config.volume;"),
        ('acl { enabled = "yes" }', "acl.enabled must be true or false"),
        ("acl = true", "acl must be a block"),
        ("datacenter { a = 1 }", "datacenter takes a value"),
        ('datacenter = ["a"]', "must be a single value"),
        ("datacenter = dc1", 'needs double quotes: "dc1"'),
        ("datacenter = “dc1”", "straight double quotes"),
        ('datacenter "dc1"', 'expected "=" before "dc1"'),
        ('data_dir = "C:\\data"', "invalid escape sequence"),
        ('data_dir = "data"', "data_dir must be an absolute path"),
        ("ports { http = 70000 }", "ports.http must be a whole number from 1 to 65535"),
        ("server { bootstrap_expect = 2 }", "must be 1, 3, 5 or 7"),
        ('client { host_volume "v" { read_only = true } }', 'host_volume "v" needs path'),
        ('client { host_network "n" { cidr = "lan" } }', "must be a network"),
        ("\nclient {\n", '2: this "{" is never closed'),
        ("a = <<EOT\nx", "no closing EOT"),
        ("a = " + "[" * 1000, "nested more than"),
        ("a " * 1000, "nested more than"),
    ],
    ids=range(19),
)
def test_errors_name_the_location_and_the_fix(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ConfigError) as raised:
        read(tmp_path, text)
    assert str(raised.value).startswith(f"{tmp_path}/a.hcl:")
    assert message in str(raised.value)


def test_no_key_of_nomad_is_silently_dropped(tmp_path: Path) -> None:
    for key, kind in nomad_keys.KEYS.items():
        *blocks, name = key.replace("**", "x").replace("*", "x").split(".")
        value = {"boolean": "false" if ALWAYS.get(key) == "1" else "true", "list": '["1"]'}.get(kind, '"1"')
        try:
            config = read(tmp_path, "".join(f"{one} {{ " for one in blocks) + f"{name} = {value}" + "}" * len(blocks))
        except ConfigError as error:
            assert "unknown key" not in str(error), key  # only the sample value may be wrong
            continue
        is_selector = key in ("consul.name", "vault.name", "vault.enabled")
        assert config.values or is_selector or name in config.warnings[0], key
    assert all(nomad_keys.kind_of(tuple(key.split("."))) for key in RENAMED)


def test_damaged_files_raise_only_config_errors(tmp_path: Path) -> None:
    rng = random.Random(1)
    pieces = [*'{}[]=:,"\\\n#*', "/*", "<<E\n", "${", "null", "1e9", "\\ud800", '""', "é", "client", "plugin"]
    for _ in range(200):
        text = SAMPLE
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(text))
            text = text[:at] + rng.choice(pieces) + text[at + rng.choice((0, 1, 8)) :]
        with suppress(ConfigError):
            assert read(tmp_path, text).host.data_dir.startswith("/")


def test_orch_config_replaces_the_default_directory() -> None:
    assert host_paths({"ORCH_CONFIG": "/a.hcl:/b"}) == ("/a.hcl", "/b")
    assert host_paths({"ORCH_CONFIG": ""}) == ()


def test_labels_become_settings_and_meta() -> None:
    layer = from_labels({"orch/pool": "gpu", "orch/server": "false", "rack": "r1", "ray.io/node-id": "ab"})
    assert under(layer, "") == {"node_pool": "gpu", "server.enabled": "false", "meta.rack": "r1"}
    for label, value in (("orch/pol", "a"), ("orch/server", "yes"), ("orch/pool", "a.b")):
        with pytest.raises(ConfigError, match=f"Ray label {label}"):
            from_labels({label: value})


def test_secrets_are_redacted() -> None:
    assert redacted("option.consul.east.token", "s") == redacted("option.plugin.mine", "{}") == "<redacted>"
    assert redacted("option.vault.address", "https://u:p@host") == "https://<redacted>@host"
    assert redacted("option.consul.token_file", "/f") == "/f"


def test_a_program_that_replaces_a_built_in_driver_gets_its_block(tmp_path: Path) -> None:
    values = read(tmp_path, 'plugin "nomad-driver-podman" { config { socket_path = "unix:///p" } }').values
    assert values["option.podman.socket"].value == "unix:///p"
    assert values["option.plugin.nomad-driver-podman"].value == '{"config": {"socket_path": "unix:///p"}}'


@pytest.mark.parametrize(
    ("entry", "named"),
    [
        (
            "region=eu provider=aws secret_access_key=sesame",
            "'provider=aws ...': orch does not implement cloud auto-join",
        ),
        ("exec=find-servers sesame", "'exec= ...': orch does not implement addresses from a command"),
    ],
)
def test_discovery_that_orch_lacks_is_named_without_its_secrets(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], entry: str, named: str
) -> None:
    [warning] = read(tmp_path, f'server {{ server_join {{ retry_join = ["a", "{entry}"] }} }}').warnings
    assert "a.hcl:1: server.server_join.retry_join" in warning and named in warning and "sesame" not in warning
    for words in (("config", "validate", str(tmp_path / "a.hcl")), ("up", f"-retry-join={entry}")):
        assert main(words) == 1
        error = capfd.readouterr().err
        assert named in error and "sesame" not in error
