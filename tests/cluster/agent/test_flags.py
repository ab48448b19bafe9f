"""The flags of `orch agent`, and the keys that decide what the agent does when it is stopped."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from orch.cli import agent_flags
from orch.cluster.agent.shutdown_drain import drain_plan
from orch.config.files import Config, ConfigError, load
from orch.config.files.loader import flags_file
from tests.support.agent_flags import given


def loaded(directory: Path, text: str, *words: str) -> Config:
    (directory / "a.hcl").write_text(text)
    return load([directory / "a.hcl"], given(*words))


def test_every_flag_is_a_setting_that_actors_read_from_the_stored_file(tmp_path: Path) -> None:
    values = {"meta": "a.b=é", "bootstrap-expect": "3", "vault-address": "http://127.0.0.1:1", "log-level": "warn"}
    words = {one.name: f"-{one.name}={values.get(one.name, '1')}" for one in agent_flags.FLAGS}
    for name, word in words.items():
        config = load([], given(word))
        assert not config.warnings and (config.values or name == "vault-enabled"), name
    (tmp_path / "flags.json").write_bytes(flags_file(flags := given(*words.values())))
    stored, direct = load([tmp_path / "flags.json"]).values, load([], flags).values
    assert {key: one.value for key, one in stored.items()} == {key: one.value for key, one in direct.items()}


def test_a_flag_overrides_the_files_and_an_error_names_it(tmp_path: Path) -> None:
    config = loaded(tmp_path, 'datacenter = "a"\nclient { servers = ["x"] }', "-dc=b", "-servers=y,z", "-client")
    assert (config.values["datacenter"].value, config.host.join, config.warnings) == ("b", ("x", "y", "z"), ())
    assert loaded(tmp_path, "", "-server").host.is_client is False
    assert not loaded(tmp_path, 'vault { address = "http://127.0.0.1:1" }', "-vault-enabled=false").values
    with pytest.raises(ConfigError, match=r"^flag -bootstrap-expect: .* 1, 3, 5 or 7"):
        loaded(tmp_path, "", "-bootstrap-expect=2")


@pytest.mark.parametrize(
    ("block", "flags"),
    [
        ("", ("-deadline=1h",)),
        ('deadline = "0s" ignore_system_jobs = true', ("-deadline=0s", "-ignore-system")),
        ('deadline = "1m" force = true', ("-force",)),
    ],
)
def test_only_the_named_signal_drains(tmp_path: Path, block: str, flags: tuple[str, ...]) -> None:
    config = loaded(tmp_path, f"leave_on_interrupt = true\nclient {{ drain_on_shutdown {{ {block} }} }}")
    plan = drain_plan(config.host.leave, signal.SIGINT)
    assert plan is not None and plan.flags == flags and not config.warnings
    assert drain_plan(config.host.leave, signal.SIGTERM) is None


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        ("leave_on_terminate = true", "drain_on_shutdown block"),
        ("client { drain_on_shutdown {} }", "leave_on_interrupt or leave_on_terminate"),
        ('plugin "docker" { config { tls { ca = "/ca.pem" } } }', "tcp://"),
    ],
)
def test_a_key_without_its_partner_gives_a_warning(tmp_path: Path, text: str, missing: str) -> None:
    config = loaded(tmp_path, text)
    (warning,) = config.warnings
    assert missing in warning and drain_plan(config.host.leave, signal.SIGTERM) is None


@pytest.mark.parametrize("cores", ["a", "3-1", "1;2", "-1"])
def test_invalid_cores_are_rejected(tmp_path: Path, cores: str) -> None:
    with pytest.raises(ConfigError, match="core numbers such as"):
        loaded(tmp_path, f'client {{ reserved {{ cores = "{cores}" }} }}')
