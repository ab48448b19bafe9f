"""Pin the schemas of the newest feature level in `tests/compat/levels/`: `python -m scripts.generate`.

A pin lists what two releases must agree on. `stored` is the log and the snapshots, and `sent` is what actors and agents
send each other. The pin of a released level names its release, and is never written again. Once no release
runs at a level, its pin loses `sent`.
"""

from __future__ import annotations

import inspect
import json
import pkgutil
import tomllib
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Final, Union, get_args, get_origin

import msgspec

from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Shell
from orch.cluster.agent.status import Status
from orch.common import protocols
from orch.common.rpc.batching import Batch, Reply
from orch.config.settings import records as settings
from orch.core.raft.messages import ConfChange, Entry, HardState, Message, SnapshotMeta
from orch.core.state.snapshots.pieces import ROWS, Head, Piece
from orch.model.command import CODES
from orch.model.document import Document
from orch.model.encoding.schemas import is_record, records_in
from orch.model.levels import FORMAT_VERSION
from orch.model.method import Method

ROOT: Final = Path(__file__).parents[1]
PINS: Final = ROOT / "tests" / "compat" / "levels"
REQUIRED: Final = " (required)"

Facts = dict[str, str]


def stored() -> Facts:
    """Each command's number, each table's row type, and each field of the records that they contain."""
    facts = {kind.__name__: f"command {number}" for number, kind in CODES.items()}
    facts |= {f"table {name}": _text(kind) for name, kind in ROWS.items()}
    roots = (*CODES.values(), *ROWS.values(), Head, Piece, Entry, HardState, SnapshotMeta, ConfChange)
    for kind in records_in(roots):
        facts |= {f"{kind.__name__}.{name}": text for name, text in _fields(kind)}
    return facts


def sent() -> Facts:
    """Each message, each field of the records that are not stored, and the methods that Ray exports for an actor."""
    names = [f"{protocols.__name__}.{module.name}" for module in pkgutil.iter_modules(protocols.__path__)]
    modules = map(import_module, (*names, "orch.core.run_data.protocol"))
    facts = {"actor methods": ", ".join(name for name, _ in inspect.getmembers(Shell, inspect.isfunction))}
    roots: list[Any] = [Message, Batch, Reply, Status, Report, *filter(is_record, vars(settings).values())]
    for module in modules:
        for name, method in vars(module).items():
            if isinstance(method, Method):
                facts[f"{module.__name__.rpartition('.')[2]}.{name}"] = (
                    f"{method.name}: {_text(method.request)} -> {_text(method.response)}"
                )
                roots += (method.request, method.response)
    known = set(records_in((*CODES.values(), *ROWS.values())))
    for kind in records_in(roots):
        if kind not in known:
            facts |= {f"{_path_of(kind)}.{name}": text for name, text in _fields(kind)}
    return facts


def sent_at(level: int) -> Facts:
    """The pinned messages of a level. A record that has moved since then gets its present path, as in `sent`."""
    facts = {}
    for key, text in read_pin(level)["sent"].items():
        is_field = key.count(".") > 1
        if is_field:
            module, kind, field = key.rsplit(".", 2)
            facts[f"{_path_of(getattr(import_module(f'orch.{module}'), kind))}.{field}"] = text
        else:
            facts[key] = text
    return facts


def _path_of(kind: type) -> str:
    return f"{kind.__module__.removeprefix('orch.')}.{kind.__name__}"


def _fields(kind: Any) -> Iterator[tuple[str, str]]:
    """Each attribute with its key or position and its type. A default counts too, because defaults are not written."""
    if issubclass(kind, Document):
        for name, declared in kind.model_fields.items():
            default = declared.get_default(call_default_factory=True)
            yield name, f"{declared.alias}: {_text(declared.annotation)}{_default(default)}"
        return
    for position, field in enumerate(msgspec.structs.fields(kind)):
        key = position if kind.__struct_config__.array_like else field.encode_name
        yield field.name, f"{key}: {_text(field.type)}{REQUIRED if field.required else _default(field.default)}"


def _default(value: object) -> str:
    return f" = {json.dumps(value)}" if isinstance(value, str | int | float) and value else ""


def _text(kind: Any) -> str:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return _text(arguments[0])
    if origin in (Union, UnionType):
        return " | ".join(sorted(map(_text, arguments)))
    if origin is not None:
        return f"{_text(origin)}[{', '.join(map(_text, arguments))}]"
    return getattr(kind, "__name__", repr(kind))


def read_pin(level: int) -> dict[str, Any]:
    """The pin of a level; empty if the level has no pin."""
    path = PINS / f"{level}.json"
    return json.loads(path.read_text()) if path.exists() else {}


def release_in_progress() -> str:
    """The version of this checkout if it is a release; empty between releases."""
    version: str = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    return "" if ".dev" in version else version


if __name__ == "__main__" and not read_pin(FORMAT_VERSION).get("release"):
    pin = {"release": release_in_progress(), "stored": stored(), "sent": sent()}
    PINS.mkdir(exist_ok=True)
    (PINS / f"{FORMAT_VERSION}.json").write_text(json.dumps(pin, indent=0, sort_keys=True) + "\n")
