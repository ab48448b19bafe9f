"""The blobs of a collected job, which release 0.3.0 moved to a node while they waited for the archive.

They are in `<data>/spool/job-<digest>/blobs/`. `Spool` lists and removes such an entry like any other.
"""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from orch.model.encoding.codec import pack
from orch.model.errors import NotFound
from orch.model.jobs.job_history import HistoryKey

DIRECTORY: Final = "blobs"


def entry_name(key: HistoryKey) -> str:
    """The name of the job's entry in the spool."""
    return f"job-{hashlib.sha256(pack(key)).hexdigest()[:32]}"


def _directory(data_dir: Path, key: HistoryKey) -> Path:
    return data_dir / "spool" / entry_name(key) / DIRECTORY


def names(data_dir: Path, key: HistoryKey) -> list[str]:
    """The job's blobs."""
    return sorted(path.name for path in _directory(data_dir, key).glob("*"))


def read(data_dir: Path, key: HistoryKey, name: str) -> bytes:
    """One of those blobs. Raises: NotFound."""
    try:
        return (_directory(data_dir, key) / name).read_bytes()
    except FileNotFoundError:
        raise NotFound(f"the node has no blob {name}") from None
