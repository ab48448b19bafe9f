"""Validates a job file's `config` blocks against the built-in drivers, before the job reaches a node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from orch.drivers.containers.extra_hosts import hosts_line
from orch.drivers.containers.schema import DOCKER, PODMAN
from orch.drivers.processes.schema import EXEC, JAVA, MOCK, PYTHON, QEMU, RAW_EXEC
from orch.drivers.schema import Field, Written, Wrong, blocks, find_unsupported, find_wrong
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
_ANY_GATEWAY: Final = "192.0.2.1"
"""In place of the bridge's address, which only the node knows."""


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
    fields = CONFIGS.get(driver)
    if not fields:
        return
    mistyped = list(find_wrong(config, fields, is_file=True))
    yield from ((wrong, True) for wrong in mistyped)
    yield from find_unsupported(config, fields, is_file=True)
    if driver in ("docker", "podman"):
        wrong_keys = {wrong.key.partition(".")[0] for wrong in mistyped}
        well_typed = {key: value for key, value in config.items() if key not in wrong_keys}
        own_networks = [mode for mode in network_modes if mode and mode != "host"]
        for wrong in (*_network_problems(well_typed, own_networks), *_mount_problems(well_typed)):
            yield wrong, True


def _network_problems(config: Mapping[str, Any], own_networks: Sequence[str]) -> Iterator[Wrong]:
    """The keys of a container that would have no effect in its network."""
    if own_networks and not config.get("network_mode"):
        for key in filter(config.get, _OF_THE_GROUP):
            yield Wrong(key, f'"{key}" does not apply in the group\'s network: {_OF_THE_GROUP[key]}')
    gateway = _ANY_GATEWAY if not own_networks or "bridge" in own_networks else ""
    entries = config.get("extra_hosts") or ()
    for entry in () if _is_reference(entries) else entries:
        try:
            if not _is_reference(entry):
                hosts_line(str(entry), gateway)
        except ValueError as error:
            yield Wrong("extra_hosts", str(error))


def _mount_problems(config: Written) -> Iterator[Wrong]:
    """The options of a `mount` block that belong to another type of mount."""
    for name in ("mount", "mounts"):
        written = config.get(name)
        for mount in () if _is_reference(written) else blocks(written):
            kind = mount.get("type") or "volume"
            for other in ("bind", "tmpfs", "volume"):
                if mount.get(f"{other}_options") and other != kind and not _is_reference(kind):
                    key = f"{name}.{other}_options"
                    yield Wrong(key, f'"{key}" does not apply to a {kind} mount: set type = "{other}", or remove it')


def _is_reference(value: object) -> bool:
    return isinstance(value, str) and "${" in value
