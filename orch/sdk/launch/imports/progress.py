"""What earlier attempts of an import have finished. This record is the run's checkpoint."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.sdk.launch.imports.listing import Listed

FILES: Final = "files"
"""The run's output, which has only whole files."""
CHECKPOINT: Final = "progress"
DRAFTS: Final = "drafts"


@final
class Progress:
    """The directories of an import, and its journal, which has a line for each finished file.

    A line names the object's state and the file's state. So a line counts only while neither has changed, whenever
    the node has stored the journal and the file.
    """

    def __init__(self, root: Path) -> None:
        self.files = root / FILES
        self._checkpoint = root / CHECKPOINT
        self._journal = self._checkpoint / "finished.log"
        self._drafts = root / DRAFTS

    def resume(self, planned: Mapping[str, Listed]) -> dict[str, Listed]:
        """The objects that are still to download. Deletes all that belongs to no planned object. Raises: OSError."""
        self.close()
        for directory in (self.files, self._checkpoint, self._drafts):
            directory.mkdir(parents=True, exist_ok=True)
        self._journal.touch()
        finished = set(self._journal.read_bytes().splitlines())
        missing = dict(planned)
        for directory, _, names in self.files.walk(top_down=False):
            for name in names:
                file = directory / name
                path = file.relative_to(self.files).as_posix()
                if path in planned and _line(planned[path], file) in finished:
                    del missing[path]
                else:
                    file.unlink()
            if directory != self.files and not any(directory.iterdir()):
                directory.rmdir()
        wanted = {_name_of(entry) for entry in missing.values()}
        for file in self._checkpoint.iterdir():
            if file.name not in wanted and file != self._journal:
                file.unlink()
        return missing

    def suspended_bytes(self) -> int:
        """What earlier attempts have downloaded of their unfinished objects."""
        return sum(file.stat().st_size for file in self._checkpoint.iterdir() if file != self._journal)

    def draft(self, entry: Listed) -> Path:
        """Where an object is downloaded. Drafts have gaps, so the node does not store them."""
        return self._drafts / _name_of(entry)

    def reopen(self, entry: Listed) -> int:
        """Make the object's draft, with the bytes that `suspend` has kept, and return their number. Raises: OSError."""
        draft = self.draft(entry)
        with suppress(FileNotFoundError):
            (self._checkpoint / draft.name).rename(draft)
        draft.touch()
        return draft.stat().st_size

    def suspend(self, entry: Listed, size: int) -> None:
        """Keep the first bytes of a draft for the next attempt. Raises: OSError."""
        draft = self.draft(entry)
        os.truncate(draft, size)
        draft.rename(self._checkpoint / draft.name)

    def finish(self, path: str, entry: Listed) -> None:
        """Move a whole draft to its path. Raises: OSError."""
        file = self.files / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch(exist_ok=False)  # a file system may take two keys for one name
        self.draft(entry).replace(file)
        with self._journal.open("ab") as journal:
            journal.write(b"\n" + _line(entry, file))  # the newline ends a line that a crash has cut off

    def close(self) -> None:
        """Delete the drafts that cannot be continued."""
        shutil.rmtree(self._drafts, ignore_errors=True)


def _name_of(entry: Listed) -> str:
    return hashlib.blake2b(json.dumps(entry).encode(), digest_size=16).hexdigest()


def _line(entry: Listed, file: Path) -> bytes:
    status = file.lstat()
    return f"{_name_of(entry)} {status.st_size} {status.st_mtime_ns}".encode()
