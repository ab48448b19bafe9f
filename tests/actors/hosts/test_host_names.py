"""Which of Ray's hosts the value of `-host` names."""

import pytest
import ray

from orch.actors.hosts.ray_launcher import host_named
from orch.model.errors import NotFound


def record(number: int, hostname: str, *, name: str = "", is_alive: bool = True) -> dict[str, object]:
    address = f"10.0.0.{number}"
    resources = [f"node:{address}", f"orch_host_{name}"] if name else [f"node:{address}"]
    return {
        "NodeID": f"id-{number}",
        "NodeManagerAddress": address,
        "NodeManagerHostname": hostname,
        "Resources": dict.fromkeys(resources, 1),
        "Alive": is_alive,
    }


RECORDS = [
    record(1, "reinstalled", is_alive=False),
    record(2, "reinstalled"),
    record(3, "ubuntu"),
    record(4, "ubuntu"),
    record(5, "gpu"),
    record(6, "other", name="gpu"),
    record(7, "lost", is_alive=False),
]


@pytest.fixture(autouse=True)
def listed_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ray, "nodes", lambda: RECORDS)


@pytest.mark.parametrize(
    ("word", "address"),
    [("10.0.0.3", "10.0.0.3"), ("reinstalled", "10.0.0.2"), ("other", "10.0.0.6"), ("gpu", "10.0.0.6")],
)
def test_a_host_is_found_by_its_name_or_address_and_else_by_its_hostname(word: str, address: str) -> None:
    assert host_named(word).address == address


@pytest.mark.parametrize("word", ["ubuntu", "lost", "unknown"])
def test_a_hostname_of_no_live_host_or_of_several_lists_the_hosts(word: str) -> None:
    with pytest.raises(NotFound, match=r"it has 10\.0\.0\.2, 10\.0\.0\.3"):
        host_named(word)
