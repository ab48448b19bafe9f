"""Checks the data of a volume, variable, namespace or node pool file against the keys that its kind has."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias, Union, get_args, get_origin, get_type_hints, is_typeddict

from orch.cli.failure import Failure
from orch.cli.flags import nearest

Schema: TypeAlias = Mapping[str, Any]
"""Key to type: `str`, `bool`, `float`, `list` or `dict` (of strings), a block's schema, or `[schema]` (repeats)."""


def checked(data: Mapping[str, object], schema: Schema, path: str = "") -> dict[str, Any]:
    """The data with each value converted to its type. Raises: Failure, also for an unknown key."""
    for key in data:
        if key not in schema:
            raise _unknown(path, key, schema)
    return {key: _converted(value, schema[key], path + key) for key, value in data.items() if value is not None}


def check_api_json(data: Mapping[str, object], kind: str) -> None:
    """Raises: Failure for a key that the API object of this kind does not have. The server checks the values."""
    from orch.model import responses

    _check_keys({key: value for key, value in data.items() if key != "Type"}, getattr(responses, kind), "")


def _check_keys(value: object, kind: Any, path: str) -> None:
    """An empty value asks for nothing, so an object that another release has printed is accepted."""
    from orch.model.responses.job_blocks import MountOptions

    if is_typeddict(kind) and isinstance(value, Mapping):
        fields = get_type_hints(kind)
        kinds = {name.lower(): field for name, field in fields.items()}
        for key, inner in value.items():
            if key.lower() in kinds:
                is_mount_options = key.lower() == "mountoptions"  # a volume's response declares only a map
                _check_keys(inner, MountOptions if is_mount_options else kinds[key.lower()], f"{path}{key}.")
            elif inner not in (None, "", [], {}):
                raise _unknown(path, key, fields)
    elif get_origin(kind) is list and isinstance(value, list):
        for item in value:
            _check_keys(item, get_args(kind)[0], path)
    elif get_origin(kind) is Union:
        for alternative in get_args(kind):
            _check_keys(value, alternative, path)


def _unknown(path: str, key: str, known: Iterable[str]) -> Failure:
    near = nearest(key, known)
    advice = f'Did you mean "{near}"?' if near else f"The keys are {', '.join(known)}."
    return Failure(f'Error: unknown key "{path}{key}". {advice}')


def _converted(value: Any, kind: Any, path: str) -> Any:
    if kind is str:
        if value is None or isinstance(value, dict | list | float):  # 1.10 would silently become "1.1"
            raise Failure(f'Error: "{path}" must be a string in double quotes')
        return str(value).lower() if isinstance(value, bool) else str(value)
    if kind is bool:
        if str(value).lower() not in ("true", "false"):
            raise Failure(f'Error: "{path}" must be true or false')
        return str(value).lower() == "true"
    if kind is float:
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise Failure(f'Error: "{path}" must be a number')
        return value
    if kind is list:
        if not isinstance(value, list):
            raise Failure(f'Error: "{path}" must be a list of strings, such as ["a", "b"]')
        return [_converted(one, str, path) for one in value]
    blocks = value if isinstance(value, list) else [value]
    if not all(isinstance(one, dict) for one in blocks):
        raise Failure(f'Error: "{path}" must be a block')
    if isinstance(kind, list):
        return [checked(one, kind[0], f"{path}.") for one in blocks]
    merged: dict[str, object] = {}
    for key, inner in (item for one in blocks for item in one.items()):
        if merged.setdefault(key, inner) != inner:
            raise Failure(f'Error: "{path}.{key}" is set twice')
    if kind is dict:
        return {key: _converted(inner, str, f"{path}.{key}") for key, inner in merged.items()}
    return checked(merged, kind, f"{path}.")
