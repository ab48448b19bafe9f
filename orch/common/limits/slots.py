"""Shares a limited number of things that stay open until they are closed, such as connections.

An idle pool can be used whole. In a full pool, the largest owner of the largest namespace gives way.

Example: namespace A holds all 4 slots. B asks for a slot, so A's newest connection is closed, and again for B's second
slot. B's third request is rejected, because B would then be the larger namespace.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from typing import final

from orch.model.tenants.shares import OverShare, Owner, Pool, gives_way, why


@final
class Slots[K: Hashable]:
    """A pool of slots, each held under a key by an owner. Thread-safe.

    `evict` closes what has lost its slot, and passes the reason on.
    """

    def __init__(self, pool: Pool, capacity: int, evict: Callable[[K, OverShare], None]) -> None:
        self.capacity = capacity
        self._pool = pool
        self._evict = evict
        self._lock = threading.RLock()
        self._owners: dict[K, Owner] = {}
        self._held: dict[Owner, dict[K, None]] = {}
        """Each owner's keys, oldest first."""

    def __len__(self) -> int:
        return len(self._owners)

    def take(self, key: K, owner: Owner) -> None:
        """Take a slot, if need be the newest slot of a larger owner. Raises: OverShare."""
        with self._lock:
            self.release(key)  # a key that changes its owner needs no second slot
            if len(self._owners) >= self.capacity:
                self._make_room(owner)
            self._owners[key] = owner
            self._held.setdefault(owner, {})[key] = None

    def _make_room(self, asker: Owner) -> None:
        slots_by_owner = {owner: len(keys) for owner, keys in self._held.items()}
        loser = gives_way(slots_by_owner, asker)
        reason = OverShare(f"{why(self._pool, loser.namespace)}: close some")
        if loser == asker:
            raise reason
        newest = next(reversed(self._held[loser]))
        self.release(newest)
        self._evict(newest, reason)

    def release(self, key: K) -> None:
        """Free a slot. Idempotent."""
        with self._lock:
            owner = self._owners.pop(key, None)
            if owner is None:
                return
            del self._held[owner][key]
            if not self._held[owner]:
                del self._held[owner]
