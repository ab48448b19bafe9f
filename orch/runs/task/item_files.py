"""Finds what an item wrote below the array's outputs, and removes it, so that the next item overwrites nothing."""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from .item_record import DIRECTORY, FILE, LINK, Written

UPLOADED = "item-baseline.json"
"""Below `local`: what the upload has below the outputs. A restarted worker could not tell that from an item's files."""


def _walk(path: str) -> Iterator[tuple[str, os.stat_result]]:
    """A directory comes after its content. Raises: OSError."""
    try:
        status = os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return
    if stat.S_ISDIR(status.st_mode):
        if status.st_mode & stat.S_IRWXU != stat.S_IRWXU:  # such as the copy of a read-only tree
            Path(path).chmod(status.st_mode | stat.S_IRWXU)
        for name in sorted(entry.name for entry in os.scandir(path)):
            yield from _walk(f"{path}/{name}")
    yield path, status


def _stamp(status: os.stat_result) -> list[int]:
    return [] if stat.S_ISDIR(status.st_mode) else [status.st_size, status.st_mtime_ns, status.st_ino]


class ItemFiles:
    def __init__(self, outputs: Sequence[str], local: Path) -> None:
        self._outputs = outputs
        self._uploaded: dict[str, list[int]] = {}
        if not outputs:
            return
        baseline = local / UPLOADED
        if not baseline.exists():
            draft = baseline.with_suffix(".new")
            draft.write_text(json.dumps({path: _stamp(status) for path, status in self._present().items()}))
            draft.replace(baseline)
        self._uploaded = json.loads(baseline.read_bytes())
        self.remove(self.written())

    def _present(self) -> dict[str, os.stat_result]:
        own = (output for output in self._outputs if not any(map(Path.is_symlink, Path(output).parents)))
        return {path: status for output in own for path, status in _walk(output)}

    def written(self) -> list[Written]:
        """The files, links and directories that are new or changed."""
        rows = []
        for path, status in self._present().items():
            if self._uploaded.get(path) == _stamp(status):
                continue
            mode = status.st_mode & 0o777
            if stat.S_ISDIR(status.st_mode):
                rows.append(Written(path, DIRECTORY, mode, status.st_mtime_ns))
            elif stat.S_ISLNK(status.st_mode):
                rows.append(Written(path, LINK, mode, status.st_mtime_ns, target=str(Path(path).readlink())))
            elif stat.S_ISREG(status.st_mode):
                rows.append(Written(path, FILE, mode, status.st_mtime_ns, status.st_size))
        return rows

    def remove(self, rows: Sequence[Written]) -> None:
        for row in rows:
            if row.kind != DIRECTORY:
                Path(row.name).unlink(missing_ok=True)
                continue
            with suppress(OSError):  # the directory has a socket or a FIFO
                Path(row.name).rmdir()
