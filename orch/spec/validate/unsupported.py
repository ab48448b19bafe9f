"""Fields that job files may set but that have no effect in orch. Each gives a warning at its position."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from orch.spec.faults import Faults
from orch.spec.schema import SCHEMA, Field

REPORTED_ELSEWHERE: Final = frozenset({
    "Task.schedule", "Resources.iops", "Template.vault_grace", "NetworkResource.mbits",
    "Connect.gateway", "SidecarProxy.transparent_proxy",
})  # fmt: skip
"""Unsupported fields that have an error or a warning of their own."""
ONLY_CONSUL: Final = ("meta", "canary_meta", "tagged_addresses", "weights", "enable_tag_override", "cluster", "kind")
"""Fields of a service that `provider = "nomad"` has no use for."""


def warn_unsupported(block: Mapping[str, Any], kind: str = "Job", *, into: Faults) -> None:
    """Warn of each unsupported field that is set in a job's JSON, as it was written."""
    if kind == "Service" and block.get("Provider") == "nomad":
        _warn_only_consul(block, into=into)
    for field in _relevant(kind):
        value: Any = block.get(field.json)
        if value is None:
            continue
        if (not value and (kind, field.hcl, value) != ("LogConfig", "enabled", False)) or value == "default":
            continue
        if field.unsupported:
            into.add(f"orch does not support {field.hcl}, so it has no effect. {field.unsupported}", field.json)
            continue
        keyed = value.items() if field.shape == "map" else enumerate(value)
        places = {field.json: value} if field.shape == "one" else {f"{field.json}[{at}]": one for at, one in keyed}
        for place, one in places.items():
            inner = into.inside(place)
            warn_unsupported(one, field.item, into=inner)
            into.join(inner)


def _warn_only_consul(service: Mapping[str, Any], *, into: Faults) -> None:
    for name in ONLY_CONSUL:
        field = SCHEMA["Service"].by_hcl[name].json
        if service.get(field) and service[field] not in ("default", {"Passing": 1, "Warning": 1}):
            into.add(f'{name} has no effect with provider = "nomad"; only Consul stores it', field)
    for at, check in enumerate(service.get("Checks") or ()):
        if check.get("Notes"):
            into.add('notes has no effect with provider = "nomad"; only Consul stores it', f"Checks[{at}].Notes")


@cache
def _relevant(kind: str) -> tuple[Field, ...]:
    """The unsupported fields of a block type, and the blocks that lead to more."""
    return tuple(
        field for field in SCHEMA[kind].fields if field.unsupported or (field.is_block and _relevant(field.item))
    )
