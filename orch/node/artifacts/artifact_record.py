"""What the artifacts of a task have put into its directories, so that a node can check those files after a reboot.

The files are not synced, because that would delay the task. The record is synced, which also commits the files' names
and times on a journaling file system. So a file with its recorded time and other content was damaged, while a file with
another time, or a missing file, is the task's own change.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, final

import msgspec
from blake3 import blake3

from orch.common.platform import disk
from orch.node.fs.confined import Confined, EscapesDirectory

_BLOCK_BYTES: Final = 1 << 20


class _Fetched(NamedTuple):
    artifact: int
    mtime_ns: int
    digest: bytes


@final
class ArtifactRecord:
    """Paths are relative to `root`, the allocation's directory. An artifact is named by its position in the task."""

    def __init__(self, root: Path, task: str) -> None:
        self._path = root / f".{task}.artifacts"
        self._files = Confined(root)
        self._fetched: dict[bytes, _Fetched] = {}
        self.is_known = False
        """Whether the record was stored. Without one, nobody knows which files are artifacts."""
        with suppress(OSError, msgspec.DecodeError):
            self._fetched = msgspec.msgpack.decode(self._path.read_bytes(), type=dict[bytes, _Fetched])
            self.is_known = True

    def damaged(self) -> set[int]:
        """The artifacts with a damaged file."""
        found = set()
        for name, fetched in self._fetched.items():
            if fetched.artifact not in found and self._is_untouched(name):
                with open(self._files.open_regular(os.fsdecode(name)), "rb") as file:
                    if _digest(file) != fetched.digest:
                        found.add(fetched.artifact)
        return found

    def admit(self, artifact: int, staged: Path, name: str, *, is_repair: bool) -> bool:
        """Whether a downloaded file or link goes to its place. A repair leaves the task's changes alone."""
        is_file = stat.S_ISREG(staged.lstat().st_mode)
        if is_repair and not (is_file and self._may_replace(artifact, staged, os.fsencode(name))):
            return False
        if is_file:
            with suppress(PermissionError), staged.open("rb") as file:  # an archive may have an unreadable file
                self._fetched[os.fsencode(name)] = _Fetched(artifact, staged.stat().st_mtime_ns, _digest(file))
        return True

    def store(self) -> None:
        """Raises: OSError."""
        draft = self._path.with_name(self._path.name + ".tmp")
        with draft.open("wb") as file:
            file.write(msgspec.msgpack.encode(self._fetched))
            file.flush()
            disk.sync(file.fileno())
        draft.replace(self._path)
        disk.sync_directory(self._path.parent)

    def _may_replace(self, artifact: int, staged: Path, name: bytes) -> bool:
        """Without a record, only a file that is a mere start of the download is replaced."""
        if self.is_known and name in self._fetched:
            return self._fetched[name].artifact == artifact and self._is_untouched(name)
        try:
            with open(self._files.open_regular(os.fsdecode(name)), "rb") as present, staged.open("rb") as whole:
                while block := present.read(_BLOCK_BYTES):
                    if block != whole.read(len(block)):
                        return False
                return not self.is_known and bool(whole.read(1))
        except FileNotFoundError:
            return self.is_known  # the source has gained a file
        except OSError, EscapesDirectory:
            return False

    def _is_untouched(self, name: bytes) -> bool:
        try:
            status = self._files.stat(os.fsdecode(name))
        except OSError, EscapesDirectory:
            return False
        return stat.S_ISREG(status.st_mode) and status.st_mtime_ns == self._fetched[name].mtime_ns


def _digest(file: BinaryIO) -> bytes:
    digest = blake3()
    while block := file.read(_BLOCK_BYTES):
        digest.update(block)
    return digest.digest()
