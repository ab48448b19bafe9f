"""Validates a job file's `config` blocks against the built-in drivers, before the job reaches a node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from orch.drivers.containers.schema import DOCKER, PODMAN
from orch.drivers.processes.schema import EXEC, JAVA, MOCK, PYTHON, QEMU, RAW_EXEC
from orch.drivers.schema import Field, Written, Wrong, find_unsupported, find_wrong
from orch.model.errors import Problem

CONFIGS: Final[Mapping[str, Mapping[str, Field]]] = {
    "docker": DOCKER,
    "podman": PODMAN,
    "exec": EXEC,
    "java": JAVA,
    "raw_exec": RAW_EXEC,
    "python": PYTHON,
    "qemu": QEMU,
    "mock_driver": MOCK,
}
"""The fields of each driver's `config` block. Plugin drivers validate their own config, on the node."""
_OF_THE_GROUP: Final = {
    "hostname": "set hostname in the group's network block",
    "port_map": "set `to` in the group's port blocks",
}
"""The keys of a container that do not apply in its group's own network."""


def config_problems(job: Mapping[str, Any]) -> Iterator[Problem]:
    """What drivers will reject or ignore, in a job as written. Only a key that changes nothing is a warning."""
    for place, group in enumerate(job.get("TaskGroups") or ()):
        modes = [network.get("Mode") for network in group.get("Networks") or ()]
        for number, task in enumerate(group.get("Tasks") or ()):
            path = f"TaskGroups[{place}].Tasks[{number}].Config"
            for wrong, is_error in task_problems(task.get("Driver") or "", task.get("Config") or {}, modes):
                yield Problem(wrong.text, path=f"{path}.{wrong.key.partition('.')[0]}", is_warning=not is_error)


def task_problems(driver: str, config: Written, network_modes: Iterable[str | None]) -> Iterator[tuple[Wrong, bool]]:
    """The problems of one `config` block, each with whether it is an error. `network_modes` are its group's."""
    if fields := CONFIGS.get(driver):
        for wrong in find_wrong(config, fields, is_file=True):
            yield wrong, True
        yield from find_unsupported(config, fields, is_file=True)
    has_own_network = any(mode not in (None, "", "host") for mode in network_modes)
    if driver in ("docker", "podman") and has_own_network and not config.get("network_mode"):
        for key in filter(config.get, _OF_THE_GROUP):
            yield Wrong(key, f'"{key}" does not apply in the group\'s network: {_OF_THE_GROUP[key]}'), True
