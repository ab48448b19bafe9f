"""Basic values that all other modules use: names, durations and frozen collections."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, NoReturn, Protocol

if TYPE_CHECKING:
    from pydantic import GetCoreSchemaHandler
    from pydantic_core.core_schema import CoreSchema

Json = Mapping[str, Any]
"""A JSON object that is only read."""

MILLISECOND: Final = 1_000_000
SECOND: Final = 1_000_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR

DEFAULT_NAMESPACE: Final = "default"
DEFAULT_NODE_POOL: Final = "default"
ALL_NODE_POOLS: Final = "all"
DEFAULT_REGION: Final = "global"
DEFAULT_PARALLEL: Final = 100
"""The workers of a map or an array."""
ACCELERATORS: Final = ("gpu", "tpu", "fpga")
"""The device types that `host_share` counts."""

# Words that Nomad's JSON writes in capitals inside a name; all others are capitalised.
_CAPITALS: Final = {
    "id", "cpu", "mb", "url", "ip", "dns", "cni", "cidr", "ttl", "tls", "grpc", "sni", "tg", "csi", "iops",
    "numa", "acl", "ui", "sds", "udp", "tcp", "mhz",
}  # fmt: skip


def json_name(field: str) -> str:
    """Name of a field in Nomad's JSON: `node_id` is `NodeID`, `memory_mb` is `MemoryMB`."""
    if field in _IRREGULAR:
        return _IRREGULAR[field]
    return "".join(
        part.upper() if part in _CAPITALS else part[:1].upper() + part[1:] for part in field.split("_") if part
    )


_IRREGULAR: Final = {
    "mhz": "MHz",
    "ids": "IDs",
    "device_ids": "DeviceIDs",
    "host_networks": "HostNetworks",
    "desired_tg_updates": "DesiredTGUpdates",
    "mbits": "MBits",
    "left_target": "LTarget",
    "right_target": "RTarget",
}


class FrozenMap[K, V](dict[K, V]):
    """An immutable dict, equal to any dict with the same items."""

    __slots__ = ()

    def _reject(self, *_: object, **__: object) -> NoReturn:
        raise TypeError("this map is immutable: create a new map, as in FrozenMap({**old, key: value})")

    __setitem__ = __delitem__ = __ior__ = _reject
    clear = pop = popitem = setdefault = update = _reject

    def __hash__(self) -> int:  # type: ignore[override]  # dict has none; a frozen one may
        return hash(frozenset(self.items()))

    def __reduce__(self) -> tuple[Any, ...]:
        return (type(self), (dict(self),))

    def __deepcopy__(self, memo: dict[int, Any]) -> FrozenMap[K, V]:
        return self

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        from pydantic_core import core_schema  # imported lazily: most users of these values need no documents

        key_type, value_type = getattr(source, "__args__", (Any, Any))
        inner = core_schema.dict_schema(handler.generate_schema(key_type), handler.generate_schema(value_type))
        return core_schema.no_info_after_validator_function(cls, inner)


class _NilTuple(tuple[Any, ...]):
    __slots__ = ()

    def __deepcopy__(self, memo: dict[int, Any]) -> _NilTuple:
        return self

    def __reduce__(self) -> str:
        return "NIL"


class _NilMap(FrozenMap[Any, Any]):
    __slots__ = ()

    def __reduce__(self) -> str:  # type: ignore[override]  # pickled by name, so that it stays the one object
        return "NIL_MAP"


NIL: Final = _NilTuple()
"""An empty list that was null in JSON, and is written as null again."""
NIL_MAP: Final = _NilMap()
"""An empty map that was null in JSON, and is written as null again."""


def freeze(value: Any) -> Any:
    """A deeply frozen copy of plain JSON data: dicts become `FrozenMap`, lists become tuples."""
    if isinstance(value, dict):
        return FrozenMap({str(key): item if type(item) is str else freeze(item) for key, item in value.items()})
    if isinstance(value, (list, tuple)):
        return tuple(map(freeze, value))
    return value


class Rng(Protocol):
    """A random number source that is passed to pure code: a `random.Random`, seeded where it matters."""

    def randrange(self, stop: int, /) -> int:
        """A number from 0 up to, but excluding, `stop`."""
        ...


def host_port(host: str, port: int | str) -> str:
    """`HOST:PORT`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
