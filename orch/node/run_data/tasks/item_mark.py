"""Reads the *mark*: the file in which the worker of an array or a map names its running item and its paths.

`task/items/item_space.py` writes the file. The worker is not trusted.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from orch.core.run_data import items
from orch.core.run_data.items import Item
from orch.model.errors import BadRequest
from orch.node.run_data.host.scanner import Cursor

MARK_FILE: Final = b"local/items/running"
"""Its first line has a state, the item's position and index, and the worker's count of that item's kills."""
_MAX_BYTES: Final = 8 << 20
_MAX_FIRST_LINE: Final = 100
"""The bytes of the first line that are parsed. The worker pads that line to a fixed, smaller width."""
# The states. Only the node writes `KILLED`, which tells the restarted worker to blame the item.
IDLE: Final = b"-"
RUNNING: Final = b"R"
KILLED: Final = b"K"


class _SecondLine(msgspec.Struct, frozen=True):
    checkpoint: str
    outputs: tuple[str, ...]
    takes_all: bool = False


class Mark(NamedTuple):
    """`item` is None while the worker is idle. `takes_all`: each item's outcome has all files that the item wrote."""

    item: Item | None = None
    checkpoint: bytes = b""
    outputs: tuple[bytes, ...] = ()
    takes_all: bool = False

    @property
    def paths(self) -> tuple[bytes, ...]:
        """The mark itself and the paths that it declares; none without a mark."""
        return (MARK_FILE, self.checkpoint, *self.outputs) if self.checkpoint else ()


def decoded[T](data: bytes | bytearray, kind: type[T]) -> T:
    """The worker's JSON as this type. Raises: BadRequest."""
    try:
        return msgspec.convert(json.loads(data), kind)  # paths may have lone surrogates
    except (ValueError, RecursionError, msgspec.ValidationError) as error:
        raise BadRequest(f"the worker's request is malformed: {error}") from None


def checked_path(text: str) -> bytes:
    """A path that the worker has named, as bytes. Raises: BadRequest."""
    with suppress(UnicodeError):
        if items.is_below_local(text):
            return os.fsencode(text)
    raise BadRequest(f"{text!r:.200} is no path below local/")


def read_mark(task_directory: Path) -> Mark:
    """An empty mark if the file is missing or malformed."""
    with suppress(OSError, ValueError, BadRequest), Cursor(task_directory) as cursor, cursor.open(MARK_FILE) as file:
        first_line, _, second_line = file.read(_MAX_BYTES).partition(b"\n")
        state, position, index, _kills = first_line[:_MAX_FIRST_LINE].split()
        paths = decoded(second_line, _SecondLine)
        checkpoint = checked_path(paths.checkpoint)
        item = Item(int(position), int(index), checkpoint) if state == RUNNING else None
        return Mark(item, checkpoint, tuple(map(checked_path, paths.outputs)), paths.takes_all)
    return Mark()
