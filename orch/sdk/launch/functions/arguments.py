"""Pickles the arguments of a run's calls, so that what several calls share is sent once.

A call's large shared objects are one pickle, and a second pickle with the same memo has the call itself. References
between a call's arguments therefore survive. Large buffers deeper in the arguments are deduplicated by content. Each
call unpickles its own copy; `task/calls/program.py` describes the files.
"""

from __future__ import annotations

import io
import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, final

from orch.core.run_data.chunks import digest_of
from orch.task.calls.picklers import LimitedBuffer, Pickler
from orch.task.calls.pickling import Pieces
from orch.task.calls.program import OFFSET, SPAN

SHARED_BYTES: Final = 2048
"""A smaller object is pickled for each call."""
SEARCHED_DEPTH: Final = 3
SEARCHED_ITEMS: Final = 64
"""Shared objects are looked for in tuples, lists and dicts of at most this length."""
CACHED_PICKLES: Final = 16

Call = tuple[tuple[Any, ...], Mapping[str, object]]


@final
class Arguments[P: Pickler]:
    """Collects the calls in order. `new_pickler` makes a pickler for a file."""

    def __init__(self, calls: Sequence[Call], new_pickler: Callable[[Any], P]) -> None:
        self._calls = calls
        self._new_pickler = new_pickler
        self._records: list[bytes] = []
        self._pieces = io.BytesIO()
        self._spans: dict[bytes, bytes] = {}
        self._shared: dict[int, object] = {}
        self._has_searched = False
        self._pickled: dict[tuple[int, ...], tuple[P, bytes]] = {}

    def add(self, call: Call) -> list[P]:
        """Returns the picklers that have written the call's objects. Raises: whatever pickling raises."""
        file = Pieces()
        pickler = self._new_pickler(file)
        if self._shared and (identities := tuple(key for key in _objects_of(call) if key in self._shared)):
            first, spans = self._pickle_shared(identities)
            pickler.memo = first.memo  # copies the memo
            pickler.globals_ref = dict(first.globals_ref)
            pickler.dump(call)
            self._records.append(bytes([2]) + spans + self._store(file))
            return [first, pickler]
        pickler.dump(call)
        if file.size <= SHARED_BYTES:
            self._records.append(b"".join(file.pieces))
        elif not self._has_searched and self._find_shared():
            return self.add(call)
        else:
            self._records.append(bytes([1]) + self._store(file))
        return [pickler]

    def files(self) -> dict[str, bytes]:
        offsets = itertools.accumulate(map(len, self._records), initial=0)
        return {
            "arguments": b"".join(self._records),
            "offsets": b"".join(map(OFFSET.pack, offsets)),
            "pieces": self._pieces.getvalue(),
        }

    def _find_shared(self) -> bool:
        """Runs at the first large call, so that a map of small calls does not pay for the search."""
        self._has_searched = True
        uses: Counter[int] = Counter()
        for call in self._calls:
            for identity, value in _objects_of(call).items():
                uses[identity] += 1
                if uses[identity] == 2 and self._is_large(value):
                    self._shared[identity] = value
        return bool(self._shared)

    def _is_large(self, value: object) -> bool:
        try:
            self._new_pickler(LimitedBuffer(SHARED_BYTES)).dump(value)
        except Exception:  # any other error than the limit is raised again when the call is pickled
            return True
        return False

    def _pickle_shared(self, identities: tuple[int, ...]) -> tuple[P, bytes]:
        if identities not in self._pickled:
            if len(self._pickled) == CACHED_PICKLES:
                self._pickled.popitem()
            file = Pieces()
            pickler = self._new_pickler(file)
            pickler.dump([self._shared[identity] for identity in identities])
            self._pickled[identities] = pickler, self._store(file)
        return self._pickled[identities]

    def _store(self, file: Pieces) -> bytes:
        """Move a pickle to the file `pieces`, and return its spans."""
        spans = []
        for piece in file.pieces:
            digest = digest_of(piece)
            if digest not in self._spans:
                self._spans[digest] = SPAN.pack(self._pieces.tell(), len(piece))
                self._pieces.write(piece)
            spans.append(self._spans[digest])
        file.pieces.clear()
        return b"".join(spans)


def _objects_of(call: Call) -> dict[int, object]:
    """The objects that a call may share with other calls, by identity."""
    return {id(value): value for value in _search((*call[0], *call[1].values()), SEARCHED_DEPTH)}


def _search(values: Iterable[Any], depth: int) -> Iterator[object]:
    for value in values:
        kind = type(value)
        if kind not in (int, float):
            yield value
        if depth > 1 and kind in (tuple, list, dict) and len(value) <= SEARCHED_ITEMS:
            yield from _search(value.values() if kind is dict else value, depth - 1)
