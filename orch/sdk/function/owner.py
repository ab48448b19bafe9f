"""What lasts from one submission to the next, for as long as the object that submits exists.

A call imports this module with the module of its function, so it imports little.
"""

from __future__ import annotations

import _thread
from collections.abc import Callable, Hashable
from types import MethodType
from typing import TYPE_CHECKING, final
from weakref import WeakValueDictionary

if TYPE_CHECKING:
    from orch.sdk.kept_worker.kept_workers import KeptWorker
    from orch.sdk.launch.functions.modules import FirstSources


@final
class _SharedWorkers:
    """Lets the copies of a function find each other's workers."""

    def __init__(self) -> None:
        self.lock = _thread.allocate_lock()
        self.by_settings: WeakValueDictionary[Hashable, KeptWorker] = WeakValueDictionary()
        self.of_newest_copy: KeptWorker | None = None
        """Outlasts that copy, so that `f.options(...).submit(x)` in a loop has one worker."""


@final
class Owner:
    """The state of one `Function`. Its kept worker leaves once nothing refers to the worker any more."""

    def __init__(self) -> None:
        self.first_sources: FirstSources = {}
        self._shared = _SharedWorkers()
        self._worker: KeptWorker | None = None

    def for_copy(self) -> Owner:
        """The state of a copy with other settings."""
        owner = Owner()
        owner.first_sources = self.first_sources
        owner._shared = self._shared
        return owner

    def worker_for(self, settings: str, setup: object, make: Callable[[], KeptWorker]) -> KeptWorker:
        """The worker for the function's present settings, which a copy of the function may have started."""
        # Each mention of a method makes another object, and not every callable has a hash.
        key = (settings, setup if isinstance(setup, MethodType) else id(setup))
        shared = self._shared
        with shared.lock:
            worker = shared.by_settings.get(key) or shared.by_settings.setdefault(key, make())
            if self._worker in (None, shared.of_newest_copy):
                shared.of_newest_copy = worker
            self._worker = worker
        return worker
