"""Reads a namespace's `policy` and `node_pool_config` from plain data: an API request, or a file in HCL or JSON.

Keys match without regard to case or underscores. An unknown key is an error, because a misspelled limit would otherwise
limit nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from difflib import get_close_matches
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.model.jobs.mapped_user import MAX_ID
from orch.model.spec.files.durations import format_duration, parse_duration
from orch.model.spec.intake.gpus import idle_rule_problems
from orch.model.tenants.security import IdleGPURule, NamespacePolicy, NamespacePools, RunAsRule
from orch.model.util.glob import fits
from orch.model.util.sizes import parse_bytes
from orch.model.values import SECOND

MAX_ENTRIES: Final = 100
MAX_RUN_AS: Final = 10_000
MAX_GROUPS: Final = 1000
MAX_LENGTH: Final = 256
MAX_NUMBER: Final = 2**62
MAX_PRIORITY: Final = 2**15 - 1


class BadSetting(BadRequest):
    """An error at `keys`, the path of a value in the user's own spelling."""

    keys: tuple[str, ...] = ()


class _Field(NamedTuple):
    value: object
    keys: tuple[str, ...]

    def error(self, problem: str) -> BadSetting:
        error = BadSetting(f'"{".".join(self.keys):.200}" {problem}')
        error.keys = self.keys
        return error


def read_policy(data: object, key: str = "Policy") -> NamespacePolicy:
    """The policy under `key`. Raises: BadSetting."""
    fields = _fields(_Field(data, (key,)), *NamespacePolicy.__struct_fields__)
    policy = NamespacePolicy(
        max_priority=_whole(fields["max_priority"], MAX_PRIORITY),
        default_run_duration=_duration(fields["default_run_duration"]),
        max_run_duration=_duration(fields["max_run_duration"]),
        max_min_run_duration=_duration(fields["max_min_run_duration"]),
        reservation_timeout=_duration(fields["reservation_timeout"]),
        images=_names(fields["images"]),
        required_meta=_names(fields["required_meta"]),
        idle_gpu=None if fields["idle_gpu"].value is None else _idle_rule(fields["idle_gpu"]),
        max_stored_bytes=_size(fields["max_stored_bytes"]),
        default_network=_text(fields["default_network"]),
        run_as=_run_as_rules(fields["run_as"]),
    )
    if policy.default_network not in ("", "bridge", "host"):
        raise fields["default_network"].error('must be "bridge" or "host"')
    if 0 < policy.max_run_duration < policy.default_run_duration:
        most = format_duration(policy.max_run_duration)
        raise fields["default_run_duration"].error(f"must not be longer than max_run_duration, which is {most}")
    if fields["images"].value == []:
        raise fields["images"].error("is empty. Write null to allow every image, or disable the container drivers")
    return policy


def read_pools(data: object, key: str = "NodePoolConfiguration") -> NamespacePools:
    """The node pool configuration under `key`. Raises: BadSetting."""
    fields = _fields(_Field(data, (key,)), "default", "allowed", "denied")
    default, denied = _text(fields["default"]), _names(fields["denied"])
    allowed = None if fields["allowed"].value is None else _names(fields["allowed"])
    if allowed and denied:
        raise fields["denied"].error("cannot be combined with `allowed`: keep one of the lists")
    if any(fits(pattern, default or "default") for pattern in denied):
        raise fields["denied"].error("includes the namespace's default node pool: set `default` to another pool")
    return NamespacePools(default=default, allowed=None if denied else allowed, denied=denied)


def _idle_rule(block: _Field) -> IdleGPURule:
    fields = _fields(block, "below", "after", "action")
    rule = IdleGPURule(
        below=_whole(fields["below"], 100), after=_duration(fields["after"]), action=_text(fields["action"])
    )
    for name, problem in idle_rule_problems(rule.below, rule.after, rule.action):
        raise fields[name].error(problem)
    return rule


def _run_as_rules(field: _Field) -> tuple[RunAsRule, ...]:
    if field.value is None:
        return ()
    blocks = field.value if isinstance(field.value, list | tuple) else [field.value]
    if len(blocks) > MAX_RUN_AS:
        raise field.error(f"has more than {MAX_RUN_AS} blocks")
    rules: dict[str, RunAsRule] = {}
    for block in blocks:
        rule = _run_as_rule(field._replace(value=block))
        if rules.setdefault(rule.token, rule) is not rule:
            raise field.error(f'has two blocks for the token "{rule.token}": keep one')
    return tuple(rules.values())


def _run_as_rule(block: _Field) -> RunAsRule:
    fields = _fields(block, "token", "uid", "gid", "groups")
    if not (token := _text(fields["token"])):
        raise fields["token"].error('must be the name of an ACL token, or a pattern such as "vision/*"')
    groups = fields["groups"]
    numbers = () if groups.value is None else groups.value
    if not isinstance(numbers, list | tuple) or len(numbers) > MAX_GROUPS:
        raise groups.error(f"must be a list of at most {MAX_GROUPS} group IDs, such as [2000, 2001]")
    ids = tuple(_id(groups._replace(value=number)) for number in numbers)
    return RunAsRule(token=token, uid=_id(fields["uid"]), gid=_id(fields["gid"]), groups=ids)


def _id(field: _Field) -> int:
    with suppress(BadSetting):
        if number := _whole(field, MAX_ID):
            return number
    raise field.error(f"must be a numeric ID from 1 to {MAX_ID}, as `id` prints it; root's 0 is not allowed")


def _fields(block: _Field, *names: str) -> dict[str, _Field]:
    """A block's values by their names in HCL. Absent values are None."""
    data = block.value[0] if isinstance(block.value, list) and len(block.value) == 1 else block.value
    if not isinstance(data, Mapping):
        raise block.error("must be a single block")
    known = {name.replace("_", ""): name for name in names}
    found: dict[str, _Field] = {}
    for key, value in data.items():
        field, name = _Field(value, (*block.keys, key)), known.get(key.lower().replace("_", ""))
        if name is None:
            near = get_close_matches(key[:MAX_LENGTH].lower(), names, 1)
            raise field.error("is unknown. " + (f'Did you mean "{near[0]}"?' if near else f"Use {', '.join(names)}"))
        if found.setdefault(name, field) is not field:
            raise field.error("is set twice")
    return {name: found.get(name, _Field(None, (*block.keys, name))) for name in names}


def _text(field: _Field) -> str:
    if field.value is None:
        return ""
    if not isinstance(field.value, str) or len(field.value) > MAX_LENGTH or not field.value.isprintable():
        raise field.error(f"must be a string in double quotes, of at most {MAX_LENGTH} printable characters")
    return field.value


def _names(field: _Field) -> tuple[str, ...]:
    if field.value is None:
        return ()
    if not isinstance(field.value, list | tuple) or len(field.value) > MAX_ENTRIES:
        raise field.error(f'must be a list of at most {MAX_ENTRIES} strings, such as ["a", "b"]')
    names = tuple(_text(field._replace(value=one)) for one in field.value)
    if not all(name and name == name.strip() for name in names):
        raise field.error("has an entry that is empty, or that starts or ends with a space")
    return names


def _whole(field: _Field, most: int) -> int:
    value = 0 if field.value is None else field.value
    if isinstance(value, str) and value.isascii() and value.isdecimal() and len(value) < 20:
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= most or value != int(value):
        raise field.error(f"must be a whole number from 0 to {most}")
    return int(value)


def _duration(field: _Field) -> int:
    """The API writes durations in ns. A smaller number than a second's was meant in another unit."""
    wrong = field.error('must be a duration of at least a second with its unit, such as "90m" or "48h"')
    try:
        value = parse_duration(_text(field)) if isinstance(field.value, str) else _whole(field, MAX_NUMBER)
    except ValueError, BadSetting:
        raise wrong from None
    if value and not SECOND <= value <= MAX_NUMBER:
        raise wrong
    return value


def _size(field: _Field) -> int:
    try:
        is_size = isinstance(field.value, str) and not field.value.isdecimal()
        return _whole(field._replace(value=parse_bytes(_text(field))) if is_size else field, MAX_NUMBER)
    except ValueError, BadSetting:
        raise field.error('must be a number of bytes, or a size such as "10GiB"') from None
