"""Errors in driver `config` blocks before the job reaches a node."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from orch.drivers.catalog import make_drivers
from orch.drivers.configs import CONFIGS, config_problems
from orch.node.config import ClientConfig
from orch.node.processes.executor import Supervisors

CASES: dict[str, tuple[str, dict[str, Any] | None, list[tuple[str, str]]]] = {
    "right": ("raw_exec", {"command": "/bin/true", "args": ["-v"]}, []),
    "nothing": (
        "exec",
        None,
        [("command", '"command" is required in the task\'s config block')],
    ),
    "a slip": (
        "docker",
        {"imge": "nginx"},
        [("imge", 'The driver has no setting "imge". Did you mean "image"?')],
    ),
    "of a block": (
        "docker",
        {"image": "nginx", "mount": [{"type": "tmpfs", "target": "/a"}, {"type": "nfs", "target": "/b"}]},
        [("mount", "\"mount.type\" must be one of volume, bind, tmpfs, but is 'nfs'")],
    ),
    "known on the node": ("docker", {"image": "nginx", "pids_limit": "${meta.pids}", "privileged": "${meta.p}"}, []),
    "a key that the node knows": ("docker", {"image": "nginx", "${meta.key}": 1}, []),
    "no number": (
        "docker",
        {"image": "nginx", "pids_limit": "many"},
        [("pids_limit", "\"pids_limit\" must be a whole number, but is 'many'")],
    ),
    "options of another mount type": (
        "docker",
        {"image": "a", "mount": [{"target": "/t", "tmpfs_options": {"size": 1}}]},
        [("mount", '"mount.tmpfs_options" does not apply to a volume mount: set type = "tmpfs", or remove it')],
    ),
    "options of the mount's type": (
        "docker",
        {
            "image": "a",
            "mounts": [{"type": kind, "target": "/t", "tmpfs_options": {"size": 1}} for kind in ("tmpfs", "${meta.t}")],
        },
        [],
    ),
    "hosts that are no list": (
        "podman",
        {"image": "a", "extra_hosts": 3},
        [("extra_hosts", '"extra_hosts" must be a list of strings, but is 3')],
    ),
    "a plugin's": ("firecracker", {"anything": 1}, []),
}


@pytest.mark.parametrize(("driver", "config", "expected"), CASES.values(), ids=CASES)
def test_config_that_a_driver_would_reject_is_an_error(
    driver: str, config: dict[str, Any] | None, expected: list[tuple[str, str]]
) -> None:
    job = {"TaskGroups": [{"Tasks": None}, {"Tasks": [{"Driver": driver, "Config": config}]}]}
    found = [(one.path, one.message) for one in config_problems(job) if not one.is_warning]
    assert found == [(f"TaskGroups[1].Tasks[0].Config.{key}", text) for key, text in expected]


@pytest.mark.parametrize(
    ("mode", "config", "is_rejected"),
    [
        ("bridge", {"hostname": "a"}, True),
        ("cni/net", {"port_map": {"http": 80}}, True),
        ("host", {"hostname": "a"}, False),
        ("bridge", {"hostname": "a", "network_mode": "host"}, False),
        ("bridge", {"extra_hosts": ["a:host-gateway", "b=192.0.2.2", "c:${meta.ip}", "192.0.2.4 d"]}, False),
        ("host", {"extra_hosts": ["a:host-gateway"]}, False),
        ("cni/net", {"extra_hosts": ["a:host-gateway"]}, True),
        ("bridge", {"extra_hosts": ["db"]}, True),
        ("host", {"extra_hosts": ["db:other-name"]}, True),
    ],
)
def test_a_key_without_an_effect_in_the_groups_network(mode: str, config: dict[str, Any], is_rejected: bool) -> None:
    group = {"Networks": [{"Mode": mode}], "Tasks": [{"Driver": "docker", "Config": {"image": "a", **config}}]}
    assert [problem.is_warning for problem in config_problems({"TaskGroups": [group]})] == [False] * is_rejected


def test_every_driver_is_known(supervisors: Supervisors, tmp_path: Path) -> None:
    options = {"driver.raw_exec.enable": "1", "driver.mock_driver.enable": "1"}
    assert make_drivers(ClientConfig(data_dir=tmp_path, options=options), supervisors).keys() == CONFIGS.keys()
