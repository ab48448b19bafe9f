"""The language of ACL policies: HCL or JSON to rules.

namespace "shop-*" {
  policy       = "read"                      # a level stands for several capabilities
  capabilities = ["submit-job"]
  variables { path "config/*" { capabilities = ["read"] } }
}
node_pool "gpu" { policy = "read" }          # also host_volume "name"
agent { policy = "read" }                    # also node, operator, quota, plugin, sentinel
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, NamedTuple

from orch.core.acl import capabilities as levels
from orch.core.acl.capabilities import DENY, Levels
from orch.model.errors import UserError
from orch.model.lang.hcl import Diagnostics, JsonError, Scope, evaluate, parse_hcl, to_json
from orch.model.lang.hcl.older import spread
from orch.model.lang.hcl.suggest import did_you_mean
from orch.model.lang.hcl.tree import Attribute, Body

NO_NAMES: Final = Scope({}, keeps_unknown=False, allows_calls=False)


class BadPolicy(UserError):
    """A policy's rules are invalid; the message names the error and what is allowed."""


@dataclass(frozen=True, slots=True)
class Rule:
    """The permissions on all objects that match this name, with `*` as a wildcard; '' for a rule without a name."""

    name: str = ""
    policy: str = ""
    capabilities: tuple[str, ...] = ()
    paths: tuple[Rule, ...] | None = None
    """In a namespace rule: the rules for its variables, by path."""


@dataclass(frozen=True, slots=True)
class Rules:
    """A parsed policy: its rules by resource type."""

    named: Mapping[str, tuple[Rule, ...]]
    single: Mapping[str, Rule]


class _Kind(NamedTuple):
    noun: str
    levels: Levels
    capabilities: frozenset[str] = frozenset()
    names: re.Pattern[str] | None = None


NAMED: Final[Mapping[str, _Kind]] = {
    "namespace": _Kind(
        "namespace", levels.NAMESPACE_LEVELS, levels.NAMESPACE_CAPABILITIES, re.compile(r"[a-zA-Z0-9*-]{1,128}")
    ),
    "node_pool": _Kind("node pool", levels.POOL_LEVELS, levels.POOL_CAPABILITIES, re.compile(r"[\w*-]{1,128}", re.A)),
    "host_volume": _Kind(
        "host volume", levels.VOLUME_LEVELS, levels.VOLUME_CAPABILITIES, re.compile(r"[a-zA-Z0-9*-]{1,128}")
    ),
}
SINGLE: Final[Mapping[str, _Kind]] = {
    "agent": _Kind("agent", levels.PLAIN_LEVELS),
    "node": _Kind("node", levels.PLAIN_LEVELS),
    "operator": _Kind("operator", levels.OPERATOR_LEVELS, levels.OPERATOR_CAPABILITIES),
    "quota": _Kind("quota", levels.PLAIN_LEVELS),
    "plugin": _Kind("plugin", levels.PLUGIN_LEVELS),
    "sentinel": _Kind("sentinel", levels.SENTINEL_LEVELS, levels.SENTINEL_CAPABILITIES),
}


class _Part(NamedTuple):
    """A block of a policy, or the whole policy, from either HCL or JSON."""

    key: str
    labels: tuple[str, ...]
    content: Mapping[str, Any]
    inner: tuple[_Part, ...] = ()


_VALUES: Final = ("policy", "capabilities")
_KEYS: Final[Mapping[str, tuple[str, ...]]] = {
    **dict.fromkeys((*NAMED, *SINGLE), _VALUES),
    "namespace": (*_VALUES, "variables"),
    "variables": ("path",),
    "path": ("capabilities",),
}
"""The keys that have an effect, by the type of their block."""


@lru_cache(maxsize=1024)
def read_policy(text: str, *, is_strict: bool = True) -> Rules:
    """Parse a policy. `is_strict` also rejects rules without an effect, for a policy that is being written.

    Raises: BadPolicy.
    """
    document = _document(text, is_strict=is_strict)
    if is_strict:
        _check_keys(document)
    named: dict[str, list[Rule]] = {key: [] for key in NAMED}
    single: dict[str, Rule] = {}
    for part in document.inner:
        key = part.key.lower()
        if key in NAMED:
            named[key].append(_rule(part, NAMED[key]))
        elif key in single and is_strict:
            raise BadPolicy(f'"{part.key}" is set twice: keep one rule')
        elif key in SINGLE:
            single[key] = _rule(part, SINGLE[key])
    if text and not (single or any(named.values())):
        raise BadPolicy(
            'the policy grants and denies nothing: add a rule such as namespace "default" { policy = "read" }'
        )
    if is_strict:
        _check_paths(named["namespace"])
    return Rules({key: tuple(rules) for key, rules in named.items()}, single)


def _check_keys(document: _Part) -> None:
    """Raises: BadPolicy for a key or label that nothing reads, since a misspelled `deny` would deny nothing."""
    for key in _keys_of(document):
        _check_key(key.lower(), (*NAMED, *SINGLE), "at the top level")
    for part in document.inner:
        _check_block(part)


def _check_block(part: _Part, outer: str = "") -> None:
    kind = part.key.lower()
    place = outer + " ".join((part.key, *(f'"{label}"' for label in part.labels)))
    if kind in _VALUES:
        raise BadPolicy(f"{place} is not a block: write {kind} = ...")
    if kind in NAMED or kind == "path":
        if len(part.labels) > 1:
            raise BadPolicy(f"{place} takes only one name: write a block for each name")
    elif part.labels:
        raise BadPolicy(f"{place} takes no name: write {kind} {{ ... }}")
    for key in _keys_of(part):
        _check_key(key, _KEYS[kind], f"in {place}")
    for inner in part.inner:
        _check_block(inner, f"{place} > ")


def _keys_of(part: _Part) -> tuple[str, ...]:
    return (*part.content, *(inner.key for inner in part.inner))


def _check_key(key: str, known: Collection[str], where: str) -> None:
    if key not in known:
        shown = key[:128]
        advice = did_you_mean(shown.lower(), known) or f" Use {', '.join(known)}"
        raise BadPolicy(f'the key "{shown}" is unknown {where}.{advice}')


def _check_paths(namespaces: list[Rule]) -> None:
    """Raises: BadPolicy for a variable path that no variable can have."""
    for space in namespaces:
        for path in space.paths or ():
            if path.name.startswith("/"):
                raise BadPolicy(
                    f"the variable path '{path.name}' in namespace '{space.name}' can never match: remove the "
                    "leading '/'"
                )


# --- one rule --------------------------------------------------------------------------------------------------------


def _rule(part: _Part, kind: _Kind) -> Rule:
    name = part.labels[0] if part.labels else ""
    of = f" of {kind.noun} '{name}'" if name else ""
    if kind.names is not None and not kind.names.fullmatch(name):
        raise BadPolicy(f"the {kind.noun} name '{name}' must be 1 to 128 letters, digits, - and *")
    level = part.content.get("policy", "")
    if str(level) not in kind.levels and (level or not kind.capabilities):
        raise BadPolicy(f"'{level}' is not a valid {kind.noun} policy{of}: use {', '.join(kind.levels)}")
    given = _capabilities(part, kind.noun, kind.capabilities, of)
    paths = tuple(_paths(part, name)) if kind is NAMED["namespace"] else ()
    return Rule(name, str(level or ""), levels.expand(given, kind.levels, str(level)), paths or None)


def _capabilities(part: _Part, noun: str, known: frozenset[str], of: str) -> tuple[str, ...]:
    given = part.content.get("capabilities", [])
    if not isinstance(given, list):
        raise BadPolicy(f'the capabilities{of} must be a list, such as ["read-job"]')
    for one in given:
        if str(one) not in known:
            allowed = f"use {', '.join(sorted(known))}" if known else "there are none, only levels"
            raise BadPolicy(f"'{one}' is not a valid {noun} capability{of}: {allowed}")
    return tuple(given)


def _paths(part: _Part, namespace: str) -> Iterator[Rule]:
    for variables in part.inner:
        if variables.key != "variables":
            continue
        if not variables.inner:
            raise BadPolicy(f"the variables block of namespace {namespace} is empty: add a path block")
        for path in variables.inner:
            if not path.labels or not path.labels[0]:
                raise BadPolicy(f'a path block in namespace {namespace} has no label: write path "pattern" {{ ... }}')
            of = f" of path '{path.labels[0]}' in namespace '{namespace}'"
            given = _capabilities(path, "variable", levels.VARIABLE_CAPABILITIES, of)
            if DENY in given:
                given = (DENY,)
            elif "read" in given and "list" not in given:
                given = (*given, "list")
            yield Rule(path.labels[0], "", tuple(dict.fromkeys(given)))


# --- parsing ---------------------------------------------------------------------------------------------------------


def _document(text: str, *, is_strict: bool) -> _Part:
    if text.lstrip().startswith("{"):
        try:
            data = json.loads(text, object_pairs_hook=_without_repeats if is_strict else None)
        except ValueError as error:
            raise BadPolicy(f"the policy is not valid JSON: {error}") from None
        return _Part("", (), data, tuple(_json_parts(data)))
    body, problems = parse_hcl(text.encode(), "policy")
    errors = [problem for problem in problems if problem.severity == "error"]
    if errors:
        body, again = parse_hcl(spread(text).encode(), "policy")
        if any(problem.severity == "error" for problem in again):
            raise BadPolicy(f"the policy is not valid HCL: {errors[0]}")
    return _Part("", (), dict.fromkeys(attribute.name for attribute in body.attributes), tuple(_body_parts(body)))


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise BadPolicy(f'"{key}" is set twice in one object, so the first value would have no effect')
        found[key] = value
    return found


def _body_parts(body: Body) -> Iterator[_Part]:
    """Blocks in source order; `agent = {...}` means the same as `agent {...}`."""
    for block in body.blocks:
        content = {one.name: _value(one) for one in block.body.attributes}
        yield _Part(block.type, block.labels, content, tuple(_body_parts(block.body)))
    for attribute in body.attributes:
        value = _value(attribute)
        if isinstance(value, dict):
            yield _Part(attribute.name, (), value)
        elif attribute.name not in _VALUES:
            yield _Part(attribute.name, (), {})


def _value(attribute: Attribute) -> Any:
    found = Diagnostics()
    value = evaluate(attribute.expression, NO_NAMES, into=found)
    problems = found.freeze()
    if problems:
        raise BadPolicy(f"the policy is not valid HCL: {problems[0]}")
    try:
        return to_json(value)
    except JsonError as error:
        raise BadPolicy(f"the value of {attribute.name} is wrong: {error}") from None


def _json_parts(document: Any) -> Iterator[_Part]:
    if not isinstance(document, dict):
        raise BadPolicy("the policy must be a JSON object")
    for key, value in document.items():
        for one in value if isinstance(value, list) else [value]:
            if not isinstance(one, dict):
                yield _Part(key, (), {})
            elif key.lower() in NAMED or key == "path":
                for label, content in one.items():
                    yield _json_part(key, (label,), content)
            else:
                yield _json_part(key, (), one)


def _json_part(key: str, labels: tuple[str, ...], content: Any) -> _Part:
    if not isinstance(content, dict):
        raise BadPolicy(f"{' '.join((key, *labels))} must be a JSON object")
    inner = {name: value for name, value in content.items() if name in ("variables", "path")}
    return _Part(key, labels, content, tuple(_json_parts(inner)))
