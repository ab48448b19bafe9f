"""Consul addresses in a node's options, and the error for an unreachable agent."""

from __future__ import annotations

import pytest

from orch.common.integrations.consul import ConsulAgent, open_agents
from orch.config.settings.node_options import check_options
from orch.model.errors import SystemFailure, UserError
from orch.model.options.integrations import Place, place_of
from tests.support.ports import free_port


@pytest.mark.parametrize(
    ("address", "place"),
    [
        ("127.0.0.1:8500", Place("127.0.0.1", 8500)),
        ("consul", Place("consul", 8500)),
        ("http://consul:80", Place("consul", 80)),
        ("https://[::1]:8501/", Place("::1", 8501, is_secure=True)),
        ("unix:///run/consul.sock", Place("localhost", 0, socket_path="/run/consul.sock")),
    ],
)
def test_addresses(address: str, place: Place) -> None:
    assert place_of(address) == place


def test_invalid_addresses_are_rejected_with_an_example() -> None:
    with pytest.raises(UserError) as rejected:
        check_options({"consul.address": "ftp://x", "consul.east.address": "a:b", "consul.east.tokn": "x"})
    told = str(rejected.value).splitlines()
    assert told[0].startswith("the option consul.address must be an address such as 127.0.0.1:8500, https://")
    assert told[1].startswith("the option consul.east.address must be")
    assert 'unknown node option "consul.east.tokn"; did you mean "consul.token"?' in told[2]


def test_options_of_several_clusters() -> None:
    options = {"consul.token": "a", "consul.east.address": "east:1", "consul.east.token": "b", "gc_max_age": "1h"}
    assert open_agents(options).keys() == {"default", "east"}
    assert open_agents({"consul.address": ""}) == {}


def test_the_default_address_comes_from_the_option_the_variable_or_consuls_default(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def address(options: dict[str, str]) -> str:
        return open_agents(options)["default"].environment()["CONSUL_HTTP_ADDR"]

    monkeypatch.setenv("ORCH_CONSUL_ADDR", "variable:1")
    assert (address({"consul.address": "option:1"}), address({})) == ("http://option:1", "http://variable:1")
    monkeypatch.setenv("ORCH_CONSUL_ADDR", "")
    assert open_agents({}) == {}
    monkeypatch.delenv("ORCH_CONSUL_ADDR")
    assert address({}) == "http://127.0.0.1:8500"


def test_an_unreachable_agent() -> None:
    port = free_port()
    with pytest.raises(SystemFailure, match=rf"Consul at 127\.0\.0\.1:{port} is unreachable: .*refused"):
        ConsulAgent(place_of(f"127.0.0.1:{port}")).read("agent/self")
