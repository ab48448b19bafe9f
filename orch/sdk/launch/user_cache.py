"""Files in the submitter's cache directory. A file that is damaged, or that cannot be written, is simply absent."""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.core.run_data.chunks import digest_of
from orch.model.run_data.stored import DIGEST_BYTES

UNUSED_SECONDS: Final = 30 * 24 * 3600


def load(kind: str, key: bytes) -> bytes:
    """Empty if nothing is cached."""
    with suppress(OSError, RuntimeError):
        path = _path_for(kind, key)
        with path.open("rb") as file:
            digest = file.read(DIGEST_BYTES)
            data = file.read()
        if digest_of(data) == digest:
            with suppress(OSError):
                os.utime(path)
            return data
    return b""


def save(kind: str, key: bytes, data: bytes, *, unused_seconds: float | None = None) -> None:
    """Also deletes the files of this kind that are no longer used."""
    with suppress(OSError, RuntimeError):
        path = _path_for(kind, key)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        draft = path.with_suffix(f".{os.urandom(8).hex()}")
        try:
            with draft.open("wb") as file:
                file.writelines((digest_of(data), data))
            draft.replace(path)
        finally:
            draft.unlink(missing_ok=True)
        for other in path.parent.iterdir():
            if other.stat().st_mtime < time.time() - (unused_seconds or UNUSED_SECONDS):
                other.unlink()


def _path_for(kind: str, key: bytes) -> Path:
    """Raises: RuntimeError if the user has no home directory."""
    usual = {"darwin": "Library/Caches", "win32": "AppData/Local"}.get(sys.platform, ".cache")
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / usual
    return Path(cache, "orch", kind, digest_of(key).hex()[:32])
