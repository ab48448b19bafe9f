"""Writes `orch/model/spec/schema.json` from the declarations of the job model.

Reading a job file needs the schema but not the model, and importing pydantic would double the time of `orch job run`.
"""

import json
from collections.abc import Iterator
from inspect import get_annotations
from pathlib import Path
from types import NoneType
from typing import Annotated, Any, get_args, get_origin

from orch.model.jobs.fields import About, JobBlock
from orch.model.jobs.job import Job
from orch.model.jobs.options import OrchBlock
from orch.model.jobs.run import RunBlock
from orch.model.lang.durations import parse_duration
from orch.model.values import FrozenMap, json_name

PATH = Path(__file__).parents[1] / "orch" / "model" / "spec" / "schema.json"
SCALARS = {str: "text", bool: "bool", int: "int", float: "number"}
COPIED = ("help", "choices", "examples", "unsupported", "is_label", "is_required", "is_preset", "drops_empty")


def _type(annotation: Any) -> tuple[str, str | type[JobBlock]]:
    """The shape of a field, and its items: the name of a scalar, or a block."""
    origin, inner = get_origin(annotation), get_args(annotation)
    if origin is None:
        return "one", SCALARS.get(annotation, annotation)
    if origin is Annotated and isinstance(inner[1], str):
        return "one", inner[1]
    if origin is tuple:
        return "list", _type(inner[0])[1]
    if origin is FrozenMap and inner[1] is Any:
        return "one", "any"
    if origin is FrozenMap:
        return "map", "texts" if _type(inner[1])[0] == "list" else _type(inner[1])[1]
    return _type(inner[0])


def _declarations(block: type[JobBlock]) -> Iterator[tuple[str, Any, About]]:
    """The name, annotation and declaration of each field that clients send, in their order."""
    annotations = {name: kind for base in reversed(block.__mro__) for name, kind in get_annotations(base).items()}
    found = {name: (annotations[name], one) for name, one in block.ABOUT.items() if not one.is_derived}
    if more := vars(block).get("Input"):
        for name, annotation in get_annotations(more).items():
            found[name] = (annotation, vars(more)[name])
    for name in dict.fromkeys([*block.INPUT_ORDER.split(), *found]):
        yield name, *found[name]


def _row(block: type[JobBlock], name: str, annotation: Any, about: About) -> dict[str, object]:
    """The arguments of a `Field` of `orch/model/spec/schema.py`, without those that are empty."""
    shape, item = _type(annotation)
    is_block = not isinstance(item, str)
    is_value = not is_block and shape != "map" and item != "any"
    is_omitted = issubclass(block, OrchBlock | RunBlock) and not about.is_always_shown
    default = about.if_empty if about.default is None else about.default
    if is_omitted and default is not None:
        raise TypeError(f"{block.__name__}.{name} is left out when it is empty, so its default must be the zero value")
    has_null = about.is_nullable or about.default is not None or NoneType in get_args(annotation) or is_omitted
    row = {
        "json": about.json or json_name(name),
        "hcl": name if about.hcl is None else about.hcl,
        "item": item if isinstance(item, str) else item.NAME,
        "shape": "" if shape == "one" else shape,
        "is_block": is_block,
        "is_attribute": is_value or about.form != "block",
        "is_body": not is_value and about.form != "attribute",
        "is_nullable": has_null and is_value and shape == "one",
        "omits_null": about.omits_null or is_omitted or name == "orch",
        **{key: getattr(about, key) for key in COPIED},
        "default_text": ""
        if not default or default == "0s"
        else default
        if item == "duration"
        else json.dumps(default),
    }
    row = {key: value for key, value in row.items() if value}
    if default is not None:
        row["default"] = parse_duration(default) if item == "duration" else default
    return row


def render() -> str:
    """The blocks that a job leads to, with one field on each line."""
    blocks, parts = [Job], []
    for block in blocks:
        fields = list(_declarations(block))
        items = dict.fromkeys(_type(annotation)[1] for _, annotation, _ in fields)
        blocks.extend(item for item in items if not isinstance(item, str) and item not in blocks)
        rows = ",".join(f"\n  {json.dumps(_row(block, *field))}" for field in fields)
        parts.append(f'"{block.NAME}": {{"description": {json.dumps(block.__doc__)}, "fields": [{rows}\n]}}')
    return "{\n" + ",\n".join(parts) + "\n}\n"


if __name__ == "__main__":
    PATH.write_text(render(), "utf-8", newline="\n")
