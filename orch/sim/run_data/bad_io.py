"""Reads that return other bytes than a file has, and writes that store other bytes than they were given."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, final
from unittest.mock import patch

from orch.common.run_data import disk
from orch.common.run_data.shared_directory import SharedDirectory
from orch.core.run_data import marker


@final
class BadIO:
    """`reads` and `writes` have the directories that are faulty now, once for each fault."""

    def __init__(self, probes: Counter[str]) -> None:
        self.reads: list[Path] = []
        self.writes: list[Path] = []
        self.misread: Counter[str] = Counter()
        """The number of bad reads, by the chunk's name."""
        self._probes = probes

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Put the faults between the store and its files."""
        read_back = disk.read_back

        def written(path: Path) -> bytes:
            if any(map(path.is_relative_to, self.writes)):
                self._probes["bad write"] += 1
                path.write_bytes(_flipped(path.read_bytes()))
            return read_back(path)

        with (
            patch.object(disk, "read_back", written),
            patch.object(disk.ChunkDirectory, "get", self._reader(disk.ChunkDirectory.get)),
            patch.object(SharedDirectory, "get", self._reader(SharedDirectory.get)),
        ):
            yield

    def _reader(self, get: Callable[[Any, str], bytes]) -> Callable[[Any, str], bytes]:
        def read(objects: Any, name: str) -> bytes:
            data = get(objects, name)
            if not data or name == marker.NAME or not any(map(objects._root.is_relative_to, self.reads)):
                return data
            self._probes["bad read"] += 1
            self.misread[name] += 1
            return _flipped(data)

        return read


def _flipped(data: bytes) -> bytes:
    return bytes([data[0] ^ 1]) + data[1:]
