"""A caller's privileges: all its policies, merged."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from orch.core.acl.capabilities import DENY
from orch.core.acl.globs import closest
from orch.core.acl.policy import Rule, Rules

ANY: Final = "*"
NOTHING: Final[frozenset[str]] = frozenset()


class Workload(NamedTuple):
    """A task that authenticated with its workload identity; it may read its own variables and find services."""

    namespace: str
    job: str
    group: str = ""
    task: str = ""
    release_path: str = ""
    """The variable with the secrets of the task's own release."""
    launch: str = ""
    """The job's own ID, if the job is a launch of a scheduled run. `job` is then the schedule."""

    @property
    def own_paths(self) -> tuple[str, ...]:
        """The workload's own variable paths: `nomad/jobs`, and below it the paths of its job, group and task."""
        paths = ["nomad/jobs"]
        for part in (self.job, self.group, self.task):
            if not part:
                break
            paths.append(f"{paths[-1]}/{part}")
        return (*paths, self.release_path) if self.release_path else tuple(paths)


def _merged(rules: Iterable[Rule]) -> Mapping[str, frozenset[str]]:
    """Capabilities by rule name; `deny` overrides all others."""
    merged: dict[str, frozenset[str]] = {}
    for rule in rules:
        every = merged.get(rule.name, NOTHING) | set(rule.capabilities)
        merged[rule.name] = frozenset({DENY}) if DENY in every else every
    return merged


def _is_open(named: Mapping[str, frozenset[str]]) -> bool:
    return any(given and DENY not in given for given in named.values())


_ENOUGH: Final[Mapping[tuple[bool, str], tuple[str, ...]]] = {
    (False, "read"): ("read", "write"), (False, "write"): ("write",),
    (True, "list"): ("list", "read"), (True, "read"): ("read",),
}  # fmt: skip
"""The levels that satisfy a required level, by (is plugin, level). For plugins, `write` grants nothing."""
_STRENGTH: Final = ("", "scale", "list", "read", "write", DENY)


def _strongest(rules: Iterable[Rule]) -> tuple[str, frozenset[str]]:
    """The strongest level and the merged capabilities of the rules; `deny` overrides all others."""
    held = tuple(rules)
    level = max((rule.policy for rule in held), key=_STRENGTH.index)
    every = frozenset(one for rule in held for one in rule.capabilities)
    return level, frozenset({DENY}) if DENY in every else every


class ACL:
    """Decides whether an operation is allowed; without policies nothing is.

    With `only_namespace`, the policies' rules for all other namespaces grant nothing.
    """

    __slots__ = ("_named", "_paths", "_single", "is_management", "only_namespace", "workload")

    def __init__(
        self,
        policies: Iterable[Rules] = (),
        *,
        is_management: bool = False,
        workload: Workload | None = None,
        only_namespace: str = "",
    ) -> None:
        held = tuple(policies)
        self.is_management = is_management
        self.workload = workload
        self.only_namespace = only_namespace
        self._named: Final[Mapping[str, Mapping[str, frozenset[str]]]] = {
            key: _merged(rule for rules in held for rule in rules.named[key])
            for key in ("namespace", "node_pool", "host_volume")
        }
        self._single: Final[Mapping[str, tuple[str, frozenset[str]]]] = {
            key: _strongest([rules.single[key] for rules in held if key in rules.single])
            for key in {key for rules in held for key in rules.single}
        }
        self._paths: Final = _merged(
            Rule(f"{space.name}\0{path.name}", "", path.capabilities)
            for rules in held
            for space in rules.named["namespace"]
            for path in space.paths or ()
        )

    def allows(self, namespace: str, *capabilities: str) -> bool:
        """Whether any of the capabilities is granted in the namespace; `*` means in at least one namespace."""
        if self.is_management:
            return True
        if namespace == ANY and not self.only_namespace:
            return any(not given.isdisjoint(capabilities) for given in self._named["namespace"].values())
        return not self._given("namespace", namespace).isdisjoint(capabilities)

    def knows(self, namespace: str) -> bool:
        """Whether any capability is granted in the namespace; `*` means in at least one namespace."""
        if namespace == ANY and not (self.is_management or self.only_namespace):
            return _is_open(self._named["namespace"])
        return self._has_any("namespace", namespace)

    def grants_anything(self) -> bool:
        """Whether any rule grants a privilege."""
        has_level = any(level not in ("", DENY) or given - {DENY} for level, given in self._single.values())
        return self.is_management or has_level or any(map(_is_open, (self._paths, *self._named.values())))

    def allows_pool(self, name: str, capability: str) -> bool:
        """Whether the capability (read, write or delete) is granted on a node pool."""
        return self.is_management or capability in self._given("node_pool", name)

    def knows_pools(self) -> bool:
        """Whether any capability is granted on any node pool."""
        return self.is_management or _is_open(self._named["node_pool"])

    def allows_volume(self, name: str, capability: str) -> bool:
        """Whether the capability (mount-readonly or mount-readwrite) is granted on a host volume."""
        return self.is_management or capability in self._given("host_volume", name)

    def may_alter_volume(self, namespace: str, name: str, *, needs_rule: bool = False) -> bool:
        """False if the volume is denied or read-only, unless the caller may register any directory anyway.

        Without a rule for the volume, the namespace's capability decides alone, as in Nomad, unless `needs_rule`.
        """
        if not self._given("host_volume", name):
            name = re.sub(r"\[\d+\]$", "", name)  # `per_alloc` mounts `data[0]` under the rule for `data`
        if not (needs_rule or self._given("host_volume", name)):
            return True
        return self.allows_volume(name, "mount-readwrite") or self.allows(namespace, "host-volume-register")

    def allows_level(self, subject: str, level: str) -> bool:
        """Whether the level (list, read or write) is granted on `subject` (agent, node, operator, quota, plugin)."""
        held = self._single.get(subject, ("", NOTHING))[0]
        return self.is_management or held in _ENOUGH[subject == "plugin", level]

    def allows_special(self, subject: str, capability: str) -> bool:
        """Whether a capability such as `snapshot-save` is granted on `subject` (operator, sentinel)."""
        return self.is_management or capability in self._single.get(subject, ("", NOTHING))[1]

    def allows_services(self, namespace: str) -> bool:
        """Whether the namespace's services may be read. Every workload identity may read them."""
        return self.workload is not None or self.allows(namespace, "read-job")

    def allows_variable(self, namespace: str, path: str, operation: str) -> bool:
        """Whether the operation (list, read, write or destroy) is allowed on a variable."""
        if self.is_management:
            return True
        if self.only_namespace not in ("", namespace):
            return False
        key, own = f"{namespace}\0{path}", self.workload
        if key not in self._paths and own is not None and own.namespace == namespace and path in own.own_paths:
            return operation in ("list", "read")
        return operation in (closest(self._paths, key) or NOTHING)

    def writes_variables(self) -> bool:
        """Whether any variable at all may be written."""
        return self.is_management or any("write" in given for given in self._paths.values())

    def _given(self, kind: str, name: str) -> frozenset[str]:
        if kind == "namespace" and self.only_namespace:
            if name not in (ANY, self.only_namespace):
                return NOTHING
            name = self.only_namespace
        return closest(self._named[kind], name) or NOTHING

    def _has_any(self, kind: str, name: str) -> bool:
        if self.is_management:
            return True
        given = self._given(kind, name)
        return bool(given) and DENY not in given


MANAGEMENT: Final = ACL(is_management=True)
"""Allows everything. Every caller has it when ACLs are disabled."""
