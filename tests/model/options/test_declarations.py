"""Every option is declared once, and what passes validation is what the code reads."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from orch.common.integrations.consul import open_agents
from orch.config.files import load
from orch.config.files.layers import to_settings
from orch.config.settings.node_options import NODE_OPTIONS, check_options
from orch.drivers.containers.policy import ContainerPolicy
from orch.model.errors import UserError
from orch.model.options import drivers, integrations, node, server
from orch.model.options.option import Option, declared

SOURCE = Path(__file__).parents[3] / "orch"
ALL = {**NODE_OPTIONS, **server.OPTIONS}


def test_every_option_is_read() -> None:
    paths = [path for path in SOURCE.rglob("*.py") if path.parent != SOURCE / "options"]
    text = "".join(path.read_text() for path in paths)
    words = set(re.findall(r"\w+", text))
    words |= {"MAX_STOP_DELAY", "MAX_FORCED_STOP_DELAY", "PODMAN", "JAVA"}  # through `stop_limits` and `renamed`
    modules = (server, node, drivers, integrations)
    read = declared(*({name: value for name, value in vars(one).items() if name in words} for one in modules))
    assert [name for name in ALL if name not in read and f'"{name}"' not in text] == []


def test_every_default_is_a_valid_value() -> None:
    for option in ALL.values():
        if option.default_text or option.may_be_empty:
            assert option.of({}) == option.of({option.name: option.default_text}) == option.default


@pytest.mark.parametrize(("option", "key"), [(one, key) for one in ALL.values() for key in one.nomad])
def test_nomads_spelling_sets_the_option(tmp_path: Path, option: Option[Any], key: str) -> None:
    value = option.default_text or "1"
    *blocks, last = key.split(".")
    (tmp_path / "a.hcl").write_text(
        " ".join(f"{name} {{" for name in blocks) + f' {last} = "{value}" ' + "}" * len(blocks)
    )
    settings = to_settings(load([tmp_path]).values)
    assert {**settings.node_options, **settings.server_options} == {option.name: value}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("gc_max_age", "7d"),
        ("gc_max_allocs", "many"),
        ("gc_max_disk_mb", "10G"),
        ("gc_disk_usage_threshold", "80%"),
        ("gc_inode_usage_threshold", "nan"),
        ("consul.ssl", "yes"),
        ("consul.east.verify_ssl", "no"),
        ("services.stand_in_for_consul", "on"),
        ("docker.volumes.enabled", "yes"),
        ("bridge_network_subnet", "10.0.0.1/8"),
    ],
)
def test_a_value_that_the_node_cannot_use_is_rejected(name: str, value: str) -> None:
    with pytest.raises(UserError, match=f'the option {name} must be .*, not "{value}"'):
        check_options({name: value})


@pytest.mark.parametrize("spelling", ["1", "t", "true", "True", "TRUE"])
def test_every_spelling_of_true_selects_tls_for_consul(spelling: str) -> None:
    options = {"consul.address": "agent:8501", "consul.ssl": spelling}
    check_options(options)
    assert open_agents(options)["default"].environment()["CONSUL_HTTP_ADDR"] == "https://agent:8501"


def test_podman_takes_dockers_options_unless_it_has_its_own() -> None:
    options = {"docker.volumes.enabled": "1", "docker.privileged.enabled": "1", "podman.privileged.enabled": "0"}
    docker, podman = (ContainerPolicy.of(options, driver) for driver in ("docker", "podman"))
    assert (docker.allows_privileged, podman.allows_privileged, podman.allows_host_volumes) == (True, False, True)
