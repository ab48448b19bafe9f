"""A cache whose limit is in bytes, for values whose size users control."""

from __future__ import annotations

from collections.abc import Hashable
from operator import itemgetter
from typing import Final, final

from cachetools import FIFOCache

ENTRY_BYTES: Final = 256
"""Charged for each entry in addition to its value, so that the limit also bounds the number of empty values."""


@final
class SizedCache[K: Hashable, V]:
    """Evicts the oldest entries beyond `max_bytes`. The newest entry stays whatever its size. Not thread-safe."""

    def __init__(self, max_bytes: int) -> None:
        self._entries: FIFOCache[K, tuple[V, int]] = FIFOCache(max_bytes, getsizeof=itemgetter(1))

    def get(self, key: K) -> V | None:
        """The cached value, if any."""
        entry = self._entries.get(key)
        return None if entry is None else entry[0]

    def put(self, key: K, value: V, size: int) -> None:
        """Cache a value of `size` bytes as the newest entry."""
        self._entries[key] = (value, min(size + ENTRY_BYTES, int(self._entries.maxsize)))

    def discard(self, key: K) -> None:
        """Drop the entry, if any."""
        self._entries.pop(key, None)
