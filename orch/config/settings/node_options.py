"""Checks of node options (`orch up -option NAME=VALUE`). `orch.model.options` declares them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from orch.common.integrations import vault
from orch.config.settings.address_templates import resolve_address
from orch.model.errors import UserError
from orch.model.options import drivers, integrations, node
from orch.model.options.kinds import Read
from orch.model.options.option import Option, declared, invalid
from orch.node.host import host_checks

NODE_OPTIONS: Final = declared(vars(node), vars(drivers), vars(integrations))

_LIMITS: Final[Mapping[str, Option[Any]]] = {
    "reserved_cpu": node.RESERVED_CPU,
    "reserved_memory_mb": node.RESERVED_MEMORY,
    "reserved_disk_mb": node.RESERVED_DISK,
    "reserved_ports": node.RESERVED_PORTS,
    "cpu_total_mhz": node.CPU_TOTAL,
    "memory_total_mb": node.MEMORY_TOTAL,
    "min_dynamic_port": node.MIN_PORT,
    "max_dynamic_port": node.MAX_PORT,
    "max_kill_timeout": node.MAX_KILL_TIMEOUT,
    "network_interface": node.NETWORK_INTERFACE,
}
"""The fields of `node.config.ClientConfig` that options set."""


def limits(options: Mapping[str, str]) -> dict[str, Any]:
    """The `ClientConfig` fields that the options set on this host. Raises: UserError."""
    found = {field: option.of(options) for field, option in _LIMITS.items() if option.name in options}
    if "network_interface" in found:
        found["network_interface"] = resolve_address(found["network_interface"])
    return found


def _plugin_settings(text: str) -> None:
    try:
        is_valid = json.loads(text).keys() <= {"args", "config"}
    except ValueError, AttributeError:
        is_valid = False
    if not is_valid:
        raise ValueError('JSON such as {"args": [], "config": {}}')


def node_option_parser(name: str) -> Read | None:
    """The parser of an option's value; None for an unknown option. `plugin.NAME` configures an external plugin."""
    if option := NODE_OPTIONS.get(integrations.plain_name(name)):
        return option.read
    block, _, key = name.partition(".logging.")
    if option := NODE_OPTIONS.get(f"{block}.logging.{key.partition('.')[0]}.NAME"):
        return option.read if key.partition(".")[2] else None
    if device := re.fullmatch(r"(device\.\w+)\.[\w-]+(/[\w-]+)?", name):
        option = NODE_OPTIONS.get(f"{device[1]}.NAME")
        return option.read if option else None
    return _plugin_settings if name.startswith("plugin.") else host_checks.parser_of(name)


def invalid_options(options: Mapping[str, str]) -> Iterator[str]:
    """Unknown options and invalid values, a sentence each."""
    return invalid(options, node_option_parser, NODE_OPTIONS, "node")


def _tls_problems(options: Mapping[str, str]) -> Iterator[str]:
    _, cert, key = drivers.DOCKER_TLS
    if key.of(options) and not cert.of(options):
        yield f"the option {key.name} needs {cert.name}"


def check_options(options: Mapping[str, str]) -> None:
    """Reject unknown options, invalid values and incomplete Vault settings. Raises: UserError that lists them all."""
    checks = (vault.problems, host_checks.problems, _tls_problems, invalid_options)
    if problems := [problem for check in checks for problem in check(options)]:
        raise UserError("\n".join(problems))
