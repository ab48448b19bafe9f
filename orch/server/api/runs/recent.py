"""A server's cache for the runs whose summaries were read last, since an open page reads its summary repeatedly."""

from __future__ import annotations

from typing import Final, TypeVar

from cachetools import LRUCache

K = TypeVar("K")
V = TypeVar("V")

MAX_ENTRIES: Final = 16


class Recent(LRUCache[K, V]):
    """Each subclass is one cache in `Server.api_state`, which creates it without arguments."""

    max_entries = MAX_ENTRIES

    def __init__(self) -> None:
        super().__init__(self.max_entries)
