"""Reads volume, variable, namespace and node pool files, in HCL or JSON, as plain data."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from orch.cli.failure import Failure

if TYPE_CHECKING:
    from orch.config.files.syntax import Value
    from orch.model.lang.hcl.diagnostics import Diagnostics
    from orch.model.lang.hcl.tree import Body


def read_source(where: str) -> bytes:
    """The contents of a file, or of standard input (`-`). Raises: Failure."""
    try:
        return sys.stdin.buffer.read() if where == "-" else Path(where).read_bytes()
    except OSError as error:
        raise Failure(f"Error: cannot read {where}: {(error.strerror or str(error)).lower()}") from None


def read_text(where: str) -> str:
    """The text of a file, or of standard input (`-`). Raises: Failure."""
    return text_of(read_source(where), where)


def text_of(source: bytes, where: str) -> str:
    """Like `read_text`, for the contents of the file."""
    from orch.task.user_text import NotText, decode_text

    try:
        return decode_text(source, "standard input" if where == "-" else where)
    except NotText as error:
        raise Failure(f"Error: {error}") from None


def read_block(where: str, block: str, *, is_json: bool = False) -> dict[str, Any]:
    """A file's attributes by name. A block is an object, and a repeated block is a list of objects.

    If the file consists of `block "name" { ... }`, the result is that block, with its label as `name`.
    """
    return block_of(read_text(where), where, block, is_json=is_json)


def block_of(text: str, where: str, block: str, *, is_json: bool = False) -> dict[str, Any]:
    """Like `read_block`, for the text of the file."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    if is_json or where.endswith(".json") or text.lstrip().startswith("{"):
        return _from_json(text, where)
    data = _from_hcl2(text, where)
    if data is None:
        data = _from_hcl1(text, where, block)
    if block not in data:
        return data
    if len(data) > 1 or not isinstance(inner := data[block], dict):
        raise Failure(f"Error: cannot read {where}: expected exactly one `{block}` block and nothing outside it")
    return inner


def _from_json(text: str, where: str) -> dict[str, object]:
    def unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
        found: dict[str, object] = {}
        for key, value in pairs:
            if found.setdefault(key, value) is not value and found[key] != value:  # NaN differs from itself
                raise ValueError(f'"{key}" is set twice')
        return found

    try:
        data = json.loads(text, object_pairs_hook=unique)
    except (ValueError, RecursionError) as error:
        raise Failure(f"Error: cannot read {where}: invalid JSON: {error}") from None
    if not isinstance(data, dict):
        raise Failure(f"Error: cannot read {where}: expected a JSON object")
    return data


def _add_block(name: str, block: object, *, into: dict[str, object]) -> None:
    before = into.get(name)
    into[name] = block if before is None else [*(before if isinstance(before, list) else [before]), block]


def _from_hcl2(text: str, where: str) -> dict[str, object] | None:
    """The data, with expressions evaluated; None if the text is not valid HCL 2."""
    from orch.model.lang.hcl.diagnostics import Diagnostics
    from orch.model.lang.hcl.parse import parse_hcl

    body, problems = parse_hcl(text.encode(), where)
    found = Diagnostics()
    found.add(*problems)
    data = {} if found.has_errors else _evaluated(body, into=found)
    return None if found.has_errors else data


def _evaluated(body: Body, *, into: Diagnostics) -> dict[str, object]:
    from orch.model.lang.hcl.evaluate import evaluate
    from orch.model.lang.hcl.scope import Scope
    from orch.model.lang.hcl.to_json import json_text

    data: dict[str, object] = {}
    for attribute in body.attributes:
        value = evaluate(attribute.expression, Scope({}, keeps_unknown=False), into=into)
        data[attribute.name] = json.loads(json_text(value)) if value.is_wholly_known else None
    for block in body.blocks:
        label = {"name": block.labels[0]} if block.labels else {}
        _add_block(block.type, _evaluated(block.body, into=into) | label, into=data)
    return data


def _from_hcl1(text: str, where: str, block: str) -> dict[str, object]:
    """Most such files are HCL 1, which allows quoted keys and takes `${attr.kernel.name}` literally."""
    from orch.config.files.syntax import Block, ConfigError, parse

    def plain(value: Value) -> Any:
        if not isinstance(value, Block):
            return [plain(one) for one in value] if isinstance(value, list) else value
        data: dict[str, object] = {}
        for key, inner, line in value.items:
            if isinstance(inner, Block):
                _add_block(key, plain(inner), into=data)
            elif data.setdefault(key, plain(inner)) != plain(inner):
                raise ConfigError(f'{where}:{line}: "{key}" is set twice')
        return data

    try:
        data: dict[str, object] = plain(parse(text, where))
    except ConfigError as error:
        raise Failure(f"Error: cannot read {error}") from None
    if isinstance(outer := data.get(block), dict) and len(outer) == 1:
        ((label, body),) = outer.items()
        if isinstance(body, dict):
            data[block] = body | {"name": label}
    return data
