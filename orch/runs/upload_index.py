"""Remembers the chunks of a directory's files, so that an upload does not read unchanged files.

The index is only a cache: without a usable index, the files are read. Each write replaces the whole index.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from orch.model.stored import DIGEST_BYTES
from orch.model.values import SECOND
from orch.rundata.core.chunks import digest_of
from orch.rundata.core.manifest import Entry
from orch.rundata.packing import MIN_PACK_BYTES
from orch.runs.project_files import Stamp

FINE_TICK: Final = SECOND // 10
COARSE_TICK: Final = 2 * SECOND
UNUSED_SECONDS: Final = 30 * 24 * 3600

Group: TypeAlias = list[tuple[Entry, Stamp]]
"""All files of a pack, or a large file. A pack is used again only whole, so that it never carries an omitted file."""


def is_settled(stamp: Stamp, now: int) -> bool:
    """Whether a write after `now` is sure to change the stamp. Within one tick of the file system it might not."""
    _, modified, changed, _ = stamp
    tick = FINE_TICK if modified % SECOND and changed % SECOND else COARSE_TICK
    return now - changed > tick and abs(now - modified) > tick


def load(root: Path) -> list[Group]:
    with suppress(OSError, RuntimeError, msgspec.DecodeError):
        path = _path_for(root)
        data = memoryview(path.read_bytes())
        if digest_of(data[DIGEST_BYTES:]) == data[:DIGEST_BYTES]:
            with suppress(OSError):
                os.utime(path)
            return msgspec.msgpack.decode(data[DIGEST_BYTES:], type=list[Group])
    return []


def groups_of(entries: Iterable[Entry], stamps: Mapping[bytes, Stamp]) -> list[Group]:
    """The groups whose files all have a stamp. Small packs are left out, so that the next upload merges them."""
    by_chunks: dict[bytes, list[Entry]] = {}
    for entry in entries:
        by_chunks.setdefault(entry.chunks, []).append(entry)
    return [
        [(entry, stamps[entry.path]) for entry in files]
        for files in by_chunks.values()
        if sum(entry.size for entry in files) >= MIN_PACK_BYTES and all(entry.path in stamps for entry in files)
    ]


def save(root: Path, groups: list[Group]) -> None:
    """Also deletes the indexes of directories that are no longer uploaded."""
    with suppress(OSError, RuntimeError, OverflowError):
        data = msgspec.msgpack.encode(groups)
        path = _path_for(root)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        draft = path.with_suffix(f".{os.urandom(8).hex()}")
        try:
            draft.write_bytes(digest_of(data) + data)
            draft.replace(path)
        finally:
            draft.unlink(missing_ok=True)
        for other in path.parent.iterdir():
            if other.stat().st_mtime < time.time() - UNUSED_SECONDS:
                other.unlink()


def _path_for(root: Path) -> Path:
    """Raises: RuntimeError if the user has no home directory."""
    usual = {"darwin": "Library/Caches", "win32": "AppData/Local"}.get(sys.platform, ".cache")
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / usual
    return Path(cache, "orch", "uploads", digest_of(os.fsencode(root)).hex()[:32])
