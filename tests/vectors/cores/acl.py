"""Recorded policies and questions: what the text of a policy gives, and what its holder may do."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from orch.core.acl.acl import ACL, MANAGEMENT, Workload
from orch.core.acl.policy import BadPolicy, Rule, Rules, read_policy
from tests.support.vectors import Case, cases, check_cases

DENIED: Final = "one `deny` takes all other capabilities away, whichever policy it is in"
UNKNOWN_KEY: Final = "an unknown key in a rule is rejected, because a misspelled `deny` would deny nothing"
STRICTER: Final[Mapping[str, str]] = {"allow-merge-coarse-023": DENIED, "allow-variables-037": DENIED}


def _parsed(rules: Rules) -> dict[str, Any]:
    """As recorded: sets of capabilities in order, levels alone where there are only levels."""

    def shown(rule: Rule) -> dict[str, Any]:
        return {"Capabilities": sorted(rule.capabilities), "Policy": rule.policy}

    def space(rule: Rule) -> dict[str, Any]:
        paths = [{"Capabilities": sorted(path.capabilities), "PathSpec": path.name} for path in rule.paths or ()]
        return {**shown(rule), "Name": rule.name, **({"VariablePaths": paths} if paths else {})}

    names = {"namespace": "Namespaces", "node_pool": "NodePools", "host_volume": "HostVolumes"}
    single = {
        key.capitalize(): shown(rule) if key in ("operator", "sentinel") else rule.policy
        for key, rule in rules.single.items()
    }
    return {**{name: [space(one) for one in rules.named[key]] for key, name in names.items()}, **single}


def _check_policy(case: Case) -> str | None:
    wanted = case["expect"]
    try:
        parsed = _parsed(read_policy(case["in"]["policy"], is_strict=case["in"]["strict"]))
    except BadPolicy as error:
        return None if wanted["error"] else f"refused: {error}"
    for namespace in parsed["Namespaces"] or ():  # orch's own capability, which the level `write` includes
        if "alloc-port-forward" in (namespace["Capabilities"] or ()):
            namespace["Capabilities"].remove("alloc-port-forward")
    return None if parsed == wanted["parsed"] else f"{parsed}, not {wanted['parsed'] or wanted['error']}"


def _workload(claims: Mapping[str, str] | None) -> Workload | None:
    return Workload(claims["Namespace"], claims["Job"], claims["Group"], claims["Task"]) if claims else None


def _any_of(acl: ACL, namespace: str, *capabilities: str) -> bool:
    return acl.allows(namespace, *capabilities)


QUESTIONS: Final[Mapping[str, Callable[..., bool]]] = {
    **dict.fromkeys(("AllowNamespaceOperation", "AllowNsOp", "AllowNsOpAnyOf", "AllowNsOpFunc"), _any_of),
    "NamespaceValidator": _any_of,
    "AllowNamespace": ACL.knows,
    "AllowNodePoolOperation": ACL.allows_pool,
    "AllowNodePoolSearch": ACL.knows_pools,
    "AllowHostVolumeOperation": ACL.allows_volume,
    "AllowOperatorOperation": lambda rights, capability: rights.allows_special("operator", capability),
    "AllowSentinelOperation": lambda rights, capability: rights.allows_special("sentinel", capability),
    "IsManagement": lambda rights: rights.is_management,
    "AllowPluginList": lambda rights: rights.allows_level("plugin", "list"),
    **{
        f"Allow{subject}{level}": lambda rights, s=subject, held=level: rights.allows_level(s.lower(), held.lower())
        for subject in ("Agent", "Node", "Operator", "Quota", "Plugin")
        for level in ("Read", "Write")
    },
}
"""Methods asked for, as questions to `ACL`. Servers and nodes hold no tokens (they do not speak over HTTP), profiles
are open by a setting, search checks each variable, and pools and host volumes are always checked for a specific
capability: those methods have no counterpart."""


def _check_rights(case: Case) -> str | None:
    given = case["in"]
    if given.get("identity") in ("server", "client", "client:gpu", "disabled"):
        return None
    policies = tuple(read_policy(text, is_strict=False) for text in given.get("policies") or ())
    plain = MANAGEMENT if given.get("identity") == "management" else ACL(policies)
    for (method, *arguments), wanted in zip(given["checks"], case["expect"]["allowed"], strict=True):
        if method == "AllowVariableOperation":
            claims = arguments[3] if len(arguments) > 3 else None
            acl = ACL(policies, workload=_workload(claims)) if claims and plain is not MANAGEMENT else plain
            response = acl.allows_variable(*arguments[:3])
        elif method in QUESTIONS:
            response = QUESTIONS[method](plain, *arguments)
        else:
            continue
        if response != wanted:
            return f"{method} {arguments} is {response} with {given.get('policies')}"
    return None


def test_policies_mean_what_they_say() -> None:
    """Texts give the recorded rules, or are refused."""
    found = [case for case in cases("cores", "acl*.json") if case["id"].startswith("parse-")]
    check_cases(found, _check_policy, {"parse-text-042": UNKNOWN_KEY})


def test_rights_are_answered_as_recorded() -> None:
    """All questions to merged policies."""
    found = [case for case in cases("cores", "acl*.json") if case["id"].startswith("allow-")]
    check_cases(found, _check_rights, STRICTER)
