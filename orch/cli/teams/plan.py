"""The requests that turn the objects that exist into the objects of a team. A finished team needs no request."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple, TypeAlias

from orch.core.acl.acl import ACL
from orch.core.acl.members import policy_name, token_name
from orch.core.acl.policy import Rules, read_policy
from orch.core.operations.quota_spec import read_quota
from orch.model.errors import BadRequest
from orch.model.spec.canonicalize import DEFAULT_PRIORITY
from orch.model.values import DEFAULT_NODE_POOL
from orch.sdk.client import api
from orch.sdk.client.request import Request
from orch.task.pasting import shell_command

Document: TypeAlias = Mapping[str, Any]

GPU: Final = "gpu"
UNISOLATED: Final = "orch.unisolated"
"""The key in a namespace's meta by which a repeated `team create` knows that the guard is off on purpose."""
DISK_PERCENT: Final = 90
"""Of the nodes' disk, for a new team. A request costs nothing, so one idle job could otherwise take all."""
ACCESS_MODES: Final = ("single-node-writer", "single-node-multi-writer", "single-node-reader-only")
RULES: Final = """namespace "%s" {
  policy       = "write"
  capabilities = ["host-volume-delete"]

  variables {
    path "*" { capabilities = ["write", "read", "destroy", "list"] }
    path "nomad/jobs/*" { capabilities = ["write", "destroy", "list"] }
  }
}
"""
NODE_RULE: Final = '\nnode { policy = "read" }\n'
"""Shows the GPU models and the free capacity, but no job of another team."""


@dataclass(frozen=True, kw_only=True)
class Team:
    """What the operator named. Every other setting keeps its value, or gets its default."""

    name: str
    gpus: float | None = None
    limits: Mapping[str, int] = field(default_factory=dict)
    """Fields of the quota's `RegionLimit`."""
    stored_bytes: int | None = None
    network: str = ""
    unisolated: bool | None = None
    volumes: Mapping[str, bool] = field(default_factory=dict)
    """Whether each volume is read-only."""


@dataclass(frozen=True, kw_only=True)
class Present:
    """The cluster's objects that concern a team, as the API returns them."""

    region: str
    namespace: Document | None = None
    quota: Document | None = None
    policy: Document | None = None
    tokens: Sequence[Document] = ()
    dynamic_volumes: Sequence[Document] = ()
    """Of all namespaces."""
    node_volumes: frozenset[str] = frozenset()
    """The names of all volumes that nodes offer, static or dynamic."""
    unisolated_drivers: frozenset[str] = frozenset()
    """The drivers that a team must not use, because some node does not isolate their tasks."""
    disk_mb: int = 0
    """What the nodes offer together; 0 if a quota cannot limit disk."""


class Step(NamedTuple):
    """What happens to one object. The action `keep` has no request."""

    action: str
    subject: str
    request: Request[Any] | None = None


def quota_name(team: str, namespace: Document | None) -> str:
    """A namespace keeps the quota that it has."""
    return (namespace or {}).get("Quota") or team


def invitations(team: str, tokens: Sequence[Document], member: str = "") -> list[Document]:
    """The tokens that `team invite` made for one member, or for all members."""
    own = [token for token in tokens if policy_name(team) in (token["Policies"] or ())]
    if member:
        return [token for token in own if token["Name"] == token_name(team, member)]
    return [token for token in own if token["Name"].startswith(token_name(team, ""))]


def revocations(tokens: Sequence[Document], noun: str = "ACL token") -> list[Step]:
    return [Step("delete", f'{noun} "{token["Name"]}"', api.delete_acl_token(token["AccessorID"])) for token in tokens]


def stops(jobs: Sequence[Document]) -> list[Step]:
    return [Step("stop", f'job "{job["ID"]}"', api.delete_job(job["ID"], namespace=job["Namespace"])) for job in jobs]


def plan_team(team: Team, present: Present) -> list[Step]:
    """The steps in an order that is safe to interrupt: access is granted after the limits exist. Raises: BadRequest."""
    steps = []
    is_new = not exists(team.name, present.namespace, present.policy)
    if is_new:  # the members of a deleted namesake must not get access
        steps += revocations(invitations(team.name, present.tokens))
    needs_default = is_new and present.quota is None and "DiskMB" not in team.limits
    if default_disk := present.disk_mb * DISK_PERCENT // 100 if needs_default else 0:
        team = replace(team, limits={**team.limits, "DiskMB": default_disk})
    quota = _quota(team, present)
    read_quota(quota)
    quota_step = _step("quota", quota, present.quota, api.put_quota(quota))
    if default_disk:
        note = f"with {default_disk} MiB of disk, {DISK_PERCENT} % of the current nodes' disk; -disk changes that limit"
        quota_step = quota_step._replace(subject=f"{quota_step.subject}, {note}")
    if is_new and present.quota is not None and present.quota["Limits"]:
        note = f"whose earlier limits apply to the new team: see `{shell_command('orch quota status', quota['Name'])}`"
        quota_step = quota_step._replace(subject=f"{quota_step.subject}, {note}")
    namespace, guards = _namespace(team, present)
    namespace_step = _step("namespace", namespace, present.namespace, api.put_namespace(namespace))
    if guards and not is_new:
        note = f"restoring its missing guards: {'; '.join(guards)}"
        namespace_step = namespace_step._replace(subject=f"{namespace_step.subject}, {note}")
    policy = _policy(team, present)
    return [
        *steps,
        quota_step,
        namespace_step,
        _step("ACL policy", policy, present.policy, api.put_acl_policy(policy["Name"], policy)),
        *_volumes(team, present),
    ]


def exists(team: str, namespace: Document | None, policy: Document | None) -> bool:
    """Whether the team has its namespace, and a policy that is not left over from a deleted namesake."""
    return namespace is not None and policy is not None and team not in (policy.get("DeletedNamespaces") or ())


def is_unisolated(team: Team, namespace: Document | None) -> bool:
    """Whether the operator allows the team to run tasks without isolation, now or since an earlier command."""
    earlier = ((namespace or {}).get("Meta") or {}).get(UNISOLATED) == "true"
    return earlier if team.unisolated is None else team.unisolated


def _step(kind: str, wanted: Document, existing: Document | None, request: Request[Any]) -> Step:
    subject = f'{kind} "{wanted["Name"]}"'
    if wanted == existing:
        return Step("keep", subject)
    return Step("create" if existing is None else "update", subject, request)


def _quota(team: Team, present: Present) -> Document:
    quota = present.quota or {"Name": team.name, "Description": f"Team {team.name}", "Limits": None}
    if team.gpus is None and not team.limits:
        return quota
    limits = {limit["Region"]: limit for limit in quota["Limits"] or ()}
    limit = limits.get(present.region, {"Region": present.region, "RegionLimit": {}})
    changed = {field: most for field, most in team.limits.items() if most != limit["RegionLimit"].get(field, 0)}
    amounts = {**limit["RegionLimit"], **changed}
    devices = {device["Name"]: device for device in amounts.get("Devices") or ()}
    if team.gpus is not None and devices.get(GPU, {}).get("ExactCount") != team.gpus:
        devices[GPU] = {"Name": GPU, "Count": team.gpus}
        amounts["Devices"] = list(devices.values())
    limits[present.region] = {**limit, "RegionLimit": amounts}
    wanted = {**quota, "Limits": list(limits.values())}
    if wanted != quota and quota["Name"] != team.name:
        raise BadRequest(
            f'namespace "{team.name}" has the quota "{quota["Name"]}", which other namespaces may share: '
            "change its limits with `orch quota apply`"
        )
    return wanted


def _namespace(team: Team, present: Present) -> tuple[Document, list[str]]:
    """The namespace, and the guards that it lacked. A value that the operator has set is no missing guard."""
    namespace: dict[str, Any] = dict(present.namespace or {"Name": team.name, "Description": f"Team {team.name}"})
    policy, guards = dict(namespace.get("Policy") or {}), []
    if not namespace.get("Quota"):
        namespace["Quota"] = team.name
        guards.append(f"quota = {team.name}")
    capabilities = namespace.get("Capabilities") or {}
    disabled = set(capabilities.get("DisabledTaskDrivers") or ())
    has_chosen = exists(team.name, present.namespace, present.policy) and capabilities.get("EnabledTaskDrivers")
    if team.unisolated is not None:
        namespace["Meta"] = _marked(namespace.get("Meta"), is_unisolated=team.unisolated)
    if is_unisolated(team, present.namespace):
        if team.unisolated:
            namespace["Capabilities"] = _with_raw_exec(capabilities)
    elif (not has_chosen or team.unisolated is False) and (
        missing := {"raw_exec", *present.unisolated_drivers} - disabled
    ):
        namespace["Capabilities"] = {**capabilities, "DisabledTaskDrivers": sorted(disabled | missing)}
        guards.append(f"disabled_task_drivers = {', '.join(sorted(missing))}")
    if not policy.get("MaxPriority"):
        policy["MaxPriority"] = DEFAULT_PRIORITY
        guards.append(f"max_priority = {DEFAULT_PRIORITY}")
    if team.network:
        policy["DefaultNetwork"] = team.network
    elif team.unisolated is not None and team.unisolated != is_unisolated(Team(name=team.name), present.namespace):
        policy["DefaultNetwork"] = "host" if team.unisolated else "bridge"  # a bridge needs root too
    elif not policy.get("DefaultNetwork"):
        policy["DefaultNetwork"] = "bridge"
        guards.append("default_network = bridge")
    if team.stored_bytes is not None:
        policy["MaxStoredBytes"] = team.stored_bytes
    return {**namespace, "Policy": policy}, guards


def _marked(meta: Document | None, *, is_unisolated: bool) -> Document | None:
    if is_unisolated:
        return {**(meta or {}), UNISOLATED: "true"}
    return meta and {key: value for key, value in meta.items() if key != UNISOLATED}


def _with_raw_exec(capabilities: Document) -> Document:
    """Runs use unisolated nodes only in a namespace that allows raw_exec."""
    disabled, enabled = capabilities.get("DisabledTaskDrivers") or (), capabilities.get("EnabledTaskDrivers")
    changed = {**capabilities, "DisabledTaskDrivers": [name for name in disabled if name != "raw_exec"]}
    return (
        {**changed, "EnabledTaskDrivers": [*enabled, "raw_exec"]} if enabled and "raw_exec" not in enabled else changed
    )


def _policy(team: Team, present: Present) -> Document:
    name = policy_name(team.name)
    policy: Document = {"Name": name, "Description": f"Members of team {team.name}", "Rules": RULES % team.name}
    if present.policy is not None:
        if all(rule.name != team.name for rule in _read(present.policy["Rules"]).named["namespace"]):
            raise BadRequest(
                f'the ACL policy "{name}" exists, and has no rule for namespace "{team.name}": '
                "delete the policy, or choose another name for the team"
            )
        if team.name not in (present.policy.get("DeletedNamespaces") or ()):
            policy = present.policy
    rules = policy["Rules"]
    if "node" not in _read(rules).single and not _is_json(rules):
        rules += NODE_RULE
    for volume, is_read_only in team.volumes.items():
        rules = _with_volume(rules, volume, is_read_only=is_read_only)
    return {**policy, "Rules": rules}


def _read(rules: str) -> Rules:
    """A stored policy may have keys that a write would reject."""
    return read_policy(rules, is_strict=False)


def _is_json(rules: str) -> bool:
    return rules.lstrip().startswith("{")


def _with_volume(rules: str, volume: str, *, is_read_only: bool) -> str:
    def is_as_wanted(text: str) -> bool:
        acl = ACL([_read(text)])
        return (
            acl.allows_volume(volume, "mount-readonly") and acl.allows_volume(volume, "mount-readwrite") != is_read_only
        )

    if is_as_wanted(rules):
        return rules
    read, write = (f'\nhost_volume "{volume}" {{ policy = "{level}" }}\n' for level in ("read", "write"))
    rules = rules.replace(read, "").replace(write, "") + (read if is_read_only else write)
    if _is_json(rules) or not is_as_wanted(rules):
        raise BadRequest(
            f'the ACL policy of the team was edited: set its rule for "{volume}" with `orch acl policy apply`'
        )
    return rules


def _volumes(team: Team, present: Present) -> Iterator[Step]:
    pools = (present.namespace or {}).get("NodePoolConfiguration") or {}
    for name, is_read_only in team.volumes.items():
        subject = f'host volume "{name}"'
        owners = {volume["Namespace"] for volume in present.dynamic_volumes if volume["Name"] == name}
        if team.name in owners:
            yield Step("keep", subject)
        elif owners:
            raise BadRequest(
                f'the {subject} belongs to namespace "{min(owners)}": choose another name, such as {team.name}-{name}'
            )
        elif name in present.node_volumes:
            yield Step("keep", f"{subject} of the hosts' configuration")
        elif is_read_only:
            raise BadRequest(f"no node has the {subject}: check the name, or omit :ro to create an empty volume")
        else:
            volume = {
                "Name": name,
                "PluginID": "mkdir",
                "NodePool": pools.get("Default") or DEFAULT_NODE_POOL,
                "Parameters": {"mode": "0777"},  # the user of a task depends on its driver and its image
                "RequestedCapabilities": [
                    {"AccessMode": mode, "AttachmentMode": "file-system"} for mode in ACCESS_MODES
                ],
            }
            yield Step("create", subject, api.put_volume_host_create({"Volume": volume}, namespace=team.name))
