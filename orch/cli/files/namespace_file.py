"""Reads a namespace file into an API request."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.files.amendment import amended, plain
from orch.cli.files.file_schema import Schema, check_api_json, checked
from orch.cli.files.hcl_file import block_of, read_text
from orch.model.errors import NotFound
from orch.sdk.client import api

SCHEMA: Final[Schema] = {
    **dict.fromkeys(("name", "description", "quota"), str),
    "fair_share_weight": float,
    **dict.fromkeys(("meta", "required_extra_claims", "optional_extra_claims"), dict),
    "capabilities": dict.fromkeys(
        ("enabled_task_drivers", "disabled_task_drivers", "enabled_network_modes", "disabled_network_modes"), list
    ),
    "node_pool_config": {},
    "policy": {},
}
"""The contents of the last two blocks are read strictly, by `core.operations.policy_spec`."""
_POOLS: Final = ("nodepoolconfig", "nodepoolconfiguration")
_NOT_IN_FILES: Final = ("VaultConfiguration", "ConsulConfiguration")


def namespace_request(call: Call, where: str) -> dict[str, Any]:
    """The stored namespace with the changes of a file, whose keys are a namespace file's or the API's.

    Raises: Failure.
    """
    from orch.core.operations.policy_spec import BadSetting, read_policy, read_pools
    from orch.model.encoding.codec import to_json

    text = read_text(where)
    given = block_of(text, where, "namespace", is_json=call.on("json"))
    stored = _stored(call, given.get("Name", given.get("name")))
    data = amended(_spelled_like(given, stored), given)
    rules: dict[str, Any] = {"Policy": {}, **{key: stored.get(key) for key in _NOT_IN_FILES if "Name" not in given}}
    try:
        for key in [key for key, value in data.items() if value is not None]:
            if key.lower() == "policy":
                rules["Policy"] = to_json(read_policy(data.pop(key), key))
            elif plain(key) in _POOLS:
                _check_pool_lists(stored.get("NodePoolConfiguration") or {}, data[key], where)
                rules["NodePoolConfiguration"] = to_json(read_pools(data.pop(key), key))
    except BadSetting as error:
        raise Failure(f"Error: cannot read {where}:{_line_of(text, error.keys)}: {error}") from None
    if "Name" in data:
        check_api_json({key: data[key] for key in data if key not in ("FairShareWeight", "Policy")}, "Namespace")
        if data.get("FairShareWeight", 1) is None:  # the API would keep the stored weight
            data["FairShareWeight"] = 1
        return data | rules
    data = checked(data, SCHEMA)
    request: dict[str, object] = {
        "Name": data.get("name"),
        "Description": data.get("description", ""),
        "Quota": data.get("quota", ""),
        "Meta": data.get("meta"),
        "RequiredExtraClaims": data.get("required_extra_claims"),
        "OptionalExtraClaims": data.get("optional_extra_claims"),
        "FairShareWeight": data.get("fair_share_weight", 1),
    }
    if may := data.get("capabilities"):
        request["Capabilities"] = {
            "EnabledTaskDrivers": may.get("enabled_task_drivers"),
            "DisabledTaskDrivers": may.get("disabled_task_drivers"),
            "EnabledNetworkModes": may.get("enabled_network_modes"),
            "DisabledNetworkModes": may.get("disabled_network_modes"),
        }
    return request | rules


def _stored(call: Call, name: object) -> Mapping[str, Any]:
    """Empty for a new namespace. Raises: Failure, because an unread namespace would lose its guards."""
    if name:
        with call.trying("Error: cannot read the namespace"), suppress(NotFound):
            return call.send(api.get_namespace(str(name)))
    return {}


def _spelled_like(given: Mapping[str, Any], stored: Mapping[str, Any]) -> dict[str, Any]:
    """The stored settings with the keys of the file's form."""
    settings = dict(stored)
    pools = settings.pop("NodePoolConfiguration", None)
    if "Name" not in given:
        settings = _with_keys_of(SCHEMA, settings)
        settings["capabilities"] = _with_keys_of(SCHEMA["capabilities"], settings.get("capabilities") or {})
    if pools:
        settings[next((key for key in given if plain(key) in _POOLS), "node_pool_config")] = pools
    return settings


def _with_keys_of(schema: Schema, stored: Mapping[str, Any]) -> dict[str, Any]:
    keys = {plain(key): key for key in schema}
    return {keys[plain(key)]: value for key, value in stored.items() if plain(key) in keys}


def _check_pool_lists(stored: Mapping[str, Any], pools: object, where: str) -> None:
    """Raises: Failure if a file's list would displace the stored list of the other kind."""
    lists = {plain(key): value for key, value in pools.items()} if isinstance(pools, Mapping) else {}
    if lists.get("allowed") is None or not lists.get("denied"):
        return
    for key in ("allowed", "denied"):
        if lists[key] == stored.get(key.title()):
            raise Failure(
                f"Error: cannot apply {where}: the namespace has `{key}` node pools, and cannot have both lists. "
                f"To remove that list, write `{key} = null` in node_pool_config"
            )


_TOKEN: Final = re.compile(r'(?:#|//)[^\r\n]*|/\*.*?\*/|(?:"((?>[^"\\\r\n]|\\.)*+)"|([\w-]++))(\s*[=:{])?', re.DOTALL)
"""A comment, or a string or name with the sign that makes it a key."""


def _line_of(text: str, keys: Iterable[str]) -> int:
    """The line of the innermost of these nested keys that the text has, in HCL or JSON."""
    tokens, position = _TOKEN.finditer(text), 0
    for key in keys:
        position = next((one.start() for one in tokens if one[3] and key in (one[1], one[2])), position)
    return len(re.findall(r"\r\n?|\n", text[:position])) + 1
