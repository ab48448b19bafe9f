"""The outputs of an item in the format of feature level 4, which the servers, nodes and clients of release 0.4.0 need.

The bytes of the files follow the item's logs, and a listing in JSON describes the files.
"""

from __future__ import annotations

import hashlib
import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path

BLOCK_BYTES = 8 << 20
"""The store's `CHUNK_BYTES`, in which a download compares and resumes files."""
_KINDS = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}


def listing_of(outputs: Mapping[str, os.stat_result]) -> bytes:
    """Raises: OSError."""
    rows = []
    for name, status in outputs.items():
        kind = _KINDS[stat.S_IFMT(status.st_mode)]
        size = status.st_size if kind == "file" else 0
        target = str(Path(name).readlink()) if kind == "link" else ""
        rows.append((name, kind, status.st_mode & 0o777, status.st_mtime_ns, size, target, _digests(name, size)))
    return json.dumps(rows, separators=(",", ":")).encode()


def _digests(name: str, size: int) -> str:
    if not size:
        return ""
    with open(name, "rb") as file:
        blocks = (file.read(min(BLOCK_BYTES, size - start)) for start in range(0, size, BLOCK_BYTES))
        return "".join(hashlib.sha256(block).hexdigest() for block in blocks)
