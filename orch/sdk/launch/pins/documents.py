"""TOML documents that users write, in which any value may have an unexpected type."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from importlib.util import decode_source
from pathlib import Path
from typing import Any, Final, TypeAlias

from orch.model.errors import BadRequest
from orch.task.user_text import NotText, decode_text

Table: TypeAlias = Mapping[str, Any]
_INLINE_START: Final = "# /// script"
_INLINE_END: Final = "# ///"


def text_of(path: Path) -> str:
    """The text of a file in a run's project. Raises: BadRequest, OSError."""
    try:
        return decode_text(path.read_bytes(), path)
    except NotText as error:
        raise BadRequest(str(error)) from None


def load(path: Path) -> Table:
    """Empty if there is no such file. Raises: BadRequest."""
    try:
        return tomllib.loads(text_of(path)) if path.is_file() else {}
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise BadRequest(f"cannot read {path}: {error}") from None


def inline_metadata(script: Path) -> Table:
    """The `# /// script` block of PEP 723; empty without a block. Raises: BadRequest."""
    try:
        source = decode_source(script.read_bytes())  # Python has its own rule for the encoding of a script
    except (OSError, SyntaxError, UnicodeError) as error:
        raise BadRequest(f"cannot read {script}: {error}") from None
    lines = [line.rstrip() for line in source.splitlines()]
    if _INLINE_START not in lines:
        return {}
    comments = []
    for line in lines[lines.index(_INLINE_START) + 1 :]:
        if not line.startswith("#"):
            break
        comments.append(line)
    ends = [number for number, line in enumerate(comments) if line == _INLINE_END]
    if not ends:
        raise BadRequest(f"the inline metadata of {script.name} has no closing line `{_INLINE_END}`")
    try:
        return tomllib.loads("\n".join(line[1:] for line in comments[: ends[-1]]))
    except tomllib.TOMLDecodeError as error:
        raise BadRequest(f"cannot read the inline metadata of {script.name}: {error}") from None


def _value(document: object, keys: tuple[str, ...]) -> object:
    for key in keys:
        document = document.get(key) if isinstance(document, Mapping) else None
    return document


def table(document: object, *keys: str) -> Table:
    value = _value(document, keys)
    return value if isinstance(value, Mapping) else {}


def text(document: object, *keys: str) -> str:
    value = _value(document, keys)
    return value if isinstance(value, str) else ""


def items(document: object, *keys: str) -> list[object]:
    """A single value counts as a list with that value."""
    value = _value(document, keys)
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def texts(document: object, *keys: str) -> list[str]:
    return [item for item in items(document, *keys) if isinstance(item, str)]
