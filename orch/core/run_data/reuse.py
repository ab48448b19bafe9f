"""Finds the small files that a name's previous version has stored already, wherever those files are now."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final, final

from orch.core.run_data.manifest import PACKED_BYTES, Entry
from orch.model.run_data.stored import DIGEST_BYTES

MIN_USED_SHARE: Final = 0.5
"""A version pays for whole packs, and nodes fetch whole packs. This share bounds the waste at twice the files' size."""


@final
class PackedFiles:
    """Where the packs of some entries have each content."""

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self._places: dict[bytes, tuple[bytes, int]] = {}
        self._sizes: dict[bytes, int] = {}
        """Of each pack, up to the end of its last known file."""
        packs: dict[bytes, bytes] = {}
        for entry in entries:
            if 0 < entry.size < PACKED_BYTES and len(entry.chunks) == DIGEST_BYTES:
                pack = packs.setdefault(entry.chunks, entry.chunks)  # one object for all files of the pack
                self._places.setdefault(entry.digest, (pack, entry.offset))
                self._sizes[pack] = max(self._sizes.get(pack, 0), entry.offset + entry.size)

    @property
    def packs(self) -> list[bytes]:
        return list(self._sizes)

    def forget(self, packs: Iterable[bytes]) -> None:
        """Find no more files in these packs."""
        for pack in packs:
            del self._sizes[pack]

    def find(self, digest: bytes) -> tuple[bytes, int] | None:
        """The pack and the offset of a file with this digest."""
        place = self._places.get(digest)
        return place if place is not None and place[0] in self._sizes else None

    def wasteful_packs(self, entries: Collection[Entry]) -> set[bytes]:
        """The known packs of which these entries use a part, but too small a part."""
        used: dict[bytes, dict[int, int]] = {}
        for entry in entries:
            if entry.chunks in self._sizes:
                used.setdefault(entry.chunks, {})[entry.offset] = entry.size  # equal files count once
        return {pack for pack, sizes in used.items() if sum(sizes.values()) < MIN_USED_SHARE * self._sizes[pack]}
