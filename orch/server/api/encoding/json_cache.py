"""A cache of records' JSON. Many blocking queries may wait for one change, and lists repeat most records."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, final
from weakref import KeyedRef

import msgspec

from orch.model.document import Document
from orch.model.util.sized_cache import SizedCache
from orch.server.api.encoding.responses import encoded


@final
class JSONCache:
    """Encoded JSON by the key of its record, up to `max_bytes`.

    Documents are referenced weakly: a job's list entry is small, and must not keep a large deleted job in memory.
    A freed document's entry is dropped, or a server would grow with its deleted jobs until the cache was full.
    """

    def __init__(self, max_bytes: int) -> None:
        self._cache: SizedCache[Hashable, tuple[Any, Any, msgspec.Raw]] = SizedCache(max_bytes)
        # Any thread can free a document, even during a change of the cache, so its entry is dropped later.
        self._freed: list[KeyedRef[Hashable, Document]] = []
        self._note_freed = self._freed.append

    def get(self, key: Hashable, record: Any, version: Any = None) -> msgspec.Raw | None:
        """What `of` has cached for the record."""
        if (cached := self._cache.get(key)) is None:
            return None
        source, cached_version, text = cached
        is_same = (source() if type(source) is KeyedRef else source) is record and cached_version == version
        return text if is_same else None

    def of(self, key: Hashable, record: Any, show: Callable[[], Any], version: Any = None) -> msgspec.Raw:
        """The JSON that `show` gives for a record, cached while the record object and the version are unchanged."""
        if (cached := self.get(key, record, version)) is not None:
            return cached
        while self._freed:
            self._cache.discard(self._freed.pop().key)
        text = encoded(show())
        source = KeyedRef(record, self._note_freed, key) if isinstance(record, Document) else record
        self._cache.put(key, (source, version, text), len(text))
        return text
