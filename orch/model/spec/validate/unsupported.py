"""What a submitted job sets, and orch would not do as written.

A field that would change behaviour is an error, unless `intake/superseded.py` translates that field. A field that has
no effect in Nomad either is a warning. Only submissions are checked, so a stored job still runs, scales and reverts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Any, Final, NamedTuple

from orch.model.lang.quoting import quoted
from orch.model.spec.faults import Faults
from orch.model.spec.intake.superseded import SUCCESSORS, successor_values
from orch.model.spec.schema import SCHEMA, WORDS, Field

Block = Mapping[str, Any]

REPORTED_ELSEWHERE: Final = frozenset({
    "Task.schedule", "Resources.iops", "Template.vault_grace", "NetworkResource.mbits",
    "Connect.gateway", "SidecarProxy.transparent_proxy",
})  # fmt: skip
"""Unsupported fields that have an error or a warning of their own."""
REJECTED: Final = frozenset({"ConsulConfig.namespace", "SidecarTask.volume_mount", "VaultConfig.policies"})
"""Unsupported fields without which the job would behave differently."""
ONLY_CONSUL: Final = ("meta", "canary_meta", "tagged_addresses", "weights", "enable_tag_override", "cluster", "kind")
"""Fields of a service that `provider = "nomad"` has no use for."""
_ONLY_CONSUL_FIELDS: Final = tuple((name, SCHEMA["Service"].by_hcl[name].json) for name in ONLY_CONSUL)
_SECRET_PROVIDERS: Final = ("nomad", "vault")


class Finding(NamedTuple):
    """A message about the field at `path`, which is relative to the block that was checked."""

    text: str
    path: str
    is_error: bool = True


def unsupported_in(written: Block) -> tuple[Finding, ...]:
    """The findings for a job's JSON, as it was written."""
    return tuple(_findings(written, "Job"))


def report(findings: tuple[Finding, ...], *, errors: bool, into: Faults) -> None:
    """Add either the errors or the warnings."""
    for finding in findings:
        if finding.is_error == errors:
            into.add(finding.text, finding.path)


def _findings(block: Block, kind: str) -> list[Finding]:
    """Most jobs have no finding, so paths are built on the way back."""
    findings = list(_RULES[kind](block)) if kind in _RULES else []
    for name, field in _relevant(kind):
        value: Any = block.get(name)
        if value is None:
            continue
        if (kind, name) in SUCCESSORS:
            findings += _superseded(block, kind, field)
        elif not value or value == "default":
            continue
        elif field.unsupported:
            findings.append(_unsupported(block, kind, field))
        elif field.shape == "one":
            findings += [found._replace(path=f"{name}.{found.path}") for found in _findings(value, field.item)]
        else:
            for key, inner in value.items() if field.shape == "map" else enumerate(value):
                for found in _findings(inner, field.item):
                    findings.append(found._replace(path=f"{name}[{key}].{found.path}"))
    return findings


@cache
def _relevant(kind: str) -> tuple[tuple[str, Field], ...]:
    """The unsupported fields of a block type, and the blocks that lead to more or to a rule, with their JSON names."""
    return tuple(
        (field.json, field)
        for field in SCHEMA[kind].fields
        if field.unsupported or (field.is_block and (field.item in _RULES or _relevant(field.item)))
    )


def _unsupported(block: Block, kind: str, field: Field) -> Finding:
    has_role = kind == "VaultConfig" and block.get("Role")  # the user has chosen the role whose policies apply
    if f"{kind}.{field.hcl}" in REJECTED and not has_role:
        return Finding(f"orch does not support {field.hcl}: remove it. {field.unsupported}", field.json)
    text = f"orch does not support {field.hcl}, so it has no effect. {field.unsupported}"
    return Finding(text, field.json, is_error=False)


def _superseded(block: Block, kind: str, field: Field) -> Iterator[Finding]:
    translated, stated = successor_values(block, kind, field.json)
    if translated is None:
        return
    if stated not in (None, translated):
        yield Finding(
            f"{field.hcl} contradicts the setting that replaces it: remove it. {field.unsupported}", field.json
        )
    else:
        yield Finding(f"{field.hcl} is obsolete, and still applies. {field.unsupported}", field.json, is_error=False)


# --- values that orch would drop ------------------------------------------------------------------------------------


def _consul_namespace(job: Block) -> Iterator[Finding]:
    if job.get("ConsulNamespace") not in (None, "", "default"):
        yield Finding("orch uses only Consul's default namespace: remove -consul-namespace", "ConsulNamespace")


def _only_consul(service: Block) -> Iterator[Finding]:
    if service.get("Provider") != "nomad":
        return
    unused = 'has no effect with provider = "nomad"; only Consul stores it'
    for name, field in _ONLY_CONSUL_FIELDS:
        if service.get(field) and service[field] not in ("default", {"Passing": 1, "Warning": 1}):
            yield Finding(f"{name} {unused}", field, is_error=False)
    for at, check in enumerate(service.get("Checks") or ()):
        if check.get("Notes"):
            yield Finding(f"notes {unused}", f"Checks[{at}].Notes", is_error=False)


def _secret_provider(secret: Block) -> Iterator[Finding]:
    if (provider := secret.get("Provider")) and provider not in _SECRET_PROVIDERS:
        yield Finding(
            f'orch has no secret plugins: the provider is "nomad" or "vault", not {quoted(provider)}', "Provider"
        )


def _volume_type(volume: Block) -> Iterator[Finding]:
    if volume.get("Type") not in WORDS["VolumeRequest.Type"]:
        yield Finding(f'a volume\'s type must be "host" or "csi", not {quoted(volume.get("Type") or "")}', "Type")


def _mounted_volume(mount: Block) -> Iterator[Finding]:
    if mount.get("Volume") is None:
        yield Finding("the volume_mount names no volume: set volume to the label of a volume of the group", "Volume")


_RULES: Final[Mapping[str, Callable[[Block], Iterator[Finding]]]] = {
    "Job": _consul_namespace,
    "Service": _only_consul,
    "Secret": _secret_provider,
    "VolumeRequest": _volume_type,
    "VolumeMount": _mounted_volume,
}
