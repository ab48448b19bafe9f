"""Reads a quota specification from plain data: an API request, or a file in HCL or JSON.

Keys match without regard to case or underscores, so `region_limit` and `RegionLimit` are one key. An unknown key is an
error, because a misspelled limit would otherwise leave a resource unlimited.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from difflib import get_close_matches
from math import ceil
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from orch.model.errors import BadRequest
from orch.model.tenants.quota import WHOLE, QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec
from orch.model.util.sizes import parse_mib

NAME: Final = re.compile(r"[a-zA-Z0-9-]{1,128}")
NUMBER: Final = re.compile(r"-?[0-9]{1,15}(\.[0-9]{1,15})?")
SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
MAX_DESCRIPTION: Final = 256
MAX_AMOUNT: Final = 10**12
ALIASES: Final = {
    "limits": "limit",
    "devices": "device",
    "memorymb": "memory",
    "memorymaxmb": "memorymax",
    "diskmb": "disk",
}
_QUOTA_KEYS: Final = ("name", "description", "limit")
_LIMIT_KEYS: Final = ("region", "region_limit", "borrow")
_DEVICE_KEYS: Final = ("name", "count", "exact_count", "cards")
READ_ONLY: Final = frozenset({"hash", "createindex", "modifyindex"})
"""Fields that the server sets, which a specification that was read from the API still has."""
UNSUPPORTED: Final = frozenset(
    {"storage", "variableslimit", "nodepool", "nodepools", "network", "networks", "iops", "numa", "secrets",
     "secretsmb", "constraint", "constraints", "affinity", "affinities"}
)  # fmt: skip
"""Nomad's fields that orch does not enforce. Clients send them empty, which is accepted."""


class _Field(NamedTuple):
    """A value, with its path in the user's own spelling."""

    value: Any = None
    path: str = ""
    is_given: bool = True

    def error(self, problem: str) -> BadRequest:
        return BadRequest(f'invalid quota specification: "{self.path:.200}" {problem}')


def read_quota(data: Any) -> QuotaSpec:
    """The specification, without hashes. A limit's region may be empty. Raises: BadRequest."""
    fields = _fields(_Field(data, ""), *_QUOTA_KEYS)
    return replace(_without_limits(fields), limits=tuple(map(_limit, _blocks(fields["limit"]))))


def quota_name(data: Any) -> str:
    """The name of the quota that the data describes. Raises: BadRequest."""
    return _without_limits(_fields(_Field(data, ""), *_QUOTA_KEYS)).name


def amend_quota(stored: QuotaSpec, data: Any, default_region: Callable[[], str]) -> QuotaSpec:
    """The stored specification with the values that the data names. An empty value removes a limit.

    `default_region` is called only if a limit without a region could be one of the stored limits. Raises: BadRequest.
    """
    fields = _or_kept(_fields(_Field(data, ""), *_QUOTA_KEYS), description=stored.description)
    quota = _without_limits(fields)
    if _is_emptied(fields["limit"]):
        return quota
    limits, regions = {limit.region: limit for limit in stored.limits}, []
    for block in _blocks(fields["limit"]):
        given = _fields(block, *_LIMIT_KEYS)
        region = _text(given["region"]) or (default_region() if stored.limits else "")
        regions.append(region)
        if given["region_limit"].is_given and given["region_limit"].value is None:
            limits.pop(region, None)
        else:
            limits[region] = replace(_limit(block, limits.get(region, QuotaLimit())), region=region)
    check_distinct(regions, "region")
    return replace(quota, limits=tuple(limits.values()))


def _without_limits(fields: Mapping[str, _Field]) -> QuotaSpec:
    name, description = _text(fields["name"]), _text(fields["description"])
    if not NAME.fullmatch(name):
        raise fields["name"].error("must be set to 1 to 128 letters, digits or hyphens")
    if len(description) > MAX_DESCRIPTION:
        raise fields["description"].error(f"is longer than {MAX_DESCRIPTION} characters")
    return QuotaSpec(name=name, description=description)


def check_distinct(names: Iterable[str], what: str) -> None:
    """Raises: BadRequest if a name occurs twice."""
    if twice := [name for name, count in Counter(names).items() if count > 1]:
        raise BadRequest(f'invalid quota specification: {what} "{twice[0]:.200}" has two limits; keep one')


def _limit(block: _Field, kept: QuotaLimit | None = None) -> QuotaLimit:
    """`kept` has the values that the block does not name."""
    fields = _or_kept(_fields(block, *_LIMIT_KEYS), borrow=kept is not None and kept.borrow)
    resources = _blocks(fields["region_limit"])
    if kept is not None and not fields["region_limit"].is_given:
        amounts = kept.region_limit
    elif len(resources) == 1:
        amounts = _resources(resources[0], kept.region_limit if kept and resources[0].value else None)
    else:
        raise fields["region_limit"].error("must occur exactly once in each limit")
    borrow = fields["borrow"].value
    if not (borrow is None or isinstance(borrow, bool) or borrow in ("true", "false")):
        raise fields["borrow"].error("must be true or false")
    return QuotaLimit(region=_text(fields["region"]), region_limit=amounts, borrow=borrow in (True, "true"))


def _resources(block: _Field, kept: QuotaResources | None) -> QuotaResources:
    fields = _fields(block, "cpu", "cores", "memory", "memory_max", "disk", "device")
    given = [_fields(device, *_DEVICE_KEYS) for found in _blocks(fields["device"]) for device in _labelled(found)]
    check_distinct((_text(device["name"]) for device in given), "device")
    if kept is None:
        devices = tuple(map(_device, given))
    else:
        devices = () if _is_emptied(fields["device"]) else _amended_devices(kept.devices, given)
        memory = {"memory": kept.memory_mb, "memory_max": kept.memory_max_mb}
        fields = _or_kept(fields, cpu=kept.cpu, cores=kept.cores, disk=kept.disk_mb, **memory)
    return QuotaResources(
        cpu=_whole(fields["cpu"], "MHz"),
        cores=_whole(fields["cores"], "cores"),
        memory_mb=_mib(fields["memory"]),
        memory_max_mb=_mib(fields["memory_max"]),
        devices=devices,
        disk_mb=_mib(fields["disk"]),
    )


def _amended_devices(kept: Iterable[QuotaDevice], given: Iterable[Mapping[str, _Field]]) -> tuple[QuotaDevice, ...]:
    """A count of 0 allows no device, so only a null count or an empty block removes a device's limit."""
    devices = {device.name: device for device in kept}
    for fields in given:
        name = _device_name(fields)
        is_empty = not any(field.is_given for key, field in fields.items() if key != "name")
        if is_empty or (fields["count"].is_given and fields["count"].value is None):
            devices.pop(name, None)
        elif old := devices.get(name):
            devices[name] = _device(_or_kept(fields, count=old.count, cards=old.cards))
        else:
            devices[name] = _device(fields)
    return tuple(devices.values())


def _or_kept(fields: Mapping[str, _Field], **kept: object) -> dict[str, _Field]:
    return {name: field if field.is_given else field._replace(value=kept.get(name)) for name, field in fields.items()}


def _is_emptied(field: _Field) -> bool:
    return field.is_given and field.value in (None, [], {})


def _labelled(block: _Field) -> list[_Field]:
    """HCL 1 and HCL's JSON form nest a block under its label: `{"gpu": {"count": 1}}`."""
    data = block.value
    if not (isinstance(data, Mapping) and data and all(isinstance(one, Mapping | list) for one in data.values())):
        return [block]
    bodies = ((label, body) for label, inner in data.items() for body in _blocks(_Field(inner, block.path)))
    return [
        _Field({**body.value, "name": label} if isinstance(body.value, Mapping) else body.value, block.path)
        for label, body in bodies
    ]


def _device_name(fields: Mapping[str, _Field]) -> str:
    name = _text(fields["name"])
    if not all(part and part == part.strip() for part in name.split("/", 2)):
        device = _Field(path=fields["name"].path.rpartition(".")[0])
        raise device.error(
            'needs a name of the form "type", "vendor/type" or "vendor/type/model", such as "nvidia/gpu"'
        )
    return name


def _device(fields: Mapping[str, _Field]) -> QuotaDevice:
    name = _device_name(fields)
    count, exact = _number(fields["count"]), _number(fields["exact_count"])
    if fields["count"].value is None or count < 0:
        raise fields["count"].error("must be set to 0 or more")
    if exact > 0 and ceil(exact) == count:  # as the API returned it; a changed Count takes precedence
        count = exact
    if abs(count * WHOLE - round(count * WHOLE)) > 1e-6:
        raise fields["count"].error("may have at most three decimal places")
    cards = _whole(fields["cards"], "devices")
    if cards and cards < count:
        raise fields["cards"].error("must be at least `count`")
    return QuotaDevice(name=name, count=float(count), cards=cards)


def _fields(block: _Field, *names: str) -> dict[str, _Field]:
    """A block's values by their names in HCL. Absent values are None."""
    if not isinstance(block.value, Mapping):
        raise block.error("must be a block") if block.path else BadRequest("a quota specification must be an object")
    prefix = f"{block.path}." if block.path else ""
    known = {name.replace("_", ""): name for name in names}
    found: dict[str, _Field] = {}
    for key, value in block.value.items():
        field, plain = _Field(value, prefix + key), key.lower().replace("_", "")
        name = known.get(ALIASES.get(plain, plain))
        if name in found:
            raise field.error("is set twice")
        if name is not None:
            found[name] = field
        elif plain in UNSUPPORTED and not _is_empty(value):
            raise field.error(
                "is not supported: orch limits cpu, cores, memory, memory_max, disk and devices. Remove it"
            )
        elif plain not in UNSUPPORTED and plain not in READ_ONLY:
            near = get_close_matches(key.lower(), names, 1)
            raise field.error("is unknown. " + (f'Did you mean "{near[0]}"?' if near else f"Use {', '.join(names)}"))
    return {name: found.get(name, _Field(None, prefix + name, is_given=False)) for name in names}


def _is_empty(value: Any) -> bool:
    return not any(value.values()) if isinstance(value, Mapping) else not value


def _blocks(field: _Field) -> list[_Field]:
    values = field.value if isinstance(field.value, list) else [] if field.value is None else [field.value]
    return [_Field(value, field.path) for value in values]


def _text(field: _Field) -> str:
    if field.value is not None and not isinstance(field.value, str):
        raise field.error("must be a string in double quotes")
    if field.value and SURROGATE.search(field.value):
        raise field.error("is not valid Unicode")
    return field.value or ""


def _number(field: _Field) -> float:
    value = 0 if field.value is None else field.value
    if isinstance(value, str) and NUMBER.fullmatch(value):
        value = float(value)
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise field.error("must be a number")
    if not abs(value) <= MAX_AMOUNT:
        raise field.error(f"must be at most {MAX_AMOUNT:,}")
    return value


def _whole(field: _Field, unit: str) -> int:
    value = _number(field)
    if value != int(value):
        raise field.error(f"must be a whole number of {unit}")
    return int(value)


def _mib(field: _Field) -> int:
    if isinstance(field.value, str) and not NUMBER.fullmatch(field.value):
        try:
            field = field._replace(value=parse_mib(field.value))
        except ValueError:
            raise field.error('must be a number of MiB, or a size such as "8GiB"') from None
    return _whole(field, "MiB")
